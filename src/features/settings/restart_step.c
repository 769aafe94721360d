/*
 * restart_step.c
 *	  On each member: obeys when its turn in a rolling restart has come.
 *
 * A turn comes in the WAL, beside the common settings.  So a standby needs neither a session nor a
 * command on its host, and systemd does not notice: the server restarts in place.  It also says
 * how far the plan is, which each member shows.
 *
 * Not here: whose turn it is (rolling_restart/plan_run.c), nor what becomes of a member that is not healthy
 * with its new settings (preflight/restart_fallback.c).
 */
#include "postgres.h"

#include "access/xlog.h"
#include "miscadmin.h"
#include "storage/lwlock.h"

#include "base/shmem.h"
#include "boot/boot.h"
#include "preflight/preflight.h"
#include "settings.h"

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

void
pgq_restart_plan_init_shared(const List *all)
{
	parse_restart_plan(all, &pgq_shared->restart_plan);
}

static const PgqBroadcastItem *
find_restart_step(const List *all, const char *member)
{
	ListCell   *cell;

	foreach(cell, all)
	{
		const PgqBroadcastItem *item = lfirst(cell);

		if (strcmp(item->name, PGQ_ITEM_RESTART_STEP) == 0 && strcmp(item->member, member) == 0)
			return item;
	}
	return NULL;
}

static void
restart_for_step(const PgqRestartStep *step)
{
	char		problem[QUORUM_REASON_SIZE];

	if (!pgq_preflight_can_start(problem))
		ereport(WARNING,
				(errmsg("quorum: this server does not restart, though it is its turn"),
				 errdetail("It could not start again: %s.", problem)));
	else if (pgq_fallback_arm_for_step(step))
	{
		while (!pgq_listener_drain_poll())
			;
		pgq_request_restart(PGQ_RESTART_FAST, "its turn in a rolling restart has come");
	}
}

/*
 * Its leader may have been lost while this record waited for replay.  Then a successor is needed,
 * not a restart.  The next leader says it again, or hands over first if it is its own turn
 * (rolling_restart/plan_run.c).
 */
static bool
is_streaming_from_leader(void)
{
	const PgqStreamReport *report = &pgq_shared->stream;
	bool		streams;

	SpinLockAcquire(&pgq_shared->stream_mutex);
	streams = report->connected && !report->must_disconnect &&
		report->term == pg_atomic_read_u64(&pgq_shared->fence_term);
	SpinLockRelease(&pgq_shared->stream_mutex);
	return streams;
}

void
pgq_restart_step_apply(const List *all, const char *member)
{
	const PgqBroadcastItem *item = find_restart_step(all, member);
	PgqRestartStep		step = {0};
	int			smaller = 0;

	if (MyProcPid != PostmasterPid)
	{
		PgqRestartPlanStatus		plan;

		parse_restart_plan(all, &plan);
		LWLockAcquire(pgq_shared->lock, LW_EXCLUSIVE);
		pgq_shared->restart_plan = plan;
		LWLockRelease(pgq_shared->lock);
	}
	if (item == NULL || sscanf(item->value, "%d %d", &step.timeout_s, &smaller) != 2)
		return;
	step.step_id = strtoull(item->version, NULL, 10);
	step.lowers_limits = smaller != 0;
	if (step.step_id == pgq_fallback_last_step_id())
		return;
	if (MyProcPid == PostmasterPid)
		(void) pgq_fallback_record_step_done(&step);	/* it starts just now */
	else if (RecoveryInProgress() && is_streaming_from_leader())
		restart_for_step(&step);
}
