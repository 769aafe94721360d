/*
 * site_lag_throttle.c
 *	  Delay commits while another site lags by more than quorum.site_max_lag.
 *
 * The quorum worker measures the lag of each site and decides when to stop waiting for one (see
 * site_lag_watch.c).  It publishes a deadline until which commits may be acknowledged.  If it does
 * not extend the deadline in time, commits wait, which is the safe default (rule S9).
 *
 * A backend checks the deadline twice per commit: before writing the commit record, and before
 * responding to the client (rule I5).  The deadline is an atomic variable, with a condition
 * variable for the waiters.
 */
#include "postgres.h"

#include "utils/guc.h"
#include "utils/wait_event.h"

#include "commit_gate_and_lease.h"
#include "site_lag_throttle.h"

#define GATE_POLL_MS		50	/* how often a waiter checks that this is still the leader */

int			pgq_site_max_lag = 0;
int			pgq_site_lag_timeout = 10000;

static struct
{
	pg_atomic_uint64 until;
	ConditionVariable until_changed;
}		   *shared = NULL;

static void
init_shared_state(void)
{
	pg_atomic_init_u64(&shared->until, PG_UINT64_MAX);
	ConditionVariableInit(&shared->until_changed);
}

/*
 * Define the GUCs and request shared memory.  Called from _PG_init() in the postmaster.
 */
void
pgq_site_lag_init(void)
{
	static const PgqBlock block = {"pg_quorum site lag", &shared, sizeof(*shared), 0, init_shared_state};

	DefineCustomIntVariable("quorum.site_max_lag",
							"Makes commits wait while another site lags by more than this.",
							"This limits the data loss (RPO) if the leader's site is lost.  0 disables the limit.",
							&pgq_site_max_lag, 0, 0, 3600000, PGC_SIGHUP, GUC_UNIT_MS,
							NULL, NULL, NULL);
	DefineCustomIntVariable("quorum.site_lag_timeout",
							"Sets how long commits wait for a site that receives no WAL.",
							"After this time, commits ignore the site until it has caught up.  0 "
							"waits indefinitely.",
							&pgq_site_lag_timeout, 10000, 0, INT_MAX, PGC_SIGHUP, GUC_UNIT_MS,
							NULL, NULL, NULL);
	pgq_shmem_register_block(&block);
}

/*
 * Return true if quorum.site_max_lag allows a commit to be acknowledged now.
 */
bool
pgq_site_lag_is_within_limit(void)
{
	uint64		until = pg_atomic_read_u64(&shared->until);

	return until == PG_UINT64_MAX || pgq_now_mono() <= until;
}

/*
 * Wait until no site lags by more than quorum.site_max_lag, or until this server loses its
 * leadership.  Call before the commit record is written, so that canceling the wait aborts the
 * transaction.
 */
void
pgq_site_lag_wait(void)
{
	if (pgq_site_lag_is_within_limit())
		return;
	ConditionVariablePrepareToSleep(&shared->until_changed);
	while (!pgq_site_lag_is_within_limit() && pgq_gate_is_open_with_valid_lease())
		(void) ConditionVariableTimedSleep(&shared->until_changed, GATE_POLL_MS,
										   WAIT_EVENT_SYNC_REP);
	ConditionVariableCancelSleep();
}

/*
 * Allow commits to be acknowledged until the given time (CLOCK_MONOTONIC), and wake waiting
 * backends.  PG_UINT64_MAX means no limit.  Called by the quorum worker.
 */
void
pgq_site_lag_allow_commits_until(uint64 until)
{
	if (pg_atomic_read_u64(&shared->until) == until)
		return;
	pg_atomic_write_u64(&shared->until, until);
	ConditionVariableBroadcast(&shared->until_changed);
}
