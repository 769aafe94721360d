/*
 * run_new_binaries.c
 *	  Run initdb and pg_upgrade of the target version, for the checks and for the upgrade itself.
 */
#include "upgrade.h"

#include "bin/base/file_io.h"
#include "bin/cluster/leader_connection.h"
#include "bin/host/member_config_files.h"
#include "common/string.h"
#include "shared/directory_scan.h"

const char initdb_params_sql[] =
"SELECT (SELECT rolname FROM pg_catalog.pg_roles WHERE oid = 10) AS owner,"
" pg_catalog.current_setting('data_checksums') AS checksums,"
" pg_catalog.pg_size_bytes(pg_catalog.current_setting('wal_segment_size')) / 1048576 AS segment,"
" (SELECT pg_catalog.count(*) FROM pg_catalog.pg_replication_slots) +"
"  (SELECT pg_catalog.count(*) FROM pg_catalog.pg_subscription) + 10 AS positions,"
/* output_plugin_libraries, if the old version has it, plus the plugin of each slot */
" (SELECT pg_catalog.string_agg(name, ', ') FROM (SELECT pg_catalog.regexp_split_to_table(coalesce("
"   pg_catalog.current_setting('output_plugin_libraries', true), 'pgoutput, test_decoding'), '[\", ]+')"
"  UNION SELECT plugin FROM pg_catalog.pg_replication_slots) AS p (name) WHERE name <> '') AS plugins";

typedef struct SettingLookup
{
	const char *name;
	bool		known;
} SettingLookup;

static bool
match_setting_name(const char *line, void *arg)
{
	SettingLookup *setting = arg;
	size_t		length = strlen(setting->name);

	setting->known |= strncmp(line, setting->name, length) == 0 && line[length] == '\t';
	return true;
}

/*
 * Return true if "postgres --describe-config" of the target version lists the setting.
 */
bool
new_version_has_setting(const UpgradeEnv *env, const char *name)
{
	const char *arguments[] = {psprintf("%s/postgres", env->new_bindir), "--describe-config", NULL};
	SettingLookup setting = {.name = name};

	(void) hear_program(arguments, match_setting_name, &setting);
	return setting.known;
}

/*
 * Configure an empty data directory to allow the old cluster's slots, subscriptions and output
 * plugins.  pg_upgrade checks these limits on the new server.
 */
static void
configure_slot_capacity(const UpgradeEnv *env, const char *directory, const PGresult *row)
{
	const char *origins = "max_active_replication_origins";
	const char *plugins = "output_plugin_libraries";
	Settings	settings = {0};

	settings_add(&settings, "wal_level", "logical");
	settings_add(&settings, "max_replication_slots", result_field(row, 0, "positions"));
	if (new_version_has_setting(env, origins))
		settings_add(&settings, origins, result_field(row, 0, "positions"));
	if (new_version_has_setting(env, plugins))
		settings_add(&settings, plugins, result_field(row, 0, "plugins"));
	conf_update_file(psprintf("%s/postgresql.auto.conf", directory), NULL, &settings);
}

/*
 * Run the target version's initdb in "directory", with the bootstrap superuser, checksum setting
 * and WAL segment size that pg_upgrade requires.  Returns the name of that superuser, or NULL on
 * failure.
 */
const char *
new_version_initdb(const UpgradeEnv *env, const char *directory)
{
	PGresult   *row = sql_get_rows(env->leader, initdb_params_sql);
	bool		checksums = is_same_value(result_field(row, 0, "checksums"), "on");
	const char *arguments[] = {psprintf("%s/initdb", env->new_bindir), "-D", directory, "-U",
		result_field(row, 0, "owner"), "--auth=trust", "--no-sync",
		"--wal-segsize", result_field(row, 0, "segment"),
	checksums ? "--data-checksums" : env->new_version >= 18 ? "--no-data-checksums" : NULL, NULL};

	if (row == NULL || !run_program(arguments, NULL, NULL))
		return NULL;
	configure_slot_capacity(env, directory, row);
	return result_field(row, 0, "owner");
}

/* Append text, replacing each run of whitespace with a single space. */
static void
append_collapsing_whitespace(PQExpBuffer text, const char *words)
{
	size_t		length;

	for (; *(words += strspn(words, " \t\r\n")) != '\0'; words += length)
	{
		length = strcspn(words, " \t\r\n");
		appendPQExpBuffer(text, "%s%.*s", text->len > 0 ? " " : "", (int) length, words);
	}
}

/* Append the first error message in the log of a program that pg_upgrade ran.  Modifies "log". */
static void
append_first_log_error(PQExpBuffer text, char *log)
{
	char	   *error = log != NULL ? strstr(log, " error: ") : NULL;

	if (error != NULL)
	{
		error[strcspn(error, "\n")] = '\0';
		append_collapsing_whitespace(text, error);
	}
}

/*
 * Append the beginning of each report (*.txt) and the first error of each log (*.log) in
 * pg_upgrade's output directory, descending up to "depth" levels.
 */
static void
append_pg_upgrade_reports(PQExpBuffer text, const char *directory, int depth)
{
	foreach_readable_dir_entry(entry, directory)
	{
		char	   *path = psprintf("%s/%s", directory, entry->d_name);

		if (entry->d_name[0] != '.' && pg_str_endswith(path, ".txt"))
		{
			char	   *report = file_read_if_possible(path);

			if (report != NULL)
			{
				report[strnlen(report, 600)] = '\0';
				append_collapsing_whitespace(text, report);
			}
			free(report);
		}
		else if (pg_str_endswith(path, ".log"))
			append_first_log_error(text, file_read_if_possible(path));
		else if (entry->d_name[0] != '.' && depth > 0)
			append_pg_upgrade_reports(text, path, depth - 1);
		free(path);
	}
}

/*
 * Output callback for pg_upgrade: collect up to 12 lines, starting at the first check that does not
 * end in "ok".  References to report files are omitted, because those files are removed.
 */
static bool
collect_pg_upgrade_error(const char *line, void *arg)
{
	CollectedErrors *errors = arg;
	size_t		length = strlen(line);

	if (strncmp(line, "If pg_upgrade fails", 19) == 0 || strncmp(line, "new cluster before", 18) == 0)
		return true;
	if (errors->count == 0 && (length < 2 || strcmp(line + length - 2, "ok") == 0 ||
							   line[0] == '-' || strncmp(line, "Performing", 10) == 0))
		return true;
	if (strstr(line, ".txt") == NULL && strstr(line, "is in the file") == NULL &&
		strncmp(line, "Failure", 7) != 0 && errors->count++ < 12)
		append_collapsing_whitespace(errors->text, line);
	return true;
}

/*
 * Run the pg_upgrade command line in "arguments", with the given session options.  "directory" is
 * the new data directory.  Returns NULL on success, otherwise a one-line summary of pg_upgrade's
 * output and reports.
 */
char *
pg_upgrade_run_collect_errors(const char *const *arguments, const char *directory,
							  const char *options)
{
	CollectedErrors errors = {.text = createPQExpBuffer()};

	if (run_client_with_safe_options(arguments, options, hear_program, collect_pg_upgrade_error,
									 &errors))
		return NULL;
	append_pg_upgrade_reports(errors.text, psprintf("%s/pg_upgrade_output.d", directory), 2);
	return errors.text->data;
}
