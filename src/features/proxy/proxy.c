/*
 * proxy.c
 *	  Decide whether to forward a session, and connect to its target.
 *
 * This code runs in the client's backend on the member that the client connected to.  PostgreSQL
 * has already admitted the client: pg_hba.conf, TLS, password, database privileges and connection
 * limits have been checked.  At the end of the session's startup transaction all settings are
 * known, including those of the role and database.  If quorum.connect_to then requires another
 * server, the backend logs in there and only copies protocol data from then on (proxy_io.c).
 * proxy_accept_on_target.c is the target's side.
 *
 * - A forwarding backend holds no snapshot and no lock, so it never blocks replay (rule J3).
 * - Administrative sessions stay on the server that they connected to.  Superusers, roles that can
 *   become one, and roles with REPLICATION are never forwarded.  Monitoring roles and Unix-socket
 *   clients are forwarded only if quorum.connect_to is set for the role, database or connection
 *   (rule J4).
 * - A session encrypted with TLS or GSSAPI is forwarded only over TLS (rule J9).
 */
#include "postgres.h"

#include "access/xlog.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_database.h"
#include "common/ip.h"
#include "libpq-fe.h"
#include "miscadmin.h"
#include "port/pg_bswap.h"
#include "storage/lmgr.h"
#include "utils/acl.h"
#include "utils/guc.h"
#include "utils/snapmgr.h"
#include "utils/timeout.h"

#include "base/compat.h"
#include "base/conninfo.h"
#include "base/shmem.h"
#include "commit/switchover_drain.h"
#include "features/settings/settings.h"
#include "proxy.h"
#include "stream/follow_leader.h"

/* Avoid needing the GSSAPI headers.  The layout of struct Port is the same without them. */
#undef ENABLE_GSS
#include "libpq/auth.h"
#include "libpq/libpq.h"
#include "stream/remote_query.h"

/* How long to keep trying to forward a session.  A normal election finishes well within this. */
#define FORWARD_TIMEOUT_US		UINT64CONST(10000000)
#define LOGIN_TIMEOUT_US		UINT64CONST(5000000)
#define RETRY_MS_MIN			20	/* first retry interval; doubles up to RETRY_MS_MAX */
#define RETRY_MS_MAX			200
#define ROLE_RETRIES_MAX		50
#define NON_TLS_ATTEMPTS_MAX	3

/*
 * A session stops retrying to reach another member when fewer connection slots than this are free
 * here.  Otherwise sessions that wait to be forwarded could use up all slots.
 */
#define MIN_FREE_CONNECTIONS	(3 + MaxConnections / 10)

#define CONNECT_TO_SETTING			"quorum.connect_to"

enum
{
	TO_HERE, TO_LEADER, TO_STANDBY
};

static const struct config_enum_entry connect_to_options[] = {
	{"here", TO_HERE, false}, {"leader", TO_LEADER, false}, {"standby", TO_STANDBY, false},
	{NULL, 0, false}
};

static int	connect_to = TO_HERE;
static bool in_startup_xact = false;	/* client session is still in its startup transaction */
static bool is_forwarded_here = false;	/* another member forwarded this session to us */
static QuorumNodeId tried_standbys[QUORUM_MAX_NODES];	/* standbys already tried for this
														 * session */
static int	tried_count = 0;
static bool is_misplaced = false;	/* session belongs on another member, but stayed here because
									 * this server is about to restart */
static QuorumNodeId target_leader = QUORUM_NO_NODE;	/* leader that we are forwarding the session
													 * to */
static char client_auth_method[32];	/* value for PGQ_TICKET_METHOD */
static char *password_fingerprint = NULL;	/* hash of the role's stored password at login; NULL =
											 * no password was checked */

/*
 * Weak declaration: the prototype needs the GSSAPI headers, and the function does not exist in a
 * server built without GSSAPI.
 */
extern bool be_gssapi_get_enc(Port *port) __attribute__((weak));

static bool may_forward_session(void);
static void forward_session(void);
static void try_forward_to(const QuorumMember *target, char **reason);
static PGconn *log_in_to_target(const QuorumMember *target, char **reason);
static void retry_standby_for_role(void);
static char *build_target_conninfo(const QuorumMember *target, int password_index, char **reason);
static PGconn *connect_with_timeout(const char *conninfo);
static void fail_on_permanent_error(const PGconn *conn);
static bool build_ticket_message(StringInfo message, const QuorumMember *target,
								 const char *challenge);

/* GUC check hook: reject SET, because quorum.connect_to only takes effect at session start. */
static bool
check_connect_to(int *value, void **extra, GucSource source)
{
	(void) value;
	(void) extra;
	if (source != PGC_S_SESSION)
		return true;
	GUC_check_errmsg("parameter \"%s\" cannot be changed in a session", CONNECT_TO_SETTING);
	GUC_check_errhint("Set it for the role or the database, or in the options of the connection.");
	return false;
}

/*
 * Define quorum.connect_to.  Called from _PG_init() before the "quorum" prefix is reserved.
 */
void
pgq_proxy_define_connect_to_guc(void)
{
	DefineCustomEnumVariable(CONNECT_TO_SETTING, "Where the sessions of clients are.",
							 "here: on the server that the client reached; leader, standby: that "
							 "server passes the session on.",
							 &connect_to, TO_HERE, connect_to_options, PGC_USERSET, 0,
							 check_connect_to, NULL, NULL);
}

/*
 * Record how a client has authenticated, so that we can pass this on if we forward its session to
 * another member.  "forwarded" is true if another member forwarded the session to this server.
 * Called from ClientAuthentication_hook after a successful login.
 */
void
pgq_proxy_record_client_auth_method(const Port *port, bool forwarded)
{
	in_startup_xact = true;
	is_forwarded_here = forwarded;
	snprintf(client_auth_method, sizeof(client_auth_method), "%d %d", port->hba->auth_method,
			 port->hba->clientcert);

	/*
	 * Remember a hash of the stored password that the client was checked against.  If we forward
	 * the session, the other server uses it to detect that the password was outdated.  We must
	 * compute it now, because WAL replay may change the password before we decide to forward (rule
	 * J7).
	 */
	if (!forwarded && RecoveryInProgress() && pgq_is_member() &&
		(port->hba->auth_method == uaSCRAM || port->hba->auth_method == uaMD5 ||
		 port->hba->auth_method == uaPassword))
		password_fingerprint = MemoryContextStrdup(TopMemoryContext,
												   pgq_proxy_password_fingerprint(port->user_name));
}

/*
 * Return true if this server is not of the kind that quorum.connect_to requests.  "standby" requires
 * a standby that is fit for reads.
 */
static bool
session_belongs_elsewhere(void)
{
	return connect_to == TO_LEADER ? RecoveryInProgress() :
		connect_to == TO_STANDBY && !pgq_proxy_local_standby_is_fit();
}

/*
 * Return true if the session is being forwarded to a standby, so that another member can be tried
 * if that standby refuses it.
 */
bool
pgq_proxy_session_requested_standby(void)
{
	return connect_to == TO_STANDBY && target_leader == QUORUM_NO_NODE;
}

/*
 * Transaction callback.  At the end of a session's startup transaction, forward the session to
 * another member if quorum.connect_to requires it; in that case the function does not return.
 *
 * If another member forwarded the session to us, check at that point that it may continue.  At the
 * end of each of its transactions, also re-arm the timer that detects the loss of that member's
 * host.
 *
 * A session that should have been forwarded, but stayed here because this server is about to
 * restart, is terminated at its next commit.
 */
void
pgq_proxy_forward_or_recheck_on_xact(XactEvent event)
{
	if (is_forwarded_here && (event == XACT_EVENT_PRE_COMMIT || event == XACT_EVENT_ABORT))
		pgq_proxy_arm_peer_check();
	if (event != XACT_EVENT_PRE_COMMIT || !(in_startup_xact || is_misplaced))
		return;
	if (is_misplaced)
		ereport(FATAL,
				(errcode(ERRCODE_ADMIN_SHUTDOWN),
				 errmsg("terminating connection: this member restarts"),
				 errhint("Reconnect.")));
	in_startup_xact = false;
	if ((connect_to != TO_HERE || is_forwarded_here) && pgq_is_member() && !pgq_proxy_role_exists())
		pgq_proxy_launch_role_repair_if_needed(MyDatabaseId);
	if (is_forwarded_here)
		pgq_proxy_recheck_accepted_session();
	else if (session_belongs_elsewhere() && pgq_is_member() && may_forward_session())
		forward_session();
	if (connect_to == TO_LEADER && pgq_is_member())
		pgq_drain_defer_disconnect();
}

/*
 * Return true if the session may be forwarded.  Privileged roles never are; monitoring roles and
 * Unix-socket clients only if quorum.connect_to is set for the role, database or connection (rule
 * J4).
 */
static bool
may_forward_session(void)
{
	Oid			role = GetSessionUserId();
	const struct config_generic *setting = pgq_find_setting(CONNECT_TO_SETTING);

	if (pgq_role_is_privileged(role))
		return false;
	return setting->source >= PGC_S_DATABASE ||
		(MyProcPort->raddr.addr.ss_family != AF_UNIX && !has_privs_of_role(role, ROLE_PG_MONITOR));
}

/*
 * Choose the leader, or a standby not tried yet, as quorum.connect_to requests.  If no standby is
 * left, a session that requested one goes to the leader too.  Returns false if there is no target.
 */
static bool
choose_target(QuorumMember *target)
{
	static QuorumView view;

	target_leader = QUORUM_NO_NODE;
	if (!pgq_shmem_copy_view(&view))
		return false;
	if (connect_to == TO_STANDBY && tried_count < QUORUM_MAX_NODES &&
		pgq_proxy_choose_standby(&view, tried_standbys, tried_count, target))
	{
		tried_standbys[tried_count++] = target->id;
		return true;
	}
	if (!pgq_follow_find_leader(&view, target))
		return false;
	target_leader = target->id;
	return true;
}

/*
 * Return true if this former leader is about to restart as a standby.  A session must then stop
 * waiting to be forwarded, because the restart is held up until every connecting client has
 * received its first response (listener_drain.c).
 */
static bool
is_restarting(void)
{
	return pg_atomic_read_u32(&pgq_shared->stepping_down) != 0;
}

/*
 * Return true if we should abandon the server that this session is forwarded to, because another
 * leader has been elected or this server is about to restart.  Callers must poll this: a leader
 * that hangs or has lost its host never closes the connection.
 */
bool
pgq_proxy_should_abandon_target(void)
{
	QuorumNodeId leader;

	if (is_restarting())
		return true;
	if (target_leader == QUORUM_NO_NODE)
		return false;
	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	leader = pgq_shared->view.leader;
	LWLockRelease(pgq_shared->lock);
	return leader != QUORUM_NO_NODE && leader != target_leader;
}

/*
 * Forward the session, retrying for up to FORWARD_TIMEOUT_US.  Returns only if the session stays
 * here: this server has become a suitable target or is about to restart, or it is the leader and no
 * standby accepts the session.  Raises FATAL if the leader is needed and cannot be reached.
 */
static void
forward_session(void)
{
	uint64		until = pgq_now_mono() + FORWARD_TIMEOUT_US;
	int			retry_ms = RETRY_MS_MIN;
	char	   *reason = "The cluster has no leader.";

	/*
	 * Release the database lock and the catalog snapshot so that we cannot block replay (rule J3).
	 * MyProc already advertises the database, so replay of DROP DATABASE still terminates us.
	 */
	UnlockSharedObject(DatabaseRelationId, MyDatabaseId, 0, RowExclusiveLock);
	InvalidateCatalogSnapshot();
	pgq_disable_transaction_timeout();
	while (session_belongs_elsewhere())
	{
		QuorumMember target;
		bool		found = choose_target(&target);

		/*
		 * If we are about to restart, let the session start here instead of raising an error.
		 * libpq treats an error at this stage as final, whereas a read-only session makes it try
		 * its next host when it is looking for the leader.
		 */
		is_misplaced = is_restarting();
		if (is_misplaced)
			return;

		if (found)
			try_forward_to(&target, &reason);
		else if (connect_to == TO_STANDBY && !RecoveryInProgress())
			return;
		if (pgq_now_mono() > until || !pgq_have_free_procs(MIN_FREE_CONNECTIONS) ||
			!pq_check_connection())
		{
			if (connect_to == TO_STANDBY && !RecoveryInProgress())
				return;
			ereport(FATAL,
					(errcode(ERRCODE_CANNOT_CONNECT_NOW),
					 errmsg("the leader of the cluster cannot be reached from this member"),
					 errdetail_log("%s", reason)));
		}
		pgq_latch_sleep(retry_ms);
		retry_ms = Min(2 * retry_ms, RETRY_MS_MAX);
	}
}

/* ---- Logging in to the target ---- */

/*
 * Log in to member "target" and forward the client's session to it.  Returns only if the session
 * could not be started there.
 */
static void
try_forward_to(const QuorumMember *target, char **reason)
{
	PGconn	   *conn = log_in_to_target(target, reason);
	StringInfoData message;

	if (conn != NULL &&
		build_ticket_message(&message, target, PQparameterStatus(conn, PGQ_PROXY_CHALLENGE_PARAM)))
		pgq_proxy_send_ticket_and_relay(conn, psprintf("%s:%u", target->host, target->pg_port), &message,
										reason);
	PQfinish(conn);
}

/* Return true if the client connection uses TLS or GSSAPI encryption (rule J9). */
static bool
is_client_encrypted(void)
{
	return MyProcPort->ssl_in_use || (be_gssapi_get_enc != NULL && be_gssapi_get_enc(MyProcPort));
}

/*
 * Log in to member "target" as the proxy role, the dedicated role with which members forward
 * sessions.  Returns NULL on a failure that is worth retrying, normally with *reason set; raises
 * FATAL on a permanent one.
 *
 * During a password rotation the password file has two passwords, so after a password failure the
 * next call tries the other one.  A failed login also makes the leader repair the role's password
 * (proxy_role.c).
 */
static PGconn *
log_in_to_target(const QuorumMember *target, char **reason)
{
	static int	password_index = 0;
	static int	non_tls_attempts = 0;
	char	   *conninfo = build_target_conninfo(target, password_index, reason);
	PGconn	   *conn = conninfo != NULL ? connect_with_timeout(conninfo) : NULL;
	const char *in_hot_standby;

	if (conn == NULL)
		return NULL;
	explicit_bzero(conninfo, strlen(conninfo));
	if (PQstatus(conn) != CONNECTION_OK)
	{
		*reason = pstrdup(PQerrorMessage(conn));
		if (strstr(*reason, " 28P01: ") != NULL)
		{
			password_index++;
			retry_standby_for_role();
		}
		else if (target_leader != QUORUM_NO_NODE)
			fail_on_permanent_error(conn);
		PQfinish(conn);
		return NULL;
	}

	/*
	 * If the client's connection is encrypted, ours must use TLS too (rule J9).  We raise an error
	 * only after several non-TLS connections, because one can occur by chance: libpq retries a
	 * failed TLS login without TLS, and that retry succeeds if the proxy role's password was set in
	 * between.
	 */
	non_tls_attempts += is_client_encrypted() && !PQsslInUse(conn);
	if (non_tls_attempts == NON_TLS_ATTEMPTS_MAX)
		ereport(FATAL,
				(errcode(ERRCODE_INVALID_AUTHORIZATION_SPECIFICATION),
				 errmsg("this member cannot pass the session on without TLS"),
				 errhint("Turn ssl on for each member, and add sslmode=require to quorum.conninfo.")));
	in_hot_standby = PQparameterStatus(conn, "in_hot_standby");
	if (PQsslInUse(conn) >= (int) is_client_encrypted() &&
		PQparameterStatus(conn, PGQ_PROXY_CHALLENGE_PARAM) != NULL && in_hot_standby != NULL &&
		strcmp(in_hot_standby, target_leader != QUORUM_NO_NODE ? "off" : "on") == 0)
		return conn;
	*reason = "The server there is not ready to take the session.";
	PQfinish(conn);
	return NULL;
}

/*
 * Handle a standby's rejection of the proxy role's password.  If we are the leader, create or
 * repair the role.  Then allow the same standby to be tried again, since it will soon have replayed
 * that change.
 */
static void
retry_standby_for_role(void)
{
	static int	retries_left = ROLE_RETRIES_MAX;

	if (target_leader != QUORUM_NO_NODE || retries_left-- <= 0)
		return;
	pgq_proxy_launch_role_repair_if_needed(MyDatabaseId);
	tried_count--;
}

/*
 * Build the connection string for forwarding the session to member "target", in a static buffer.
 * Returns NULL and sets *reason on failure.
 */
static char *
build_target_conninfo(const QuorumMember *target, int password_index, char **reason)
{
	static PgqConninfo conninfo;
	PgqPasswords passwords;
	char	   *name = pgq_seal_string(PGQ_KEY_TICKET, PGQ_PROXY_APPLICATION_NAME);
	char	   *text = pgq_conninfo_for_member_sql_session(target, MyProcPort->database_name, name,
														   reason);

	if (text == NULL)
		return NULL;
	memset(&conninfo, 0, sizeof(conninfo));
	strlcpy(conninfo.text, text, sizeof(conninfo.text));
	pgq_conninfo_add(&conninfo, "user", PGQ_PROXY_ROLE);
	pgq_conninfo_add(&conninfo, "gssencmode", "disable");	/* proxy_io.c reads the socket directly
															 * and handles only TLS */
	pgq_conninfo_add(&conninfo, "tcp_user_timeout", "0");	/* proxy_peer_loss.c detects a lost host
															 * instead */
	pgq_proxy_derive_role_passwords(&passwords);
	if (passwords.count > 0)
		pgq_conninfo_add(&conninfo, "password", passwords.text[password_index % passwords.count]);
	explicit_bzero(&passwords, sizeof(passwords));
	return conninfo.text;
}

/*
 * Connect with libpq, giving up after LOGIN_TIMEOUT_US, or earlier if the leader changes or this
 * server is about to restart.  The caller must check PQstatus().
 *
 * We request verbose error messages because they include the SQLSTATE.  Callers cannot match the
 * message text, which may be translated.
 */
static PGconn *
connect_with_timeout(const char *conninfo)
{
	uint64		until = pgq_now_mono() + LOGIN_TIMEOUT_US;
	PGconn	   *conn = PQconnectStart(conninfo);

	(void) PQsetErrorVerbosity(conn, PQERRORS_VERBOSE);
	return pgq_remote_complete_connect(conn, until, pgq_proxy_should_abandon_target);
}

/*
 * Raise FATAL if retrying the failed login to the leader is pointless.  There are two such cases:
 * - The leader has no free connection slot.  A directly connected client would get the same error.
 * - The leader's pg_hba.conf rejects the proxy role, which an administrator must fix.
 */
static void
fail_on_permanent_error(const PGconn *conn)
{
	const char *message = PQerrorMessage(conn);

	if (strstr(message, " 53300: ") != NULL)
		ereport(FATAL,
				(errcode(ERRCODE_TOO_MANY_CONNECTIONS),
				 errmsg("the leader has no connection left for this session"),
				 errdetail_log("%s", message)));
	if (strstr(message, " 28000: ") != NULL)
		ereport(FATAL,
				(errcode(ERRCODE_INVALID_AUTHORIZATION_SPECIFICATION),
				 errmsg("the leader does not let this member pass sessions on"),
				 errdetail_log("%s", message),
				 errhint("Write as the first line of pg_hba.conf on each member: host all %s NETWORK scram-sha-256",
						 PGQ_PROXY_ROLE)));
}

/* ---- Ticket ---- */

/*
 * Build the protocol message that carries the "ticket", an encrypted description of our client, to
 * member "target".  Returns false if we do not know that member's boot nonce yet, the random number
 * that identifies its current run.
 */
static bool
build_ticket_message(StringInfo message, const QuorumMember *target, const char *challenge)
{
	const Port *port = MyProcPort;
	const char *identity = pgq_get_authn_id(port);
	char		host[NI_MAXHOST] = "";
	char		service[NI_MAXSERV] = "";
	QuorumNodeId self;
	const char *context;
	StringInfoData text;
	const char *encrypted;
	uint32		size;
	ListCell   *cell;

	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	self = pgq_shared->view.node_id;
	LWLockRelease(pgq_shared->lock);
	context = pgq_proxy_ticket_connection_binding(self, target->id, challenge);
	if (context == NULL)
		return false;
	if (port->raddr.addr.ss_family != AF_UNIX)
		(void) pg_getnameinfo_all(&port->raddr.addr, port->raddr.salen, host, sizeof(host), service,
								  sizeof(service), NI_NUMERICHOST | NI_NUMERICSERV);
	pgq_proxy_ticket_init(&text);
	pgq_proxy_ticket_append(&text, psprintf("%u", self));
	pgq_proxy_ticket_append(&text, psprintf("%d", MyProcPid));
	pgq_proxy_ticket_append(&text, context);
	pgq_proxy_ticket_append(&text, port->user_name);
	pgq_proxy_ticket_append(&text, password_fingerprint != NULL ? password_fingerprint : "");
	pgq_proxy_ticket_append(&text, host);
	pgq_proxy_ticket_append(&text, service);
	pgq_proxy_ticket_append(&text, port->ssl_in_use ? "1" : "");
	pgq_proxy_ticket_append(&text, client_auth_method);
	pgq_proxy_ticket_append(&text, identity != NULL ? identity : "");
	pgq_proxy_ticket_append(&text, port->cmdline_options != NULL ? port->cmdline_options : "");
	foreach(cell, port->guc_options)
		pgq_proxy_ticket_append(&text, lfirst(cell));

	encrypted = pgq_seal_string(PGQ_KEY_TICKET, text.data);
	size = pg_hton32((uint32) (sizeof(size) + strlen(encrypted)));
	initStringInfo(message);
	appendStringInfoChar(message, PGQ_PROXY_TICKET_MSG);
	appendBinaryStringInfo(message, (const char *) &size, sizeof(size));
	appendStringInfoString(message, encrypted);
	return true;
}
