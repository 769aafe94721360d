/*
 * lock_table.c
 *	  Names who holds most locks, when the table of locks is full and no new session gets in.
 *
 * Every role can fill it, and keep it full: advisory locks of a session outlive its transactions.
 * Another leader would have the same clients, so this is no reason to give up (health_probe.c).
 *
 * A million locks take some time to count, so that a background process does it: the worker answers
 * for the lease.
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

void
pgq_lock_table_request_report(void)
{
	static BackgroundWorkerHandle *handle = NULL;
	static uint64 reported_at = 0;
	PgqBgworkerSpec		spec = {"pg_quorum locks", "pgq_lock_table_main", BgWorkerStart_ConsistentState, false, 0};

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

/* Prepared transactions have no process, and replay has one that nobody may end. */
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

void
pgq_lock_table_main(Datum arg)
{
	LockData   *lock_data;
	int			top_pid = 0;
	int			top_count = 0;

	(void) arg;
	BackgroundWorkerUnblockSignals();
	lock_data = GetLockStatusData();

	/* Whoever filled it may have ended by now: the one with most of the rest did not. */
	if (lock_data->nelements < max_locks_per_xact * (MaxBackends + max_prepared_xacts) / 2)
		proc_exit(0);
	qsort(lock_data->locks, (size_t) lock_data->nelements, sizeof(lock_data->locks[0]), compare_locks_by_pid);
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
