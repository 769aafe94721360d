/*
 * shutdown_handover.c
 *	  Hand over the leadership before a requested shutdown begins.
 *
 * The leader's postmaster defers SIGTERM and SIGINT (see restart.c).  Once PostgreSQL starts to
 * shut down, standbys cannot connect, and the shutdown checkpoint may take longer than the leader
 * lease.  The consensus state machine decides what happens (see quorum_resign.c).  Either the
 * leader hands over and then stops instead of restarting in place, or no member can take over and
 * the signal is sent to the postmaster again.
 *
 * SIGTERM requests a smart shutdown, which waits for all sessions to end.  A connection pool never
 * closes its sessions, so we wait only for writing transactions, and for at most one lease
 * duration.
 *
 * Runs in the quorum worker.  Implements rule T5; see also hazard H241.
 */
#include "postgres.h"

#include <signal.h>

#include "miscadmin.h"
#include "storage/proc.h"

#include "base/guc.h"
#include "base/shmem.h"
#include "commit/switchover_target_connectable.h"
#include "worker.h"

/*
 * Return true if any backend connected to a database has a transaction ID.  Reads without a lock.
 */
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

/*
 * Return true if a shutdown signal is deferred and the handover may start.  That is the case once
 * the search for a successor has ended and, for a smart shutdown, writing transactions have ended
 * or timed out.
 */
bool
pgq_shutdown_handover_may_start(void)
{
	static uint64 since = 0;
	uint32		signo = pg_atomic_read_u32(&pgq_shared->deferred_stop_signal);

	if (signo == 0)
		return false;
	if (since == 0)
	{
		since = pgq_now_mono();
		ereport(LOG,
				(errmsg("quorum: this server received a shutdown request"),
				 errdetail("The shutdown is deferred while this server tries to hand over "
						   "leadership to another member.")));
	}
	if (!pgq_switchover_start_or_poll_target_probe())
		return false;
	return signo != SIGTERM || !has_writing_transactions() ||
		pgq_now_mono() - since > (uint64) pgq_lease_duration * 1000;
}

/*
 * Send the deferred shutdown signal to the postmaster again, and let it take effect this time.
 * Does nothing if there is no such signal or it has already been released.
 */
void
pgq_shutdown_resend_deferred_signal(void)
{
	uint32		signo = pg_atomic_read_u32(&pgq_shared->deferred_stop_signal);

	if (signo == 0 || pg_atomic_exchange_u32(&pgq_shared->stop_released, 1) != 0)
		return;
	if (kill(PostmasterPid, (int) signo) != 0)
		ereport(LOG, (errmsg("could not send a signal to the postmaster: %m")));
}
