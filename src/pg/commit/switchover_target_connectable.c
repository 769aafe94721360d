/*
 * switchover_target_connectable.c
 *	  Check that the other members could follow the target of a switchover.
 *
 * Established streams keep working after a password has changed, a certificate has expired or a
 * pg_hba.conf line was removed.  A cluster can thus look healthy although no member could connect
 * to a new leader.  A handover would then cause an outage that cannot be undone (hazard H272).
 *
 * The leader therefore probes its own connections to the candidates.  That is representative,
 * because all members use the same replication role and equivalent configuration files.  We also
 * check that the target is not degraded and has all logical failover slots, that no member is
 * being rewound or cloned, and that the leader can restart.  quorum.switchover_check = off disables
 * these checks.
 *
 * The checks run in the backend that calls quorum.switchover().  For a leader that is shutting
 * down, the maintenance worker tests the connections.
 */
#include "postgres.h"

#include "utils/guc.h"

#include "base/guc.h"
#include "core/quorum_members.h"
#include "core/quorum_words.h"
#include "maintenance/blocking_tasks_and_probes.h"
#include "slotsync/slotsync.h"
#include "stream/walreceiver_timeouts.h"
#include "switchover_target_connectable.h"

/* How long a leader delays its shutdown: for one test that times out, and one that passes. */
#define PROBE_TIMEOUT_US	(PGQ_STREAM_CONNECT_MS * UINT64CONST(1500))

#define POLL_MS			20

/* A running member answers every heartbeat, so one that misses this many is considered down. */
#define DOWN_HEARTBEATS	3
#define DOWN_TIMEOUT_US	INT64CONST(5000000)

/*
 * Hint for bypassing the checks.  It gives SQL, because the pg_quorum command opens its own
 * session, in which the user cannot SET anything.
 */
#define SKIP_CHECK_HINT \
	"To switch over without this check, run in one session: SET quorum.switchover_check = off; SELECT quorum.switchover('%s');"

static bool switchover_check = true;

/*
 * Define quorum.switchover_check.  Called from _PG_init() in the postmaster, before the GUC prefix
 * is reserved.
 */
void
pgq_switchover_check_define_guc(void)
{
	DefineCustomBoolVariable("quorum.switchover_check",
							 "Refuses a switchover to a member that the others could not follow.",
							 "When off, the leader hands over without testing the replication connections.",
							 &switchover_check, true, PGC_USERSET, 0, NULL, NULL, NULL);
}

/*
 * Return false if the operator has turned quorum.switchover_check off.
 */
bool
pgq_switchover_is_checked(void)
{
	return switchover_check;
}

/*
 * Wait for a few heartbeats, and return true if the member does not answer them.  A member that has
 * just died refuses connections, but still counts as reachable for one lease duration.
 */
static bool
confirm_member_down(QuorumNodeId id)
{
	static QuorumView view;
	QuorumTime	heartbeat = pgq_guc_heartbeat_us();
	uint64		until = pgq_now_mono() + Min((DOWN_HEARTBEATS + 1) * heartbeat, DOWN_TIMEOUT_US);

	while (pgq_now_mono() < until && pgq_shmem_copy_view(&view))
	{
		const QuorumMemberView *member = quorum_view_find(&view, id);

		if (member != NULL && member->heard_ago_us >= DOWN_HEARTBEATS * heartbeat)
			return true;
		pgq_latch_sleep(POLL_MS);
	}
	return false;
}

/*
 * Store in "name" the member that pgq_successor_find_connectable() returns, or raise an error if
 * all candidates fail the test.  Does nothing if there is no candidate.
 */
static void
choose_connectable_target(const QuorumView *view, char *name)
{
	const QuorumMemberView *refused = NULL;
	char		reason[QUORUM_REASON_SIZE];
	const QuorumMemberView *best = pgq_successor_find_connectable(view, name, &refused, reason);

	if (best != NULL)
		strlcpy(name, best->member.name, QUORUM_NAME_SIZE);
	if (best != NULL || refused == NULL)
		return;
	if (confirm_member_down(refused->member.id))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("member \"%s\" is unreachable, so it cannot become the leader", refused->member.name),
				 errdetail("%s", reason),
				 errhint("Repeat the switchover when quorum.members shows that the member is streaming again.")));
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("switchover refused: the current leader would be unable to replicate "
					"from \"%s\" afterwards", refused->member.name),
			 errdetail("%s", reason),
			 errhint("Correct that problem first. quorum.check() lists all such problems. " SKIP_CHECK_HINT, refused->member.name)));
}

/*
 * Check whether a switchover would lose logical failover slots.  Returns NULL if some member that
 * could take over has all of the leader's slots, or if no member could take over.  Otherwise
 * returns one of the members that lack a slot.  If name is not empty, only that member is
 * considered.  Call on the leader.
 */
const QuorumMemberView *
pgq_switchover_find_target_if_all_lack_slots(const QuorumView *view, const char *name)
{
	const QuorumMemberView *lacking = NULL;

	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *member = &view->members[i];

		if (member->is_self || member->member.kind != QUORUM_VOTER || !member->heard ||
			member->member.left_out || member->stream_term != view->term ||
			(name[0] != '\0' && strcmp(name, member->member.name) != 0))
			continue;
		if ((member->lacks & QUORUM_DEGRADED_SLOTS) == 0)
			return NULL;
		lacking = member;
	}
	return lacking;
}

/*
 * Wait until the named member, or any eligible member if name is empty, has all logical failover
 * slots of this leader (rule T8).  If that is not the case at the deadline, raise an error that
 * names a missing slot.
 *
 * Returns false without waiting if quorum.switchover_check is off, which means that slots may be
 * lost.  Otherwise returns true.
 */
bool
pgq_switchover_wait_for_slots(const char *name, uint64 until)
{
	static QuorumView view;
	const QuorumMemberView *lacking;
	const char *missing;

	if (!switchover_check)
		return false;
	for (;;)
	{
		if (!pgq_shmem_copy_view(&view) || view.role != QUORUM_ROLE_LEADER)
			return true;

		/*
		 * Compare the members with the leader only once the published hash of the leader's slots
		 * (view.slots) is current.  It is outdated if a slot was just created and the quorum worker
		 * has not noticed yet.
		 */
		if (view.slots == pgq_failover_slots_hash())
		{
			lacking = pgq_switchover_find_target_if_all_lack_slots(&view, name);
			if (lacking == NULL)
				return true;
			if (pgq_now_mono() >= until)
				break;
		}
		else if (pgq_now_mono() >= until)
			return true;
		pgq_latch_sleep(POLL_MS);
	}
	missing = pgq_failover_slots_missing_names(lacking->report.slots);
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("member \"%s\" does not have logical replication slot %s yet",
					lacking->member.name, missing != NULL ? missing : "of this leader"),
			 errdetail("After a switchover, the subscriber that uses the slot could not continue, "
					   "and would have to copy its tables again."),
			 lacking->report.slots == PGQ_SLOTS_SYNC_DISABLED ?
			 errhint("The configuration of that member prevents it from copying slots. Set "
					 "wal_level = logical and hot_standby = on there. " SKIP_CHECK_HINT, lacking->member.name) :
			 errhint("Try again in a few seconds. If the slot is unused, drop it. " SKIP_CHECK_HINT, lacking->member.name)));
}

/*
 * Raise an error if the named member has a severe problem that would affect clients if it became
 * the leader (rule E14).  The problem may be reported by that member, or by the members that tested
 * their connection to it.  The switchover is allowed if this leader's own problems are at least as
 * severe.
 */
static void
reject_degraded_target(const QuorumView *view, const char *name)
{
	const QuorumMemberView *self = quorum_view_find(view, view->node_id);
	QuorumDegradation local_degradation = self != NULL ? self->lacks & QUORUM_DEGRADED_CURABLE : 0;

	/*
	 * Ignore that other standbys could not follow the new leader, if commits need only one standby.
	 * This server can be that standby, and its own connection is tested next.
	 */
	QuorumDegradation severe = QUORUM_DEGRADED_SEVERE &
		~(view->sync.need <= 1 ? QUORUM_DEGRADED_FOLLOWERS : 0);

	/* All members may be read-only for maintenance. */
	if (self != NULL)
		severe &= ~(self->lacks & QUORUM_DEGRADED_LIMIT);
	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *member = &view->members[i];
		char		lacks[2 * QUORUM_REASON_SIZE];

		if (strcmp(member->member.name, name) != 0 || member->is_self ||
			(member->lacks & severe) <= local_degradation)
			continue;
		quorum_lacks_text(member->lacks, lacks, sizeof(lacks));
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("switchover refused: member \"%s\" would be unable to serve clients as "
						"the leader", name),
				 errdetail("%s", lacks),
				 errhint("Correct that problem first. See the server log of that member for details. " SKIP_CHECK_HINT, name)));
	}
}

/*
 * Raise an error if this leader would not survive the restart that follows a handover.  An invalid
 * configuration is no obstacle, because the postmaster is then kept (hazard H242).  A leader with a
 * fault must hand over in any case.
 */
static void
reject_fatal_restart(const QuorumView *view, const char *name)
{
	const QuorumMemberView *self = quorum_view_find(view, view->node_id);
	char		problem[QUORUM_REASON_SIZE];

	if (self != NULL && (self->lacks & QUORUM_DEGRADED_CURABLE) == 0 &&
		!pgq_local_probe_test_data_directory(problem))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("switchover refused: the current leader could not start again afterwards"),
				 errdetail("%s", problem),
				 errhint("Correct that problem first. " SKIP_CHECK_HINT, name)));
}

/*
 * Validate or choose the member that takes over in a switchover, and raise an error if there is no
 * usable one.  Called in a backend on the leader.
 *
 * "name" is a buffer of QUORUM_NAME_SIZE bytes that holds the requested member, or an empty string.
 * If it is empty, the best candidate that accepts our connections is stored in it.
 */
void
pgq_switchover_choose_target(const QuorumView *view, char *name)
{
	if (!switchover_check)
		return;
	reject_degraded_target(view, name);
	choose_connectable_target(view, name);
	if (name[0] != '\0')
		reject_fatal_restart(view, name);
}

/*
 * Repeat a choice that was left to pgq_switchover_choose_target(), if the member in "name" can no
 * longer take over or another one is now less degraded.
 */
void
pgq_switchover_review_target(const QuorumView *view, char *name)
{
	const QuorumMemberView *chosen = quorum_view_find_name(view, name);

	if (chosen != NULL && chosen->can_take_over &&
		chosen->lacks <= pgq_successor_find_best(view, "", 0)->lacks)
		return;
	name[0] = '\0';
	pgq_switchover_choose_target(view, name);
}

/*
 * Return a member whose rewind or clone a planned change of the term would interrupt (rule T13), or
 * NULL if there is none or the check is turned off.
 */
const QuorumMemberView *
pgq_switchover_find_repairing(const QuorumView *view)
{
	for (int i = 0; switchover_check && i < view->member_count; i++)
	{
		if (view->members[i].repairing)
			return &view->members[i];
	}
	return NULL;
}

/*
 * On the first call, start a probe of the connections to possible successors.  Returns true once
 * the probe has finished, could not be started, or has exceeded PROBE_TIMEOUT_US.  Never blocks.
 * Called by the quorum worker of a leader that is shutting down.
 */
bool
pgq_switchover_start_or_poll_target_probe(void)
{
	static uint64 requested_at = 0;
	static bool launched = false;
	BackgroundWorkerHandle *handle;

	if (requested_at == 0)
	{
		requested_at = pgq_now_mono();
		launched = switchover_check && pgq_maintenance_worker_start(PGQ_TASK_PROBE_BEST, &handle);
	}
	return pg_atomic_read_u64(&pgq_shared->probed_successor) != 0 || !launched ||
		pgq_now_mono() - requested_at >= PROBE_TIMEOUT_US;
}

/*
 * Return the best successor that has passed the probe, or QUORUM_NO_NODE to let the consensus state
 * machine choose.  If all have failed, the fault is on this server or common to all, so the choice
 * makes no difference.
 */
QuorumNodeId
pgq_switchover_best_probed_target(void)
{
	uint64		result = pg_atomic_read_u64(&pgq_shared->probed_successor);

	return result != 0 ? (QuorumNodeId) (result - 1) : QUORUM_NO_NODE;
}
