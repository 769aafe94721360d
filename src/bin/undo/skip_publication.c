/*
 * skip_publication.c
 *	  Keep the rows restored by "pg_quorum undo" from being sent to subscribers.
 *
 * A publication for all tables, or for the tables of a schema, includes a new table immediately.
 * Its subscribers do not have that table and would stop at the first row.  We therefore load the
 * table as UNLOGGED: PostgreSQL publishes neither changes to an unlogged table nor the rewrite by
 * SET LOGGED.
 */
#include "undo.h"

/* List the publications that include table $1. */
static const char publications_sql[] =
"SELECT pg_catalog.string_agg(pg_catalog.format('\"%s\"', p.pubname), ', ' ORDER BY p.pubname)"
" FROM pg_catalog.pg_publication_tables p JOIN pg_catalog.pg_namespace n ON n.nspname = p.schemaname"
" JOIN pg_catalog.pg_class c ON c.relnamespace = n.oid AND c.relname = p.tablename"
" WHERE c.oid = pg_catalog.to_regclass($1)";

/*
 * If a publication includes the new table, make the table UNLOGGED before rows are copied into it.
 * Prints an error and returns false on failure.
 */
bool
set_table_unlogged_if_published(TableCopy *copy)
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

/*
 * Make the table LOGGED again if set_table_unlogged_if_published() changed it.  Prints an error and
 * returns false on failure.
 */
bool
set_published_table_logged_again(const TableCopy *copy)
{
	return !copy->is_published ||
		query_command(copy->to, psprintf("ALTER TABLE %s SET LOGGED", copy->target), 0, NULL,
					  LONG_STATEMENT_MS);
}

/*
 * After a successful restore, warn if a restored table is published, since the subscribers have
 * neither the table nor its rows.
 */
void
warn_if_restored_table_is_published(const TableCopy *copy)
{
	if (copy->publications == NULL)
		return;
	pg_log_warning("subscribers of publication %s did not receive the recovered rows",
				   copy->publications);
	pg_log_warning_detail("The rows are in a new table, which the publication includes. They were loaded without "
						  "being published, because the subscribers do not have that table. If you change its "
						  "rows, replication will fail on each subscriber that lacks the table.");
	pg_log_warning_hint("Before you change rows of the new table, create it on each subscriber, and run ALTER "
						"SUBSCRIPTION ... REFRESH PUBLICATION there to copy the rows. Reading, renaming and "
						"dropping the table is safe.");
}
