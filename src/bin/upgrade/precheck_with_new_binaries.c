/*
 * precheck_with_new_binaries.c
 *	  Find the target version of PostgreSQL on this host, and test the old cluster against it.
 *
 * Only the target version knows what it accepts, so the pre-upgrade checks run its programs.  Its
 * postgres parses the old cluster's settings, and "pg_upgrade --check" compares the old server with
 * an empty data directory in a temporary location.
 */
#include "upgrade.h"

#include <unistd.h>

#include "bin/base/file_io.h"
#include "bin/host/member_config_files.h"

/* ---- column options ---- */

/*
 * Query for the names of the column options (pg_attribute.attoptions) in use, other than
 * n_distinct.
 *
 * A minor release of PostgreSQL can start to set an option on all new columns.  Later major
 * versions accept that option only from the minor release published at the same time.  For example,
 * 18.6 rejects pg_attver, which 15.20 sets.  "pg_upgrade --check" does not detect this, so the
 * upgrade would fail while clients wait.
 */

static const char column_options_sql[] =
"SELECT DISTINCT pg_catalog.substring(o, '^[a-z_]+') FROM pg_catalog.pg_attribute,"
" pg_catalog.unnest(attoptions) AS o WHERE o !~ '^n_distinct'";

static bool
detect_unrecognized_parameter(const char *line, void *arg)
{
	bool	   *refused = arg;

	*refused |= strstr(line, "unrecognized parameter") != NULL;
	return true;
}

/*
 * Return false if the target version rejects a column option.  The test runs postgres in
 * single-user mode in the empty data directory, so it needs no port.
 */
static bool
accepts_column_option(const UpgradeEnv *env, const char *directory, const char *option)
{
	static const char script[] =
		"printf 'CREATE TABLE pg_temp.t (i int)\\nALTER TABLE pg_temp.t ALTER i SET (%s = 1)\\n' \"$1\" |"
		" \"$2\" --single -D \"$3\" template1";
	const char *arguments[] = {"/bin/sh", "-c", script, "sh", option,
	psprintf("%s/postgres", env->new_bindir), directory, NULL};
	bool		refused = false;

	return !hear_program(arguments, detect_unrecognized_parameter, &refused) || !refused;
}

/*
 * Test the column options used in one database, and report a failure for a rejected one.  Each test
 * starts a server, so options already listed in tested_options are skipped.
 */
static bool
check_column_options_in_database(UpgradeEnv *env, const char *directory, const char *database,
								 PQExpBuffer tested_options)
{
	PGconn	   *conn = old_cluster_connect(env, database);
	PGresult   *rows = conn != NULL ?
		query_checked(conn, column_options_sql, 0, NULL, env->timeout_ms) : NULL;
	bool		known = true;

	for (int i = 0; known && rows != NULL && i < PQntuples(rows); i++)
	{
		const char *option = PQgetvalue(rows, i, 0);
		const char *word = psprintf(" %s ", option);

		if (strstr(tested_options->data, word) != NULL)
			continue;
		appendPQExpBufferStr(tested_options, word);
		known = accepts_column_option(env, directory, option);
		if (!known)
			FAIL(&env->report, "this minor release of PostgreSQL %d is too old: it rejects the "
							   "column option %s, which PostgreSQL %s sets - install a newer minor "
							   "release", env->new_version, option,
				 PQparameterStatus(env->leader, "server_version"));
	}
	PQclear(rows);
	PQfinish(conn);
	return known;
}

/* Check that the target version accepts the column options used in all databases. */
static void
check_column_options(UpgradeEnv *env, const char *directory)
{
	PGresult   *databases = query_checked(env->leader, "SELECT datname FROM pg_catalog.pg_database"
										  " WHERE datallowconn AND datname <> 'template0' ORDER BY oid",
										  0, NULL, env->timeout_ms);
	PQExpBuffer tested_options = createPQExpBuffer();

	for (int i = 0; databases != NULL && i < PQntuples(databases) && !interrupted(); i++)
	{
		if (!check_column_options_in_database(env, directory, PQgetvalue(databases, i, 0),
											  tested_options))
			break;
	}
	PQclear(databases);
	destroyPQExpBuffer(tested_options);
}

/* ---- locating the target version ---- */

/* Program directories of the Debian packages, PGDG's Red Hat packages, and the SUSE packages. */
static const char *const bindir_patterns[] = {
	"/usr/lib/postgresql/%d/bin", "/usr/pgsql-%d/bin", "/usr/lib/postgresql%d/bin"
};

/* Return the major version of the postgres executable in bindir, or 0 if there is none. */
static int
major_version_in_bindir(const char *bindir)
{
	const char *arguments[] = {psprintf("%s/postgres", bindir), "--version", NULL};
	char	   *response = NULL;
	const char *number;

	if (access(arguments[0], X_OK) != 0 || !ask_program(arguments, &response) || response == NULL)
		return 0;
	number = strstr(response, "(PostgreSQL) ");
	return number != NULL ? atoi(number + strlen("(PostgreSQL) ")) : 0;
}

/*
 * Set env->new_bindir to the directory of the target version's programs: "given" (--new-bindir) if
 * not NULL, otherwise a standard package location.  Reports a failure and returns false if postgres
 * of that version, pg_upgrade or initdb is missing.
 */
bool
upgrade_find_new_bindir(UpgradeEnv *env, const char *given)
{
	for (size_t i = 0; given == NULL && i < lengthof(bindir_patterns); i++)
	{
		char	   *candidate = psprintf(bindir_patterns[i], env->new_version);

		if (major_version_in_bindir(candidate) == env->new_version)
		{
			env->new_bindir = candidate;
			break;
		}
	}
	if (given != NULL && major_version_in_bindir(given) == env->new_version)
		env->new_bindir = given;
	if (env->new_bindir == NULL)
		FAIL(&env->report, "PostgreSQL %d was not found on this host - install its server and "
						   "pg_quorum for it, or specify the directory of its programs with "
						   "--new-bindir", env->new_version);
	else if (access(psprintf("%s/pg_upgrade", env->new_bindir), X_OK) != 0 ||
			 access(psprintf("%s/initdb", env->new_bindir), X_OK) != 0)
	{
		FAIL(&env->report, "\"%s\" lacks pg_upgrade or initdb - install the server packages",
			 env->new_bindir);
		env->new_bindir = NULL;
	}
	else
		OK("PostgreSQL %d is installed here: %s", env->new_version, env->new_bindir);
	return env->new_bindir != NULL;
}

/* ---- settings ---- */

/* Query for the settings of roles and databases, which pg_upgrade restores on the new server. */
static const char role_settings_sql[] =
"SELECT pg_catalog.split_part(one, '=', 1), pg_catalog.substr(one, pg_catalog.strpos(one, '=') + 1)"
" FROM pg_catalog.pg_db_role_setting, pg_catalog.unnest(setconfig) AS one"
/* the test server has no roles, and a configuration file allows only one dot in a name */
" WHERE one !~ '^(role|session_authorization)=' AND one !~ '^[^=]*[.][^=]*[.]'";

#define SETTING_NAME_CHARS	"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_.$"

/*
 * Output callback for "postgres -C": collect the LOG line that it prints for each invalid setting,
 * and the name of the setting.
 */
static bool
collect_setting_error(const char *line, void *arg)
{
	CollectedErrors *errors = arg;
	const char *text = strstr(line, "LOG:  ");
	const char *name = strstr(line, "parameter \"");
	const char *file;			/* start of the temporary file's name, which we omit */

	if (text == NULL || strstr(text, "parameter") == NULL)
		return true;
	text += strlen("LOG:  ");
	file = strstr(text, " in file \"");
	appendPQExpBuffer(errors->text, "%s%.*s", errors->count++ > 0 ? "; " : "",
					  file != NULL ? (int) (file - text) : (int) strcspn(text, "\r\n"), text);
	if (name != NULL)
	{
		name = strchr(name, '"') + 1;
		appendPQExpBuffer(errors->names, "%s%.*s", errors->names->len > 1 ? "," : "",
						  (int) strspn(name, SETTING_NAME_CHARS), name);
	}
	return true;
}

/*
 * Return a hint on how to remove the rejected settings.  "pg_quorum settings --reset" is suggested
 * only for cluster-wide settings, because it cannot remove others.
 */
static const char *
build_settings_hint(UpgradeEnv *env, const CollectedErrors *errors)
{
	const char *values[] = {psprintf("%s}", errors->names->data)};
	char	   *resets = query_value(env->leader, "SELECT pg_catalog.string_agg(DISTINCT ' --reset=' || name, '')"
									 " FROM quorum.setting_values WHERE name = ANY ($1::text[]) AND member = ''",
									 1, values, env->timeout_ms);

	if (resets == NULL)
		return "change them first where they are set: in a configuration file, or with ALTER ROLE "
			   "or ALTER DATABASE";
	return psprintf("\"%s%s\" resets them", command_line_for_hint("settings"), resets);
}

static void
write_settings_file(const char *directory, const PGresult *rows)
{
	PQExpBuffer text = createPQExpBuffer();

	for (int i = 0; i < PQntuples(rows); i++)
	{
		if (strchr(PQgetvalue(rows, i, 1), '\n') == NULL)
			conf_append_line(text, PQgetvalue(rows, i, 0), PQgetvalue(rows, i, 1), " ");
	}
	file_write_secret(psprintf("%s/postgresql.conf", directory), text->data);
	destroyPQExpBuffer(text);
}

/*
 * Write the old cluster's settings to a file in "directory", and have the target version parse it.
 * Reports the result, and returns true if all settings are accepted.
 */
static bool
check_settings_accepted(UpgradeEnv *env, const char *directory)
{
	const char *arguments[] = {psprintf("%s/postgres", env->new_bindir), "-C", "max_connections", "-D",
	directory, "-c", "lc_messages=C", NULL};
	PGresult   *rows;
	CollectedErrors errors = {.text = createPQExpBuffer(), .names = createPQExpBuffer()};
	bool		accepted;

	if (!inherited_settings_check_files(env, &env->report))
		return false;
	rows = query_checked(env->leader,
						 psprintf("(%s) UNION %s", inherited_settings_query(), role_settings_sql),
						 0, NULL, env->timeout_ms);
	if (rows == NULL)
	{
		WARN(&env->report, "the settings could not be read");
		return false;
	}
	inherited_settings_report_exceptions(env);
	write_settings_file(directory, rows);
	appendPQExpBufferChar(errors.names, '{');
	accepted = hear_program(arguments, collect_setting_error, &errors);
	if (accepted)
		OK("PostgreSQL %d accepts the %d settings that are in use", env->new_version, PQntuples(rows));
	else
		FAIL(&env->report, "PostgreSQL %d rejects these settings: %s - %s", env->new_version,
			 errors.text->data, build_settings_hint(env, &errors));
	PQclear(rows);
	destroyPQExpBuffer(errors.text);
	destroyPQExpBuffer(errors.names);
	return accepted;
}

/* ---- data directory ---- */

/*
 * Create an empty data directory of the target version below "directory".  Use it to test column
 * options, "pg_upgrade --check" and preloaded libraries, and, if the settings were accepted, a
 * server start.
 */
static void
check_data_and_startup(UpgradeEnv *env, const char *directory, bool settings_accepted)
{
	char	   *host;
	char	   *port;
	char	   *empty = psprintf("%s/new", directory);
	const char *session_options = no_triggers_session_options(PQserverVersion(env->leader) / 10000);
	char	   *old_bindir = parent_directory(program("postgres"));
	const char *owner;
	char	   *error;

	if (!server_address(env->old_server.directory, &host, &port))
	{
		WARN(&env->report, "pg_upgrade --check was not run: no server is running in \"%s\"",
			 env->old_server.directory);
		return;
	}
	owner = new_version_initdb(env, empty);
	if (owner == NULL)
		WARN(&env->report, "pg_upgrade --check was not run: could not create a temporary cluster "
						   "of the new release");
	else
	{
		const char *arguments[] = {psprintf("%s/pg_upgrade", env->new_bindir), "--check",
			"--old-bindir", old_bindir, "--new-bindir", env->new_bindir,
			"--old-datadir", env->old_server.directory, "--new-datadir", empty,
			"--old-port", port, "--new-port", psprintf("%d", atoi(port) == 50432 ? 50433 : 50432),
		"--username", owner, "--socketdir", directory, NULL};

		check_column_options(env, empty);
		error = pg_upgrade_run_collect_errors(arguments, empty, session_options);
		if (error == NULL)
			OK("pg_upgrade %d finds no obstacles", env->new_version);
		else
			FAIL(&env->report, "pg_upgrade %d reports a problem: %s", env->new_version, error);
		if (upgrade_check_preload_libraries(env, empty) && settings_accepted)
			upgrade_check_server_starts(env, empty, directory, owner);
	}
}

/*
 * Run all pre-upgrade checks that need the target version's programs, in a temporary directory, and
 * add the findings to env->report.  env->new_bindir must be set.  Sets LC_ALL=C for the rest of the
 * process.
 */
void
upgrade_run_prechecks_with_new_binaries(UpgradeEnv *env)
{
	const char *temp = getenv("TMPDIR");
	char	   *directory = psprintf("%s/pg_quorum-XXXXXX", temp != NULL ? temp : "/tmp");
	char		here[MAXPGPATH];

	if (mkdtemp(directory) == NULL || getcwd(here, sizeof(here)) == NULL || chdir(directory) != 0)
	{
		WARN(&env->report, "could not create directory \"%s\": %m - settings and data were not "
						   "tested with the new release", directory);
		return;
	}
	setenv("LC_ALL", "C", 1);	/* we parse the programs' messages */
	check_data_and_startup(env, directory, check_settings_accepted(env, directory));
	if (chdir(here) == 0)
		(void) remove_tree(directory);
}
