/*
 * proxy.h
 *	  A session that a client wants elsewhere, and that the member which it reached passes on.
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

/* Before the session is the client's: a parameter that the server tells, a message to it. */
#define PGQ_PROXY_CHALLENGE_PARAM "quorum.challenge"
#define PGQ_PROXY_TICKET_MSG	'd'
#define PGQ_PROXY_TICKET_MAX_BYTES 65536

/* ---- proxy.c: on the member that the client reached --------------------------------------- */

/* From _PG_init, before the prefix of the settings is reserved. */
extern void pgq_proxy_init(void);

/* A client has logged in; guest: it is that of another member (proxy_accept.c). */
extern void pgq_proxy_on_client_auth(const struct Port *port, bool forwarded);

/* The session was for that leader, and this member knows another one now, or restarts. */
extern bool pgq_proxy_is_target_outdated(void);

/* Any standby may have the session. */
extern bool pgq_proxy_any_standby_ok(void);

/* At the end of the transaction in which a session starts: does not return if it is passed on. */
extern void pgq_proxy_on_xact(XactEvent event);

/* ---- proxy_routing.c ------------------------------------------------------------------------- */

/* None of those that were tried.  False: there is no healthy one. */
extern bool pgq_proxy_choose_standby(const QuorumView *view, const QuorumNodeId *tried, int tries,
								   QuorumMember *target);

/* ---- proxy_io.c -------------------------------------------------------------------------- */

/*
 * Begins the session on that connection, and passes bytes until one side ends.  Returns only when
 * that server cannot take the session now, and the client has heard nothing of it: why says so.
 */
extern void pgq_proxy_run_session(struct pg_conn *conn, const char *target, const StringInfoData *message,
						  char **reason);

/* ---- proxy_keepalive.c -------------------------------------------------------------------------- */

/* The host at the other end does not acknowledge what was sent. */
extern bool pgq_proxy_is_peer_unreachable(int sock);

/*
 * From now on this session ends when the host of the member that has its client is lost.  Behind
 * each transaction, as an error takes all timeouts away.
 */
extern void pgq_proxy_arm_peer_check(void);

/* ---- proxy_notify.c ------------------------------------------------------------------------ */

/* The client takes that process of its member for the one that serves it. */
extern void pgq_proxy_set_notify_pid(uint32 pid);

/* ---- proxy_cancel.c ------------------------------------------------------------------------ */

/* The process of a session and its key, as the server has sent them. */
typedef struct PgqProxyCancelKey
{
	uint32		size;
	char		bytes[4 + 256];
} PgqProxyCancelKey;

/* server: the socket of that session.  It may take two seconds. */
extern void pgq_proxy_forward_cancel(int server, const PgqProxyCancelKey *key);

/* ---- check_proxy.c -------------------------------------------------------------------------- */

/* Topic settings. */
extern void pgq_check_proxy_capacity(PgqReportFinding found, const QuorumView *view);

/* ---- proxy_ticket.c ------------------------------------------------------------------------ */

typedef enum PgqTicketField
{
	PGQ_TICKET_FROM,			/* the member that has the client */
	PGQ_TICKET_PID,			/* ... and the process there */
	PGQ_TICKET_CONTEXT,			/* good for this connection only: pgq_proxy_ticket_context() */
	PGQ_TICKET_ROLE,
	PGQ_TICKET_PASSWORD,		/* which one it was: pgq_proxy_password_fingerprint(); empty = none */
	PGQ_TICKET_HOST,			/* of the client; empty = it came by a socket */
	PGQ_TICKET_PORT,
	PGQ_TICKET_TLS,				/* "1" or empty */
	PGQ_TICKET_METHOD,			/* of the login, and clientcert: numbers of this major release */
	PGQ_TICKET_IDENTITY,		/* who the client proved to be; empty = trust */
	PGQ_TICKET_OPTIONS,
	PGQ_TICKET_FIELDS
} PgqTicketField;

#define PGQ_TICKET_SETTINGS	256

typedef struct PgqTicket
{
	char	   *field[PGQ_TICKET_FIELDS];
	int			settings;		/* names and values in turn */
	char	   *setting[PGQ_TICKET_SETTINGS];
} PgqTicket;

/* As text: field by field, then the settings. */
extern void pgq_proxy_ticket_init(StringInfo text);
extern void pgq_proxy_ticket_append(StringInfo text, const char *value);

/* Takes the text apart in place.  False: it is no ticket of this release. */
extern bool pgq_proxy_ticket_parse(char *text, PgqTicket *ticket);

/* ---- proxy_accept.c: on the leader ---------------------------------------------------------- */

/* The client that has logged in is a member: it becomes the client that the member has. */
extern bool pgq_proxy_accept_session(struct Port *port);

/* The first transaction of such a session ends. */
extern void pgq_proxy_recheck_accepted_session(void);

/* Which server takes a session from which, each since its last start; NULL = not heard. */
extern char *pgq_proxy_ticket_context(QuorumNodeId from, QuorumNodeId to, const char *challenge);

/* Changes with the password that this server knows for the role; empty = none that counts. */
extern char *pgq_proxy_password_fingerprint(const char *role);

/* ---- proxy_role.c -------------------------------------------------------------------------- */

/* As application_name, sealed: it is a member who logs in. */
#define PGQ_PROXY_APPLICATION_NAME		"a member has a session"

/* Has a session with quorum.connect_to ever been on the leader, or come by it? */
extern bool pgq_proxy_role_exists(void);

/* Made from those of the members' own role. */
extern void pgq_proxy_get_role_passwords(PgqPasswords *passwords);

/* A member could not log in: what the role lacks it gets in a moment, if this is the leader. */
extern void pgq_proxy_on_auth_failure(const struct Port *port);
extern void pgq_proxy_ensure_role(Oid database);

extern PGDLLEXPORT void pgq_relay_role_main(Datum database);

/* J6: is it a superuser, can it become one, or copy all data? */
extern bool pgq_role_is_privileged(Oid role);

#endif							/* PGQ_PROXY_H */
