/*
 * sync_unreplicated.c
 *	  Copy, at the cutover, the rows that logical replication does not carry.
 *
 * These are the rows of materialized views and unlogged tables, and all rows in a database without
 * a subscription: a template, one that allows no connections, or one that is newer than the copy.
 * Each such relation is read in both clusters, and copied whole if it differs.
 *
 * A cutover does this twice.  The first pass copies most rows while clients still write.  The
 * second pass runs while they wait, and skips the materialized views that have not been refreshed
 * since the first.  It must read the other views and all tables again, so their size is limited.
 */
#include "cutover.h"
#include "schema_diff.h"

#define COPY_TIMEOUT_MS	(12 * 3600 * 1000)

/*
 * Identifies the contents of the materialized view c.  Each REFRESH, even a concurrent one, updates
 * the view's row in pg_class.
 */
#define MATVIEW_VERSION_SQL	"format('(%s %s %I)', c.oid, c.xmin, current_database())"
#define IS_UNSYNCED_MATVIEW	"strpos($3, " MATVIEW_VERSION_SQL ") = 0"

/*
 * Query for the names of the relations to compare, and the versions of the materialized views among
 * them.  $1 is true if the database is replicated, $2 is true in the second pass, and $3 has the
 * versions that the first pass has copied.
 *
 * The first pass omits unlogged tables.  Replicated DDL could fail on their outdated rows.
 */
static const char relations_sql[] =
"SELECT array_agg(c.oid::regclass::text) AS names,"
" coalesce(string_agg(" MATVIEW_VERSION_SQL ", '') FILTER (WHERE c.relkind = 'm'), '') AS versions"
" FROM pg_class c WHERE " IS_USER_RELATION " AND (c.relkind = 'm' AND " IS_UNSYNCED_MATVIEW
" OR c.relkind = 'r' AND (c.relpersistence = 'u' AND $2 OR c.relpersistence = 'p' AND NOT $1))"
" HAVING count(*) > 0";

/* The versions of the materialized views that this run has compared or copied. */
static const char *synced_versions = "";

/* Begins a transaction in which a row has the same text in both clusters. */
static const char *const begin_statements[] = {
	"BEGIN",
	"SELECT set_config(name, value, true) FROM (VALUES ('client_encoding', current_setting('server_encoding')),"
	" ('DateStyle', 'ISO'), ('IntervalStyle', 'postgres'), ('TimeZone', 'UTC'), ('extra_float_digits', '3'),"
	" ('bytea_output', 'hex'), ('xmloption', 'content'), ('array_nulls', 'on'), ('lc_monetary', 'C'), ('jit', 'off'))"
	" AS s (name, value)",
	CREATE_TEMP_FUNCTION("read_rows", "regclass, OUT batch int8, OUT line text", "SETOF record"),
	CREATE_TEMP_FUNCTION("insert_rows", "regclass, text[]", "void"),
	CREATE_TEMP_FUNCTION("delete_rows", "regclass", "void")
};

/* FROM clause with the pg_class row c and the digest of each relation in $1. */
#define FROM_DIGESTS \
" FROM unnest($1::text[]) WITH ORDINALITY AS r (name, place) JOIN pg_class c ON c.oid = r.name::regclass," \
" LATERAL (SELECT concat_ws(' ', c.relispopulated, count(*), sum(hashtextextended(line COLLATE \"C\", 0)))" \
"  FROM pg_temp.read_rows(r.name::regclass)) AS d (digest)"

/* Insert all rows of a relation in "from" into the relation of that name in "to". */
static bool
transfer_rows(PGconn *from, PGconn *to, const char *name)
{
	bool		more = true;
	bool		done = query_command(from, "DECLARE batches CURSOR FOR SELECT array_agg(line)"
									 " FROM pg_temp.read_rows($1) GROUP BY batch ORDER BY batch",
									 1, &name, STATEMENT_TIMEOUT_MS);

	/* The last call inserts nothing.  It marks an empty materialized view as populated. */
	while (done && more)
	{
		PGresult   *batch = query_checked(from, "FETCH batches", 0, NULL, COPY_TIMEOUT_MS);
		const char *values[] = {name, PQntuples(batch) > 0 ? PQgetvalue(batch, 0, 0) : "{}"};

		more = PQntuples(batch) > 0;
		done = batch != NULL &&
			query_command(to, "SELECT pg_temp.insert_rows($1, $2)", 2, values, COPY_TIMEOUT_MS);
		PQclear(batch);
	}
	return done && sql_exec(from, "CLOSE batches");
}

/*
 * Return false after logging an error unless the relation has the same columns in the same order in
 * both clusters.  A dump can change that order in an inheritance child, and no later dump shows it.
 */
static bool
check_same_columns(PGconn *from, PGconn *to, const char *name)
{
	static const char sql[] =
		"SELECT ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = $1::regclass AND attnum > 0"
		" AND NOT attisdropped ORDER BY attnum)";
	const char *source = query_value(from, sql, 1, &name, STATEMENT_TIMEOUT_MS);
	const char *target = query_value(to, sql, 1, &name, STATEMENT_TIMEOUT_MS);

	return source != NULL && target != NULL &&
		(strcmp(source, target) == 0 ||
		 refuse("database \"%s\": %s has the columns %s in one cluster, but %s in the other",
				"In the cluster that is read-only, drop the table and its parents, and repeat "
				"their original CREATE and ALTER commands.", PQdb(to), name, source, target));
}

/* Replace the rows of a relation in "to".  REFRESH and REINDEX run as the relation's owner. */
static bool
copy_relation(PGconn *from, PGconn *to, const char *name, bool is_matview, bool is_populated)
{
	bool		emptied = is_matview ?
		sql_exec(to, psprintf("REFRESH MATERIALIZED VIEW %s WITH NO DATA", name)) :
		query_command(to, "SELECT pg_temp.delete_rows($1)", 1, &name, COPY_TIMEOUT_MS);

	if (emptied && (!is_populated || transfer_rows(from, to, name)) &&
		query_command(to, psprintf("REINDEX TABLE %s", name), 0, NULL, COPY_TIMEOUT_MS))
		return true;
	return refuse("database \"%s\": could not copy the rows of %s", NULL, PQdb(to), name);
}

/* Copy those of the relations in the array "names" whose rows differ. */
static bool
copy_differing_relations(PGconn *from, PGconn *to, const char *names)
{
	const char *values[] = {
		names,
		query_value(from, "SELECT array_agg(digest ORDER BY place)" FROM_DIGESTS, 1, &names, COPY_TIMEOUT_MS)
	};
	PGresult   *rows = values[1] == NULL ? NULL :
		query_checked(to, "SELECT name, c.relkind = 'm', starts_with(($2::text[])[place], 't')" FROM_DIGESTS
					  " WHERE digest IS DISTINCT FROM ($2::text[])[place]", 2, values, COPY_TIMEOUT_MS);
	bool		done = rows != NULL;

	for (int i = 0; done && i < PQntuples(rows); i++)
		done = check_same_columns(from, to, PQgetvalue(rows, i, 0)) &&
			copy_relation(from, to, PQgetvalue(rows, i, 0), is_true(PQgetvalue(rows, i, 1)),
						  is_true(PQgetvalue(rows, i, 2)));
	PQclear(rows);
	return done;
}

/*
 * Return false after logging an error if too much would be copied while clients wait.  If
 * after_first_pass is true, that includes the materialized views that were refreshed since.
 */
static bool
check_relations_are_small(PGconn *from, bool is_replicated, bool after_first_pass)
{
	const char *values[] = {is_replicated ? "t" : "f", after_first_pass ? "t" : "f", synced_versions};
	PGresult   *large =
		query_checked(from, LARGE_UNREPLICATED_TABLES_SQL("NOT $1", "$2 AND " IS_UNSYNCED_MATVIEW),
					  lengthof(values), values, STATEMENT_TIMEOUT_MS);
	bool		small = large != NULL && PQntuples(large) == 0;

	if (large != NULL && !small)
		(void) refuse("database \"%s\" has too many rows that are not replicated: %s",
					  "These rows would be copied during the cutover, while clients wait. To proceed, "
					  "refresh no large materialized view during the cutover; "
					  LARGE_UNREPLICATED_TABLES_HINT ".", PQdb(from), PQgetvalue(large, 0, 0));
	PQclear(large);
	return small;
}

/*
 * Make the rows that are not replicated in database "to" match those in "from".  is_replicated
 * means that the database has a subscription, and is_paused that clients can no longer write.
 * Returns false after logging an error on failure; the caller must then close both sessions.
 */
bool
sync_unreplicated_rows(const Cutover *cutover, PGconn *from, PGconn *to, bool is_replicated,
					   bool is_paused)
{
	/* A resumed cutover has no first pass, and a refusal would leave both clusters read-only. */
	bool		after_first_pass = is_paused && !cutover->from->is_standby_cluster;
	const char *values[] = {is_replicated ? "t" : "f", is_paused ? "t" : "f", synced_versions};
	PGresult   *row = !check_relations_are_small(from, is_replicated, after_first_pass) ? NULL :
		query_checked(from, relations_sql, lengthof(values), values, STATEMENT_TIMEOUT_MS);
	bool		done = row != NULL;

	if (PQntuples(row) > 0)
	{
		synced_versions = psprintf("%s%s", synced_versions, result_field(row, 0, "versions"));
		done = sql_exec_list(from, begin_statements, lengthof(begin_statements)) &&
			sql_exec_list(to, begin_statements, lengthof(begin_statements)) &&
			copy_differing_relations(from, to, result_field(row, 0, "names")) &&
			sql_exec(from, "ROLLBACK") &&
			sql_exec(to, "DROP FUNCTION pg_temp.read_rows, pg_temp.insert_rows, pg_temp.delete_rows") &&
			sql_exec(to, "COMMIT");
	}
	PQclear(row);
	return done;
}

/* ---- databases that are not replicated ---- */

/* Set ALLOW_CONNECTIONS of a database, unless it has that value. */
static bool
allow_connections(PGconn *conn, const char *database, bool allow)
{
	const char *values[] = {database, allow ? "t" : "f"};

	return sql_exec_statements_from_query(conn, "SELECT format('ALTER DATABASE %I ALLOW_CONNECTIONS %s', datname,"
										  " $2::bool::text) FROM pg_database WHERE datname = $1 AND datallowconn <> $2",
										  lengthof(values), values, conn);
}

static bool
check_same_schema(const ClusterPair *pair, const char *database)
{
	SchemaObjects found = {0};

	if (!schema_diff_compute(pair, database, &found))
		return false;
	if (found.count > 0)
		schema_diff_log_first_difference(database, &found);
	return found.count == 0;
}

static bool
sync_database(const Cutover *cutover, const char *database, bool is_paused)
{
	PGconn	   *from = cluster_connect_database(cutover->from, database);
	PGconn	   *to = from != NULL ? cluster_connect_database(cutover->to, database) : NULL;
	bool		done = to != NULL && (is_paused || check_same_schema(cutover->pair, database)) &&
		sync_unreplicated_rows(cutover, from, to, false, is_paused) && sync_large_objects(from, to);

	if (done && is_paused)
		done = sync_sequences(from, to, true) && sync_trigger_states(from, to) &&
			triggers_enable_in_target(from, to);
	PQfinish(from);
	PQfinish(to);
	return done;
}

static bool
is_replicated_database(const UpgradeState *upgrade, const char *name)
{
	foreach_replicated_database(database, upgrade)
	{
		if (strcmp(database->name, name) == 0)
			return true;
	}
	return false;
}

/*
 * Copy the contents of the databases that are not replicated.  "from" and "to" are sessions in any
 * database of the two clusters.  Returns false after logging an error on failure, or if a schema
 * differs.
 *
 * A database that allows no connections is opened for the duration.  Its owner can do the same at
 * any time, so it may have changed.
 */
bool
sync_unreplicated_databases(const Cutover *cutover, PGconn *from, PGconn *to, bool is_paused)
{
	PGresult   *rows = sql_get_rows(from, "SELECT datname, datallowconn FROM pg_database"
									" WHERE datconnlimit <> -2 AND datname <> 'template0'");
	bool		done = rows != NULL;

	for (int i = 0; done && i < PQntuples(rows); i++)
	{
		const char *name = PQgetvalue(rows, i, 0);
		bool		is_open = is_true(PQgetvalue(rows, i, 1));

		if (is_replicated_database(cutover->pair->upgrade, name))
			continue;
		done = allow_connections(to, name, true) && allow_connections(from, name, true) &&
			sync_database(cutover, name, is_paused);
		if (!done)
			forget_interrupt();
		done &= allow_connections(from, name, is_open) && allow_connections(to, name, is_open);
	}
	PQclear(rows);
	return done;
}
