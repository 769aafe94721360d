/*
 * proxy_connect.c
 *	  Connect to the target of a forwarded session, and recognize an unreachable leader.
 *
 * A client with several hosts should move on at once if this member cannot serve it, while a client
 * with one address should be able to wait for an election.  We therefore keep two facts in shared
 * memory, so that a session does not wait again for what earlier sessions have found out: since
 * when this member has had no leader, and whether TCP connections to the leader fail (rule J13).
 * They are atomic variables.  A race between backends only changes how long one of them waits.
 *
 * A session encrypted with TLS or GSSAPI is forwarded only over TLS (rule J9).
 *
 * Runs in the client's backend on the proxy, except for pgq_proxy_publish_leader().
 */
#include "postgres.h"

#include "libpq-fe.h"
#include "miscadmin.h"
#include "storage/proc.h"

#include "base/conninfo.h"
#include "base/guc.h"
#include "base/libpq_backend.h"
#include "base/remote_query.h"
#include "base/shmem.h"
#include "features/settings/settings.h"
#include "proxy.h"
#include "stream/follow_leader.h"

#define LOGIN_TIMEOUT_US		UINT64CONST(5000000)
#define INQUIRY_TIMEOUT_US		UINT64CONST(2000000)	/* for a session that may stay here */

/* Time for the TCP handshake: enough for one retransmission, or less if it has failed before. */
#define TCP_TIMEOUT_US			UINT64CONST(2000000)
#define TCP_RETRY_TIMEOUT_US	UINT64CONST(500000)

/*
 * The leader's port is unreachable if connections have failed while its heartbeats continued for
 * this long.  The finding expires unless another connection fails.
 */
#define UNREACHABLE_AFTER_US	UINT64CONST(1500000)
#define UNREACHABLE_EXPIRY_US	UINT64CONST(10000000)

/* A member without a leader is cut off if it still hears no other member after this time. */
#define CUT_OFF_AFTER_US		UINT64CONST(1000000)

#define NON_TLS_ATTEMPTS_MAX	3

static struct
{
	pg_atomic_uint64 leaderless_since;	/* CLOCK_MONOTONIC; 0 while a leader is known */
	pg_atomic_uint64 heartbeat;	/* a time that advances with each heartbeat of a serving leader;
								 * 0 if there is no such leader */
	pg_atomic_uint64 first_failure; /* "heartbeat" when connections began to fail; 0 = none */
	pg_atomic_uint64 last_failure_at;	/* CLOCK_MONOTONIC */
}		   *shared = NULL;

/* The connection attempt in progress. */
static struct
{
	PGconn	   *conn;
	const PgqProxyTarget *target;
	uint64		tcp_deadline;
	bool		tcp_connected;
}			attempt;

/*
 * Weak declaration: the prototype needs the GSSAPI headers, and the function does not exist in a
 * server built without GSSAPI.
 */
extern bool be_gssapi_get_enc(Port *port) __attribute__((weak));

/* ---- Reachability of the leader ---- */

const PgqBlock pgq_proxy_connect_block = {"pg_quorum proxy target", &shared, sizeof(*shared), 0, NULL};

/*
 * Wake the backends that log in or forward a session to the leader.  These have not opened a
 * database (rule J12).  Some other processes have none either, and ignore the wakeup.
 */
static void
wake_forwarding_backends(void)
{
	for (int i = 0; i < MaxBackends; i++)
	{
		PGPROC	   *proc = GetPGProcByNumber(i);

		if (!OidIsValid(proc->databaseId))
			SetLatch(&proc->procLatch);
	}
}

/*
 * Record whether this member hears a leader, and wake the forwarding backends when the leader
 * changes or begins to serve.  Called by the quorum worker after it has published a view.
 */
void
pgq_proxy_publish_leader(const QuorumView *view)
{
	static QuorumNodeId last_leader = QUORUM_NO_NODE;
	static bool was_open = false;
	bool		serves = view->leader != QUORUM_NO_NODE && view->leader_serves;
	bool		is_open = serves || view->gate_open;

	if (view->leader != last_leader || is_open != was_open)
		wake_forwarding_backends();
	last_leader = view->leader;
	was_open = is_open;

	if (view->leader != QUORUM_NO_NODE)
		pg_atomic_write_u64(&shared->leaderless_since, 0);
	else if (pg_atomic_read_u64(&shared->leaderless_since) == 0)
		pg_atomic_write_u64(&shared->leaderless_since, pgq_now_mono());
	pg_atomic_write_u64(&shared->heartbeat, serves ? (uint64) view->promise_until_mono : 0);
	if (!serves)
		pg_atomic_write_u64(&shared->first_failure, 0);
}

/* Return true if a connection to the leader has failed within UNREACHABLE_EXPIRY_US. */
static bool
has_recent_failure(void)
{
	return pg_atomic_read_u64(&shared->first_failure) != 0 &&
		pg_atomic_read_u64(&shared->last_failure_at) + UNREACHABLE_EXPIRY_US > pgq_now_mono();
}

/* Return true if the leader sends heartbeats, but TCP connections to its PostgreSQL port fail. */
bool
pgq_proxy_leader_port_is_unreachable(void)
{
	return has_recent_failure() && pg_atomic_read_u64(&shared->heartbeat) >=
		pg_atomic_read_u64(&shared->first_failure) + UNREACHABLE_AFTER_US;
}

/* Record the result of a TCP handshake with the leader that began at this value of "heartbeat". */
static void
record_leader_reachability(bool connected, uint64 heartbeat)
{
	if (connected || !has_recent_failure())
		pg_atomic_write_u64(&shared->first_failure, connected ? 0 : heartbeat);
	if (!connected)
		pg_atomic_write_u64(&shared->last_failure_at, pgq_now_mono());
}

/*
 * Return why it is pointless to wait for the leader on this member, or NULL if it may be reached
 * soon.  Waiting is pointless if the leader's port is unreachable, if this member hears no other
 * member, or if it has had no leader for longer than a session would wait.
 */
const char *
pgq_proxy_leader_unreachable_reason(void)
{
	static QuorumView view;
	uint64		since = pg_atomic_read_u64(&shared->leaderless_since);
	uint64		leaderless_us = since != 0 ? pgq_now_mono() - since : 0;

	if (pgq_proxy_leader_port_is_unreachable())
		return "Connections from this member to the PostgreSQL port of the leader fail.";
	if (leaderless_us >= PGQ_PROXY_FORWARD_TIMEOUT_US)
		return "This member does not know a leader.";
	if (leaderless_us < CUT_OFF_AFTER_US || !pgq_shmem_copy_view(&view))
		return NULL;
	for (int i = 0; i < view.member_count; i++)
	{
		if (!view.members[i].is_self && view.members[i].heard)
			return NULL;
	}
	return "This member cannot reach any other member.";
}

/*
 * Return true if this server is about to restart.  A session must then stop waiting for its target,
 * because the restart is held up until every connecting client has a response (listener_drain.c).
 */
bool
pgq_proxy_server_is_restarting(void)
{
	return pg_atomic_read_u32(&pgq_shared->stepping_down) != 0;
}

/* ---- Connecting ---- */

/*
 * Return true if the connection attempt should end early.  Called before each wait.  A session that
 * waits for the leader must check for a new one whenever its latch is set: a leader that hangs or
 * has lost its host never closes the connection.
 */
static bool
should_cancel_attempt(void)
{
	attempt.tcp_connected |= PQstatus(attempt.conn) != CONNECTION_STARTED;
	return pgq_proxy_server_is_restarting() ||
		(!attempt.tcp_connected && pgq_now_mono() > attempt.tcp_deadline) ||
		(attempt.target->is_leader && pgq_shmem_get_leader() != attempt.target->member.id);
}

/*
 * Connect with libpq, giving up after timeout_us and the round trips of a login, or when
 * should_cancel_attempt() returns true.  The caller must check PQstatus().
 *
 * We request verbose error messages because they include the SQLSTATE.  Callers cannot match the
 * message text, which may be translated.
 */
static PGconn *
connect_with_timeout(const PgqProxyTarget *target, const char *conninfo, uint64 timeout_us)
{
	uint64		now = pgq_now_mono();
	uint64		heartbeat = pg_atomic_read_u64(&shared->heartbeat);

	timeout_us += pgq_round_trips_us(PGQ_LOGIN_ROUND_TRIPS);
	attempt.target = target;
	attempt.tcp_connected = false;
	attempt.tcp_deadline = now + pgq_round_trips_us(1) +
		(target->is_leader && pgq_proxy_leader_port_is_unreachable() ?
		 TCP_RETRY_TIMEOUT_US : TCP_TIMEOUT_US);
	attempt.conn = PQconnectStart(conninfo);
	(void) PQsetErrorVerbosity(attempt.conn, PQERRORS_VERBOSE);
	(void) pgq_remote_complete_connect(attempt.conn, now + timeout_us, should_cancel_attempt);
	if (target->is_leader)
		record_leader_reachability(attempt.tcp_connected, heartbeat);
	return attempt.conn;
}

/*
 * Ask the leader for the profile of this session's role and database, over a short connection as
 * the replication role.  Unlike the proxy role, that role exists in every cluster.  Returns false
 * if the leader does not answer within INQUIRY_TIMEOUT_US.
 */
bool
pgq_proxy_inquire(const PgqProxyTarget *leader, PgqLoginProfile *profile)
{
	char		database[NAMEDATALEN];
	char	   *error;
	char	   *conninfo;
	PGconn	   *conn;
	bool		answered;

	pgq_conninfo_get_value(pgq_conninfo, "dbname", database, sizeof(database));
	conninfo = pgq_conninfo_for_proxy(&leader->member, database[0] != '\0' ? database : "postgres",
									  "pg_quorum login inquiry", pgq_proxy_build_inquiry_option(),
									  &error);
	if (conninfo == NULL)
		return false;
	conn = connect_with_timeout(leader, conninfo, INQUIRY_TIMEOUT_US);
	answered = pgq_proxy_parse_answer(PQparameterStatus(conn, PGQ_PROXY_PROFILE_PARAM), profile);
	PQfinish(conn);
	return answered;
}

/*
 * Build the connection string for logging in to the target as the proxy role, in a static buffer.
 * Returns NULL and sets *reason on failure.
 */
static char *
build_target_conninfo(const PgqProxyTarget *target, const char *options, int password_index,
					  char **reason)
{
	static PgqConninfo conninfo;
	PgqPasswords passwords;
	char		configured[PGQ_CONNINFO_VALUE_SIZE];
	char	   *name = pgq_seal_string(PGQ_KEY_TICKET, PGQ_PROXY_APPLICATION_NAME);
	char	   *text = pgq_conninfo_for_proxy(&target->member, MyProcPort->database_name, name,
											  options, reason);

	if (text == NULL)
		return NULL;
	memset(&conninfo, 0, sizeof(conninfo));
	strlcpy(conninfo.text, text, sizeof(conninfo.text));
	pgq_conninfo_add(&conninfo, "user", PGQ_PROXY_ROLE);
	pgq_conninfo_add(&conninfo, "gssencmode", "disable");	/* proxy_io.c reads the socket directly
															 * and handles only TLS */
	pgq_conninfo_add(&conninfo, "tcp_user_timeout", "0");	/* proxy_peer_loss.c detects a lost host
															 * instead */
	if (!pgq_conninfo_get_value(pgq_conninfo, "keepalives_count", configured, sizeof(configured)))
		pgq_conninfo_add(&conninfo, "keepalives_count", psprintf("%d", pgq_proxy_keepalive_count()));
	pgq_proxy_derive_role_passwords(&passwords);
	if (passwords.count > 0)
		pgq_conninfo_add(&conninfo, "password", passwords.text[password_index % passwords.count]);
	explicit_bzero(&passwords, sizeof(passwords));
	return conninfo.text;
}

/* Classify a failed login by its SQLSTATE. */
static PgqProxyLoginResult
classify_login_error(const char *message)
{
	return strstr(message, " 28P01: ") != NULL ? PGQ_LOGIN_WRONG_PASSWORD :
		strstr(message, " 28000: ") != NULL ? PGQ_LOGIN_NO_ACCESS :
		strstr(message, " 53300: ") != NULL ? PGQ_LOGIN_TARGET_FULL : PGQ_LOGIN_RETRY;
}

/*
 * Check that an established connection can carry the client's session.
 *
 * If the client's connection is encrypted, ours must use TLS too (rule J9).  We give up only after
 * several connections without TLS, because one can occur by chance: libpq retries a failed TLS
 * login without TLS, and that retry succeeds if the proxy role's password was set in between.
 */
static PgqProxyLoginResult
check_target_connection(const PgqProxyTarget *target)
{
	static int	non_tls_attempts = 0;
	const char *in_hot_standby = PQparameterStatus(target->conn, "in_hot_standby");

	if (!PQsslInUse(target->conn) &&
		(MyProcPort->ssl_in_use || (be_gssapi_get_enc != NULL && be_gssapi_get_enc(MyProcPort))))
		return ++non_tls_attempts < NON_TLS_ATTEMPTS_MAX ? PGQ_LOGIN_RETRY : PGQ_LOGIN_NO_TLS;
	return PQparameterStatus(target->conn, PGQ_PROXY_CHALLENGE_PARAM) != NULL &&
		in_hot_standby != NULL && strcmp(in_hot_standby, target->is_leader ? "off" : "on") == 0 ?
		PGQ_LOGIN_OK : PGQ_LOGIN_RETRY;
}

/*
 * Log in to the target as the proxy role, with the given additional server options.  On success,
 * target->conn is ready for a ticket.  Otherwise it is NULL, and *reason is set.
 *
 * During a password rotation the password file has two passwords, so after a password failure the
 * next call tries the other one.  A failed login also makes the leader repair the role's password
 * (proxy_role.c).
 */
PgqProxyLoginResult
pgq_proxy_log_in(PgqProxyTarget *target, const char *options, char **reason)
{
	static int	password_index = 0;
	char	   *conninfo = build_target_conninfo(target, options, password_index, reason);
	PgqProxyLoginResult result;

	if (conninfo == NULL)
		return PGQ_LOGIN_RETRY;
	target->conn = connect_with_timeout(target, conninfo, LOGIN_TIMEOUT_US);
	explicit_bzero(conninfo, strlen(conninfo));
	if (PQstatus(target->conn) == CONNECTION_OK)
	{
		*reason = "The target server is not ready to accept the session.";
		result = check_target_connection(target);
	}
	else
	{
		*reason = PQstatus(target->conn) == CONNECTION_BAD ? pstrdup(PQerrorMessage(target->conn)) :
			"The target server did not respond in time.";
		result = classify_login_error(*reason);
	}
	password_index += result == PGQ_LOGIN_WRONG_PASSWORD;
	if (result != PGQ_LOGIN_OK)
		pgq_proxy_disconnect(target);
	return result;
}

/* Close the connection to the target, if there is one. */
void
pgq_proxy_disconnect(PgqProxyTarget *target)
{
	PQfinish(target->conn);
	target->conn = NULL;
}
