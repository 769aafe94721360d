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
 * superuser.  Otherwise we use plain COPY for each table, and refuse a table with data that COPY
 * cannot read.
 */
#include "undo.h"

/*
 * Common table expressions for columns_sql and sources_sql. $1 is the table's OID.  The CTE "tree"
 * has the table and its partitions, but no inheritance children.
 *
 * The CTE "calls" has one column, "found".  It is true if planning a SELECT on the table could run
 * a function owned by a non-superuser.  We find such functions through pg_depend; built-in
 * functions have no entries there, and are safe.
 */
static const char partitions_cte_sql[] =
"WITH RECURSIVE tree AS (SELECT $1::pg_catalog.oid AS oid UNION SELECT i.inhrelid FROM tree t"
"  JOIN pg_catalog.pg_inherits i ON i.inhparent = t.oid JOIN pg_catalog.pg_class c ON c.oid = i.inhrelid"
"  WHERE c.relispartition AND NOT i.inhdetachpending),"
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
" named AS (SELECT c.oid, c.relkind, pg_catalog.format('%I.%I', n.nspname, c.relname) AS name"
"  FROM tree t JOIN pg_catalog.pg_class c ON c.oid = t.oid JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace)";

/* Return the table's name and columns, and what prevents a complete copy. */
static const char columns_sql[] =
" SELECT name, (SELECT pg_catalog.string_agg(pg_catalog.quote_ident(attname), ', ' ORDER BY attnum)"
"  FROM pg_catalog.pg_attribute WHERE attrelid = t.oid AND attnum > 0 AND NOT attisdropped) AS columns,"
" (SELECT pg_catalog.min(name) FROM named WHERE relkind = 'f') AS foreign_partition,"
" found AND (relkind = 'm' OR EXISTS (SELECT FROM tree JOIN pg_catalog.pg_attribute ON attrelid = tree.oid"
"  WHERE attgenerated <> '' AND NOT attisdropped)) AS needs_owner_code"
" FROM named t, calls WHERE t.oid = $1::pg_catalog.oid";

/* Return the arguments for COPY TO that read the columns $2. */
static const char sources_sql[] =
" SELECT pg_catalog.format('(SELECT %s FROM %s%s)', $2::pg_catalog.text, CASE WHEN relkind <> 'p' THEN 'ONLY ' END, name)"
" FROM named, calls WHERE NOT found AND oid = $1::pg_catalog.oid"
" UNION ALL SELECT pg_catalog.format('%s (%s)', name, $2::pg_catalog.text) FROM named, calls WHERE found AND relkind = 'r'";

/*
 * Return true if we can read all the data that the table had, given a result of columns_sql.
 * Otherwise print an error.  A foreign table would return its present rows.
 */
static bool
check_table_is_readable(const PGresult *table)
{
	const char *name = result_field(table, 0, "name");
	const char *foreign_partition = result_field(table, 0, "foreign_partition");

	if (foreign_partition != NULL)
		return refuse("%s cannot be recovered, because its partition %s is a foreign table",
					  "Recover each of the other partitions with --table.", name, foreign_partition);
	if (!is_true(result_field(table, 0, "needs_owner_code")))
		return true;
	pg_log_error("%s cannot be read without running functions of an ordinary role", name);
	pg_log_error_detail("Only a query can read generated columns and materialized views. It would run the "
						"functions in an index, in extended statistics or in a partition key with your privileges.");
	pg_log_error_hint("If you trust the owners of these functions, use --query=%s --as=SCHEMA.NAME.",
					  shell_quote_word(psprintf("SELECT * FROM %s", name)));
	return false;
}

/*
 * Set copy->columns and copy->sources for the table with this OID on the delayed standby.  Prints
 * an error and returns false on failure, or if the table cannot be read both safely and completely.
 */
bool
undo_find_columns_and_tables_to_copy(TableCopy *copy, const char *oid)
{
	const char *values[] = {oid, NULL};
	PGresult   *table = query_checked(copy->from, psprintf("%s%s", partitions_cte_sql, columns_sql), 1,
									  values, STATEMENT_TIMEOUT_MS);
	bool		is_readable = table != NULL && check_table_is_readable(table);

	if (is_readable)
		copy->columns = values[1] = pg_strdup(result_field(table, 0, "columns"));
	PQclear(table);
	PQclear(copy->sources);
	copy->sources = !is_readable ? NULL :
		query_checked(copy->from, psprintf("%s%s", partitions_cte_sql, sources_sql), 2, values,
					  STATEMENT_TIMEOUT_MS);
	return copy->sources != NULL;
}
