/*
 * new_cluster.c
 *	  Bootstrap the new cluster of a major upgrade, and rebuild its statistics.
 */
#include "upgrade.h"

#include "bin/cluster/leader_connection.h"
#include "net/messages_matched_by_cli.h"

#define MAINTENANCE_TIMEOUT_MS	(12 * 3600 * 1000)
#define ELECTION_WAIT_SECONDS	30

/* ---- the new server ---- */

static bool
is_in_recovery(PGconn *conn)
{
	return is_true(sql_get_value(conn, "SELECT pg_catalog.pg_is_in_recovery()"));
}

/* Connect to the new cluster's leader when the new server on this host is a standby. */
static PGconn *
find_and_connect_new_leader(const UpgradeState *upgrade, const char *database)
{
	CommonOptions common = upgrade->common;
	char	   *conninfo;
	int			code;

	common.directory = upgrade->new_server.directory;
	common.host = common.port = NULL;
	common.username = pg_strdup(upgrade->bootstrap_superuser);
	common.dbname = pg_strdup(upgrade->database);
	conninfo = leader_admin_conninfo(&common, &code);
	return conninfo != NULL ?
		connect_superuser_by_conninfo(conninfo, database, upgrade->env.new_version) : NULL;
}

/*
 * Open a superuser session in a database on the new cluster's leader.  That is the new server on
 * this host, unless other members have joined and taken over.  The local server must be running.
 * Returns NULL after logging a message on failure.
 */
PGconn *
new_cluster_connect(const UpgradeState *upgrade, const char *database)
{
	PGconn	   *conn = new_server_connect(upgrade, database);

	if (conn == NULL || !is_in_recovery(conn))
		return conn;
	PQfinish(conn);
	return find_and_connect_new_leader(upgrade, database);
}

/*
 * Delete the state that applies only to the old cluster: rolling restart steps, secret rotation,
 * per-member settings, and archive and restore settings.  Returns false after logging an error on
 * failure.
 */
bool
delete_old_cluster_only_config_rows(PGconn *conn)
{
	static const char sql[] =
		"SELECT format('DELETE FROM %s WHERE %s', t, condition) FROM (VALUES ('restart_steps', 'true'), ('rotation', 'true'),"
		" ('setting_values', $$member <> '' OR name ~ '^(archive|(quorum.)?restore)_'$$)) AS v (name, condition),"
		" to_regclass('quorum.' || name) AS t"
		" WHERE t IS NOT NULL AND EXISTS (SELECT FROM pg_extension WHERE extname = 'pg_quorum')";

	return sql_exec_statements_from_query(conn, sql, 0, NULL, conn);
}

/*
 * Output filter for "pg_quorum init": hide everything except its error and warning messages.  The
 * normal output includes the join token, which is a secret.
 */
static bool
suppress_init_output(const char *line, void *arg)
{
	return strncmp(line, "pg_quorum: ", strlen("pg_quorum: ")) != 0;
}

/*
 * Bootstrap a cluster on the running new server.  This runs "pg_quorum init" from the new version's
 * bindir, which knows the settings that its version needs.  The secret exists already, so
 * --no-encrypt only permits an unencrypted one.  Returns false on failure.
 */
bool
new_cluster_bootstrap(const UpgradeState *upgrade)
{
	char	   *host;
	char	   *port;
	const char *arguments[] = {psprintf("%s/pg_quorum", upgrade->env.new_bindir), "init", "--yes", "-D",
		upgrade->new_server.directory, "-h", NULL, "-p", NULL, "-U", upgrade->bootstrap_superuser, "-d",
		upgrade->database, "--restart", "--no-encrypt", "--name", upgrade->member_name, "--address",
	format_address(upgrade->host, upgrade->quorum_port), NULL};

	if (!server_address(upgrade->new_server.directory, &host, &port))
		return false;
	arguments[6] = host;
	arguments[8] = port;
	return run_client_with_safe_options(arguments, COMMIT_ALONE_OPTIONS, run_program,
										suppress_init_output, NULL);
}

/*
 * Remove default_transaction_read_only from the new server's postgresql.auto.conf and reload it.
 * We edit the file directly, because allow_alter_system may be off.  Returns false if the reload
 * fails.
 */
bool
new_server_clear_read_only(const UpgradeState *upgrade)
{
	static const char *const drop[] = {"default_transaction_read_only", NULL};

	conf_update_file(path_join(upgrade->new_server.directory, "postgresql.auto.conf"), drop, &(Settings) {0});
	return server_reload(upgrade->new_server.directory);
}

/* Return true if the upgrade has made the commits of this server wait for a second voter. */
bool
new_server_awaits_second_voter(const char *directory)
{
	return is_same_value(config_system_value(directory, "synchronous_standby_names"), PGQ_SECOND_VOTER_NAME);
}

/*
 * End that wait.  We edit the file, because the waiting clients may have taken all connections.
 * Returns false if the reload fails.
 */
bool
new_server_allow_commits_alone(const char *directory)
{
	Settings	settings = {0};

	if (!new_server_awaits_second_voter(directory))
		return true;
	settings_add(&settings, "synchronous_standby_names", "");
	conf_update_file(path_join(directory, "postgresql.auto.conf"), NULL, &settings);
	return !server_is_running(directory) || server_reload(directory);
}

/*
 * If the new server is in recovery, wait until its cluster has a leader.  A bootstrapped server
 * starts in recovery, even if it is the only member.  Returns false if none is elected in time.
 */
bool
new_cluster_wait_if_standby(const UpgradeState *upgrade)
{
	CommonOptions lookup = {.directory = upgrade->new_server.directory};
	PGconn	   *conn = new_server_connect(upgrade, upgrade->database);
	bool		is_standby = conn != NULL && is_in_recovery(conn);
	Survey	   *survey;

	PQfinish(conn);
	return !is_standby ||
		survey_connect_leader_or_exit(&survey, &lookup, ELECTION_WAIT_SECONDS) != NULL;
}

/*
 * Call "step" in each database of the new cluster that accepts connections; datconnlimit = -2 marks
 * one that is being dropped.  Returns false if a database is unreachable, or after an interrupt.
 */
static bool
for_each_new_database(const UpgradeState *upgrade, void (*step) (PGconn *conn))
{
	PGconn	   *conn = new_cluster_connect(upgrade, upgrade->database);
	PGresult   *rows = conn == NULL ? NULL :
		sql_get_rows(conn, "SELECT datname FROM pg_database WHERE datallowconn AND datconnlimit <> -2 ORDER BY 1");
	bool		done = rows != NULL;

	PQfinish(conn);
	for (int i = 0; i < PQntuples(rows) && !interrupted(); i++)
	{
		conn = new_cluster_connect(upgrade, PQgetvalue(rows, i, 0));
		if (conn != NULL)
			step(conn);
		else
			done = false;
		PQfinish(conn);
	}
	PQclear(rows);
	return done && !interrupted();
}

/* ---- statistics ---- */

/*
 * Analyze the tables that vacuumdb did not reach; vacuumdb stops at the first table whose functions
 * raise an error.  pg_upgrade does not carry over the time of the last ANALYZE, so the remaining
 * tables are those that have no such time.
 */
static void
analyze_remaining_tables(PGconn *conn)
{
	PGresult   *rows = sql_get_rows(conn, "SELECT c.oid::pg_catalog.regclass FROM pg_catalog.pg_class c"
									" WHERE c.relkind IN ('r', 'm') AND c.relpersistence <> 't'"
									" AND pg_catalog.pg_stat_get_last_analyze_time(c.oid) IS NULL");

	for (int i = 0; rows != NULL && i < PQntuples(rows) && !interrupted(); i++)
	{
		const char *table = PQgetvalue(rows, i, 0);

		if (!query_command(conn, psprintf("ANALYZE %s", table), 0, NULL, MAINTENANCE_TIMEOUT_MS) &&
			!interrupted())
		{
			pg_log_warning("%s: table %s has no statistics, so queries on it may be slow", PQdb(conn), table);
			pg_log_warning_hint("Correct the cause of the error above, then run ANALYZE on the table.");
		}
	}
	PQclear(rows);
}

static bool
run_vacuumdb_analyze(const UpgradeState *upgrade, const char *extra_option)
{
	char	   *host;
	char	   *port;
	const char *arguments[] = {psprintf("%s/vacuumdb", upgrade->env.new_bindir), "--all", "--analyze-only",
	"-q", "-U", upgrade->bootstrap_superuser, "-h", NULL, "-p", NULL, extra_option, NULL};
	const char *options = psprintf(COMMIT_ALONE_OPTIONS " %s",
								   no_triggers_session_options(upgrade->env.new_version));

	if (!server_address(upgrade->new_server.directory, &host, &port))
		return false;
	arguments[7] = host;
	arguments[9] = port;
	return run_client_with_safe_options(arguments, options, run_program, NULL, NULL);
}

/*
 * Analyze all databases of the new cluster.  A table that cannot be analyzed only causes a warning.
 * Returns false if a database is unreachable or we are interrupted.
 *
 * From PostgreSQL 18 on, pg_upgrade keeps planner statistics.  We still analyze all tables, because
 * the dead row counters are not kept, and autovacuum would overlook the existing dead rows.
 * Clients are already connected, so tables without statistics go first.
 */
bool
new_cluster_analyze(const UpgradeState *upgrade)
{
	if (upgrade->env.new_version >= 18)
		(void) run_vacuumdb_analyze(upgrade, "--missing-stats-only");
	return run_vacuumdb_analyze(upgrade, NULL) ||
		(!interrupted() && for_each_new_database(upgrade, analyze_remaining_tables));
}

/* ---- extensions ---- */

static const char outdated_extensions_sql[] =
"SELECT pg_catalog.string_agg(pg_catalog.format('ALTER EXTENSION %I UPDATE', e.extname), '; ' ORDER BY e.extname)"
" FROM pg_catalog.pg_extension e JOIN pg_catalog.pg_available_extensions a ON a.name = e.extname"
" WHERE a.default_version <> e.extversion";

/*
 * Print ALTER EXTENSION UPDATE commands for the extensions in the session's database that are not
 * at their default version.
 */
static void
report_outdated_extensions(PGconn *conn)
{
	char	   *commands = sql_get_value(conn, outdated_extensions_sql);

	if (commands != NULL)
		printf("%s: these extensions have a newer version, and can be updated: %s\n", PQdb(conn), commands);
}

/* Print the outdated extensions of each database.  pg_upgrade keeps the installed versions. */
void
report_all_outdated_extensions(const UpgradeState *upgrade)
{
	(void) for_each_new_database(upgrade, report_outdated_extensions);
}
