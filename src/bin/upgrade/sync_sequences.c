/*
 * sync_sequences.c
 *	  Copy sequence values at the cutover, since logical replication does not carry them.
 *
 * Most values are read with pg_sequence_last_value().  That function returns NULL for a sequence
 * that has not been used since its creation or setval(..., false), so such sequences are read
 * directly.
 *
 * For "upgrade --lost" the source is gone, and sequences are instead advanced past the values in
 * the columns that use them.
 */
#include "connect_both_clusters.h"

#define FROM_USER_SEQUENCES \
" FROM pg_class c WHERE c.relkind = 'S' AND c.relpersistence <> 't' AND " IS_USER_RELATION

/* The CASE is needed because the planner may evaluate the function before the relkind filter. */
#define LAST_VALUE "CASE c.relkind WHEN 'S' THEN pg_sequence_last_value(c.oid) END"

/*
 * Generates queries that each return three arrays: sequence names, last_value and is_called.
 * Sequences that must be read directly are queried in batches of 200.
 */
static const char sequence_state_queries_sql[] =
"SELECT $q$SELECT array_agg(c.oid::regclass::text), array_agg(" LAST_VALUE "), array_agg(true)" FROM_USER_SEQUENCES " AND " LAST_VALUE " IS NOT NULL$q$"
" UNION ALL SELECT 'SELECT array_agg(name), array_agg(last_value), array_agg(is_called) FROM (' ||"
"  string_agg(format('SELECT %L AS name, last_value, is_called FROM %s', name, name), ' UNION ALL ') || ') AS s'"
" FROM (SELECT c.oid::regclass AS name, row_number() OVER () / 200 AS part" FROM_USER_SEQUENCES
"  AND " LAST_VALUE " IS NULL) AS untouched GROUP BY part";

#define FROM_SEQUENCE_PARAMS \
" FROM ROWS FROM (unnest($1::text[]), unnest($2::int8[]), unnest($3::bool[])) AS v (name, number, called)" \
" JOIN pg_sequence q ON q.seqrelid = to_regclass(v.name)"

/* Sets each sequence to exactly the given state. */
static const char set_sequences_sql[] = "SELECT count(setval(q.seqrelid, v.number, v.called))" FROM_SEQUENCE_PARAMS;

/*
 * Generates setval() calls that only move sequences forward.  After an interrupted cutover we do
 * not know which cluster used a sequence last, so the more advanced value wins.
 */
static const char advance_commands_sql[] =
"SELECT format('SELECT setval(%L, %s, %L) FROM %s WHERE (%s - last_value - is_called::int4 * %s::numeric) * %s > 0',"
"  q.seqrelid::regclass, v.number, v.called, q.seqrelid::regclass, v.number + v.called::int4 * q.seqincrement::numeric,"
"  q.seqincrement, sign(q.seqincrement))" FROM_SEQUENCE_PARAMS;

/*
 * Copy the state of all user sequences from database "from" to database "to".  Returns false on
 * failure.
 *
 * source_is_authoritative means that clients wrote to "from" when this run started, so its values
 * are copied exactly.  Otherwise sequences in "to" are only advanced.
 */
bool
sync_sequences(PGconn *from, PGconn *to, bool source_is_authoritative)
{
	PGresult   *queries = sql_get_rows(from, sequence_state_queries_sql);
	bool		done = queries != NULL;

	for (int i = 0; done && i < PQntuples(queries) && !interrupted(); i++)
	{
		PGresult   *rows = sql_get_rows(from, PQgetvalue(queries, i, 0));
		const char *values[3];

		done = rows != NULL;
		for (int v = 0; done && v < 3; v++)
			values[v] = PQgetisnull(rows, 0, v) ? "{}" : PQgetvalue(rows, 0, v);
		done = done && (source_is_authoritative ?
						query_command(to, set_sequences_sql, 3, values, STATEMENT_TIMEOUT_MS) :
						sql_exec_statements_from_query(to, advance_commands_sql, 3, values, to));
		PQclear(rows);
	}
	PQclear(queries);
	return done && !interrupted();
}

/* ---- advancing sequences after the other cluster is lost ---- */

#define MAX_VALUE_MATVIEW		UPGRADE_NAME ".highest"
#define MAX_VALUE_TIMEOUT_MS	5000	/* per column; an index lookup suffices */
#define ADVANCE_ALL_TIMEOUT_MS	10000	/* per database, because clients are waiting */

/*
 * SQL join that pairs each sequence with the integer columns that use it: through a default, as an
 * identity column, or by OWNED BY.  u.seq is the sequence's OID, u.rel the table's OID, and u.num
 * the column number.
 */
#define SEQUENCE_COLUMNS_JOIN \
"(SELECT d.refobjid AS seq, a.adrelid AS rel, a.adnum AS num FROM pg_depend d JOIN pg_attrdef a ON a.oid = d.objid" \
"  WHERE d.classid = 'pg_attrdef'::regclass AND d.refclassid = 'pg_class'::regclass" \
" UNION SELECT d.objid, d.refobjid, d.refobjsubid FROM pg_depend d WHERE d.classid = 'pg_class'::regclass" \
"  AND d.refclassid = 'pg_class'::regclass AND d.deptype IN ('a', 'i') AND d.refobjsubid > 0) AS u" \
" JOIN pg_sequence q ON q.seqrelid = u.seq JOIN pg_class c ON c.oid = u.seq" \
" JOIN pg_class r ON r.oid = u.rel AND r.relkind IN ('r', 'p') AND NOT r.relispartition" \
" JOIN pg_attribute t ON t.attrelid = u.rel AND t.attnum = u.num AND t.atttypid IN (20, 21, 23)"

/*
 * SQL condition: the column is the first key of a btree index.  Without one, finding its maximum
 * would scan the whole table, so we leave that to the user.
 */
#define COLUMN_IS_INDEXED \
"EXISTS (SELECT FROM pg_index i JOIN pg_class x ON x.oid = i.indexrelid JOIN pg_am m ON m.oid = x.relam" \
"  WHERE m.amname = 'btree' AND i.indrelid = u.rel AND i.indkey[0] = u.num AND i.indisvalid AND i.indpred IS NULL)"

/*
 * Query for the commands that advance each sequence past the values in the column that uses it.
 * The output columns let_read and let_see are commands that give the table's owner access to all
 * rows; they run in a transaction that is rolled back.  The column "typed" is a statement to print
 * for the user if we cannot advance the sequence ourselves.
 */
static const char column_sequences_sql[] =
"SELECT " COLUMN_IS_INDEXED " AS indexed, quote_ident(pg_get_userbyid(r.relowner)) AS owner,"
" format('GRANT SELECT ON %s TO %I', r.oid::regclass, pg_get_userbyid(r.relowner)) AS let_read,"
" CASE WHEN r.relforcerowsecurity THEN format('ALTER TABLE %s NO FORCE ROW LEVEL SECURITY', r.oid::regclass) ELSE 'SELECT' END AS let_see,"
" format('SELECT %s(%I) AS number FROM %s', f.most, t.attname, r.oid::regclass) AS query,"
" format('SELECT setval(%1$s::oid, %2$s(nextval(%1$s::oid), number)) FROM " MAX_VALUE_MATVIEW "', u.seq, f.later) AS set,"
" format('SELECT setval(%1$L, %2$s(nextval(%1$L), %3$s(%4$I))) FROM %5$s;', u.seq::regclass, f.later, f.most, t.attname, r.oid::regclass) AS typed"
" FROM " SEQUENCE_COLUMNS_JOIN ", LATERAL (SELECT CASE WHEN q.seqincrement > 0 THEN 'max' ELSE 'min' END,"
"  CASE WHEN q.seqincrement > 0 THEN 'greatest' ELSE 'least' END) AS f (most, later) WHERE " IS_USER_RELATION;

/* Generates a setval() template, to be printed, for each sequence that no integer column uses. */
static const char standalone_sequences_sql[] =
"SELECT format('SELECT setval(%L, …);', c.oid::regclass) AS typed FROM pg_class c WHERE c.relkind = 'S' AND c.relpersistence <> 't' AND " IS_USER_RELATION
" AND c.oid NOT IN (SELECT seq FROM " SEQUENCE_COLUMNS_JOIN ")";

/*
 * Advance one sequence past the extreme value of its column.  "row" indexes the result of
 * column_sequences_sql.
 *
 * Planning a query can call functions of the table's owner, which must not run as superuser.  We
 * therefore compute the value in a materialized view that belongs to the owner: REFRESH runs as
 * that role, as a security-restricted operation.  We give up if the owner's code has created
 * extended statistics on the view, since reading it could then call that code again.  The
 * transaction is rolled back, so only the effect of setval() remains.
 */
static bool
advance_sequence_past_column(PGconn *conn, const PGresult *rows, int row)
{
	const char *const statements[] = {
		"BEGIN",
		"SET LOCAL row_security = off",	/* fail rather than see only some rows */
		result_field(rows, row, "let_read"),
		result_field(rows, row, "let_see"),
		psprintf("CREATE MATERIALIZED VIEW " MAX_VALUE_MATVIEW " AS %s WITH NO DATA", result_field(rows, row, "query")),
		psprintf("ALTER MATERIALIZED VIEW " MAX_VALUE_MATVIEW " OWNER TO %s", result_field(rows, row, "owner"))
	};
	bool		done = sql_exec_list(conn, statements, lengthof(statements)) &&
		query_command(conn, "REFRESH MATERIALIZED VIEW " MAX_VALUE_MATVIEW, 0, NULL, MAX_VALUE_TIMEOUT_MS) &&
		sql_get_value(conn, "SELECT 1 WHERE NOT EXISTS (SELECT FROM pg_statistic_ext WHERE stxrelid = '"
					  MAX_VALUE_MATVIEW "'::regclass)") != NULL &&
		sql_exec(conn, result_field(rows, row, "set"));

	return sql_exec(conn, "ROLLBACK") && done;
}

/*
 * Advance the sequences of a database past the values that its tables contain.  Used by "upgrade
 * --lost", when the cluster that has the real sequence values is permanently gone.
 *
 * Only sequences with an indexed column are handled, within ADVANCE_ALL_TIMEOUT_MS.  For the
 * others, statements for the user are printed.  Returns false only if a catalog query fails, the
 * connection is lost, or we are interrupted.
 */
bool
advance_sequences_past_rows(PGconn *conn)
{
	PGresult   *rows = sql_get_rows(conn, column_sequences_sql);
	PGresult   *standalone = sql_get_rows(conn, standalone_sequences_sql);
	PQExpBuffer later = createPQExpBuffer();
	int64		deadline = monotonic_ms() + ADVANCE_ALL_TIMEOUT_MS;

	for (int i = 0; i < PQntuples(rows) && !interrupted(); i++)
	{
		if (!is_true(result_field(rows, i, "indexed")) || monotonic_ms() > deadline ||
			!advance_sequence_past_column(conn, rows, i))
			appendPQExpBuffer(later, "  %s\n", result_field(rows, i, "typed"));
	}
	for (int i = 0; i < PQntuples(standalone); i++)
		appendPQExpBuffer(later, "  %s\n", result_field(standalone, i, "typed"));
	if (later->len > 0)
		printf("%s: these sequences may repeat values that were issued since the cutover. Run "
			   "these statements soon, each as the owner of the sequence's table, because they may "
			   "call that owner's functions:\n%s",
			   PQdb(conn), later->data);
	destroyPQExpBuffer(later);
	PQclear(rows);
	PQclear(standalone);
	return rows != NULL && standalone != NULL && !interrupted() && PQstatus(conn) == CONNECTION_OK;
}
