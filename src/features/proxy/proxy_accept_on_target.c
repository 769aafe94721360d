/*
 * proxy_accept_on_target.c
 *	  On the target: accept a forwarded session and assume the client's identity.
 *
 * This code runs in ClientAuthentication_hook, after another member has authenticated as the proxy
 * role and before PostgreSQL looks up the session's role.  We send a login response with a
 * challenge, and the proxy replies with a ticket that describes its client.  We then overwrite Port
 * with the client's data.  PostgreSQL starts the session as usual, so privileges, limits, settings,
 * logging and pg_stat_activity are all the client's, and the proxy passes the normal startup
 * messages on.
 *
 * - A session is forwarded only once.  A server that cannot serve it rejects it (rule J2).
 * - InitPostgres() holds a pointer to the user name from the startup packet, so the name is
 *   overwritten in place.  The proxy role's name has the maximum length of 63 bytes so that any
 *   name fits; otherwise the ticket is rejected (rule J5).
 * - No ticket can open a session for a superuser, or for a role that can become one or copy all
 *   data, because every base backup contains the cluster secret.  This is checked before the name
 *   is replaced, since PostgreSQL applies the startup options with the role's privileges (rule J6).
 * - A password that has been changed here is rejected, even if the proxy has not replayed the
 *   change yet (rule J7).
 * - The client must satisfy this server's access rules (rule J10, proxy_access_rules.c).
 * - quorum.allow_proxy must be on here too (rule J14).
 * - A reader that came through a learner does not begin to write at a promotion (rule J17).
 * - The session lasts only while the proxy is a member and the ticket's key is valid (rule K9).
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "common/hashfn.h"
#include "common/ip.h"
#include "common/string.h"
#include "libpq/pqformat.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "utils/acl.h"
#include "utils/backend_status.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/inval.h"
#include "utils/memutils.h"
#include "utils/ps_status.h"
#include "utils/wait_event.h"

#include "auth/auth.h"
#include "base/caller_check.h"
#include "base/compat.h"
#include "base/libpq_backend.h"
#include "commit/commit_gate_and_lease.h"
#include "commit/session_promotion_wait.h"
#include "features/settings/settings.h"
#include "proxy.h"
#include "stream/follow_leader.h"
#include "walsender/revocation.h"

#define CHALLENGE_SIZE	32

/*
 * How long we keep a connection slot for a proxy that is still authenticating its client.  The
 * proxy connects again if the client takes longer.
 */
#define CLIENT_AUTH_WAIT_MS	2000

/* The proxy of this session, if it has chosen this server as a standby. */
static QuorumNodeId proxy_of_reader = QUORUM_NO_NODE;
static bool must_not_write = false;

/*
 * Reject the forwarded session with a FATAL error.  The detail goes only to the server log.
 */
pg_noreturn static void
pgq_proxy_reject_forwarded_session(const char *detail)
{
	ereport(FATAL,
			(errcode(ERRCODE_INVALID_AUTHORIZATION_SPECIFICATION),
			 errmsg("rejected a session that another member tried to forward"),
			 errdetail_log("%s", detail),
			 errhint("The reason is in the server log of the member that rejected the session, "
					 "not of the member that the client connected to.")));
}

/* ---- Ticket binding ---- */

/* Return the node ID of this member. */
QuorumNodeId
pgq_proxy_local_node_id(void)
{
	QuorumNodeId id;

	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	id = pgq_shared->view.node_id;
	LWLockRelease(pgq_shared->lock);
	return id;
}

/*
 * Return a palloc'd string that identifies one connection from proxy "from" to server "to".  The
 * proxy includes it in its ticket (the encrypted description of the client), and the server
 * compares it with its own result, so that a ticket cannot be replayed on another connection.
 *
 * The string consists of both members' IDs and boot nonces, the server's random challenge, and the
 * database name.  Returns NULL if a boot nonce is not known yet.
 */
char *
pgq_proxy_ticket_connection_binding(QuorumNodeId from, QuorumNodeId to, const char *challenge)
{
	uint64		nonces[2] = {pgq_member_boot_nonce(from), pgq_member_boot_nonce(to)};

	if (nonces[0] == 0 || nonces[1] == 0)
		return NULL;
	return psprintf("%u " UINT64_FORMAT " %u " UINT64_FORMAT " %s %s", from, nonces[0], to, nonces[1],
					challenge, MyProcPort->database_name);
}

/*
 * Return a palloc'd hash of a role's password verifier, or an empty string if "verifier" is NULL.
 * When a session is forwarded, the two servers compare these hashes to detect a password change.
 */
char *
pgq_proxy_password_fingerprint(const char *verifier)
{
	if (verifier == NULL)
		return pstrdup("");
	return psprintf(UINT64_FORMAT, hash_bytes_extended((const unsigned char *) verifier,
													   (int) strlen(verifier), 0));
}

/* ---- Handshake with the proxy ---- */

static void
send_parameter_status(const char *name, const char *value)
{
	StringInfoData message;

	pq_beginmessage(&message, 'S');
	pq_send_ascii_string(&message, name);
	pq_send_ascii_string(&message, value);
	pq_endmessage(&message);
}

/*
 * Send the challenge and the answer to an inquiry, either of which may be NULL.  The messages
 * imitate the end of a normal login, so that libpq considers the connection ready and has a cancel
 * key.
 */
static void
send_handshake(const char *challenge, const char *answer)
{
	StringInfoData message;
	uint8		key[PGQ_CANCEL_KEY_MAX];

	pq_beginmessage(&message, 'R');
	pq_sendint32(&message, 0);
	pq_endmessage(&message);
	if (challenge != NULL)
		send_parameter_status(PGQ_PROXY_CHALLENGE_PARAM, challenge);
	if (answer != NULL)
		send_parameter_status(PGQ_PROXY_PROFILE_PARAM, answer);
	send_parameter_status("in_hot_standby", RecoveryInProgress() ? "on" : "off");
	pq_beginmessage(&message, 'K');
	pq_sendint32(&message, MyProcPid);
	pq_sendbytes(&message, (const char *) key, pgq_copy_cancel_key(key));
	pq_endmessage(&message);
	pq_beginmessage(&message, 'Z');
	pq_sendbyte(&message, 'I');
	pq_endmessage(&message);
	pq_flush();
}

/*
 * If a member has logged in as the replication role only to ask about a role and a database (see
 * proxy_inquiry.c), answer and exit.  Called from ClientAuthentication_hook after successful
 * authentication.
 *
 * quorum.conninfo need not name the role, so we accept any role that could read the password
 * verifiers anyway.
 */
void
pgq_proxy_answer_inquiry_and_exit_if_asked(const Port *port)
{
	Oid			role;
	const char *answer;

	if (port->cmdline_options == NULL || !pgq_is_member())
		return;
	role = get_role_oid(port->user_name, true);
	if (!pgq_role_may_replicate(role))
		return;
	answer = pgq_proxy_answer_inquiry(port);
	if (answer == NULL)
		return;
	send_handshake(NULL, answer);
	proc_exit(0);
}

/*
 * Generate a random challenge, store it in "challenge" as hex digits, and send it to the proxy.
 *
 * A proxy that has sent an inquiry has yet to authenticate its client.  We exit if that takes long,
 * so that clients without a password cannot occupy the leader's connection slots through a standby.
 */
static void
send_challenge(const Port *port, char *challenge)
{
	const char *answer = pgq_proxy_answer_inquiry(port);
	uint8		random[CHALLENGE_SIZE];

	if (!pg_strong_random(random, sizeof(random)))
		pgq_proxy_reject_forwarded_session("Random numbers could not be generated.");
	challenge[hex_encode((const char *) random, sizeof(random), challenge)] = '\0';
	send_handshake(challenge, answer);
	if (answer != NULL &&
		WaitLatchOrSocket(NULL, WL_SOCKET_READABLE | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, port->sock,
						  CLIENT_AUTH_WAIT_MS, WAIT_EVENT_CLIENT_READ) == WL_TIMEOUT)
		proc_exit(0);
}

/*
 * Read, decrypt and parse the ticket in which the proxy describes its client, or raise FATAL.
 * authentication_timeout limits the wait.
 */
static void
receive_ticket(PgqTicket *ticket)
{
	StringInfoData message;
	char	   *text;
	int			type;

	initStringInfo(&message);
	pq_startmsgread();
	type = pq_getbyte();
	if (type == EOF || type == 'X')
		proc_exit(0);			/* the proxy lost its client or chose another server */
	if (type != PGQ_PROXY_TICKET_MSG || pq_getmessage(&message, PGQ_PROXY_TICKET_MAX_BYTES) != 0)
		pgq_proxy_reject_forwarded_session("The forwarding member sent no authentication ticket.");
	text = pgq_unseal_string(PGQ_KEY_TICKET, message.data);
	if (text == NULL)
		pgq_proxy_reject_forwarded_session("The authentication ticket was not created with the cluster secret.");
	if (!pgq_proxy_ticket_parse(text, ticket))
		pgq_proxy_reject_forwarded_session("The authentication ticket has a format that this "
										   "release does not support.");
	AcceptInvalidationMessages();	/* the role may have changed since the inquiry */
}

/*
 * Raise FATAL unless the ticket, the proxy's description of its client, was made for this
 * connection and names a role that may be forwarded.  "replaced" is the current user name in Port,
 * which the client's role name will overwrite in place.
 */
static void
validate_ticket(const PgqTicket *ticket, const char *challenge, const char *replaced)
{
	const char *name = ticket->field[PGQ_TICKET_ROLE];
	const char *password = ticket->field[PGQ_TICKET_PASSWORD];
	QuorumNodeId from = (QuorumNodeId) strtoul(ticket->field[PGQ_TICKET_FROM], NULL, 10);
	const char *context = pgq_proxy_ticket_connection_binding(from, pgq_proxy_local_node_id(),
															  challenge);
	Oid			role = get_role_oid(name, true);

	if (context == NULL || strcmp(context, ticket->field[PGQ_TICKET_CONTEXT]) != 0)
		pgq_proxy_reject_forwarded_session("The authentication ticket was created for another connection.");
	if (!pgq_revocation_track_session(from))
		pgq_proxy_reject_forwarded_session("The forwarding server is not a member of the cluster.");
	if (strlen(name) >= NAMEDATALEN || strlen(replaced) != NAMEDATALEN - 1)
		pgq_proxy_reject_forwarded_session("The role name in the authentication ticket is too long.");	/* it must fit in place (rule J5) */
	if (OidIsValid(role) && pgq_role_is_privileged(role))	/* never accept a privileged role (rule
															 * J6) */
		ereport(FATAL,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("sessions of privileged role \"%s\" cannot be forwarded to another member", name),
				 errdetail("The role has REPLICATION, is a superuser, or could become one."),
				 errhint("Connect to the target member directly.")));
	/*
	 * Reject the login if the role's password here differs from the one that the proxy checked.
	 * The proxy may be a standby that has not replayed a password change yet (rule J7).
	 */
	if (password[0] != '\0' &&
		strcmp(password, pgq_proxy_password_fingerprint(pgq_password_get_verifier(name))) != 0)
		pgq_proxy_reject_password(name, "The password of the role has changed or expired.");
}

/* ---- Assuming the client's identity ---- */

/* Return true if a numeric host address is a loopback address. */
static bool
is_loopback(const char *host)
{
	return strncmp(host, "127.", 4) == 0 || strncmp(host, "::ffff:127.", 11) == 0 ||
		strcmp(host, "::1") == 0;
}

/* Replace the peer address in Port with the TCP address of the ticket's client. */
static void
set_client_address(Port *port, const PgqTicket *ticket)
{
	struct addrinfo hints = {
		.ai_flags = AI_NUMERICHOST | AI_NUMERICSERV, .ai_socktype = SOCK_STREAM
	};
	struct addrinfo *found = NULL;

	port->remote_host = ticket->field[PGQ_TICKET_HOST];
	port->remote_port = ticket->field[PGQ_TICKET_PORT];
	if (pg_getaddrinfo_all(port->remote_host, port->remote_port, &hints, &found) != 0 ||
		found == NULL)
		pgq_proxy_reject_forwarded_session("The client address in the authentication ticket is invalid.");
	memset(&port->raddr, 0, sizeof(port->raddr));
	memcpy(&port->raddr.addr, found->ai_addr, found->ai_addrlen);
	port->raddr.salen = found->ai_addrlen;
	pg_freeaddrinfo_all(hints.ai_family, found);
	port->remote_hostname = NULL;
	port->remote_hostname_resolv = 0;
}

/*
 * Give the session the client's address, and apply this server's access rules to it.
 *
 * A client that reached the proxy through a Unix socket or a loopback address must not pass for a
 * client of this host, neither in pg_hba.conf nor in pg_stat_activity.  It keeps the address of the
 * proxy.
 */
static void
admit_client_address(Port *port, const PgqTicket *ticket)
{
	const char *host = ticket->field[PGQ_TICKET_HOST];
	bool		is_remote = host[0] != '\0' && !is_loopback(host);

	if (is_remote)
		set_client_address(port, ticket);
	pgq_proxy_enforce_access_rules(port, ticket, is_remote ?
								   ticket->field[PGQ_TICKET_TLS][0] != '\0' : port->ssl_in_use);

	/* If the proxy runs on this host, the client's loopback address is valid here too. */
	if (is_loopback(host) && is_loopback(port->remote_host))
		set_client_address(port, ticket);
}

/*
 * Overwrite the user name, authenticated identity and options in Port with those of the
 * proxy's client, as given in "ticket".  Port then points into the ticket's memory, which must last
 * as long as the session.
 */
static void
assume_client_identity(Port *port, PgqTicket *ticket)
{
	char	   *identity = ticket->field[PGQ_TICKET_IDENTITY];
	char	   *options = ticket->field[PGQ_TICKET_OPTIONS];

	strlcpy(port->user_name, ticket->field[PGQ_TICKET_ROLE], strlen(port->user_name) + 1);
	pgq_set_authn_id(port, identity[0] != '\0' ? identity : NULL,
					 atoi(ticket->field[PGQ_TICKET_METHOD]));
	pgq_clear_scram_keys(port);	/* they belong to the proxy role */
	port->cmdline_options = options[0] != '\0' ? options : NULL;
	port->guc_options = NIL;
	port->application_name = NULL;
	for (int i = 0; i < ticket->settings; i++)
	{
		port->guc_options = lappend(port->guc_options, ticket->setting[i]);
		if (i % 2 == 1 && strcmp(ticket->setting[i - 1], "application_name") == 0)
			port->application_name = pgq_clean_ascii_copy(ticket->setting[i]);
	}
}

/* If log_connections is on, log the proxy and the client of a forwarded session. */
static void
log_forwarded_session(const Port *port, const PgqTicket *ticket, const char *proxy_address)
{
	const char *log_connections = GetConfigOption("log_connections", false, false);
	const char *host = ticket->field[PGQ_TICKET_HOST];
	QuorumNodeId proxy = (QuorumNodeId) strtoul(ticket->field[PGQ_TICKET_FROM], NULL, 10);

	if (log_connections[0] == '\0' || strcmp(log_connections, "off") == 0)
		return;
	ereport(LOG,
			(errmsg("quorum: accepted a session forwarded by the member at %s: user=%s database=%s "
					"host=%s port=%s member=%s",
					proxy_address, port->user_name, port->database_name,
					host[0] != '\0' ? host : "[local]", ticket->field[PGQ_TICKET_PORT],
					pgq_follow_member_name(proxy))));
}

/*
 * Accept a session that another member forwards to us.  That member logs in as the dedicated proxy
 * role and sends a ticket describing its client; we then switch this session to the client's
 * identity and return true.  Returns false for a login as any other role.  Raises FATAL if the
 * ticket or the client is rejected.
 *
 * Called from ClientAuthentication_hook after successful authentication.
 */
bool
pgq_proxy_accept_session(Port *port)
{
	char		challenge[2 * CHALLENGE_SIZE + 1];
	char		member[NI_MAXHOST];
	MemoryContext caller;
	PgqTicket	ticket;
	bool		is_standby;

	if (strcmp(port->user_name, PGQ_PROXY_ROLE) != 0 || !pgq_is_member())
		return false;

	/*
	 * During a failover, wait until this new leader accepts writes, instead of making the proxy
	 * retry (rule J1).
	 */
	pgq_session_wait_while_becoming_leader();
	strlcpy(member, port->remote_host, sizeof(member));
	is_standby = RecoveryInProgress();
	send_challenge(port, challenge);
	caller = MemoryContextSwitchTo(TopMemoryContext);
	receive_ticket(&ticket);
	validate_ticket(&ticket, challenge, port->user_name);
	assume_client_identity(port, &ticket);
	admit_client_address(port, &ticket);
	MemoryContextSwitchTo(caller);
	if (is_standby)
		proxy_of_reader = (QuorumNodeId) strtoul(ticket.field[PGQ_TICKET_FROM], NULL, 10);
	pgq_proxy_override_pid_in_notifications((uint32) strtoul(ticket.field[PGQ_TICKET_PID], NULL,
															 10));
	pgq_reinit_backend_status();
	pgq_proxy_publish_session(&ticket);
	log_forwarded_session(port, &ticket, member);
	init_ps_display(psprintf("%s %s %s(%s)", port->user_name, port->database_name,
							 port->remote_host, port->remote_port));
	return true;
}

/*
 * Raise FATAL if a session forwarded to this server must not continue.  Called at the end of its
 * startup transaction.
 */
void
pgq_proxy_recheck_accepted_session(void)
{
	PgqLoginProfile profile;

	/*
	 * The role may have been made a superuser after validate_ticket() checked it.  Superuser
	 * sessions must never be forwarded (rule J6).
	 */
	if (superuser_arg(GetSessionUserId()))
		pgq_proxy_reject_forwarded_session("The role of the session has become a superuser.");

	/* The proxy may have outdated settings (rule J14). */
	pgq_proxy_read_profile(MyProcPort->user_name, MyProcPort->database_name, &profile);
	if (!pgq_proxy_is_allowed(&profile))
		ereport(FATAL,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("sessions of role \"%s\" cannot be forwarded to the target member",
						MyProcPort->user_name),
				 errdetail("On the member that the session was forwarded to, quorum.allow_proxy is "
						   "off for this session."),
				 errhint("Connect to the target member directly. To stay on the member that you "
						 "connect to, set quorum.connect_to to \"here\".")));
	must_not_write = proxy_of_reader != QUORUM_NO_NODE &&
		!pgq_proxy_may_write_through(proxy_of_reader, &profile);

	/*
	 * If we have lost the leadership, reject the session so that the proxy tries the new leader
	 * (rule J2).  This does not apply in recovery, because then the proxy asked for a standby.
	 */
	if (!RecoveryInProgress() && !pgq_gate_is_open_with_valid_lease())
		ereport(FATAL,
				(errcode(ERRCODE_CANNOT_CONNECT_NOW),
				 errmsg("this server is no longer the leader"),
				 errdetail("The member that forwarded this session will try the new leader "
						   "instead.")));

	/* The proxy's information may be old, or lack the obstacle if its release is older (Q9). */
	if (RecoveryInProgress() && !pgq_proxy_local_standby_is_fit(false))
		ereport(FATAL,
				(errcode(ERRCODE_CANNOT_CONNECT_NOW),
				 errmsg("this standby is currently not available for read-only sessions"),
				 errdetail("A standby accepts forwarded sessions only while it is able to serve "
						   "reads. For example, it must be streaming and replaying WAL.")));
}

/*
 * Raise an error if the transaction has written, but its client may only read.  That can happen
 * after this standby was promoted.  Called before a forwarded session commits or prepares.
 */
void
pgq_proxy_reject_write_from_learner(void)
{
	if (must_not_write && TransactionIdIsValid(GetTopTransactionIdIfAny()))
		ereport(ERROR,
				(errcode(ERRCODE_READ_ONLY_SQL_TRANSACTION),
				 errmsg("cannot write in a session that a read replica has forwarded"),
				 errhint("Connect to the leader.")));
}
