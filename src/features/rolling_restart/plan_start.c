/*
 * plan_start.c
 *	  On the leader: starts the background worker that carries a rolling restart on.
 *
 * The same worker repeats what members have in common, once for each leader (broadcast/record.c).
 * It also tells the trial of new settings whether this server is healthy (preflight/restart_fallback.c).
 * Not here: what comes next in a plan (plan_run.c).
 */
#include "postgres.h"

#include <unistd.h>

#include "base/base.h"
#include "base/shmem.h"
#include "preflight/preflight.h"
#include "rolling.h"

#define REPEAT_US	(5 * UINT64CONST(1000000))

/* Without a leader nobody is healthy, whatever the settings are. */
static bool
is_healthy(const QuorumView *view)
{
	bool		follows;

	if (view->role == QUORUM_ROLE_LEADER)
		return view->gate_open;
	SpinLockAcquire(&pgq_shared->stream_mutex);
	follows = pgq_shared->stream.connected && pgq_shared->stream.acking_term == view->term;
	SpinLockRelease(&pgq_shared->stream_mutex);
	return follows;
}

/* Once for each term that this node leads, when clients have come back. */
static bool
repeat_is_due(void)
{
	static bool told = false;
	uint64		since = pg_atomic_read_u64(&pgq_shared->serves_since);

	if (told || since == 0 || pgq_now_mono() < since + REPEAT_US)
		return false;
	told = true;
	return access("pg_logical/quorum_settings", F_OK) == 0;
}

void
pgq_plan_step(const QuorumView *view)
{
	static BackgroundWorkerHandle *runner = NULL;
	PgqJob		job = {"pg_quorum restarts", "pgq_plan_main", BgWorkerStart_RecoveryFinished, true, 0};
	uint32		database;
	char		problem[QUORUM_REASON_SIZE];

	pgq_trial_boot_step(is_healthy(view), view->leader != QUORUM_NO_NODE);
	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	database = pgq_shared->plan.database;
	LWLockRelease(pgq_shared->lock);
	if (database == 0 && pgq_trial_boot_is_smaller() && view->role == QUORUM_ROLE_FOLLOWER &&
		view->leader != QUORUM_NO_NODE && pgq_start_possible(problem))
		pgq_request_restart(PGQ_RESTART_FAST, "it answers no queries, and is not the next leader after all");
	if (view->role != QUORUM_ROLE_LEADER || !view->gate_open || pgq_background_runs(&runner) ||
		(database == 0 && !repeat_is_due()))
		return;
	job.arg = UInt32GetDatum(database);
	(void) pgq_background_start(&job, &runner);
}
