/*
 * cluster_config_diff.c
 *	  Report settings, HBA rules and objects that differ between the clusters before a cutover.
 *
 * Each cluster has its own settings, so that the new version can be tested with different ones.
 * Databases, tablespaces and subscriptions created after the copy was taken are not replicated
 * either.  "pg_quorum upgrade" only prints these differences.
 */
#include "connect_both_clusters.h"

/*
 * Format string of a query for arrays of setting names and their current values.  It covers the
 * settings configured on this server (subquery %s) and those named in $1.
 */
static const char setting_values_template[] =
"SELECT array_agg(name) AS names, array_agg(current_setting(name, true)) AS list"
" FROM (SELECT name FROM (%s) AS own UNION SELECT unnest($1::text[])) AS s"
" WHERE name NOT IN ('output_plugin_libraries', 'max_active_replication_origins', 'autovacuum_worker_slots')";

static const char differing_settings_sql[] =
"SELECT string_agg(format('%s = %s', name, value), ', ' ORDER BY name)"
" FROM ROWS FROM (unnest($1::text[]), unnest($2::text[])) AS f (name, value)"
" WHERE current_setting(name, true) <> value";

#define HBA_RULES_SQL \
"SELECT array_agg(rule) FROM quorum.hba_rules WHERE rule !~ ' " UPGRADE_NAME " '"

static const char missing_rules_sql[] =
"SELECT string_agg(rule, '; ') FROM unnest($1::text[]) AS r (rule)"
" WHERE rule NOT IN (SELECT rule FROM quorum.hba_rules)";

static void
report_differing_settings(const Cluster *from, const Cluster *to)
{
	char	   *sql = psprintf(setting_values_template, copy_settings_sql);
	const char *values[2] = {"{}", NULL};
	PGresult   *to_settings = query_checked(to->leader, sql, 1, values, STATEMENT_TIMEOUT_MS);
	PGresult   *from_settings;
	char	   *found;

	values[0] = to_settings != NULL ? result_field(to_settings, 0, "names") : NULL;
	from_settings = values[0] != NULL ?
		query_checked(from->leader, sql, 1, values, STATEMENT_TIMEOUT_MS) : NULL;
	if (from_settings != NULL)
	{
		values[0] = result_field(from_settings, 0, "names");
		values[1] = result_field(from_settings, 0, "list");
		found = query_value(to->leader, differing_settings_sql, 2, values, STATEMENT_TIMEOUT_MS);
		if (found != NULL)
			printf("PostgreSQL %d has other values of these settings: %s\n", to->version, found);
	}
	PQclear(to_settings);
	PQclear(from_settings);
}

static void
report_missing_hba_rules(const Cluster *from, const Cluster *to)
{
	const char *rules = sql_get_value(from->leader, HBA_RULES_SQL);
	char	   *found = rules == NULL ? NULL :
		query_value(to->leader, missing_rules_sql, 1, &rules, STATEMENT_TIMEOUT_MS);

	if (found != NULL)
		printf("PostgreSQL %d lacks these access rules: %s\n", to->version, found);
}

/* ---- objects that are not replicated ---- */

/*
 * For each kind of object: a query for an array of names, and two messages about the cluster that
 * clients are moving to.  The first lists the objects that it lacks, the second those that only it
 * has.
 */
static const struct
{
	const char *names_sql;
	const char *missing_format;
	const char *leftover_format;	/* NULL if extra objects are harmless */
}			object_kinds[] = {
	{"SELECT array_agg(datname::text) FROM pg_database WHERE datconnlimit <> -2",
		"lacks these databases: %s\n  after the change, copy each of them: pg_dump --create … | psql …\n", NULL},
	{"SELECT array_agg(spcname::text) FROM pg_tablespace",
	"lacks these tablespaces: %s\n  make them there, with PGOPTIONS='" WRITE_IN_STANDBY_OPTION "'\n", NULL},
	{"SELECT array_agg(format('%I in %I', subname, datname)) FROM pg_subscription JOIN pg_database d ON d.oid = subdbid"
		" WHERE subname <> '" UPGRADE_NAME "'",
		"lacks these subscriptions: %s\n  lead them over: docs/upgrade.md, \"Your own subscriptions\"\n",
	"still has these subscriptions: %s\n  drop them there, after ALTER SUBSCRIPTION … SET (slot_name = NONE)\n"},
};

/* Return the names that the query finds on "one" but not on "other", or NULL if there are none. */
static char *
list_names_only_in(PGconn *one, PGconn *other, const char *sql)
{
	const char *names = sql_get_value(one, sql);

	return names == NULL ? NULL :
		query_value(other, psprintf("SELECT string_agg(name, ', ' ORDER BY name) FROM unnest($1::text[]) AS n (name)"
									" WHERE name <> ALL (coalesce((%s), '{}'))", sql), 1, &names, STATEMENT_TIMEOUT_MS);
}

static void
report_unreplicated_objects(const Cluster *from, const Cluster *to)
{
	for (size_t i = 0; i < lengthof(object_kinds); i++)
	{
		char	   *missing =
			list_names_only_in(from->leader, to->leader, object_kinds[i].names_sql);
		char	   *left = object_kinds[i].leftover_format == NULL ? NULL :
			list_names_only_in(to->leader, from->leader, object_kinds[i].names_sql);

		if (missing != NULL)
			printf("PostgreSQL %d %s", to->version, psprintf(object_kinds[i].missing_format, missing));
		if (left != NULL)
			printf("PostgreSQL %d %s", to->version, psprintf(object_kinds[i].leftover_format, left));
	}
}

/*
 * Print the databases, tablespaces, subscriptions, settings and HBA rules that clients would find
 * missing or different after a cutover from "from" to "to".
 */
void
report_cluster_config_differences(const Cluster *from, const Cluster *to)
{
	report_unreplicated_objects(from, to);
	report_differing_settings(from, to);
	report_missing_hba_rules(from, to);
}
