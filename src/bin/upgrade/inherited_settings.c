/*
 * inherited_settings.c
 *	  Determine the settings that the new server of a major upgrade inherits from the old leader.
 *
 * They are taken from the leader's configuration files and command line, as for a new member.
 * settings_diff.c verifies the result against the values that the two running servers report.
 */
#include "upgrade.h"

#include "shared/key_directory.h"
#include "shared/setting_classes.h"

/*
 * Query for the name, in lower case, and the value of each setting in the configuration files or on
 * the command line.  "ordinality" gives the order in which the server applies them.
 */
const char configured_settings_sql[] =
"SELECT DISTINCT ON (1) lower(name) AS name, coalesce(value, '') AS value, ordinality"
" FROM quorum.get_configuration() WITH ORDINALITY WHERE name IS NOT NULL ORDER BY 1, ordinality DESC";

/* SQL condition: the value belongs to the old server, although other values are carried over. */
#define HAS_REPLACED_VALUE \
/* with the cluster's certificate, ssl is on by default */ \
"name = 'ssl' AND current_setting('ssl_cert_file') = '" PGQ_KEY_DIR_SERVER_PEM "'" \
/* Debian's default is "<version>/<name>" */ \
" OR name = 'cluster_name' AND value ~ '^[0-9]+/'"

/*
 * Query for the errors at which the server stops reading its settings, and for invalid access
 * rules.  The excluded message only reports a pending restart.
 */
static const char file_errors_sql[] =
"SELECT string_agg(error, '; ') FROM ("
" SELECT concat(error, ' in ' || sourcefile || ', line ' || sourceline) FROM pg_file_settings"
"  WHERE name IS NULL AND error NOT LIKE 'parameter %'"
" UNION ALL SELECT concat(error, ' in the access rules, line ', line_number) FROM pg_hba_file_rules"
"  WHERE type IS NULL) AS e (error)";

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
					" AND NOT (" HAS_REPLACED_VALUE ") ORDER BY ordinality",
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
