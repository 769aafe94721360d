/*
 * clustered_indexes.c
 *	  By which index each table is clustered.
 *
 * CLUSTER notes that for the next time, and no event trigger hears of it.
 */
#include "prepare.h"

static const char clustered_indexes_sql[] =
"SELECT coalesce(array_agg(c.oid::regclass), '{}'), coalesce(array_agg(x.relname), '{}') FROM pg_index i"
" JOIN pg_class c ON c.oid = i.indrelid JOIN pg_class x ON x.oid = i.indexrelid WHERE i.indisclustered AND " IS_USER_RELATION;

static const char cluster_on_commands_sql[] =
"SELECT format('ALTER TABLE %s CLUSTER ON %I', t.name, t.index)"
" FROM ROWS FROM (unnest($1::text[]), unnest($2::name[])) AS t (name, index)"
" JOIN pg_index i ON i.indrelid = to_regclass(t.name) JOIN pg_class x ON x.oid = i.indexrelid AND x.relname = t.index"
" WHERE NOT i.indisclustered";

bool
sync_clustered_indexes(PGconn *from, PGconn *to)
{
	PGresult   *row = sql_get_rows(from, clustered_indexes_sql);
	const char *values[2];
	bool		done = row != NULL;

	if (done)
	{
		values[0] = PQgetvalue(row, 0, 0);
		values[1] = PQgetvalue(row, 0, 1);
		done = sql_exec_generated(to, cluster_on_commands_sql, 2, values, to);
	}
	PQclear(row);
	return done;
}
