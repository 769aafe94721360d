/*
 * cluster_config_diff.c
 *	  Compare the settings, access rules and shared objects of the old and the new cluster.
 *
 * None of these is replicated.  A difference in databases or access rules would lose data or
 * restore access, and stops the upgrade.  The other differences are only printed: each cluster has
 * its own settings, so that the new version can be tested with different ones.
 */
#include "connect_both_clusters.h"

/* ---- settings ---- */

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
 * Query for the differences between the snapshots of the old ($1) and the new server ($2).  It
 * deliberately does not use the conditions that choose the inherited settings.  It skips only what
 * must differ between two clusters, and what the upgrade raises for logical replication.
 */
static const char differing_settings_sql[] =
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
" AND (o.name IS NOT NULL OR name LIKE '%.%')"
" AND name <> ALL ('{port,data_directory,config_file,hba_file,ident_file,external_pid_file,"
"primary_conninfo,primary_slot_name,promote_trigger_file,synchronous_standby_names,"
"synchronized_standby_slots,quorum.node_name,quorum.address,quorum.position,transaction_isolation,"
"transaction_read_only,transaction_deferrable,default_transaction_read_only,output_plugin_libraries,"
"max_logical_replication_workers,max_worker_processes,max_replication_slots,max_active_replication_origins}')"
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
	PGresult   *rows = values[0] == NULL || values[1] == NULL ? NULL :
		query_checked(new, differing_settings_sql, lengthof(values), values, STATEMENT_TIMEOUT_MS);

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
	{"SELECT array_agg(spcname::text) FROM pg_tablespace",
	"lacks these tablespaces: %s\n  create them there, in a session with PGOPTIONS='" WRITE_IN_STANDBY_OPTION "'\n", NULL},
	{"SELECT array_agg(format('%I in %I', subname, datname)) FROM pg_subscription JOIN pg_database d ON d.oid = subdbid"
		" WHERE subname <> '" UPGRADE_NAME "'",
		"lacks these subscriptions: %s\n  move them as described in docs/upgrade-replication.md\n",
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
 * Print the tablespaces, subscriptions and settings that clients would find missing or different
 * after a cutover to the new cluster, or to the old one if to_new is false.
 */
void
report_cluster_config_differences(const ClusterPair *pair, bool to_new)
{
	const Cluster *from = to_new ? &pair->old : &pair->new;
	const Cluster *to = to_new ? &pair->new : &pair->old;

	report_unreplicated_objects(from, to);
	report_differing_settings(settings_snapshot_take(pair->old.leader), pair->old.version,
							  pair->new.leader, pair->new.version);
}

/* ---- differences that stop the upgrade ---- */

static const char databases_sql[] =
"SELECT array_agg(datname::text ORDER BY datname) FROM pg_database WHERE datconnlimit <> -2";

/*
 * Query for the lines of pg_hba.conf and pg_ident.conf, in order.  It omits the lines that each
 * cluster adds for itself, options that are secret, and one that only some releases show.
 */
static const char access_rules_sql[] =
"SELECT ARRAY(SELECT concat_ws(' ', type, array_to_string(database, ','), array_to_string(user_name, ','), address,"
"  netmask, auth_method, (SELECT string_agg(o, ' ') FROM unnest(options) AS o WHERE o !~ '^[a-z]*(passwd|secrets|scheme)='))"
" FROM pg_hba_file_rules() WITH ORDINALITY WHERE NOT user_name <@ " INTERNAL_ROLES
"  AND options IS DISTINCT FROM '{map=pg_quorum}' ORDER BY ordinality)"
" || ARRAY(SELECT concat_ws(' ', map_name, sys_name, pg_username) FROM pg_ident_file_mappings"
"  WHERE map_name <> 'pg_quorum' ORDER BY 1)";

/*
 * Return true if the query returns the same array in both clusters, or if "may_have_more" is set and
 * "to" has all elements.  Otherwise log an error.
 */
static bool
check_same_list(PGconn *from, PGconn *to, bool may_have_more, const char *sql, const char *what,
				const char *hint)
{
	const char *theirs = sql_get_value(from, sql);
	const char *same = theirs == NULL ? NULL :
		query_value(to, psprintf("SELECT (%s) %s $1::text[]", sql, may_have_more ? "@>" : "="), 1, &theirs,
					STATEMENT_TIMEOUT_MS);
	char	   *missing;
	char	   *extra;

	if (same == NULL || is_true(same))
		return same != NULL;
	missing = list_names_only_in(from, to, sql);
	extra = may_have_more ? NULL : list_names_only_in(to, from, sql);
	pg_log_error("the %s differ between the old and the new cluster", what);
	if (missing != NULL)
		pg_log_error_detail("The cluster that clients are moving to lacks: %s", missing);
	if (extra != NULL)
		pg_log_error_detail("Only the cluster that clients are moving to has: %s", extra);
	if (missing == NULL && extra == NULL)
		pg_log_error_detail("They are in a different order.");
	pg_log_error_hint("%s", hint);
	return false;
}

/*
 * Return true if clients can move from one cluster to the other without losing a database, and with
 * the same access rules.  Otherwise log an error.  "from" and "to" are sessions on the leaders.  If
 * has_moved is set, clients already write to "to", which may therefore have new databases and rules.
 */
bool
check_same_databases_and_rules(PGconn *from, PGconn *to, bool has_moved)
{
	return check_same_list(from, to, has_moved, databases_sql, "databases",
						   "Create a missing database from the output of \"pg_dump --create\", or drop "
						   "a database that you no longer need. To change the cluster that is read-only, "
						   "connect with PGOPTIONS='" WRITE_IN_STANDBY_OPTION "'.") &&
		(has_moved ||
		 check_same_list(from, to, false, access_rules_sql, "access rules",
						 "Make the rules equal with \"pg_quorum hba add\" and \"pg_quorum hba remove\", or in "
						 "pg_hba.conf and pg_ident.conf of each member. Then run the command again."));
}
