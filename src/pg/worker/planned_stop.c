/*
 * planned_stop.c
 *	  A leader that is told to stop hands its term over before PostgreSQL hears of it.
 *
 * The postmaster of a leader keeps SIGTERM and SIGINT to itself (restart.c): once PostgreSQL
 * stops, no standby can connect any more, and its shutdown checkpoint may take longer than a
 * lease.  The core decides what comes first (quorum_resign.c).  Either the term is handed over,
 * and the restart in place behind it ends in the stop, or nobody can take over, and the postmaster
 * gets its signal.
 *
 * SIGTERM asks for a smart stop, which waits for sessions to end.  A pool keeps its own for ever,
 * so transactions that write get a lease to end, and nobody else is waited for.
 *
 * Rules: T5, H241.
 */
#include "postgres.h"

#include <signal.h>

#include "miscadmin.h"
#include "storage/proc.h"

#include "base/guc.h"
#include "base/shmem.h"
#include "stream/switchover_target.h"
#include "worker.h"

static bool
has_writing_transactions(void)
{
	for (int i = 0; i < MaxBackends; i++)
	{
		const volatile PGPROC *proc = &ProcGlobal->allProcs[i];

		if (proc->pid != 0 && OidIsValid(proc->databaseId) && TransactionIdIsValid(proc->xid))
			return true;
	}
	return false;
}

bool
pgq_planned_stop_is_due(void)
{
	static uint64 since = 0;
	uint32		signo = pg_atomic_read_u32(&pgq_shared->deferred_stop_signal);

	if (signo == 0)
		return false;
	if (since == 0)
	{
		since = pgq_now_mono();
		ereport(LOG, (errmsg("quorum: this server was told to stop")));
	}
	if (!pgq_switchover_poll_target_probe())
		return false;
	return signo != SIGTERM || !has_writing_transactions() ||
		pgq_now_mono() - since > (uint64) pgq_lease_duration * 1000;
}

void
pgq_planned_stop_release_signal(void)
{
	uint32		signo = pg_atomic_read_u32(&pgq_shared->deferred_stop_signal);

	if (signo == 0 || pg_atomic_exchange_u32(&pgq_shared->stop_released, 1) != 0)
		return;
	if (kill(PostmasterPid, (int) signo) != 0)
		ereport(LOG, (errmsg("could not send a signal to the postmaster: %m")));
}
