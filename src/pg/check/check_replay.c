/*
 * check_replay.c
 *	  Checks of quorum.check() for a standby whose replay is paused or blocked by a session.
 *
 * pg_blocking_pids() does not know the startup process, so we read the lock table ourselves.
 * PostgreSQL does not publish which sessions cause the other recovery conflicts.  For those, we can
 * only name the likely ones.  Runs in the calling backend.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/lock.h"

#include "base/compat.h"
#include "check.h"
#include "sql/sql.h"

#define SESSIONS_MAX	10		/* name no more sessions than this */

/* Return the PID of the startup process, or 0 if there is none. */
static int
find_startup_pid(void)
{
	for (int i = 1; i <= pgstat_fetch_stat_numbackends(); i++)
		if (pgq_backend_status(i)->backendStatus.st_backendType == B_STARTUP)
			return pgq_backend_status(i)->backendStatus.st_procpid;
	return 0;
}

/* Return the PIDs of the sessions that hold the lock for which the startup process waits. */
static List *
find_lock_holders(void)
{
	int			startup_pid = find_startup_pid();
	const LockData *data = GetLockStatusData();
	const LOCKTAG *awaited = NULL;
	List	   *pids = NIL;

	for (int i = 0; i < data->nelements; i++)
		if (data->locks[i].pid == startup_pid && data->locks[i].waitLockMode != NoLock)
			awaited = &data->locks[i].locktag;
	for (int i = 0; i < data->nelements && awaited != NULL; i++)
	{
		const LockInstanceData *lock = &data->locks[i];

		if (lock->holdMask != 0 && lock->waitLockMode == NoLock &&
			memcmp(&lock->locktag, awaited, sizeof(LOCKTAG)) == 0)
			pids = list_append_unique_int(pids, lock->leaderPid);
	}
	return pids;
}

static bool
has_snapshot(const LocalPgBackendStatus *backend)
{
	return backend->backendStatus.st_backendType == B_BACKEND &&
		backend->backendStatus.st_procpid != MyProcPid &&
		TransactionIdIsValid(backend->backend_xmin);
}

/* Return the PIDs of the other sessions that have the oldest snapshot of their database. */
static List *
find_oldest_snapshots(void)
{
	int			count = pgstat_fetch_stat_numbackends();
	List	   *pids = NIL;

	for (int i = 1; i <= count && list_length(pids) < SESSIONS_MAX; i++)
	{
		const LocalPgBackendStatus *one = pgq_backend_status(i);
		bool		is_oldest = has_snapshot(one);

		for (int j = 1; j <= count && is_oldest; j++)
		{
			const LocalPgBackendStatus *other = pgq_backend_status(j);

			/* While replay is blocked, all new snapshots have the same xmin. */
			if (has_snapshot(other) &&
				other->backendStatus.st_databaseid == one->backendStatus.st_databaseid)
				is_oldest = other->backend_xmin != one->backend_xmin ?
					TransactionIdPrecedes(one->backend_xmin, other->backend_xmin) :
					one->backendStatus.st_xact_start_timestamp <=
					other->backendStatus.st_xact_start_timestamp;
		}
		if (is_oldest)
			pids = lappend_int(pids, one->backendStatus.st_procpid);
	}
	return pids;
}

static void
report_blocked_replay(PgqReportFinding report)
{
	List	   *pids;
	bool		is_certain;

	pgstat_clear_backend_activity_snapshot();
	pids = find_lock_holders();
	is_certain = pids != NIL;
	if (!is_certain)
		pids = find_oldest_snapshots();
	if (pids == NIL)
		report("warning", NULL, "See the wait event of the startup process in pg_stat_activity.",
			   "WAL replay on this member is blocked by a session");
	for (int i = 0; i < Min(list_length(pids), SESSIONS_MAX); i++)
		report("warning", is_certain ? "The session holds a lock that replay needs." :
			   "Replay waits for a recovery conflict, and the session has the oldest snapshot in its database.",
			   psprintf("End that transaction, or lower max_standby_streaming_delay. To end the session, "
						"run on this member: SELECT pg_terminate_backend(%d)", list_nth_int(pids, i)),
			   is_certain ? "WAL replay on this member is blocked by process %d" :
			   "WAL replay on this member is probably blocked by process %d", list_nth_int(pids, i));
}

/* Report, under the topic "replay", if the replay of this standby is paused or blocked. */
void
pgq_check_replay(PgqReportFinding report, const QuorumView *view)
{
	if (RecoveryInProgress() && GetRecoveryPauseState() != RECOVERY_NOT_PAUSED)
		report("warning", "This member falls behind until replay is resumed. The pause ends automatically if the cluster needs this member.",
			   "Run on this member: SELECT pg_wal_replay_resume()",
			   "WAL replay is paused on this member");
	else if (pgq_lag_of_self(view).cause == QUORUM_LAG_BLOCKED)
		report_blocked_replay(report);
}
