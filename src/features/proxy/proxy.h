/*
 * proxy.h
 *	  Proxy: forward a client's session to the leader or a standby (quorum.connect_to).
 *
 * The member that the client connected to is the proxy; the server that runs the session is the
 * target.  The proxy authenticates the client, logs in to the target as a dedicated proxy role, and
 * sends a ticket: an encrypted description of the client.  The target then continues the session
 * under the client's identity.
 */
#ifndef PGQ_PROXY_H
#define PGQ_PROXY_H

#include "postgres.h"

#include "access/xact.h"
#include "lib/stringinfo.h"

#include "base/passfile.h"
#include "check/check.h"
#include "core/quorum_types.h"

struct Port;
struct pg_conn;

/*
 * Handshake for forwarding a session.  The server that will run the session sends a random
 * challenge in a ParameterStatus message.  The proxy replies with a "ticket", an encrypted
 * description of its client, in a message of this type and maximum size.
 */
#define PGQ_PROXY_CHALLENGE_PARAM	"quorum.challenge"
#define PGQ_PROXY_TICKET_MSG		'd'
#define PGQ_PROXY_TICKET_MAX_BYTES	65536

/* ---- proxy.c ---- */

extern void pgq_proxy_define_connect_to_guc(void);

extern void pgq_proxy_record_client_auth_method(const struct Port *port, bool forwarded);

extern bool pgq_proxy_should_abandon_target(void);

extern bool pgq_proxy_session_requested_standby(void);

extern void pgq_proxy_forward_or_recheck_on_xact(XactEvent event);

/* ---- proxy_choose_standby.c ------------------------------------------------------------------ */

extern bool pgq_proxy_local_standby_is_fit(void);

extern bool pgq_proxy_choose_standby(const QuorumView *view, const QuorumNodeId *tried, int tries,
									 QuorumMember *target);

/* ---- proxy_io.c -------------------------------------------------------------------------- */

extern void pgq_proxy_send_ticket_and_relay(struct pg_conn *conn, const char *target,
											const StringInfoData *message, char **reason);

/* ---- proxy_peer_loss.c ----------------------------------------------------------------------- */

extern bool pgq_proxy_is_peer_unreachable(int sock);

extern void pgq_proxy_arm_peer_check(void);

/* ---- proxy_notify_pid.c ---------------------------------------------------------------------- */

extern void pgq_proxy_override_pid_in_notifications(uint32 pid);

/* ---- proxy_cancel.c ------------------------------------------------------------------------ */

/*
 * Body of the BackendKeyData message from the server that runs a forwarded session: the PID and
 * cancel key of the backend there.
 */
typedef struct PgqProxyCancelKey
{
	uint32		size;
	char		bytes[4 + 256];
} PgqProxyCancelKey;

extern void pgq_proxy_forward_cancel(struct pg_conn *conn, const PgqProxyCancelKey *key);

/* ---- check_proxy_capacity.c ------------------------------------------------------------------ */

extern void pgq_check_proxy_leader_max_connections(PgqReportFinding found, const QuorumView *view);

/* ---- proxy_client_info_encoding.c ------------------------------------------------------------ */

/*
 * Fixed fields of a ticket, in the order in which they are sent.  A ticket is the encrypted
 * description of a client that a proxy sends to the server that will run the client's session.
 */
typedef enum PgqTicketField
{
	PGQ_TICKET_FROM,			/* node ID of the proxy */
	PGQ_TICKET_PID,				/* PID of the backend on the proxy */
	PGQ_TICKET_CONTEXT,			/* makes the ticket valid for only one connection; see
								 * pgq_proxy_ticket_connection_binding() */
	PGQ_TICKET_ROLE,
	PGQ_TICKET_PASSWORD,		/* see pgq_proxy_password_fingerprint(); empty = not to be
								 * checked */
	PGQ_TICKET_HOST,			/* client address; empty = Unix socket */
	PGQ_TICKET_PORT,
	PGQ_TICKET_TLS,				/* "1" if the client uses TLS, otherwise empty */
	PGQ_TICKET_METHOD,			/* auth_method and clientcert of the HbaLine, as enum values of this
								 * major version */
	PGQ_TICKET_IDENTITY,		/* authenticated identity; empty for trust */
	PGQ_TICKET_OPTIONS,
	PGQ_TICKET_FIELDS
} PgqTicketField;

#define PGQ_TICKET_SETTINGS	256

typedef struct PgqTicket
{
	char	   *field[PGQ_TICKET_FIELDS];
	int			settings;		/* length of setting[], in which names and values alternate */
	char	   *setting[PGQ_TICKET_SETTINGS];
} PgqTicket;

extern void pgq_proxy_ticket_init(StringInfo text);
extern void pgq_proxy_ticket_append(StringInfo text, const char *value);

extern bool pgq_proxy_ticket_parse(char *text, PgqTicket *ticket);

/* ---- proxy_accept_on_target.c ---- */

extern bool pgq_proxy_accept_session(struct Port *port);

extern void pgq_proxy_recheck_accepted_session(void);

extern char *pgq_proxy_ticket_connection_binding(QuorumNodeId from, QuorumNodeId to,
												 const char *challenge);

extern char *pgq_proxy_password_fingerprint(const char *role);

/* ---- proxy_role.c -------------------------------------------------------------------------- */

/*
 * The proxy sends this string, encrypted with the cluster secret, as application_name.  It shows
 * that a login attempt comes from a member even if authentication fails.
 */
#define PGQ_PROXY_APPLICATION_NAME		"a member has a session"

extern void pgq_proxy_role_register_shmem(void);

extern bool pgq_proxy_role_exists(void);

extern void pgq_proxy_derive_role_passwords(PgqPasswords *passwords);

extern void pgq_proxy_repair_role_on_auth_failure(const struct Port *port);
extern void pgq_proxy_launch_role_repair_if_needed(Oid database);

extern PGDLLEXPORT void pgq_proxy_role_main(Datum database);

extern bool pgq_role_is_privileged(Oid role);

#endif							/* PGQ_PROXY_H */
