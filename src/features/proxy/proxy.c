/*
 * proxy.c
 *	  A client reaches any member, and its session is on the leader, or on a standby.
 *
 * PostgreSQL here has let the client in: pg_hba.conf with its own address, TLS, password, rights on
 * the database, limits.  At the end of the transaction in which a session starts all settings are
 * known, those of its role and database too.  If they say that it belongs elsewhere, this process
 * logs in there, and passes bytes from then on.
 *
 * Not here: the bytes (proxy_io.c), and what the other server makes of it (proxy_accept.c).
 *
 * Rules:
 *	J3	no snapshot and no lock outlives the decision: replay waits for nobody's session elsewhere
 *	J4	who looks after a server stays on it: superusers, who can become one and who has REPLICATION
 *		always, monitoring and sockets unless role, database or connection say otherwise
 *	J9	what came by TLS, or encrypted by GSSAPI, goes on by TLS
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
#include "utils/wait_event.h"

#include "base/compat.h"
#include "base/conninfo.h"
#include "base/shmem.h"
#include "commit/drain.h"
#include "features/settings/settings.h"
#include "proxy.h"
#include "stream/follow.h"

/* Port keeps its layout without the GSSAPI headers, which a build need not have. */
#undef ENABLE_GSS
#include "libpq/auth.h"
#include "libpq/libpq.h"

/* An election is over by then, or in trouble. */
#define FORWARD_TIMEOUT_US			UINT64CONST(10000000)
#define LOGIN_TIMEOUT_US		UINT64CONST(5000000)
#define RETRY_MS_MIN			20		/* the first; each one is twice as long, up to: */
#define RETRY_MS_MAX		200
#define ROLE_RETRIES_MAX		50
#define NON_TLS_ATTEMPTS_MAX		3

/* So many connections are left to those that do not wait. */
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
static bool in_startup_xact = false;	/* a session of a client, up to the end of its first transaction */
static bool is_forwarded_here = false;	/* ... that another member has passed on to here */
static QuorumNodeId tried_standbys[QUORUM_MAX_NODES];	/* standbys that did not take it */
static int	tried_count = 0;
static bool is_misplaced = false;	/* the session is here, and should not be */
static QuorumNodeId target_leader = QUORUM_NO_NODE; /* the leader that is to have it */
static char client_auth_method[32];			/* as PGQ_TICKET_METHOD has it */
static char *password_fingerprint = NULL;	/* of the password with which it has logged in; NULL = none */

/* Declared with the GSSAPI headers only, and not there in a build without GSSAPI. */
extern bool be_gssapi_get_enc(Port *port) __attribute__((weak));

static bool may_forward_session(void);
static void forward_session(void);
static void try_forward_to(const QuorumMember *target, char **reason);
static PGconn *log_in_to_target(const QuorumMember *target, char **reason);
static void retry_standby_for_role(void);
static char *build_target_conninfo(const QuorumMember *target, int password_index, char **reason);
static PGconn *connect_with_timeout(const char *conninfo);
static void fail_on_permanent_error(const PGconn *conn);
static bool build_ticket_message(StringInfo message, const QuorumMember *target, const char *challenge);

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

void
pgq_proxy_init(void)
{
	DefineCustomEnumVariable(CONNECT_TO_SETTING, "Where the sessions of clients are.",
							 "here: on the server that the client reached; leader, standby: that "
							 "server passes the session on.",
							 &connect_to, TO_HERE, connect_to_options, PGC_USERSET, 0, check_connect_to, NULL, NULL);
}

void
pgq_proxy_on_client_auth(const Port *port, bool forwarded)
{
	in_startup_xact = true;
	is_forwarded_here = forwarded;
	snprintf(client_auth_method, sizeof(client_auth_method), "%d %d", port->hba->auth_method, port->hba->clientcert);

	/* J7: now, as replay may bring a new one before the settings of the session are known */
	if (!forwarded && RecoveryInProgress() && pgq_is_member() &&
		(port->hba->auth_method == uaSCRAM || port->hba->auth_method == uaMD5 ||
		 port->hba->auth_method == uaPassword))
		password_fingerprint = MemoryContextStrdup(TopMemoryContext,
											pgq_proxy_password_fingerprint(port->user_name));
}

/* What a late member shows is hours old: nobody has asked for that by wanting a standby. */
static bool
session_belongs_elsewhere(void)
{
	return connect_to == TO_LEADER ? RecoveryInProgress() :
		connect_to == TO_STANDBY && (!RecoveryInProgress() || pgq_shared->is_delayed);
}

bool
pgq_proxy_any_standby_ok(void)
{
	return connect_to == TO_STANDBY;
}

void
pgq_proxy_on_xact(XactEvent event)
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
		pgq_proxy_ensure_role(MyDatabaseId);
	if (is_forwarded_here)
		pgq_proxy_recheck_accepted_session();
	else if (session_belongs_elsewhere() && pgq_is_member() && may_forward_session())
		forward_session();
	if (connect_to == TO_LEADER && pgq_is_member())
		pgq_drain_defer_disconnect();
}

/* J4 */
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

static bool
choose_target(QuorumMember *target)
{
	static QuorumView view;

	if (!pgq_shmem_copy_view(&view))
		return false;
	if (connect_to == TO_LEADER)
	{
		bool		found = pgq_follow_find_leader(&view, target);

		target_leader = found ? target->id : QUORUM_NO_NODE;
		return found;
	}
	if (tried_count == QUORUM_MAX_NODES || !pgq_proxy_choose_standby(&view, tried_standbys, tried_count, target))
		return false;
	tried_standbys[tried_count++] = target->id;
	return true;
}

/* Its restart waits until no client here lacks its first answer (listener_drain.c). */
static bool
is_restarting(void)
{
	return pg_atomic_read_u32(&pgq_shared->stepping_down) != 0;
}

/* A leader that stands still, or whose host is gone, says nothing. */
bool
pgq_proxy_is_target_outdated(void)
{
	QuorumNodeId leader;

	if (is_restarting())
		return true;
	if (connect_to != TO_LEADER)
		return false;
	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	leader = pgq_shared->view.leader;
	LWLockRelease(pgq_shared->lock);
	return leader != QUORUM_NO_NODE && leader != target_leader;
}

/* Returns if the session is here: this server leads meanwhile, or no standby takes it. */
static void
forward_session(void)
{
	uint64		until = pgq_now_mono() + FORWARD_TIMEOUT_US;
	int			retry_ms = RETRY_MS_MIN;
	char	   *reason = "The cluster has no leader.";

	/* J3; PostgreSQL has said that this process uses the database, so a DROP DATABASE ends it */
	UnlockSharedObject(DatabaseRelationId, MyDatabaseId, 0, RowExclusiveLock);
	InvalidateCatalogSnapshot();
	pgq_disable_transaction_timeout();
	while (session_belongs_elsewhere())
	{
		QuorumMember target;
		bool		found = choose_target(&target);

		/*
		 * libpq takes an error at this point for its final answer.  A session that cannot write
		 * makes it ask its next host, if it looks for the leader.
		 */
		is_misplaced = is_restarting();
		if (is_misplaced)
			return;

		if (found)
			try_forward_to(&target, &reason);
		else if (connect_to == TO_STANDBY)
			return;
		if (pgq_now_mono() > until || !pgq_have_free_procs(MIN_FREE_CONNECTIONS) ||
			!pq_check_connection())
		{
			if (connect_to == TO_STANDBY)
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

/* ---- the login of a member ------------------------------------------------------------------ */

/* Returns if the session did not begin there. */
static void
try_forward_to(const QuorumMember *target, char **reason)
{
	PGconn	   *conn = log_in_to_target(target, reason);
	StringInfoData message;

	if (conn != NULL &&
		build_ticket_message(&message, target, PQparameterStatus(conn, PGQ_PROXY_CHALLENGE_PARAM)))
		pgq_proxy_run_session(conn, psprintf("%s:%u", target->host, target->pg_port), &message, reason);
	PQfinish(conn);
}

/* J9: GSSAPI encrypts, too, and there is no TLS then. */
static bool
is_client_encrypted(void)
{
	return MyProcPort->ssl_in_use || (be_gssapi_get_enc != NULL && be_gssapi_get_enc(MyProcPort));
}

/*
 * NULL and why: it may work in a moment.  While the members get a new password their file has two,
 * and the leader gives it to the role when one is refused (proxy_role.c).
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
		else if (connect_to == TO_LEADER)
			fail_on_permanent_error(conn);
		PQfinish(conn);
		return NULL;
	}
	/* J9; libpq tries without TLS when a login fails, and by then the role may have its password */
	non_tls_attempts += is_client_encrypted() && !PQsslInUse(conn);
	if (non_tls_attempts == NON_TLS_ATTEMPTS_MAX)
		ereport(FATAL,
				(errcode(ERRCODE_INVALID_AUTHORIZATION_SPECIFICATION),
				 errmsg("this member cannot pass the session on without TLS"),
				 errhint("Turn ssl on for each member, and add sslmode=require to quorum.conninfo.")));
	in_hot_standby = PQparameterStatus(conn, "in_hot_standby");
	if (PQsslInUse(conn) >= (int) is_client_encrypted() &&
		PQparameterStatus(conn, PGQ_PROXY_CHALLENGE_PARAM) != NULL && in_hot_standby != NULL &&
		strcmp(in_hot_standby, connect_to == TO_LEADER ? "off" : "on") == 0)
		return conn;
	*reason = "The server there is not ready to take the session.";
	PQfinish(conn);
	return NULL;
}

/* The leader makes the role when a member is refused.  A standby has it a moment later. */
static void
retry_standby_for_role(void)
{
	static int	retries_left = ROLE_RETRIES_MAX;

	if (connect_to == TO_LEADER || retries_left-- <= 0)
		return;
	pgq_proxy_ensure_role(MyDatabaseId);
	tried_count--;
}

static char *
build_target_conninfo(const QuorumMember *target, int password_index, char **reason)
{
	static PgqConninfo conninfo;
	PgqPasswords passwords;
	char	   *text = pgq_follow_session_conninfo(target, MyProcPort->database_name,
												   pgq_encrypt_string(PGQ_PROXY_APPLICATION_NAME), reason);

	if (text == NULL)
		return NULL;
	memset(&conninfo, 0, sizeof(conninfo));
	strlcpy(conninfo.text, text, sizeof(conninfo.text));
	pgq_conninfo_add(&conninfo, "user", PGQ_PROXY_ROLE);
	pgq_conninfo_add(&conninfo, "gssencmode", "disable");	/* proxy_io.c reads what comes */
	pgq_conninfo_add(&conninfo, "tcp_user_timeout", "0");	/* proxy_keepalive.c */
	pgq_proxy_get_role_passwords(&passwords);
	if (passwords.count > 0)
		pgq_conninfo_add(&conninfo, "password", passwords.text[password_index % passwords.count]);
	explicit_bzero(&passwords, sizeof(passwords));
	return conninfo.text;
}

/* With SQLSTATEs in what it says: messages may be in any language. */
static PGconn *
connect_with_timeout(const char *conninfo)
{
	uint64		until = pgq_now_mono() + LOGIN_TIMEOUT_US;
	PGconn	   *conn = PQconnectStart(conninfo);
	PostgresPollingStatusType status = PGRES_POLLING_WRITING;

	if (conn == NULL)
		return NULL;
	(void) PQsetErrorVerbosity(conn, PQERRORS_VERBOSE);
	while (PQstatus(conn) != CONNECTION_BAD && status != PGRES_POLLING_OK &&
		   status != PGRES_POLLING_FAILED && pgq_now_mono() < until && !pgq_proxy_is_target_outdated())
	{
		int			wanted = status == PGRES_POLLING_READING ? WL_SOCKET_READABLE :
			WL_SOCKET_WRITEABLE;
		int			happened = WaitLatchOrSocket(MyLatch, WL_LATCH_SET | WL_TIMEOUT |
												 WL_EXIT_ON_PM_DEATH | wanted, PQsocket(conn), 100,
												 PG_WAIT_EXTENSION);

		ResetLatch(MyLatch);
		CHECK_FOR_INTERRUPTS();
		if (happened & wanted)
			status = PQconnectPoll(conn);
	}
	return conn;
}

/* What a person has to correct is said at once, as is what the client would hear there itself. */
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

/* ---- the ticket ----------------------------------------------------------------------------- */

/* False: the leader has not been heard on the quorum port yet. */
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
	context = pgq_proxy_ticket_context(self, target->id, challenge);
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

	encrypted = pgq_encrypt_string(text.data);
	size = pg_hton32((uint32) (sizeof(size) + strlen(encrypted)));
	initStringInfo(message);
	appendStringInfoChar(message, PGQ_PROXY_TICKET_MSG);
	appendBinaryStringInfo(message, (const char *) &size, sizeof(size));
	appendStringInfoString(message, encrypted);
	return true;
}
