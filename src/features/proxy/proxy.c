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
#define WAIT_US			UINT64CONST(10000000)
#define LOG_IN_US		UINT64CONST(5000000)
#define NAP_MS			20		/* the first; each one is twice as long, up to: */
#define NAP_MS_MAX		200
#define ROLE_LOOKS		50
#define PLAIN_MAX		3

/* So many connections are left to those that do not wait. */
#define CONNECTIONS_LEFT	(3 + MaxConnections / 10)

#define SETTING			"quorum.connect_to"

enum
{
	TO_HERE, TO_LEADER, TO_STANDBY
};

static const struct config_enum_entry places[] = {
	{"here", TO_HERE, false}, {"leader", TO_LEADER, false}, {"standby", TO_STANDBY, false},
	{NULL, 0, false}
};

static int	connect_to = TO_HERE;
static bool starting = false;	/* a session of a client, up to the end of its first transaction */
static bool is_guest = false;	/* ... that another member has passed on to here */
static QuorumNodeId tried[QUORUM_MAX_NODES];	/* standbys that did not take it */
static int	tries = 0;
static bool is_misplaced = false;	/* the session is here, and should not be */
static QuorumNodeId asked = QUORUM_NO_NODE; /* the leader that is to have it */
static char login[32];			/* as PGQ_TICKET_METHOD has it */
static char *password_mark = NULL;	/* of the password with which it has logged in; NULL = none */

/* Declared with the GSSAPI headers only, and not there in a build without GSSAPI. */
extern bool be_gssapi_get_enc(Port *port) __attribute__((weak));

static bool may_go(void);
static void pass_on(void);
static void go_there(const QuorumMember *place, char **why);
static PGconn *log_in(const QuorumMember *place, char **why);
static void await_role(void);
static char *conninfo_of(const QuorumMember *place, int turn, char **why);
static PGconn *connect_there(const char *conninfo);
static void give_up(const PGconn *conn);
static bool write_message(StringInfo message, const QuorumMember *place, const char *challenge);

static bool
check_place(int *value, void **extra, GucSource source)
{
	(void) value;
	(void) extra;
	if (source != PGC_S_SESSION)
		return true;
	GUC_check_errmsg("parameter \"%s\" cannot be changed in a session", SETTING);
	GUC_check_errhint("Set it for the role or the database, or in the options of the connection.");
	return false;
}

void
pgq_relay_init(void)
{
	DefineCustomEnumVariable(SETTING, "Where the sessions of clients are.",
							 "here: on the server that the client reached; leader, standby: that "
							 "server passes the session on.",
							 &connect_to, TO_HERE, places, PGC_USERSET, 0, check_place, NULL, NULL);
}

void
pgq_relay_begin(const Port *port, bool guest)
{
	starting = true;
	is_guest = guest;
	snprintf(login, sizeof(login), "%d %d", port->hba->auth_method, port->hba->clientcert);

	/* J7: now, as replay may bring a new one before the settings of the session are known */
	if (!guest && RecoveryInProgress() && pgq_is_member() &&
		(port->hba->auth_method == uaSCRAM || port->hba->auth_method == uaMD5 ||
		 port->hba->auth_method == uaPassword))
		password_mark = MemoryContextStrdup(TopMemoryContext,
											pgq_relay_password_mark(port->user_name));
}

/* What a late member shows is hours old: nobody has asked for that by wanting a standby. */
static bool
is_elsewhere(void)
{
	return connect_to == TO_LEADER ? RecoveryInProgress() :
		connect_to == TO_STANDBY && (!RecoveryInProgress() || pgq_shared->is_delayed);
}

bool
pgq_relay_has_choice(void)
{
	return connect_to == TO_STANDBY;
}

void
pgq_relay_on_xact(XactEvent event)
{
	if (is_guest && (event == XACT_EVENT_PRE_COMMIT || event == XACT_EVENT_ABORT))
		pgq_relay_watch_member();
	if (event != XACT_EVENT_PRE_COMMIT || !(starting || is_misplaced))
		return;
	if (is_misplaced)
		ereport(FATAL,
				(errcode(ERRCODE_ADMIN_SHUTDOWN),
				 errmsg("terminating connection: this member restarts"),
				 errhint("Reconnect.")));
	starting = false;
	if ((connect_to != TO_HERE || is_guest) && pgq_is_member() && !pgq_relay_is_used())
		pgq_relay_keep_role(MyDatabaseId);
	if (is_guest)
		pgq_relay_check_guest();
	else if (is_elsewhere() && pgq_is_member() && may_go())
		pass_on();
	if (connect_to == TO_LEADER && pgq_is_member())
		pgq_rest_session_be_patient();
}

/* J4 */
static bool
may_go(void)
{
	Oid			role = GetSessionUserId();
	const struct config_generic *setting = pgq_find_setting(SETTING);

	if (pgq_relay_is_mighty(role))
		return false;
	return setting->source >= PGC_S_DATABASE ||
		(MyProcPort->raddr.addr.ss_family != AF_UNIX && !has_privs_of_role(role, ROLE_PG_MONITOR));
}

static bool
find_place(QuorumMember *place)
{
	static QuorumView view;

	if (!pgq_shmem_copy_view(&view))
		return false;
	if (connect_to == TO_LEADER)
	{
		bool		found = pgq_follow_find_leader(&view, place);

		asked = found ? place->id : QUORUM_NO_NODE;
		return found;
	}
	if (tries == QUORUM_MAX_NODES || !pgq_relay_find_standby(&view, tried, tries, place))
		return false;
	tried[tries++] = place->id;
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
pgq_relay_is_replaced(void)
{
	QuorumNodeId leader;

	if (is_restarting())
		return true;
	if (connect_to != TO_LEADER)
		return false;
	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	leader = pgq_shared->view.leader;
	LWLockRelease(pgq_shared->lock);
	return leader != QUORUM_NO_NODE && leader != asked;
}

/* Returns if the session is here: this server leads meanwhile, or no standby takes it. */
static void
pass_on(void)
{
	uint64		until = pgq_now_mono() + WAIT_US;
	int			nap = NAP_MS;
	char	   *why = "The cluster has no leader.";

	/* J3; PostgreSQL has said that this process uses the database, so a DROP DATABASE ends it */
	UnlockSharedObject(DatabaseRelationId, MyDatabaseId, 0, RowExclusiveLock);
	InvalidateCatalogSnapshot();
	pgq_disable_transaction_timeout();
	while (is_elsewhere())
	{
		QuorumMember place;
		bool		found = find_place(&place);

		/*
		 * libpq takes an error at this point for its final answer.  A session that cannot write
		 * makes it ask its next host, if it looks for the leader.
		 */
		is_misplaced = is_restarting();
		if (is_misplaced)
			return;

		if (found)
			go_there(&place, &why);
		else if (connect_to == TO_STANDBY)
			return;
		if (pgq_now_mono() > until || !pgq_have_free_procs(CONNECTIONS_LEFT) ||
			!pq_check_connection())
		{
			if (connect_to == TO_STANDBY)
				return;
			ereport(FATAL,
					(errcode(ERRCODE_CANNOT_CONNECT_NOW),
					 errmsg("the leader of the cluster cannot be reached from this member"),
					 errdetail_log("%s", why)));
		}
		pgq_latch_sleep(nap);
		nap = Min(2 * nap, NAP_MS_MAX);
	}
}

/* ---- the login of a member ------------------------------------------------------------------ */

/* Returns if the session did not begin there. */
static void
go_there(const QuorumMember *place, char **why)
{
	PGconn	   *conn = log_in(place, why);
	StringInfoData message;

	if (conn != NULL &&
		write_message(&message, place, PQparameterStatus(conn, PGQ_RELAY_CHALLENGE)))
		pgq_relay_run(conn, psprintf("%s:%u", place->host, place->pg_port), &message, why);
	PQfinish(conn);
}

/* J9: GSSAPI encrypts, too, and there is no TLS then. */
static bool
is_encrypted(void)
{
	return MyProcPort->ssl_in_use || (be_gssapi_get_enc != NULL && be_gssapi_get_enc(MyProcPort));
}

/*
 * NULL and why: it may work in a moment.  While the members get a new password their file has two,
 * and the leader gives it to the role when one is refused (proxy_role.c).
 */
static PGconn *
log_in(const QuorumMember *place, char **why)
{
	static int	turn = 0;
	static int	plain = 0;
	char	   *conninfo = conninfo_of(place, turn, why);
	PGconn	   *conn = conninfo != NULL ? connect_there(conninfo) : NULL;
	const char *recovers;

	if (conn == NULL)
		return NULL;
	explicit_bzero(conninfo, strlen(conninfo));
	if (PQstatus(conn) != CONNECTION_OK)
	{
		*why = pstrdup(PQerrorMessage(conn));
		if (strstr(*why, " 28P01: ") != NULL)
		{
			turn++;
			await_role();
		}
		else if (connect_to == TO_LEADER)
			give_up(conn);
		PQfinish(conn);
		return NULL;
	}
	/* J9; libpq tries without TLS when a login fails, and by then the role may have its password */
	plain += is_encrypted() && !PQsslInUse(conn);
	if (plain == PLAIN_MAX)
		ereport(FATAL,
				(errcode(ERRCODE_INVALID_AUTHORIZATION_SPECIFICATION),
				 errmsg("this member cannot pass the session on without TLS"),
				 errhint("Turn ssl on for each member, and add sslmode=require to quorum.conninfo.")));
	recovers = PQparameterStatus(conn, "in_hot_standby");
	if (PQsslInUse(conn) >= (int) is_encrypted() &&
		PQparameterStatus(conn, PGQ_RELAY_CHALLENGE) != NULL && recovers != NULL &&
		strcmp(recovers, connect_to == TO_LEADER ? "off" : "on") == 0)
		return conn;
	*why = "The server there is not ready to take the session.";
	PQfinish(conn);
	return NULL;
}

/* The leader makes the role when a member is refused.  A standby has it a moment later. */
static void
await_role(void)
{
	static int	patience = ROLE_LOOKS;

	if (connect_to == TO_LEADER || patience-- <= 0)
		return;
	pgq_relay_keep_role(MyDatabaseId);
	tries--;
}

static char *
conninfo_of(const QuorumMember *place, int turn, char **why)
{
	static PgqConninfo made;
	PgqPasswords passwords;
	char	   *text = pgq_follow_session_conninfo(place, MyProcPort->database_name,
												   pgq_encrypt_string(PGQ_RELAY_ASKS), why);

	if (text == NULL)
		return NULL;
	memset(&made, 0, sizeof(made));
	strlcpy(made.text, text, sizeof(made.text));
	pgq_conninfo_add(&made, "user", PGQ_PROXY_ROLE);
	pgq_conninfo_add(&made, "gssencmode", "disable");	/* proxy_io.c reads what comes */
	pgq_conninfo_add(&made, "tcp_user_timeout", "0");	/* proxy_keepalive.c */
	pgq_relay_passwords(&passwords);
	if (passwords.count > 0)
		pgq_conninfo_add(&made, "password", passwords.text[turn % passwords.count]);
	explicit_bzero(&passwords, sizeof(passwords));
	return made.text;
}

/* With SQLSTATEs in what it says: messages may be in any language. */
static PGconn *
connect_there(const char *conninfo)
{
	uint64		until = pgq_now_mono() + LOG_IN_US;
	PGconn	   *conn = PQconnectStart(conninfo);
	PostgresPollingStatusType status = PGRES_POLLING_WRITING;

	if (conn == NULL)
		return NULL;
	(void) PQsetErrorVerbosity(conn, PQERRORS_VERBOSE);
	while (PQstatus(conn) != CONNECTION_BAD && status != PGRES_POLLING_OK &&
		   status != PGRES_POLLING_FAILED && pgq_now_mono() < until && !pgq_relay_is_replaced())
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
give_up(const PGconn *conn)
{
	const char *said = PQerrorMessage(conn);

	if (strstr(said, " 53300: ") != NULL)
		ereport(FATAL,
				(errcode(ERRCODE_TOO_MANY_CONNECTIONS),
				 errmsg("the leader has no connection left for this session"),
				 errdetail_log("%s", said)));
	if (strstr(said, " 28000: ") != NULL)
		ereport(FATAL,
				(errcode(ERRCODE_INVALID_AUTHORIZATION_SPECIFICATION),
				 errmsg("the leader does not let this member pass sessions on"),
				 errdetail_log("%s", said),
				 errhint("Write as the first line of pg_hba.conf on each member: host all %s NETWORK scram-sha-256",
						 PGQ_PROXY_ROLE)));
}

/* ---- the ticket ----------------------------------------------------------------------------- */

/* False: the leader has not been heard on the quorum port yet. */
static bool
write_message(StringInfo message, const QuorumMember *place, const char *challenge)
{
	const Port *port = MyProcPort;
	const char *identity = pgq_get_authn_id(port);
	char		host[NI_MAXHOST] = "";
	char		service[NI_MAXSERV] = "";
	QuorumNodeId self;
	const char *purpose;
	StringInfoData text;
	const char *sealed;
	uint32		size;
	ListCell   *cell;

	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	self = pgq_shared->view.node_id;
	LWLockRelease(pgq_shared->lock);
	purpose = pgq_relay_purpose(self, place->id, challenge);
	if (purpose == NULL)
		return false;
	if (port->raddr.addr.ss_family != AF_UNIX)
		(void) pg_getnameinfo_all(&port->raddr.addr, port->raddr.salen, host, sizeof(host), service,
								  sizeof(service), NI_NUMERICHOST | NI_NUMERICSERV);
	pgq_ticket_begin(&text);
	pgq_ticket_add(&text, psprintf("%u", self));
	pgq_ticket_add(&text, psprintf("%d", MyProcPid));
	pgq_ticket_add(&text, purpose);
	pgq_ticket_add(&text, port->user_name);
	pgq_ticket_add(&text, password_mark != NULL ? password_mark : "");
	pgq_ticket_add(&text, host);
	pgq_ticket_add(&text, service);
	pgq_ticket_add(&text, port->ssl_in_use ? "1" : "");
	pgq_ticket_add(&text, login);
	pgq_ticket_add(&text, identity != NULL ? identity : "");
	pgq_ticket_add(&text, port->cmdline_options != NULL ? port->cmdline_options : "");
	foreach(cell, port->guc_options)
		pgq_ticket_add(&text, lfirst(cell));

	sealed = pgq_encrypt_string(text.data);
	size = pg_hton32((uint32) (sizeof(size) + strlen(sealed)));
	initStringInfo(message);
	appendStringInfoChar(message, PGQ_RELAY_MESSAGE);
	appendBinaryStringInfo(message, (const char *) &size, sizeof(size));
	appendStringInfoString(message, sealed);
	return true;
}
