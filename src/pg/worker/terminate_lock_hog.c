/*
 * terminate_lock_hog.c
 *	  Terminate the session that fills the lock table when new sessions fail because of it.
 *
 * A new leader would have the same clients, so a full lock table is no reason for a failover (see
 * health_probe.c).  Replay has its own protection, in redo_lock_table_full.c.  Implements rule O8.
 *
 * Counting a million locks takes time, and the quorum worker must not block, so a separate
 * background worker does it.
 */
#include "postgres.h"

#include "storage/ipc.h"

#include "base/background_worker.h"
#include "base/session_with_most_locks.h"
#include "worker.h"

#define START_INTERVAL_US	UINT64CONST(5000000)
#define LOGIN_ENTRIES		32	/* more entries than a login needs */

/*
 * Start the background worker, at most once per START_INTERVAL_US.  Called in the quorum worker
 * when a session has failed because the lock table is full.
 */
void
pgq_lock_hog_launch_terminator(void)
{
	static BackgroundWorkerHandle *handle = NULL;
	static uint64 started_at = 0;
	PgqBgworkerSpec spec = {"pg_quorum locks", "pgq_lock_table_main", BgWorkerStart_ConsistentState, false, 0};

	if ((started_at == 0 || pgq_now_mono() >= started_at + START_INTERVAL_US) &&
		!pgq_bgworker_is_running(&handle) && pgq_bgworker_start(&spec, &handle))
		started_at = pgq_now_mono();
}

/*
 * Main function of the background worker: terminate one session that hoards locks, if the table is
 * still full.  Prepared transactions cannot be terminated, so they are only logged.
 */
void
pgq_lock_table_main(Datum arg)
{
	PgqLockHolders holders;

	BackgroundWorkerUnblockSignals();
	holders = pgq_count_locks_by_holder();
	if (holders.prepared > Max(holders.total / 2, max_locks_per_xact))
		ereport(WARNING,
				(errmsg("quorum: new sessions fail because the lock table is full"),
				 errdetail("Prepared transactions hold %d of %d locks.", holders.prepared, holders.total),
				 errhint("In an existing session, find the prepared transactions in "
						 "pg_prepared_xacts and end them with ROLLBACK PREPARED. A higher "
						 "max_locks_per_transaction allows more locks.")));
	if (pgq_lock_holders_has_hoarder(&holders, LOGIN_ENTRIES))
		pgq_lock_holders_terminate_top(&holders);
	proc_exit(0);
}
