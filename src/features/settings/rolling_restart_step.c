/*
 * rolling_restart_step.c
 *	  Restart this member when a rolling restart reaches it.
 *
 * The leader announces the current step of a rolling restart in the broadcast record, together with
 * the cluster-wide settings.  A standby that finds its own name there restarts in place.  No
 * session or command on its host is needed, and systemd does not notice the restart.  The record
 * also carries the progress of the plan, which is copied to shared memory (under an LWLock) so
 * that every member can show it.
 *
 * The code runs in whichever process applies the broadcast payload (settings_apply.c).  See
 * rolling_restart/restart_worker.c for the order of the steps, and
 * preflight/fallback_settings.c for what happens if a member is unhealthy with its new
 * settings.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "miscadmin.h"
#include "storage/lwlock.h"

#include "base/shmem.h"
#include "boot/boot.h"
#include "core/quorum_members.h"
#include "maintenance/blocking_tasks_and_probes.h"
#include "preflight/preflight.h"
#include "settings.h"

#define BLOCK_NAME	"pg_quorum restart plan"

static struct
{
	LWLock	   *lock;			/* protects the other fields */
	PgqRestartPlanStatus plan;
	uint64		generation;		/* incremented by publish_status() */
}		   *shared = NULL;

static void
init_shared_state(void)
{
	shared->lock = &GetNamedLWLockTranche(BLOCK_NAME)->lock;
}

const PgqBlock pgq_rolling_restart_block =
	{BLOCK_NAME, &shared, sizeof(*shared), 0, init_shared_state};

/*
 * Copy the status of the rolling restart into *plan.  It is all zeros if none is in progress.
 */
void
pgq_rolling_restart_copy_status(PgqRestartPlanStatus *plan)
{
	LWLockAcquire(shared->lock, LW_SHARED);
	*plan = shared->plan;
	LWLockRelease(shared->lock);
}

/*
 * Publish the status of the rolling restart.  Takes an LWLock, so the postmaster must not call it.
 */
static void
publish_status(const PgqRestartPlanStatus *plan)
{
	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	shared->plan = *plan;
	shared->generation++;
	LWLockRelease(shared->lock);
}

/*
 * Return a number that changes whenever a status is published.
 */
uint64
pgq_rolling_restart_status_generation(void)
{
	uint64		generation;

	LWLockAcquire(shared->lock, LW_SHARED);
	generation = shared->generation;
	LWLockRelease(shared->lock);
	return generation;
}

/*
 * Record that no rolling restart is in progress, unless a status was published after "generation".
 *
 * The caller must get the generation before it takes the snapshot in which it finds no plan.  A
 * plan is published after its commit, so one that the snapshot misses is never cleared.  Without
 * its status, no worker would be started for that plan.
 */
void
pgq_rolling_restart_clear_status(uint64 generation)
{
	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	if (shared->generation == generation)
		memset(&shared->plan, 0, sizeof(shared->plan));
	LWLockRelease(shared->lock);
}

/*
 * Fill *plan with the progress of the rolling restart, as found in "all", the items that the leader
 * has broadcast through the WAL.  Zeroes *plan if no rolling restart is in progress.
 */
static void
parse_restart_plan(const List *all, PgqRestartPlanStatus *plan)
{
	const PgqBroadcastItem *item = pgq_broadcast_find_item(all, PGQ_ITEM_RESTART_PLAN);
	const PgqBroadcastItem *step = pgq_broadcast_find_item(all, PGQ_ITEM_RESTART_STEP);

	memset(plan, 0, sizeof(*plan));
	if (item == NULL)
		return;
	plan->database = (uint32) strtoul(item->version, NULL, 10);
	strlcpy(plan->progress, item->value, sizeof(plan->progress));
	if (step != NULL)
		strlcpy(plan->member, step->member, sizeof(plan->member));
}

/*
 * Initialize the rolling restart progress in shared memory from the items of the last broadcast.
 * Called in the postmaster after it creates shared memory, so no lock is taken.
 */
void
pgq_rolling_restart_load_initial_status(const List *all)
{
	parse_restart_plan(all, &shared->plan);
}

static const PgqBroadcastItem *
find_restart_step(const List *all, const char *member)
{
	foreach_ptr(const PgqBroadcastItem, item, all)
	{
		if (strcmp(item->name, PGQ_ITEM_RESTART_STEP) == 0 && strcmp(item->member, member) == 0)
			return item;
	}
	return NULL;
}

/*
 * Restart this server because a rolling restart has reached it.  We first save the running
 * settings, to fall back to if the new ones fail, and answer clients that are still connecting.  If
 * checks show that the server could not start again, we only log a WARNING.
 */
static void
restart_for_step(const PgqRestartStep *step)
{
	char		problem[QUORUM_REASON_SIZE];

	if (!pgq_local_probe_can_restart(problem))
		ereport(WARNING,
				(errmsg("quorum: this server cannot restart for the rolling restart"),
				 errdetail("The server would fail to start again: %s.", problem),
				 errhint("The server keeps running. Correct the problem before the server is "
						 "restarted.")));
	else if (pgq_fallback_save_settings_for_restart_step(step))
	{
		while (!pgq_listener_drain_advance_and_check_done())
			;
		pgq_request_restart(PGQ_RESTART_FAST, "a rolling restart is restarting this member");
	}
}

/*
 * Return true if this standby is streaming from the leader of the current term.
 *
 * We check this before obeying a restart request from the WAL, because the leader may have failed
 * since it wrote the request.  The cluster then needs this member for the election, so it must not
 * restart.  The next leader repeats the request; if we become that leader, we hand over first
 * (rolling_restart/restart_worker.c).
 */
static bool
is_streaming_from_leader(void)
{
	PgqStreamReport report = pgq_shmem_get_stream();

	return report.connected && !report.must_disconnect &&
		report.term == pg_atomic_read_u64(&pgq_shared->fence_term);
}

/*
 * Return true if the cluster would lose its majority without this member, unless it always does.
 * The leader has checked that, but its request is old if our replay was slow or paused (rule T15).
 */
static bool
is_needed_for_majority(void)
{
	static QuorumView view;
	const QuorumMemberView *self = pgq_shmem_copy_view(&view) ?
		quorum_view_find(&view, view.node_id) : NULL;

	return self != NULL && self->member.kind == QUORUM_VOTER && view.outlook.voters > 2 &&
		view.outlook.reachable <= view.outlook.needed;
}

/*
 * Process the rolling restart information in "all", the items that the leader has broadcast through
 * the WAL.  Stores the progress in shared memory, and restarts this server if the items contain a
 * new restart request for "member", the local member's name.
 *
 * Call this after the settings from the same broadcast have been written.  Each request is executed
 * at most once.  Only a standby restarts here; the leader's own restart is handled in
 * rolling_restart/restart_worker.c.
 */
void
pgq_restart_step_publish_and_restart_if_ours(const List *all, const char *member)
{
	const PgqBroadcastItem *item = find_restart_step(all, member);
	PgqRestartStep step = {0};
	int			smaller = 0;

	if (MyProcPid != PostmasterPid)
	{
		PgqRestartPlanStatus plan;

		parse_restart_plan(all, &plan);
		publish_status(&plan);
	}
	if (item == NULL || sscanf(item->value, "%d %d", &step.timeout_s, &smaller) != 2)
		return;
	step.step_id = strtoull(item->version, NULL, 10);
	step.lowers_limits = smaller != 0;
	if (step.step_id == pgq_fallback_last_step_id())
		return;
	if (MyProcPid == PostmasterPid)
		(void) pgq_fallback_record_step_done(&step);	/* the server is starting anyway, so count
														 * the step as done */
	else if (RecoveryInProgress() && is_streaming_from_leader() && !is_needed_for_majority())
		restart_for_step(&step);
}
