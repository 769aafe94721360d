/*
 * check_user_slots.c
 *	  Check for user-created logical slots before "pg_quorum upgrade --finish".
 *
 * Consumers of logical slots in the old cluster keep receiving all changes after the cutover,
 * through the reverse replication.  --finish ends that replication, so the user must first move the
 * consumers to the new cluster and drop their old slots.
 */
#include "connect_both_clusters.h"

static const char user_slots_sql[] =
"SELECT pg_catalog.format('\"%s\" in database \"%s\" (%s), %s', slot_name, database, plugin,"
" CASE WHEN active THEN 'which is active' ELSE 'which is inactive' END)"
" FROM pg_catalog.pg_replication_slots WHERE slot_type = 'logical' AND NOT temporary"
" AND slot_name !~ '^quorum_to_[0-9]+_' ORDER BY slot_name";

/*
 * Return true if the old cluster's leader has no user-created logical slots.  Otherwise log an
 * error for each slot and return false.  "version" is the new major version, for the hint.
 */
bool
check_no_user_logical_slots(const Cluster *old, int version)
{
	PGresult   *rows = sql_get_rows(old->leader, user_slots_sql);
	int			count = rows != NULL ? PQntuples(rows) : 0;

	for (int i = 0; i < count; i++)
		pg_log_error("the PostgreSQL %d cluster still has the logical replication slot %s", old->version, PQgetvalue(rows, i, 0));
	if (count > 0)
	{
		pg_log_error_detail("After --finish, the consumer of such a slot would receive no more changes.");
		pg_log_error_hint("Create slots for the consumers in the PostgreSQL %d cluster and drop "
						  "the old slots (see docs/upgrade-replication.md), then run the command "
						  "again.", version);
	}
	PQclear(rows);
	return rows != NULL && count == 0;
}
