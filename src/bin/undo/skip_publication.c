/*
 * skip_publication.c
 *	  The rows that pg_quorum undo brings back are not sent to subscribers.
 *
 * A publication for all tables, or for those of a schema, has each new table at once.  Its
 * subscribers do not have that table, and would stop at the first row.  PostgreSQL does not publish
 * an unlogged table, nor the rows that it writes again to make it a logged one.
 */
#include "undo.h"

/* That of "pg_quorum upgrade" also sends the command which makes the table. */
static const char publications_sql[] =
"SELECT pg_catalog.string_agg(pg_catalog.format('\"%s\"', p.pubname), ', ' ORDER BY p.pubname)"
" FROM pg_catalog.pg_publication_tables p JOIN pg_catalog.pg_namespace n ON n.nspname = p.schemaname"
" JOIN pg_catalog.pg_class c ON c.relnamespace = n.oid AND c.relname = p.tablename"
" WHERE c.oid = pg_catalog.to_regclass($1) AND p.pubname !~ '^quorum_upgrade'";

bool
skip_publication_begin(TableCopy *copy)
{
	const char *values[] = {copy->target};
	PGresult   *result = query_checked(copy->to, publications_sql, 1, values, STATEMENT_TIMEOUT_MS);
	bool		done = result != NULL;

	copy->is_published = done && !PQgetisnull(result, 0, 0);
	if (copy->is_published)
	{
		copy->publications = pg_strdup(PQgetvalue(result, 0, 0));
		done = sql_exec(copy->to, psprintf("ALTER TABLE %s SET UNLOGGED", copy->target));
	}
	PQclear(result);
	return done;
}

bool
skip_publication_end(const TableCopy *copy)
{
	PGresult   *result;

	if (!copy->is_published)
		return true;
	result = query_checked(copy->to, psprintf("ALTER TABLE %s SET LOGGED", copy->target), 0, NULL, LONG_STATEMENT_MS);
	PQclear(result);
	return result != NULL;
}

void
skip_publication_warn(const TableCopy *copy)
{
	if (copy->publications == NULL)
		return;
	pg_log_warning("subscribers of publication %s did not get the rows that are back",
				   copy->publications);
	pg_log_warning_detail("The publication sends later changes of the new table. A subscriber without "
						  "this table stops at the first one.");
	pg_log_warning_hint("You can read, rename and drop the new table. Create it at the subscribers before "
						"you change its rows.");
}
