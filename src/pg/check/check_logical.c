/*
 * check_logical.c
 *	  Checks of quorum.check() for logical replication slots, publications and subscriptions.
 *
 * The slot checks report whether subscribers could continue after a failover.
 *
 * The subscription check matters after a restore, which sets max_logical_replication_workers to 0
 * (see boot/restored_backup_standalone.c).  If the restored server then leads a new cluster,
 * PostgreSQL does not report that its subscriptions are stalled, and the publishers retain WAL.
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/xlogrecovery.h"
#include "catalog/pg_publication.h"
#include "catalog/pg_subscription.h"
#include "miscadmin.h"
#include "replication/logicallauncher.h"
#include "replication/slot.h"
#include "utils/lsyscache.h"

#include "check.h"
#include "slotsync/slotsync.h"
#include "commit/switchover_target_connectable.h"
#include "problems/reason_texts.h"

#define SQUEEZE_SLOT_PREFIX	"pg_squeeze_slot_"

#define SLOT_AT_RISK_DETAIL \
	"A failover would lose the slot. Planned leader changes are refused unless quorum.switchover_check is off, and a leader that still serves clients does not hand over."

/* Report each slot that a leader change has lost. */
static void
check_lost_slots(PgqReportFinding report)
{
	List	   *names = pgq_lost_slots_get_names();
	ListCell   *cell;

	foreach(cell, names)
		report("error", "The new leader had no complete copy of the slot. The consumer of the slot "
						"receives no changes.",
			   psprintf(PGQ_LOST_SLOT_HINT, (char *) lfirst(cell)),
			   PGQ_LOST_SLOT_TEXT " \"%s\"", (char *) lfirst(cell));
}

/* Report each slot of this member alone that a rewind or clone has removed. */
static void
check_removed_slots(PgqReportFinding report)
{
	ListCell   *cell;

	foreach(cell, pgq_removed_slots_get_names())
		report("error", "The slot was created on a standby, so only this member had it.",
			   psprintf("Create the slot again and resynchronize its consumer, or run on this member: "
						"SELECT quorum.forget_lost_slot('%s')", (char *) lfirst(cell)),
			   PGQ_REMOVED_SLOT_TEXT " \"%s\"", (char *) lfirst(cell));
}

/*
 * Report each slot of pg_squeeze that is older than this leader's promotion.  Its worker would have
 * dropped it.  Only the name distinguishes such a slot from that of a consumer which will return.
 */
static void
check_work_slots(PgqReportFinding report)
{
	for (int i = 0; i < max_replication_slots; i++)
	{
		ReplicationSlot slot;
		const char *name = NameStr(slot.data.name);

		LWLockAcquire(ReplicationSlotControlLock, LW_SHARED);
		slot = ReplicationSlotCtl->replication_slots[i];
		LWLockRelease(ReplicationSlotControlLock);
		if (slot.in_use && strncmp(name, SQUEEZE_SLOT_PREFIX, strlen(SQUEEZE_SLOT_PREFIX)) == 0 &&
			slot.data.confirmed_flush != InvalidXLogRecPtr &&
			slot.data.confirmed_flush <= GetXLogReplayRecPtr(NULL))
			report("warning", "The slot has no consumer, and retains WAL and catalog rows on all members.",
				   psprintf("Drop the slot on the leader: SELECT pg_drop_replication_slot('%s')", name),
				   "a leader change has left slot \"%s\" of pg_squeeze behind", name);
	}
}

/*
 * Warn if the member that is preferred as the leader cannot take over because it lacks a copy of a
 * logical slot (rule G6).  The copy may never appear: if no client advances the slot, and the
 * standby no longer has the WAL that the slot needs, it cannot be synchronized.
 */
static void
check_preferred_member_has_slots(PgqReportFinding report, const QuorumView *view)
{
	const QuorumMemberView *lacking = NULL;

	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *member = &view->members[i];

		if (member->member.preferred && member->is_self)
			return;
		if (member->member.preferred && lacking == NULL)
			lacking = pgq_switchover_find_target_if_all_lack_slots(view, member->member.name);
	}
	if (lacking != NULL)
		report("warning", psprintf("This member is the preferred leader, but failback waits until "
								   "it has a copy of %s.",
								   pgq_failover_slots_missing_names(lacking->report.slots)),
			   "A new slot is ready within seconds. If the slot is unused, drop it on the leader: SELECT pg_drop_replication_slot('NAME')",
			   "a logical replication slot prevents \"%s\" from becoming the leader", lacking->member.name);
}

/*
 * Report lost logical slots.  On the leader, also report whether the existing ones are copied to a
 * standby and would thus survive a failover.
 */
void
pgq_check_logical_slots_survive_failover(PgqReportFinding report, const QuorumView *view)
{
	const QuorumMemberView *lacking;
	const char *missing;

	check_removed_slots(report);
	if (view->role != QUORUM_ROLE_LEADER)
		return;
	check_lost_slots(report);
	check_work_slots(report);
	if (view->slots == 0)
		return;
	missing = pgq_slotsync_is_configured_on_any_voter() ? NULL :
		pgq_failover_slots_missing_names(PGQ_SLOTS_SYNC_DISABLED);
	if (missing != NULL)
	{
		report("warning", SLOT_AT_RISK_DETAIL, PGQ_SLOTSYNC_HINT,
			   "no standby copies logical replication slot %s", missing);
		return;
	}
	lacking = pgq_switchover_find_target_if_all_lack_slots(view, "");
	missing = lacking != NULL ? pgq_failover_slots_missing_names(lacking->report.slots) : NULL;
	if (missing == NULL)
		report("ok", NULL, NULL, "a standby has every logical replication slot");
	else
		report("warning", SLOT_AT_RISK_DETAIL,
			   "A new slot is ready within seconds. A rewound or cloned member may have to wait until the consumer advances. Otherwise look for \"could not copy logical replication slot\" in the logs of the standbys, or drop the slot if it is unused.",
			   "no standby has logical replication slot %s yet", missing);
	check_preferred_member_has_slots(report, view);
}

/*
 * Warn about each publication FOR ALL TABLES in this database.  PostgreSQL cannot keep the tables
 * of an extension out of it.
 */
void
pgq_check_all_tables_publications(PgqReportFinding report)
{
	List	   *publications = GetAllTablesPublications();
	ListCell   *cell;

	foreach(cell, publications)
	{
		const char *name = get_publication_name(lfirst_oid(cell), true);

		if (name != NULL)
			report("warning", "It is defined FOR ALL TABLES. A subscriber that lacks the tables of the "
				   "schema quorum stops at the next change of a cluster-wide setting or an application lock.",
				   "Drop the publication and create it again FOR TABLES IN SCHEMA, in one transaction.",
				   "publication \"%s\" includes the tables of pg_quorum", name);
	}
}

/*
 * Warn if there are enabled subscriptions although max_logical_replication_workers is 0.  Called on
 * the leader.
 */
void
pgq_check_subscription_workers_allowed(PgqReportFinding report)
{
	Relation	catalog;
	SysScanDesc scan;
	HeapTuple	tuple;
	int			enabled = 0;

	if (max_logical_replication_workers > 0)
		return;
	catalog = table_open(SubscriptionRelationId, AccessShareLock);
	scan = systable_beginscan(catalog, InvalidOid, false, NULL, 0, NULL);
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
		enabled += ((Form_pg_subscription) GETSTRUCT(tuple))->subenabled;
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
	if (enabled > 0)
		report("warning", "max_logical_replication_workers is 0, as after a restore. The publishers keep their WAL.",
			   psprintf("\"pg_quorum settings -D %s max_logical_replication_workers=4\" sets it on "
						"every member, and restarts them. If the original cluster is still "
						"running, drop the subscriptions here instead, without dropping their "
						"slots. In the database of each, run: ALTER SUBSCRIPTION NAME DISABLE, "
						"ALTER SUBSCRIPTION NAME SET (slot_name = NONE), DROP SUBSCRIPTION NAME.",
						DataDir),
			   "%d subscription%s enabled, and receive%s nothing", enabled, enabled == 1 ? " is" : "s are",
			   enabled == 1 ? "s" : "");
}
