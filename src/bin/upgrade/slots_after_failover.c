/*
 * slots_after_failover.c
 *	  Handle the upgrade's logical slots after a failover in the publishing cluster.
 *
 * Normally the next leader has copies of the slots.  Members of release 1.3 make none before
 * PostgreSQL 17, so that replication to the other cluster stops after a failover.
 *
 * The slot remains on the former leader, and the subscriber has received nothing that the next
 * leader lacks (src/pg/commit/decoding_wait.c, rule Z5).  A switchover back to that member
 * thus lets replication continue where it stopped.
 */
#include "upgrade.h"

#include "bin/cluster/admin_function_call.h"

#define QUERY_TIMEOUT_MS	5000

/* Return the member's number of valid upgrade slots as a string, or NULL if it is unreachable. */
static char *
count_upgrade_slots(const Member *member, int subscriber_version)
{
	if (member->endpoint == NULL || member->endpoint->error != NULL)
		return NULL;
	return query_value(member->endpoint->conn,
						 psprintf("SELECT pg_catalog.count(*) FROM pg_catalog.pg_replication_slots"
								  " WHERE slot_name ~ '^quorum_to_%d_[0-9]+$'"
								  " AND wal_status IS DISTINCT FROM 'lost'", subscriber_version), 0, NULL, QUERY_TIMEOUT_MS);
}

/*
 * If the leader has none of the slots that the cluster of version subscriber_version reads, but
 * another member has them, switch over to that member.  Returns false only if this switchover
 * fails.
 */
bool
switchover_to_member_with_upgrade_slots(const CommonOptions *common, int subscriber_version)
{
	AdminOptions admin = {.common = *common};
	Survey	   *survey;
	char	   *count;

	admin.common.username = NULL;	/* survey the members with the replication role */
	survey = survey_collect(&admin.common);
	count = survey->leader != NULL ? count_upgrade_slots(survey->leader, subscriber_version) : NULL;
	if (count == NULL || atoi(count) > 0)
		return true;
	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];

		count = member == survey->leader ? NULL : count_upgrade_slots(member, subscriber_version);
		if (count == NULL || atoi(count) == 0)
			continue;
		printf("\"%s\" has the slots that PostgreSQL %d reads\n", member->name, subscriber_version);
		admin.to = member->name;
		return admin_switchover(&admin, 0) != NULL;
	}
	return true;
}

/*
 * Drop the upgrade's inactive slots on all reachable standbys.  Slots left on a former leader would
 * retain WAL there.  A failure is only a warning.
 */
void
drop_upgrade_slots_on_standbys(const Survey *survey, int subscriber_version)
{
	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];
		char	   *count = member == survey->leader ? NULL :
			count_upgrade_slots(member, subscriber_version);

		if (count != NULL && atoi(count) > 0 &&
			!query_command(member->endpoint->conn,
							psprintf("SELECT pg_catalog.pg_drop_replication_slot(slot_name)"
									 " FROM pg_catalog.pg_replication_slots"
									 " WHERE slot_name ~ '^quorum_to_%d_[0-9]+$' AND NOT active", subscriber_version),
							0, NULL, QUERY_TIMEOUT_MS))
		{
			pg_log_warning("\"%s\" keeps the slots \"quorum_to_%d_…\"", member->name, subscriber_version);
			pg_log_warning_hint("There, run \"SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots"
								" WHERE slot_name ~ '^quorum_to_%d_'\".", subscriber_version);
		}
	}
}
