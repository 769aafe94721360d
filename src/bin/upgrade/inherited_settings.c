/*
 * inherited_settings.c
 *	  Determine the settings that the new server of a major upgrade inherits from the old leader.
 *
 * They are taken from the leader's configuration files and command line.  pg_settings alone is not
 * enough: it omits placeholders such as "app.tenant", and hides a configured value if the session,
 * its role or its database overrides it.  settings_diff.c verifies the result against the
 * values that the two running servers report.
 */
#include "upgrade.h"

#include "shared/key_directory.h"
#include "shared/setting_classes.h"

/*
 * Query for the name, in lower case, and the value of each setting in the configuration files or on
 * the command line.  "rank" and "seqno" give the order in which the server applies them.
 *
 * postmaster.opts has each argument in double quotes.  We take "-c name=value" and "--name=value"
 * from there, and the settings of short options such as -B from pg_settings.
 */
const char configured_settings_sql[] =
"SELECT DISTINCT ON (1) lower(name) AS name, value, rank, seqno FROM ("
" SELECT name, setting, 1, seqno FROM pg_file_settings WHERE name IS NOT NULL"
" UNION ALL SELECT name, current_setting(name), 2, 0 FROM pg_settings WHERE source = 'command line'"
" UNION ALL SELECT translate(m[2], '-', '_'), m[3], 3, n FROM ("
"  SELECT regexp_match(argument, '^(-c|--)?([[:alnum:]_.$-]+)=(.*)') AS m, n,"
"   lag(argument) OVER (ORDER BY n) AS previous"
"  FROM string_to_table(substring(pg_read_file('postmaster.opts'), ' \"(.*)\"'), '\" \"')"
"   WITH ORDINALITY AS a (argument, n)) AS o"
"  WHERE m[1] IS NOT NULL OR m IS NOT NULL AND previous = '-c'"
") AS s (name, value, rank, seqno) ORDER BY 1, rank DESC, seqno DESC";

/* SQL condition: the value belongs to the old server, although other values are carried over. */
#define HAS_REPLACED_VALUE \
/* with the cluster's certificate, ssl is on by default */ \
"name = 'ssl' AND current_setting('ssl_cert_file') = '" PGQ_KEY_DIR_SERVER_PEM "'" \
/* Debian's default is "<version>/<name>" */ \
" OR name = 'cluster_name' AND value ~ '^[0-9]+/'"

/*
 * Query for the errors at which the server stops reading its files, so that pg_file_settings is
 * incomplete.  The excluded message only reports a pending restart.
 */
static const char file_errors_sql[] =
"SELECT string_agg(concat(error, ' in ' || sourcefile || ', line ' || sourceline), '; ')"
" FROM pg_file_settings WHERE name IS NULL AND error NOT LIKE 'parameter %'";

static const char member_settings_sql[] =
"SELECT string_agg(format('%s of %s', name, member), ', ' ORDER BY member, name)"
" FROM quorum.setting_values WHERE member NOT IN ('', current_setting('quorum.node_name'))";

/*
 * Return a query for the names and values of the settings that the new server inherits, in the
 * order in which they must be written.  It needs a superuser.
 */
char *
inherited_settings_query(void)
{
	return psprintf("SELECT name, value FROM (%s) AS c WHERE name <> ALL (%s)"
					" AND NOT (" HAS_REPLACED_VALUE ") ORDER BY rank, seqno",
					configured_settings_sql,
					sql_setting_names(UPGRADE_REPLACED | UPGRADE_OMITTED | UPGRADE_FILE));
}

/*
 * Return true if the old leader can read all of its configuration files.  Otherwise add a failure
 * to *report.
 */
bool
inherited_settings_check_files(const UpgradeEnv *env, CheckCounts *report)
{
	char	   *errors = query_value(env->leader, file_errors_sql, 0, NULL, env->timeout_ms);

	if (errors != NULL)
		FAIL(report, "the leader cannot read its configuration: %s - correct the configuration files first", errors);
	return errors == NULL;
}

/*
 * Print the settings that the new server will not inherit, and warn about one whose meaning
 * changes.
 */
void
inherited_settings_report_exceptions(UpgradeEnv *env)
{
	char	   *omitted = query_value(env->leader,
									  psprintf("SELECT string_agg(name, ', ' ORDER BY name) FROM (%s) AS c"
											   " WHERE name = ANY (%s)", configured_settings_sql,
											   sql_setting_names(UPGRADE_OMITTED)),
									  0, NULL, env->timeout_ms);
	char	   *of_members =
		query_value(env->leader, member_settings_sql, 0, NULL, env->timeout_ms);
	char	   *locks = env->new_version < 19 || PQserverVersion(env->leader) >= 190000 ? NULL :
		query_value(env->leader, psprintf("SELECT value FROM (%s) AS c WHERE name = 'max_locks_per_transaction'",
										  configured_settings_sql), 0, NULL, env->timeout_ms);

	if (omitted != NULL)
		NOTE("settings that are not carried over: %s - set them on PostgreSQL %d if it needs them",
			 omitted, env->new_version);
	if (of_members != NULL)
		NOTE("member-specific settings that are not carried over: %s - set them again when those "
			 "members have joined the new cluster", of_members);
	if (locks != NULL)
		WARN(&env->report, "max_locks_per_transaction = %s allows only about half as many locks in "
						   "PostgreSQL 19 and later - double it on the new release", locks);
}
