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

#define TELL_AGAIN_US	UINT64CONST(600000000)

#define MORE_ROOM		"A higher max_locks_per_transaction makes room for more locks."

void
pgq_lock_table_tell(void)
{
	static BackgroundWorkerHandle *process = NULL;
	static uint64 told_at = 0;
	PgqBgworkerSpec		job = {"pg_quorum locks", "pgq_lock_table_main", BgWorkerStart_ConsistentState, false, 0};

	if ((told_at == 0 || pgq_now_mono() >= told_at + TELL_AGAIN_US) &&
		!pgq_bgworker_is_running(&process) && pgq_bgworker_start(&job, &process))
		told_at = pgq_now_mono();
}

static int
by_process(const void *one, const void *other)
{
	int			a = ((const LockInstanceData *) one)->pid;
	int			b = ((const LockInstanceData *) other)->pid;

	return (a > b) - (a < b);
}

/* Prepared transactions have no process, and replay has one that nobody may end. */
static void
tell(int process, int most, int all)
{
	const char *full = "quorum: no new session gets in, as the table of locks is full";

	if (process == 0)
		ereport(WARNING,
				(errmsg("%s", full),
				 errdetail("Prepared transactions hold %d of %d locks.", most, all),
				 errhint("A session that is there finds them in pg_prepared_xacts, and ends them with ROLLBACK PREPARED. " MORE_ROOM)));
	else if (BackendPidGetProc(process) == NULL)
		ereport(WARNING,
				(errmsg("%s", full),
				 errdetail("Process %d, which is no session, holds %d of %d locks.", process, most, all),
				 errhint(MORE_ROOM)));
	else
		ereport(WARNING,
				(errmsg("%s", full),
				 errdetail("Process %d holds %d of %d locks.", process, most, all),
				 errhint("To end its session type \"kill %d\" on this host. " MORE_ROOM, process)));
}

void
pgq_lock_table_main(Datum arg)
{
	LockData   *all;
	int			process = 0;
	int			most = 0;

	(void) arg;
	BackgroundWorkerUnblockSignals();
	all = GetLockStatusData();

	/* Whoever filled it may have ended by now: the one with most of the rest did not. */
	if (all->nelements < max_locks_per_xact * (MaxBackends + max_prepared_xacts) / 2)
		proc_exit(0);
	qsort(all->locks, (size_t) all->nelements, sizeof(all->locks[0]), by_process);
	for (int i = 0, count = 0; i < all->nelements; i++)
	{
		count = i > 0 && all->locks[i].pid == all->locks[i - 1].pid ? count + 1 : 1;
		if (count > most)
		{
			most = count;
			process = all->locks[i].pid;
		}
	}
	tell(process, most, all->nelements);
	proc_exit(0);
}
