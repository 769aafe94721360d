/*
 * safe_table_read.c
 *	  Choose how "pg_quorum undo" reads a table without running its owner's functions.
 *
 * When PostgreSQL plans a SELECT, it examines the table's index, statistics and partition key
 * expressions.  It evaluates immutable functions with constant arguments in them at once, with the
 * privileges of the superuser who runs this command.  COPY of a table involves no planning, but
 * cannot read partitioned tables, materialized views or generated columns.
 *
 * We therefore use SELECT if those expressions call only built-in functions or functions owned by a
 * superuser.  Otherwise we use plain COPY for each table, and warn about the data that it cannot
 * read.
 */
#include "undo.h"

/*
 * Common table expressions for columns_sql and sources_sql. $1 is the table's OID, and $2 is true
 * to include inheritance children.
 *
 * The CTE "calls" has one column, "found".  It is true if planning a SELECT on the table could run
 * a function owned by a non-superuser.  We find such functions through pg_depend; built-in
 * functions have no entries there, and are safe.
 */
static const char inheritance_cte_sql[] =
"WITH RECURSIVE tree AS (SELECT $1::pg_catalog.oid AS oid UNION SELECT i.inhrelid FROM tree t"
"  JOIN pg_catalog.pg_inherits i ON i.inhparent = t.oid WHERE $2::pg_catalog.bool),"
" planned AS (SELECT 'pg_catalog.pg_class'::pg_catalog.regclass AS kind, oid FROM tree"
"  UNION ALL SELECT 'pg_catalog.pg_class'::pg_catalog.regclass, i.indexrelid"
"   FROM pg_catalog.pg_index i JOIN tree t ON i.indrelid = t.oid"
"  UNION ALL SELECT 'pg_catalog.pg_statistic_ext'::pg_catalog.regclass, s.oid"
"   FROM pg_catalog.pg_statistic_ext s JOIN tree t ON s.stxrelid = t.oid),"
" calls AS (SELECT EXISTS (SELECT FROM planned p JOIN pg_catalog.pg_depend d ON d.classid = p.kind AND d.objid = p.oid"
"  LEFT JOIN pg_catalog.pg_operator o ON d.refclassid = 'pg_catalog.pg_operator'::pg_catalog.regclass AND o.oid = d.refobjid"
"  JOIN pg_catalog.pg_proc f ON f.oid = CASE d.refclassid WHEN 'pg_catalog.pg_proc'::pg_catalog.regclass THEN d.refobjid ELSE o.oprcode END"
"  JOIN pg_catalog.pg_roles r ON r.oid = f.proowner WHERE NOT r.rolsuper)"
"  AS found),"
" own AS (SELECT pg_catalog.quote_ident(a.attname) AS name, a.attnum, calls.found AND EXISTS (SELECT FROM tree t"
"  JOIN pg_catalog.pg_attribute g ON g.attrelid = t.oid AND g.attname = a.attname AND g.attgenerated <> '') AS stays_out"
"  FROM calls, pg_catalog.pg_attribute a WHERE a.attrelid = $1::pg_catalog.oid AND a.attnum > 0 AND NOT a.attisdropped),"
" named AS (SELECT c.oid, c.relkind, pg_catalog.format('%I.%I', n.nspname, c.relname) AS name"
"  FROM tree t JOIN pg_catalog.pg_class c ON c.oid = t.oid JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace)";

static const char columns_sql[] =
" SELECT pg_catalog.string_agg(name, ', ' ORDER BY attnum) FILTER (WHERE NOT stays_out) AS columns,"
" pg_catalog.string_agg(name, ', ' ORDER BY attnum) FILTER (WHERE stays_out) AS stays_out,"
" (SELECT name FROM named WHERE oid = $1::pg_catalog.oid) AS name,"
" (SELECT pg_catalog.string_agg(name, ', ') FROM named, calls WHERE found AND relkind = 'f') AS elsewhere,"
" (SELECT found FROM calls) AND 'm' = (SELECT relkind FROM named WHERE oid = $1::pg_catalog.oid) AS is_view FROM own";

static const char sources_sql[] =
" SELECT pg_catalog.format('(SELECT %s FROM %s%s)', $3::pg_catalog.text, CASE WHEN NOT $2 THEN 'ONLY ' END, name)"
" FROM named, calls WHERE NOT found AND oid = $1::pg_catalog.oid"
" UNION ALL SELECT pg_catalog.format('%s (%s)', name, $3::pg_catalog.text) FROM named, calls WHERE found AND relkind = 'r'";

static void
warn_data_omitted(const char *what, const PGresult *table)
{
	pg_log_warning("skipped: %s of %s", what, result_field(table, 0, "name"));
	pg_log_warning_detail("Reading this data would run functions used by an index, by extended "
						  "statistics or by a partition key with your privileges.");
	pg_log_warning_hint("If you trust the owner of the table, use --query='SELECT * FROM %s' --as=NAME.",
						result_field(table, 0, "name"));
}

/*
 * Set copy->columns and copy->sources for the table with this OID on the delayed standby.  With
 * "recurse", inheritance children are included.  Warns about data that cannot be read safely.
 * Prints an error and returns false on failure.
 */
bool
undo_find_columns_and_tables_to_copy(TableCopy *copy, const char *oid, bool recurse)
{
	const char *values[] = {oid, recurse ? "true" : "false", NULL};
	PGresult   *table = query_checked(copy->from, psprintf("%s%s", inheritance_cte_sql, columns_sql), 2,
									  values, STATEMENT_TIMEOUT_MS);

	if (table == NULL)
		return false;
	copy->columns = values[2] = result_field(table, 0, "columns") != NULL ?
		pg_strdup(result_field(table, 0, "columns")) : NULL;
	if (is_true(result_field(table, 0, "is_view")))
		warn_data_omitted("all rows", table);
	else if (result_field(table, 0, "stays_out") != NULL)
		warn_data_omitted(psprintf("the values of generated columns (%s)", result_field(table, 0, "stays_out")), table);
	if (result_field(table, 0, "elsewhere") != NULL)
		warn_data_omitted(psprintf("the rows in foreign tables (%s)", result_field(table, 0, "elsewhere")), table);
	PQclear(table);
	PQclear(copy->sources);
	copy->sources = query_checked(copy->from, psprintf("%s%s", inheritance_cte_sql, sources_sql), 3,
								  values, STATEMENT_TIMEOUT_MS);
	return copy->sources != NULL;
}
