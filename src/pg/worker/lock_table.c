/*
 * lock_table.c
 *	  Log which process holds the most locks when the lock table is full.
 *
 * A full lock table makes every new session fail.  Any role can fill it and keep it full, because
 * session-level advisory locks outlive transactions.  A new leader would have the same clients, so
 * this is no reason for a failover (see health_probe.c).
 *
 * Counting a million locks takes time, and the quorum worker must not block, so a separate
 * background worker does it.
 */
#include "postgres.h"

#include "access/twophase.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "storage/lock.h"
#include "storage/procarray.h"

#include "base/background_worker.h"
#include "worker.h"

#define REPORT_INTERVAL_US	UINT64CONST(600000000)

#define MAX_LOCKS_HINT		"A higher max_locks_per_transaction makes room for more locks."

/*
 * Start a background worker that logs the largest lock holder, at most once per REPORT_INTERVAL_US.
 * Called in the quorum worker.
 */
void
pgq_lock_table_request_report(void)
{
	static BackgroundWorkerHandle *handle = NULL;
	static uint64 reported_at = 0;
	PgqBgworkerSpec spec = {"pg_quorum locks", "pgq_lock_table_main", BgWorkerStart_ConsistentState, false, 0};

	if ((reported_at == 0 || pgq_now_mono() >= reported_at + REPORT_INTERVAL_US) &&
		!pgq_bgworker_is_running(&handle) && pgq_bgworker_start(&spec, &handle))
		reported_at = pgq_now_mono();
}

static int
compare_locks_by_pid(const void *one, const void *other)
{
	int			a = ((const LockInstanceData *) one)->pid;
	int			b = ((const LockInstanceData *) other)->pid;

	return (a > b) - (a < b);
}

/*
 * Log a WARNING about the process that holds the most locks.  PID 0 stands for prepared
 * transactions.  We suggest terminating the process only if it is a backend, and not the startup
 * process, for example.
 */
static void
log_top_lock_holder(int pid, int held, int total)
{
	const char *full = "quorum: no new session gets in, as the table of locks is full";

	if (pid == 0)
		ereport(WARNING,
				(errmsg("%s", full),
				 errdetail("Prepared transactions hold %d of %d locks.", held, total),
				 errhint("A session that is there finds them in pg_prepared_xacts, and ends them with ROLLBACK PREPARED. " MAX_LOCKS_HINT)));
	else if (BackendPidGetProc(pid) == NULL)
		ereport(WARNING,
				(errmsg("%s", full),
				 errdetail("Process %d, which is no session, holds %d of %d locks.", pid, held, total),
				 errhint(MAX_LOCKS_HINT)));
	else
		ereport(WARNING,
				(errmsg("%s", full),
				 errdetail("Process %d holds %d of %d locks.", pid, held, total),
				 errhint("To end its session type \"kill %d\" on this host. " MAX_LOCKS_HINT, pid)));
}

/*
 * Main function of the background worker: find the process that holds the most locks, log it, and
 * exit.
 */
void
pgq_lock_table_main(Datum arg)
{
	LockData   *lock_data;
	int			top_pid = 0;
	int			top_count = 0;

	(void) arg;
	BackgroundWorkerUnblockSignals();
	lock_data = GetLockStatusData();

	/* If the table is less than half full, the culprit has gone.  Do not blame another process. */
	if (lock_data->nelements < max_locks_per_xact * (MaxBackends + max_prepared_xacts) / 2)
		proc_exit(0);
	qsort(lock_data->locks, (size_t) lock_data->nelements, sizeof(lock_data->locks[0]),
		  compare_locks_by_pid);
	for (int i = 0, count = 0; i < lock_data->nelements; i++)
	{
		count = i > 0 && lock_data->locks[i].pid == lock_data->locks[i - 1].pid ? count + 1 : 1;
		if (count > top_count)
		{
			top_count = count;
			top_pid = lock_data->locks[i].pid;
		}
	}
	log_top_lock_holder(top_pid, top_count, lock_data->nelements);
	proc_exit(0);
}
