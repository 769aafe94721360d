/*
 * copy_rows.c
 *	  pg_quorum undo: copy the rows of one table from the delayed standby to the leader.
 */
#include "undo.h"

#include <poll.h>

/*
 * Common table expression "own", given a query for the numbers, names, types and type modifiers of
 * columns.  It replaces each domain by its base type.  is_safe is false if that type could contain
 * a domain, whose check function the input of a value would run as superuser.  It must be used on
 * the leader, because types with the same names might have been redefined there.
 */
#define WITH_BASE_TYPES(columns) \
"WITH RECURSIVE part (attnum, attname, type, modifier, is_base) AS (SELECT *, false FROM (" columns ") c" \
" UNION ALL SELECT p.attnum, p.attname, t.typbasetype, t.typtypmod, true" \
"  FROM part p JOIN pg_catalog.pg_type t ON t.oid = p.type AND t.typtype = 'd')," \
" own AS (SELECT p.*, t.oid < 16384 OR (t.typtype IN ('b', 'e') AND (t.typelem = 0 OR e.oid < 16384" \
"  OR e.typtype IN ('b', 'e'))) AS is_safe FROM part p" \
"  JOIN pg_catalog.pg_type t ON t.oid = p.type AND t.typtype <> 'd'" \
"  LEFT JOIN pg_catalog.pg_type e ON e.oid = t.typelem)"

/* Return one of the type names in the array $1 whose input is not safe, or an empty string. */
const char	undo_unsafe_type_sql[] =
WITH_BASE_TYPES("SELECT 0, name, pg_catalog.to_regtype(name)::pg_catalog.oid, -1"
				" FROM pg_catalog.unnest($1::pg_catalog.text[]) name")
" SELECT coalesce(pg_catalog.min(attname), '') FROM own WHERE NOT is_safe";

/*
 * Build the statements that remove domain types from the new table $1.  A domain column gets the
 * base type, and a column whose type could contain a domain becomes text.
 */
static const char strip_domains_sql[] =
WITH_BASE_TYPES("SELECT attnum, attname, atttypid, atttypmod FROM pg_catalog.pg_attribute"
				" WHERE attrelid = pg_catalog.to_regclass($1) AND attnum > 0 AND NOT attisdropped")
" SELECT pg_catalog.format('ALTER TABLE %s ALTER %I DROP DEFAULT, ALTER %I TYPE %s', $1::pg_catalog.text, attname, attname,"
"  CASE WHEN is_safe THEN pg_catalog.format_type(type, modifier) ELSE 'pg_catalog.text' END)"
" FROM own WHERE is_base OR NOT is_safe ORDER BY attnum";

/*
 * Build the statement that revokes all grants on the new table $1.  Default privileges could
 * otherwise expose it to roles that could not read the old table, or all of its rows.
 */
static const char revoke_defaults_sql[] =
"SELECT pg_catalog.format('REVOKE ALL ON %s FROM %s', $1::pg_catalog.text, pg_catalog.string_agg(DISTINCT"
"  CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE pg_catalog.quote_ident(pg_catalog.pg_get_userbyid(a.grantee)) END, ', '))"
" FROM pg_catalog.pg_class c, pg_catalog.aclexplode(c.relacl) a"
" WHERE c.oid = pg_catalog.to_regclass($1) AND a.grantee <> c.relowner HAVING pg_catalog.count(*) > 0";

/* ---- Copying rows ---- */

static bool
begin_copy(PGconn *conn, const char *sql, ExecStatusType wanted)
{
	PGresult   *result = PQexec(conn, sql);
	bool		begun = PQresultStatus(result) == wanted;

	if (!begun)
		report_sql_error(result);
	PQclear(result);
	return begun;
}

/*
 * Pass COPY data from the delayed standby to the leader until it ends.  Returns false if
 * interrupted, or after printing an error.
 */
static bool
stream_copy_data(const TableCopy *copy)
{
	for (;;)
	{
		struct pollfd fd = {PQsocket(copy->from), POLLIN, 0};
		char	   *row = NULL;
		int			length = PQgetCopyData(copy->from, &row, true);

		if (interrupted())
			return false;
		if (length == -1)
			return true;
		if (length < -1 || (length > 0 && PQputCopyData(copy->to, row, length) != 1))
			return refuse("%s", NULL, PQerrorMessage(length > 0 ? copy->to : copy->from));
		PQfreemem(row);
		if (length == 0 && poll(&fd, 1, 1000) > 0 && !PQconsumeInput(copy->from))
			return refuse("%s", NULL, PQerrorMessage(copy->from));
	}
}

/*
 * Run COPY TO for one table or query and pass its rows to the leader.  Prints an error and returns
 * false on failure.
 */
static bool
copy_from_source(const TableCopy *copy, const char *source)
{
	PGresult   *result;
	bool		done;

	if (!begin_copy(copy->from, psprintf("COPY %s TO STDOUT", source), PGRES_COPY_OUT) ||
		!stream_copy_data(copy))
		return false;
	done = result_check_and_clear(PQgetResult(copy->from));
	while ((result = PQgetResult(copy->from)) != NULL)
		PQclear(result);
	return done;
}

/*
 * Fill the new table with a single COPY FROM.  Returns the row count as a string, or NULL after
 * printing an error.
 */
static char *
copy_from_all_sources(const TableCopy *copy)
{
	char	   *rows = NULL;
	PGresult   *result;

	if (!begin_copy(copy->to, psprintf("COPY %s (%s) FROM STDIN", copy->target, copy->columns),
					PGRES_COPY_IN) ||
		(copy->sources == NULL && !copy_from_source(copy, copy->query)))
		return NULL;
	for (int i = 0; copy->sources != NULL && i < PQntuples(copy->sources); i++)
	{
		if (!copy_from_source(copy, PQgetvalue(copy->sources, i, 0)))
			return NULL;
	}
	(void) PQputCopyEnd(copy->to, NULL);
	while ((result = PQgetResult(copy->to)) != NULL)
	{
		if (PQresultStatus(result) == PGRES_COMMAND_OK)
			rows = pg_strdup(PQcmdTuples(result));
		else
			report_sql_error(result);
		PQclear(result);
	}
	return rows;
}

/*
 * Fill the newly created table copy->target and print the row count.  Domains and default grants
 * are removed from the table first, and the rows are hidden from publications.  Prints an error and
 * returns false on failure.
 */
bool
undo_copy_rows(TableCopy *copy)
{
	const char *target[] = {copy->target};
	char	   *rows =
		sql_exec_statements_from_query(copy->to, strip_domains_sql, 1, target, copy->to) &&
		sql_exec_statements_from_query(copy->to, revoke_defaults_sql, 1, target, copy->to) &&
		set_table_unlogged_if_published(copy) ?
		copy_from_all_sources(copy) : NULL;
	bool		done = rows != NULL && set_published_table_logged_again(copy);

	if (done)
		printf("%s has %s rows\n", copy->target, rows);
	return done;
}
