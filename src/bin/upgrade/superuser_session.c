/*
 * superuser_session.c
 *	  Sessions of a superuser in databases whose owners may be strangers.
 */
#include "prepare.h"

#include "bin/cluster/leader.h"

/* The name of a database in a statement. */
char *
escape_identifier(PGconn *conn, const char *name)
{
	return PQescapeIdentifier(conn, name, strlen(name));
}

/* From 17 on there are event triggers for logins, which are ENABLE ALWAYS as a rule. */
const char *
no_triggers_session_options(int version)
{
	return version >= 17 ? "-c session_replication_role=replica -c event_triggers=off" :
		"-c session_replication_role=replica";
}

PGconn *
connect_superuser_by_conninfo(const char *conninfo, const char *database, int version)
{
	const char *options = psprintf(WRITE_IN_STANDBY_OPTION " %s", no_triggers_session_options(version));

	return leader_connect_database_with_options(conninfo, database, options, STATEMENT_TIMEOUT_MS);
}

/* In the old cluster; whoever only looks may be no superuser. */
PGconn *
old_cluster_connect_for_checks(const UpgradeEnv *env, const char *database)
{
	const char *superuser_setting = PQparameterStatus(env->leader, "is_superuser");
	int			version = PQserverVersion(env->leader) / 10000;

	return leader_connect_database_with_options(env->conninfo, database, superuser_setting != NULL && strcmp(superuser_setting, "on") == 0 ?
								no_triggers_session_options(version) : "", env->timeout_ms);
}

PGconn *
old_cluster_connect(const UpgradeState *upgrade, const char *database)
{
	int			version = PQserverVersion(upgrade->env.leader) / 10000;

	return upgrade->write_in_standby ? connect_superuser_by_conninfo(upgrade->env.conninfo, database, version) :
		old_cluster_connect_for_checks(&upgrade->env, database);
}

/* On a server of this host, whose databases were copied with all that their owners have set. */
PGconn *
connect_superuser_local(const char *host, const char *port, const char *user, const char *database, int version)
{
	const char *const keywords[] = {"host", "port", "user", "dbname", "connect_timeout", "options",
	NULL};
	const char *const values[] = {host, port, user, database, "10",
	psprintf(SAFE_SESSION_OPTIONS " " WRITE_IN_STANDBY_OPTION " %s", no_triggers_session_options(version)), NULL};
	PGconn	   *conn = PQconnectdbParams(keywords, values, false);

	if (PQstatus(conn) == CONNECTION_OK)
		return conn;
	pg_log_error("%s", PQerrorMessage(conn));
	PQfinish(conn);
	return NULL;
}
