/*
 * proxy_route.c
 *	  Determine where a login belongs, from quorum.connect_to and quorum.allow_proxy.
 *
 * A standby decides during authentication, before PostgreSQL has applied any setting of the role,
 * the database or the client.  We therefore resolve the two settings ourselves, with PostgreSQL's
 * order of precedence.  The catalog data that this needs is a "login profile", which a standby can
 * also obtain from the leader (proxy_inquiry.c).
 *
 * - Administrative sessions stay on the server that they connected to.  Superusers, roles that can
 *   become one, and roles with REPLICATION are never forwarded.  Monitoring roles and Unix-socket
 *   clients are forwarded only if quorum.connect_to is set for the role, database or connection
 *   (rule J4).
 * - A learner leads a client to the leader only if an administrator has allowed that (rule J17).
 * - A standby rejects any other session that requests the leader and cannot be forwarded.
 * - A value of quorum.allow_proxy that the client supplies is never used (rule J14).
 *
 * Runs in client backends.
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/table.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_database.h"
#include "catalog/pg_db_role_setting.h"
#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/relcache.h"

#include "auth/auth.h"
#include "base/caller_check.h"
#include "base/compat.h"
#include "base/libpq_backend.h"
#include "base/role_settings_scan.h"
#include "base/shmem.h"
#include "core/quorum_members.h"
#include "proxy.h"

#define CONNECT_TO_SETTING		"quorum.connect_to"
#define ALLOW_PROXY_SETTING		"quorum.allow_proxy"

#define PRIVILEGED_DETAIL \
	"Sessions of a role that has SUPERUSER, CREATEROLE or REPLICATION, or can become a superuser, are never forwarded. " \
	"A standby rejects them if they request the leader."
#define PRIVILEGED_HINT \
	"Use a connection string that lists all members and has target_session_attrs, as printed by \"pg_quorum uri\"."

static const struct config_enum_entry connect_to_options[] = {
	{"here", PGQ_ROUTE_HERE, false}, {"leader", PGQ_ROUTE_LEADER, false},
	{"standby", PGQ_ROUTE_STANDBY, false}, {NULL, 0, false}
};

int			pgq_connect_to = PGQ_ROUTE_HERE;
bool		pgq_allow_proxy = true;

/* The values from the server's configuration, which the session's own settings may hide. */
static PgqRoute server_connect_to = PGQ_ROUTE_HERE;
static bool server_allows_proxy = true;

/* GUC check hook: reject SET, because quorum.connect_to only takes effect at session start. */
static bool
check_connect_to(int *value, void **extra, GucSource source)
{
	if (source != PGC_S_SESSION)
		return true;
	GUC_check_errmsg("parameter \"%s\" cannot be changed in a session", CONNECT_TO_SETTING);
	GUC_check_errhint("Set the parameter with ALTER ROLE or ALTER DATABASE, or in the connection options.");
	return false;
}

/*
 * Define quorum.connect_to and quorum.allow_proxy.  Called from _PG_init() before the "quorum"
 * prefix is reserved.
 */
void
pgq_proxy_define_gucs(void)
{
	DefineCustomEnumVariable(CONNECT_TO_SETTING, "Selects the server on which a client session runs.",
							 "With \"here\", the session runs on the server that the client "
							 "connected to. With \"leader\" or \"standby\", that server forwards "
							 "it.",
							 &pgq_connect_to, PGQ_ROUTE_HERE, connect_to_options, PGC_USERSET, 0,
							 check_connect_to, NULL, NULL);
	DefineCustomBoolVariable(ALLOW_PROXY_SETTING, "Allows members to forward sessions to each other.",
							 "If off, no session is forwarded. A client cannot override it.",
							 &pgq_allow_proxy, true, PGC_SUSET, 0, NULL, NULL, NULL);
}

/*
 * Remember the server-wide values of the settings.  Must be called during authentication, before
 * PostgreSQL applies the settings of the session.
 */
void
pgq_proxy_save_server_settings(void)
{
	server_connect_to = (PgqRoute) pgq_connect_to;
	server_allows_proxy = pgq_allow_proxy;
}

/* ---- Login profile ---- */

/*
 * Parse a value of quorum.connect_to.  Leaves *route unchanged and returns false if it is invalid.
 */
static bool
parse_route(const char *value, PgqRoute *route)
{
	for (const struct config_enum_entry *option = connect_to_options; option->name != NULL;
		 option++)
	{
		if (pg_strcasecmp(value, option->name) == 0)
		{
			*route = (PgqRoute) option->val;
			return true;
		}
	}
	return false;
}

/* Store a role or database setting in the profile, unless a more specific one is there already. */
static void
apply_role_setting(const char *name, const char *value, GucSource source, void *arg)
{
	PgqLoginProfile *profile = arg;

	if (pg_strcasecmp(name, CONNECT_TO_SETTING) == 0 && source >= profile->connect_to_source &&
		parse_route(value, &profile->connect_to))
		profile->connect_to_source = source;
	else if (pg_strcasecmp(name, ALLOW_PROXY_SETTING) == 0 && source >= profile->allow_source &&
			 parse_bool(value, &profile->allow_proxy))
		profile->allow_source = source;
}

/*
 * Return the OID of a database, or InvalidOid if it does not exist.  Unlike get_database_oid(),
 * this works during authentication, when the indexes of pg_database may not be usable yet.
 */
Oid
pgq_proxy_find_database(const char *name)
{
	Relation	databases = table_open(DatabaseRelationId, AccessShareLock);
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple	tuple;
	Oid			database;

	ScanKeyInit(&key, Anum_pg_database_datname, BTEqualStrategyNumber, F_NAMEEQ,
				CStringGetDatum(name));
	scan = systable_beginscan(databases, DatabaseNameIndexId, criticalSharedRelcachesBuilt, NULL, 1,
							  &key);
	tuple = systable_getnext(scan);
	database = HeapTupleIsValid(tuple) ? ((Form_pg_database) GETSTRUCT(tuple))->oid : InvalidOid;
	systable_endscan(scan);
	table_close(databases, AccessShareLock);
	return database;
}

/*
 * Fill *profile from the local catalogs, for a login of this role to this database.  Neither needs
 * to exist.  The role's privileges are left to pgq_proxy_read_privileges(), since most logins do
 * not need them.  Can be called before a database is selected.
 */
void
pgq_proxy_read_profile(const char *role, const char *database, PgqLoginProfile *profile)
{
	*profile = (PgqLoginProfile) {
		.role = get_role_oid(role, true),
		.database = pgq_proxy_find_database(database),
		.verifier = pgq_password_get_verifier(role),
		.connect_to_source = PGC_S_DEFAULT,
		.allow_proxy = server_allows_proxy,
		.allow_source = PGC_S_DEFAULT
	};
	pgq_role_settings_scan(profile->role, profile->database, apply_role_setting, profile);
}

/* Complete a result of pgq_proxy_read_profile() with the privileges of its role. */
void
pgq_proxy_read_privileges(PgqLoginProfile *profile)
{
	if (!OidIsValid(profile->role))
		return;
	profile->is_privileged = pgq_role_is_privileged(profile->role);
	profile->is_monitor = has_privs_of_role(profile->role, ROLE_PG_MONITOR);
	pgq_role_forget_memberships();
}

/* ---- Route ---- */

/*
 * Look for quorum.connect_to in the client's startup packet: in its command-line options, and then
 * among its parameters.  As in PostgreSQL, the last value counts.
 */
static bool
find_client_route(PgqRoute *route)
{
	const char *options = MyProcPort->cmdline_options != NULL ? MyProcPort->cmdline_options : "";
	char	  **argv = palloc(sizeof(char *) * (strlen(options) / 2 + 1));
	int			argc = 0;
	const List *parameters = MyProcPort->guc_options;
	bool		found = false;

	pg_split_opts(argv, &argc, options);
	for (int i = 0; i < argc; i++)
	{
		char	   *name;
		char	   *value;

		if (strncmp(argv[i], "-c", 2) != 0 && strncmp(argv[i], "--", 2) != 0)
			continue;
		ParseLongOption(argv[i][2] == '\0' && i + 1 < argc ? argv[i + 1] : argv[i] + 2, &name,
						&value);
		if (value != NULL && pg_strcasecmp(name, CONNECT_TO_SETTING) == 0)
			found |= parse_route(value, route);
	}
	for (int i = 0; i + 1 < list_length(parameters); i += 2)
	{
		if (pg_strcasecmp(list_nth(parameters, i), CONNECT_TO_SETTING) == 0)
			found |= parse_route(list_nth(parameters, i + 1), route);
	}
	return found;
}

/*
 * Return true if this session's client has asked for quorum.connect_to = here in its startup
 * packet.
 */
bool
pgq_proxy_client_requests_here(void)
{
	PgqRoute	route;

	return find_client_route(&route) && route == PGQ_ROUTE_HERE;
}

/* Return the value of quorum.connect_to for the role, the database or the server. */
static PgqRoute
configured_connect_to(const PgqLoginProfile *profile)
{
	return profile->connect_to_source != PGC_S_DEFAULT ? profile->connect_to : server_connect_to;
}

/* Return the value of quorum.connect_to for this session, and set *source to its origin. */
static PgqRoute
resolve_connect_to(const PgqLoginProfile *profile, GucSource *source)
{
	PgqRoute	route = configured_connect_to(profile);

	*source = find_client_route(&route) ? PGC_S_CLIENT : profile->connect_to_source;
	return route;
}

/*
 * Return true if quorum.allow_proxy is on for the profile's role and database.  If it is set for
 * neither, it must be on both on this server and on the server that supplied the profile.
 */
bool
pgq_proxy_is_allowed(const PgqLoginProfile *profile)
{
	return profile->allow_proxy && (profile->allow_source != PGC_S_DEFAULT || server_allows_proxy);
}

/* Return true if a server-wide quorum.connect_to is all that applies to an administrator. */
static bool
ignores_server_setting(const PgqLoginProfile *profile, GucSource source)
{
	return source < PGC_S_DATABASE &&
		(profile->is_monitor || MyProcPort->raddr.addr.ss_family == AF_UNIX);
}

/*
 * Return true if a client with this profile may write through the given member.  A client's own
 * request suffices on a voter, which may be the leader itself at any time.  A learner also needs
 * quorum.connect_to = leader, or quorum.allow_proxy = on for the role or database (rule J17).
 */
bool
pgq_proxy_may_write_through(QuorumNodeId id, const PgqLoginProfile *profile)
{
	static QuorumView view;
	const QuorumMemberView *member;

	if (profile->allow_source != PGC_S_DEFAULT)
		return profile->allow_proxy;
	if (configured_connect_to(profile) == PGQ_ROUTE_LEADER &&
		!ignores_server_setting(profile, profile->connect_to_source))
		return true;
	member = pgq_shmem_copy_view(&view) ? quorum_view_find(&view, id) : NULL;
	return member != NULL && member->member.kind != QUORUM_LEARNER;
}

/*
 * Return where this session belongs, given the profile of its role and database.  That is the value
 * of quorum.connect_to, or PGQ_ROUTE_HERE if the session must not be forwarded (J4, J14, J17).
 */
PgqRoute
pgq_proxy_route(const PgqLoginProfile *profile)
{
	GucSource	source;
	PgqRoute	route = resolve_connect_to(profile, &source);

	if (profile->is_privileged || !pgq_proxy_is_allowed(profile) ||
		ignores_server_setting(profile, source))
		return PGQ_ROUTE_HERE;
	if (route == PGQ_ROUTE_LEADER &&
		!pgq_proxy_may_write_through(pgq_proxy_local_node_id(), profile))
		return PGQ_ROUTE_HERE;
	return route;
}

/*
 * Return true if a session may stay on a standby although quorum.connect_to from this source
 * requests the leader.  A superuser or replication role is bound only by a value for the connection
 * or, over TCP, for the role.  The sessions of pg_quorum itself must always reach their member.
 */
static bool
is_administrative_session(PgqLoginProfile profile, GucSource source)
{
	if (pgq_role_may_replicate(profile.role))
		return source < (MyProcPort->raddr.addr.ss_family == AF_UNIX ? PGC_S_CLIENT : PGC_S_USER) ||
			pgq_own_session_has_name(MyProcPort->application_name);
	pgq_proxy_read_privileges(&profile);
	return ignores_server_setting(&profile, source);
}

/*
 * On a standby, raise FATAL 57P03 for an authenticated session that is not being forwarded although
 * it requests the leader.  It would otherwise read outdated data (rule J4).
 */
void
pgq_proxy_reject_if_leader_is_required(const PgqLoginProfile *profile)
{
	GucSource	source;

	if (OidIsValid(profile->role) && resolve_connect_to(profile, &source) == PGQ_ROUTE_LEADER &&
		RecoveryInProgress() && !is_administrative_session(*profile, source))
		ereport(FATAL,
				(errcode(ERRCODE_CANNOT_CONNECT_NOW),
				 errmsg("this standby cannot forward the session to the leader"),
				 errdetail("quorum.connect_to requests the leader, but sessions are not forwarded "
						   "for a privileged role, or if quorum.allow_proxy is off. A read replica "
						   "also requires a setting for the role, the database or the server."),
				 errhint("Connect to the leader, or list all members in the connection string. To "
						 "use this standby, add \"options=-cquorum.connect_to=here\".")));
}

/* ---- Warnings about an ignored quorum.connect_to ---- */

static void
warn_about_privileged_role(Oid role)
{
	ereport(WARNING,
			(errmsg("quorum.connect_to is ignored for privileged role \"%s\"",
					GetUserNameFromId(role, false)),
			 errdetail(PRIVILEGED_DETAIL),
			 errhint(PRIVILEGED_HINT)));
}

/*
 * Tell the client why its session stays on this server although quorum.connect_to requests another.
 * Called at the end of session startup.
 *
 * Superusers and replication roles are warned only about a value for the role or the connection.  A
 * value for the server or database is not meant for them, and the members' own connections and
 * those of monitoring would fill the server log.
 */
void
pgq_proxy_warn_if_session_ignores_setting(const PgqLoginProfile *profile)
{
	Oid			role = GetSessionUserId();
	GucSource	source;

	if (resolve_connect_to(profile, &source) == PGQ_ROUTE_HERE ||
		(source < PGC_S_USER && pgq_role_may_replicate(role)))
		return;
	if (profile->is_privileged)
		warn_about_privileged_role(role);
	else if (!pgq_proxy_is_allowed(profile) && source == PGC_S_CLIENT)
		ereport(WARNING,
				(errmsg("quorum.connect_to is ignored because quorum.allow_proxy is off"),
				 errdetail("The session stays on the server that the client connected to.")));
}

/*
 * Warn if the statement, which has just been executed, sets quorum.connect_to for a privileged
 * role.  Called from ProcessUtility_hook.
 */
void
pgq_proxy_warn_if_alter_role_is_ignored(const AlterRoleSetStmt *statement)
{
	VariableSetStmt *set = statement->setstmt;
	PgqRoute	route;

	if (statement->role != NULL && set->kind == VAR_SET_VALUE &&
		pg_strcasecmp(set->name, CONNECT_TO_SETTING) == 0 &&
		parse_route(ExtractSetVariableArgs(set), &route) && route != PGQ_ROUTE_HERE &&
		pgq_role_is_privileged(get_rolespec_oid(statement->role, false)))
		warn_about_privileged_role(get_rolespec_oid(statement->role, false));
}

/*
 * Report each privileged role that has its own value of quorum.connect_to other than "here".
 * Called by quorum.check() for topic "settings".
 */
void
pgq_check_proxy_privileged_roles(PgqReportFinding found, const QuorumView *view)
{
	Relation	settings = table_open(DbRoleSettingRelationId, AccessShareLock);
	SysScanDesc scan = systable_beginscan(settings, InvalidOid, false, NULL, 0, NULL);
	List	   *reported = NIL;
	HeapTuple	tuple;

	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		Form_pg_db_role_setting row = (Form_pg_db_role_setting) GETSTRUCT(tuple);
		PgqLoginProfile profile = {0};

		if (!OidIsValid(row->setrole) || list_member_oid(reported, row->setrole) ||
			!pgq_role_is_privileged(row->setrole))
			continue;
		pgq_role_settings_scan(row->setrole, row->setdatabase, apply_role_setting, &profile);
		if (profile.connect_to_source < PGC_S_USER || profile.connect_to == PGQ_ROUTE_HERE)
			continue;
		reported = lappend_oid(reported, row->setrole);
		found("warning", PRIVILEGED_DETAIL, "Reset the setting for the role. " PRIVILEGED_HINT,
			  "quorum.connect_to is ignored for privileged role \"%s\"",
			  GetUserNameFromId(row->setrole, false));
	}
	systable_endscan(scan);
	table_close(settings, AccessShareLock);
}
