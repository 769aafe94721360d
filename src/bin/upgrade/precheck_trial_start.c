/*
 * precheck_trial_start.c
 *	  Pre-upgrade check: start the target version once with the cluster's configuration.
 *
 * The target version may accept every setting (precheck_with_new_binaries.c) and still fail to
 * start, because a library is not installed for it or a line of pg_hba.conf is invalid there.
 * Testing this in an empty data directory finds such problems before clients are waiting for the
 * server.
 */
#include "upgrade.h"

#include <unistd.h>

#include "bin/base/file_io.h"
#include "bin/cluster/leader_connection.h"
#include "bin/host/member_config_files.h"

/* ---- preloaded libraries ---- */

/*
 * Query for all preloaded libraries.  It includes the settings of roles and databases, because a
 * missing library would make their connections fail.
 */
static const char preload_libraries_sql[] =
"SELECT library, pg_catalog.string_agg(DISTINCT name, ' and ') AS settings,"
" pg_catalog.current_setting('dynamic_library_path') AS path,"
" (SELECT c.setting FROM pg_catalog.pg_config() c WHERE c.name = 'PKGLIBDIR') AS old_place"
" FROM (SELECT name, setting FROM pg_catalog.pg_settings"
"  UNION ALL SELECT pg_catalog.split_part(one, '=', 1),"
"   pg_catalog.substr(one, pg_catalog.strpos(one, '=') + 1)"
"   FROM pg_catalog.pg_db_role_setting, pg_catalog.unnest(setconfig) AS one) AS s (name, value),"
" pg_catalog.regexp_split_to_table(value, ',') AS part,"
" LATERAL (SELECT pg_catalog.btrim(part, ' \"') AS word) AS w,"
" LATERAL (SELECT CASE WHEN name = 'local_preload_libraries' AND word !~ '/'"
"  THEN '$libdir/plugins/' ELSE '' END || word AS library) AS l"
/*
 * We test-load each library as superuser, but any role can set local_preload_libraries.  For that
 * setting, accept only libraries in $libdir/plugins.
 */
" WHERE (name IN ('shared_preload_libraries', 'session_preload_libraries') AND library ~ '^[\\w.$/+ -]+$'"
"  OR name = 'local_preload_libraries' AND library ~ '^\\$libdir/plugins/[\\w.+-]+$')"
" GROUP BY library ORDER BY library";

/*
 * Output callback: save the first error that means a missing or incompatible library.  Other errors
 * are ignored, because some libraries refuse to load outside shared_preload_libraries.
 */
static bool
collect_load_error(const char *line, void *arg)
{
	static const char *const missing[] = {"could not access file", "could not load library",
	"incompatible library"};
	char	  **error = arg;

	for (size_t i = 0; *error == NULL && i < lengthof(missing); i++)
	{
		const char *text = strstr(line, missing[i]);

		if (text != NULL)
			*error = pg_strdup(text);
	}
	return true;
}

/*
 * LOAD a library in the new PostgreSQL version, in single-user mode.  Returns the error, or NULL.
 */
static char *
try_load_library(const UpgradeEnv *env, const char *directory, const char *library,
				 const char *path)
{
	static const char script[] =
		"printf \"LOAD '%s'\\n\" \"$1\" | \"$2\" --single -c \"dynamic_library_path=$3\" -D \"$4\" template1";
	const char *arguments[] = {"/bin/sh", "-c", script, "sh", library,
	psprintf("%s/postgres", env->new_bindir), path, directory, NULL};
	char	   *error = NULL;

	(void) hear_program(arguments, collect_load_error, &error);
	return error;
}

/*
 * Guess which Debian package provides a library for the target version, by replacing the version in
 * the name of the package that owns "file".  Returns NULL if dpkg cannot tell.
 */
static char *
guess_new_package_name(const UpgradeEnv *env, const char *file)
{
	const char *arguments[] = {"/usr/bin/dpkg-query", "-S", file, NULL};
	char	   *old = psprintf("-%d", PQserverVersion(env->leader) / 10000);
	char	   *response = NULL;
	char	   *number;

	if (access(arguments[0], X_OK) != 0 || !ask_program(arguments, &response) || response == NULL)
		return NULL;
	response[strcspn(response, ":")] = '\0';
	number = strstr(response, old);
	return number == NULL ? NULL :
		psprintf("%.*s-%d%s", (int) (number - response), response, env->new_version, number + strlen(old));
}

/*
 * Check that the target version can load every library that the old cluster preloads.  "directory"
 * is an empty data directory of that version.  Reports a failure for each missing library, and
 * returns false if there was one.
 */
bool
upgrade_check_preload_libraries(UpgradeEnv *env, const char *directory)
{
	PGresult   *rows = query_checked(env->leader, preload_libraries_sql, 0, NULL, env->timeout_ms);
	bool		all = true;

	for (int i = 0; rows != NULL && i < PQntuples(rows) && !interrupted(); i++)
	{
		const char *library = result_field(rows, i, "library");
		char	   *error = try_load_library(env, directory, library, result_field(rows, i, "path"));
		char	   *package;

		if (error == NULL)
			continue;
		package = guess_new_package_name(env, psprintf("%s/%s.so", result_field(rows, i, "old_place"), library));
		FAIL(&env->report, "PostgreSQL %d lacks the library \"%s\" that is listed in %s: %s - "
						   "install %s, or remove the library from that setting", env->new_version, library, result_field(rows, i, "settings"), error,
			 package != NULL ? package : psprintf("the library for PostgreSQL %d", env->new_version));
		all = false;
	}
	PQclear(rows);
	return all;
}

/* ---- test start ---- */

/* Append a message unless it is present already; the log may cover several start attempts. */
static void
append_unique_message(PQExpBuffer text, const char *sentence)
{
	if (strstr(text->data, sentence) == NULL)
		appendPQExpBuffer(text, "%s%s", text->len > 0 ? "; " : "", sentence);
}

/*
 * Return the FATAL messages in a server log file, and LOG messages that have a CONTEXT line, as one
 * string.  Returns NULL if there are none.
 */
static char *
read_startup_failure_reason(const char *log)
{
	char	   *rest = file_read_if_possible(log);
	PQExpBuffer text = createPQExpBuffer();
	const char *before = NULL;	/* last LOG message, to go with a CONTEXT line */

	for (char *line; rest != NULL && (line = strsep(&rest, "\n")) != NULL;)
	{
		const char *fatal = strstr(line, "FATAL:  ");
		const char *log_message = strstr(line, "LOG:  ");
		const char *where = strstr(line, "CONTEXT:  ");

		if (fatal != NULL)
			append_unique_message(text, fatal + strlen("FATAL:  "));
		else if (log_message != NULL)
			before = log_message + strlen("LOG:  ");
		else if (where != NULL && before != NULL)
			append_unique_message(text, psprintf("%s (%s)", before, where + strlen("CONTEXT:  ")));
	}
	return text->len > 0 ? text->data : NULL;
}

/*
 * Configure the test server to run next to the old one: no TCP connections, little shared memory,
 * and untranslated messages on stderr.
 */
static void
isolate_test_server(const char *directory, const char *sockets)
{
	char	   *path = path_join(directory, "postgresql.auto.conf");
	Settings	settings = {0};

	settings_add(&settings, "listen_addresses", "");
	settings_add(&settings, "unix_socket_directories", sockets);
	settings_add(&settings, "shared_buffers", "16MB");
	settings_add(&settings, "huge_pages", "off");
	settings_add(&settings, "min_dynamic_shared_memory", "0");
	settings_add(&settings, "logging_collector", "off");
	settings_add(&settings, "log_destination", "stderr");
	settings_add(&settings, "log_min_messages", "warning");
	settings_add(&settings, "lc_messages", "C");
	file_write_secret(path, conf_text_with_settings(file_read_text_if_exists(path), &settings));
}

/*
 * Query for the distinct versions of the predefined ICU collations.  The root collation and
 * language-specific collations can report different versions.
 */
static const char icu_versions_sql[] =
"SELECT coalesce(pg_catalog.string_agg(DISTINCT pg_catalog.pg_collation_actual_version(oid), ' '), '')"
" FROM pg_catalog.pg_collation WHERE collprovider = 'i' AND oid < 16384";

/* Return true if the two servers report different ICU collation versions. */
static bool
icu_versions_differ(PGconn *old, PGconn *new)
{
	char	   *before = sql_get_value(old, icu_versions_sql);
	char	   *now = before != NULL ? sql_get_value(new, icu_versions_sql) : NULL;

	return now != NULL && strcmp(before, now) != 0;
}

/*
 * Start the test server, connect to it, compare ICU versions, and stop it.  Returns NULL on
 * success, otherwise the reason for the failure.
 *
 * The server runs in binary upgrade mode (-b), as under pg_upgrade, so that the pg_quorum library
 * stays inactive.
 */
static char *
start_and_stop_test_server(UpgradeState *upgrade, const char *directory)
{
	char	   *log = path_join(directory, "trial.log");
	char	   *ctl = psprintf("%s/pg_ctl", upgrade->env.new_bindir);
	const char *start[] = {ctl, "start", "-D", directory, "-l", log, "-o", "-b", "-w", "-s", NULL};
	const char *stop[] = {ctl, "stop", "-D", directory, "-m", "immediate", "-w", "-s", NULL};
	char	   *reason = NULL;
	char	   *host;
	char	   *port;

	if (!hear_program(start, NULL, NULL))
	{
		reason = read_startup_failure_reason(log);
		if (reason == NULL)
			reason = pg_strdup("the server log shows no reason");
	}
	else if (server_address(directory, &host, &port))
	{
		PGconn	   *conn = connect_with("dbname=template1", "host", host, "port", port,
										"user", upgrade->bootstrap_superuser,
										"options", SAFE_SESSION_OPTIONS, NULL);

		/* The empty server has no passwords, so a failed password login still counts as started. */
		if (PQstatus(conn) != CONNECTION_OK && !PQconnectionNeedsPassword(conn) &&
			!PQconnectionUsedPassword(conn))
			reason = pg_strdup(PQerrorMessage(conn));
		if (PQstatus(conn) == CONNECTION_OK)
			upgrade->env.icu_version_differs = icu_versions_differ(upgrade->env.leader, conn);
		PQfinish(conn);
	}
	if (server_is_running(directory))
		(void) hear_program(stop, NULL, NULL);
	return reason;
}

/*
 * Check that the target version starts with the configuration that the upgrade would write, and add
 * the result to env->report.  Also sets env->icu_version_differs.
 *
 * "directory" is an empty data directory of that version, "sockets" a private socket directory, and
 * "owner" the bootstrap superuser.
 */
void
upgrade_check_server_starts(UpgradeEnv *env, const char *directory, const char *sockets,
							const char *owner)
{
	UpgradeState trial = {.env = *env,.bootstrap_superuser = owner,.member_name = "trial",.host = "localhost",
	.port = 5432,.quorum_port = default_quorum_port(5432)};
	char	   *reason;

	find_config_directory(&trial.env.old_server);
	if (interrupted() || !new_server_write_config(&trial, directory))
		return;
	isolate_test_server(directory, sockets);
	reason = start_and_stop_test_server(&trial, directory);
	env->icu_version_differs = trial.env.icu_version_differs;
	if (reason != NULL && !interrupted())
		FAIL(&env->report, "PostgreSQL %d does not start with the configuration of this cluster: "
						   "%s - correct the cluster's configuration first", env->new_version, reason);
	else if (!interrupted())
		OK("PostgreSQL %d starts with the configuration of this cluster", env->new_version);
}
