/*
 * site_lag.c
 *	  In every backend: commits wait while another site is too far behind (quorum.site_max_lag).
 *
 * How far it is behind, and whether the bound has been given up, is the worker's matter
 * (site_watch.c).  It says until when commits may be acknowledged.  When it does not say so in time
 * they wait (S9).
 *
 * Rules: I5 (each commit is looked at twice, before its record and before its answer).
 */
#include "postgres.h"

#include "miscadmin.h"
#include "utils/guc.h"
#include "utils/wait_event.h"

#include "gate.h"
#include "site_lag.h"

#define GATE_POLL_MS		50			/* for a gate that shuts meanwhile */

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

void
pgq_site_lag_init(void)
{
	static const PgqBlock block = {"pg_quorum site lag", &shared, sizeof(*shared), 0, init_shared_state};

	DefineCustomIntVariable("quorum.site_max_lag",
							"Commits wait while another site is further behind.",
							"The most that the loss of the leader's site costs.  0: no bound.",
							&pgq_site_max_lag, 0, 0, 3600000, PGC_SIGHUP, GUC_UNIT_MS,
							NULL, NULL, NULL);
	DefineCustomIntVariable("quorum.site_lag_timeout",
							"Commits no longer wait for a site that got no WAL for so long.",
							"Until it has caught up.  0: they wait for ever.",
							&pgq_site_lag_timeout, 10000, 0, INT_MAX, PGC_SIGHUP, GUC_UNIT_MS,
							NULL, NULL, NULL);
	pgq_shmem_register_block(&block);
}

bool
pgq_site_lag_is_within_limit(void)
{
	uint64		until = pg_atomic_read_u64(&shared->until);

	return until == PG_UINT64_MAX || pgq_now_mono() <= until;
}

void
pgq_site_lag_wait(void)
{
	if (pgq_site_lag_is_within_limit())
		return;
	ConditionVariablePrepareToSleep(&shared->until_changed);
	while (!pgq_site_lag_is_within_limit() && pgq_gate_may_serve())
		(void) ConditionVariableTimedSleep(&shared->until_changed, GATE_POLL_MS, WAIT_EVENT_SYNC_REP);
	ConditionVariableCancelSleep();
}

void
pgq_site_lag_publish_deadline(uint64 until)
{
	if (pg_atomic_read_u64(&shared->until) == until)
		return;
	pg_atomic_write_u64(&shared->until, until);
	ConditionVariableBroadcast(&shared->until_changed);
}
