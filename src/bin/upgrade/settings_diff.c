/*
 * settings_diff.c
 *	  Report the settings that differ between the old and the new server of a major upgrade.
 */
#include "upgrade.h"

#include "shared/setting_classes.h"

/*
 * Format string of a query for all settings of a server, as a JSON array.  %s is
 * configured_settings_sql.
 *
 * "running" is the value that the server uses.  It is NULL if this session cannot see that value,
 * because the session, a role or a database overrides it, or because it is read from the session's
 * socket (tcp_*).  "configured" is the text in the configuration, or NULL.  "built_in" is the
 * default of the PostgreSQL version, or NULL if the server does not use a default.
 *
 * pg_quorum overrides some settings and changes the defaults of others, but only when a server
 * starts as a member, which the new server may not have done yet.  Such values must not count as
 * differences.  "running" is therefore NULL for an override, and two defaults are taken to be equal
 * if "built_in" is.
 */
static const char settings_snapshot_template[] =
"SELECT json_agg(s) FROM (SELECT name, c.value AS configured,"
"  CASE WHEN p.source = 'default' THEN coalesce(p.boot_val, '') END AS built_in,"
"  CASE WHEN p.source IN ('default', 'environment variable', 'configuration file', 'command line')"
"    AND name !~ '^tcp_'"
"   OR p.source IS NULL AND NOT EXISTS (SELECT FROM pg_db_role_setting, unnest(setconfig) AS one"
"    WHERE starts_with(lower(one), name || '=')) THEN current_setting(name, true) END AS running"
" FROM (SELECT lower(name) AS name, source, context, boot_val FROM pg_settings) AS p FULL JOIN (%s) AS c USING (name)"
" WHERE p.context IS DISTINCT FROM 'internal') AS s";

/*
 * Format string of a query for the differences between the snapshots of the old ($1) and the new
 * server ($2).  %s is the array of the settings that are expected to differ.
 */
static const char differing_settings_template[] =
"SELECT name, coalesce(old, 'not set') AS old, coalesce(new, 'not set') AS new, is_default FROM"
" json_to_recordset($1) AS o (name text, configured text, built_in text, running text) FULL JOIN"
" json_to_recordset($2) AS n (name text, configured text, built_in text, running text) USING (name),"
" LATERAL (SELECT o.running IS NOT NULL AND n.running IS NOT NULL AS is_visible,"
"  o.configured IS NULL AND n.configured IS NULL AS is_default) AS f,"
" LATERAL (SELECT quote_literal(CASE WHEN is_visible THEN o.running ELSE o.configured END) AS old,"
"  quote_literal(CASE WHEN is_visible THEN n.running ELSE n.configured END) AS new) AS v"
" WHERE old IS DISTINCT FROM new"
" AND (o.built_in = n.built_in) IS NOT TRUE"
/* a setting that only the new version has */
" AND (o.name IS NOT NULL OR strpos(name, '.') > 0)"
" AND name <> ALL (%s)"
" ORDER BY is_default, name";

/*
 * Return the settings of a server, for report_differing_settings().  Returns NULL after logging an
 * error on failure.  "conn" must be a superuser's session.
 */
char *
settings_snapshot_take(PGconn *conn)
{
	return sql_get_value(conn, psprintf(settings_snapshot_template, configured_settings_sql));
}

/*
 * Print each setting whose value on the new server differs from that in old_snapshot, which
 * settings_snapshot_take() returned for the old server.  Warns if the comparison is not possible.
 */
void
report_differing_settings(const char *old_snapshot, int old_version, PGconn *new, int new_version)
{
	const char *values[] = {old_snapshot, new != NULL ? settings_snapshot_take(new) : NULL};
	const char *sql = psprintf(differing_settings_template,
							   sql_setting_names(UPGRADE_REPLACED | UPGRADE_UNCOMPARED));
	PGresult   *rows = values[0] == NULL || values[1] == NULL ? NULL :
		query_checked(new, sql, lengthof(values), values, STATEMENT_TIMEOUT_MS);

	if (rows == NULL)
	{
		pg_log_warning("could not compare the settings of the two releases");
		pg_log_warning_detail("The comparison is only informational, so the upgrade continues.");
		pg_log_warning_hint("Compare pg_settings of the new server with your old configuration.");
	}
	for (int i = 0; rows != NULL && i < PQntuples(rows); i++)
		printf("%s %s differs: %s on PostgreSQL %d, %s on PostgreSQL %d\n",
			   is_true(result_field(rows, i, "is_default")) ? "the default of" : "setting",
			   result_field(rows, i, "name"), result_field(rows, i, "old"), old_version,
			   result_field(rows, i, "new"), new_version);
	PQclear(rows);
}
