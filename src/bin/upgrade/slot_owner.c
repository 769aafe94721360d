/*
 * slot_owner.c
 *	  A cluster is led by the member that has the slots which the other cluster reads.
 *
 * Before 17 a logical slot stays on the server that has made it, and later on until it was copied.
 * After a failover the other cluster gets no changes.  The slot waits there meanwhile, and whoever
 * reads it has nothing that the next leader lacks (src/pg/commit/output_plugin.c).  So when that
 * member leads again the other cluster continues where it was.
 */
#include "prepare.h"

#include "bin/cluster/admin_call.h"

#define QUERY_TIMEOUT_MS	5000

/* NULL: it does not answer. */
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

bool
switchover_to_slot_owner(const CommonOptions *common, int subscriber_version)
{
	AdminOptions		admin = {.common = *common};
	Survey	   *survey;
	char	   *count;

	admin.common.username = NULL;	/* members look at each other as themselves */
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

/* Of those that do not lead: what a former leader has would keep WAL there. */
void
drop_upgrade_slots_on_standbys(const Survey *survey, int subscriber_version)
{
	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];
		char	   *count = member == survey->leader ? NULL : count_upgrade_slots(member, subscriber_version);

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
