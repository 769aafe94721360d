/*
 * clustered_indexes.c
 *	  Copy pg_index.indisclustered to the other cluster before a cutover.
 *
 * CLUSTER records the index that it used, but fires no event trigger, so DDL replication misses the
 * change.
 */
#include "upgrade.h"

static const char clustered_indexes_sql[] =
"SELECT coalesce(array_agg(c.oid::regclass), '{}'), coalesce(array_agg(x.relname), '{}') FROM pg_index i"
" JOIN pg_class c ON c.oid = i.indrelid JOIN pg_class x ON x.oid = i.indexrelid WHERE i.indisclustered AND " IS_USER_RELATION;

/* Generates ALTER TABLE ... CLUSTER ON for each table ($1) whose index ($2) is not marked yet. */
static const char cluster_on_commands_sql[] =
"SELECT format('ALTER TABLE %s CLUSTER ON %I', t.name, t.index)"
" FROM ROWS FROM (unnest($1::text[]), unnest($2::name[])) AS t (name, index)"
" JOIN pg_index i ON i.indrelid = to_regclass(t.name) JOIN pg_class x ON x.oid = i.indexrelid AND x.relname = t.index"
" WHERE NOT i.indisclustered";

/*
 * Mark each index as clustered in database "to" that is marked so in database "from".  Returns
 * false after logging an error on failure.
 */
bool
sync_clustered_indexes(PGconn *from, PGconn *to)
{
	return sync_by_generated_commands(from, to, clustered_indexes_sql, cluster_on_commands_sql);
}
