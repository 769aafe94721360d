/*
 * redo_lock_table_full.c
 *	  Keep WAL replay running when the lock table is full.
 *
 * A hot standby acquires the leader's AccessExclusiveLocks.  If the lock table has no free entry,
 * PostgreSQL's startup process exits and the server shuts down.  Any role could stop all standbys
 * in this way, and with them all commits (rule O8).
 *
 * We therefore acquire each lock before PostgreSQL's redo function does, in a way that reports a
 * full table without an error, and terminate sessions until the lock fits.  The redo function then
 * finds the lock already held and needs no shared memory.  Catching its error and retrying would
 * not work, because it records the lock as held before it acquires it.
 *
 * Runs in the startup process.
 */
#include "postgres.h"

#include "access/transam.h"
#include "access/twophase.h"
#include "access/xlogutils.h"
#include "catalog/pg_database_d.h"
#include "commands/dbcommands_xlog.h"
#include "postmaster/startup.h"
#include "storage/lock.h"
#include "storage/standby.h"

#include "base/compat.h"
#include "base/session_with_most_locks.h"
#include "net/clock.h"
#include "redo.h"

#define POLL_US					10000
#define TERMINATE_TIMEOUT_US	UINT64CONST(10000000)	/* total wait for sessions to exit */
#define RECOUNT_INTERVAL_US		UINT64CONST(1000000)	/* after a failure, fail fast for this
														 * long */
#define WARNING_INTERVAL_US		UINT64CONST(60000000)

/*
 * Acquire a session-level AccessExclusiveLock.  While the lock table is full, terminate the session
 * with the most locks.  Returns false if no such session is left, or after TERMINATE_TIMEOUT_US.
 * Conflicts with queries are resolved as for any lock of the startup process.
 */
static bool
acquire_evicting_sessions(const LOCKTAG *tag)
{
	static uint64 recount_at = 0;
	uint64		give_up_at = 0;

	while (pgq_lock_acquire_unless_full(tag, AccessExclusiveLock) == LOCKACQUIRE_NOT_AVAIL)
	{
		uint64		now = pgq_now_mono();
		PgqLockHolders holders;

		if (now < recount_at)
			return false;
		if (give_up_at == 0)
			give_up_at = now + TERMINATE_TIMEOUT_US;
		holders = pgq_count_locks_by_holder();

		/* If the culprit released its locks just before we counted, top_pid is innocent. */
		if (pgq_lock_acquire_unless_full(tag, AccessExclusiveLock) != LOCKACQUIRE_NOT_AVAIL)
			return true;
		if (holders.top_pid == 0 || now >= give_up_at)
		{
			recount_at = now + RECOUNT_INTERVAL_US;
			return false;
		}
		pgq_lock_holders_terminate_top(&holders);
		pg_usleep(POLL_US);
		ProcessStartupProcInterrupts();
	}
	return true;
}

static void
warn_about_skipped_lock(void)
{
	static uint64 warn_at = 0;
	uint64		now = pgq_now_mono();

	if (now < warn_at)
		return;
	warn_at = now + WARNING_INTERVAL_US;
	ereport(WARNING,
			(errmsg("quorum: replay continues without some locks because the lock table is full"),
			 errdetail("Transactions on the leader hold more locks than fit into the lock table of "
					   "this standby. Until they end, new sessions and queries may fail on this "
					   "standby."),
			 errhint("Increase max_locks_per_transaction on this member.")));
}

/*
 * Acquire one lock of an XLOG_STANDBY_LOCK record, like StandbyAcquireAccessExclusiveLock().
 *
 * If replay's own locks fill the table, we skip the lock.  It only keeps queries away from a
 * relation that the leader is changing, and every session that had a transaction open has just been
 * terminated.  Failing instead would stop this standby at the same record after every restart.
 */
void
pgq_redo_locks_acquire_relation(const xl_standby_lock *lock)
{
	LOCKTAG		tag;

	/* StandbyAcquireAccessExclusiveLock() ignores these, so they must cause no conflict. */
	if (!TransactionIdIsValid(lock->xid) || TransactionIdDidCommit(lock->xid) ||
		TransactionIdDidAbort(lock->xid))
		return;
	SET_LOCKTAG_RELATION(tag, lock->dbOid, lock->relOid);
	if (!acquire_evicting_sessions(&tag))
	{
		warn_about_skipped_lock();
		return;
	}
	StandbyAcquireAccessExclusiveLock(lock->xid, lock->dbOid, lock->relOid);
	(void) LockRelease(&tag, AccessExclusiveLock, true);
}

/*
 * Replay an RM_STANDBY_ID record if it is an XLOG_STANDBY_LOCK record, and return true.  Otherwise
 * return false; the caller must then call PostgreSQL's redo function.
 */
bool
pgq_redo_locks_replay(XLogReaderState *record)
{
	const xl_standby_locks *locks = (const xl_standby_locks *) XLogRecGetData(record);

	if ((XLogRecGetInfo(record) & ~XLR_INFO_MASK) != XLOG_STANDBY_LOCK ||
		standbyState == STANDBY_DISABLED)
		return false;
	for (int i = 0; i < locks->nlocks; i++)
		pgq_redo_locks_acquire_relation(&locks->locks[i]);
	return true;
}

/*
 * If this RM_DBASE_ID record drops a database, acquire the lock that its redo function needs.
 * Returns true if the lock was acquired; the caller must then release *tag with
 * pgq_redo_locks_release_for_dropdb() after the record is replayed.
 */
bool
pgq_redo_locks_acquire_for_dropdb(XLogReaderState *record, LOCKTAG *tag)
{
	if ((XLogRecGetInfo(record) & ~XLR_INFO_MASK) != XLOG_DBASE_DROP || !InHotStandby)
		return false;
	SET_LOCKTAG_OBJECT(*tag, InvalidOid, DatabaseRelationId,
					   ((const xl_dbase_drop_rec *) XLogRecGetData(record))->db_id, 0);
	return acquire_evicting_sessions(tag);
}

/* Release the lock that pgq_redo_locks_acquire_for_dropdb() has acquired. */
void
pgq_redo_locks_release_for_dropdb(const LOCKTAG *tag)
{
	(void) LockRelease(tag, AccessExclusiveLock, true);
}

/*
 * Terminate sessions that hoard locks, and wait up to TERMINATE_TIMEOUT_US for them to exit.
 * Called at promotion, which acquires all locks of the prepared transactions and fails if they do
 * not fit.
 */
void
pgq_redo_kill_lock_hoarders_at_promotion(void)
{
	uint64		give_up_at = pgq_now_mono() + TERMINATE_TIMEOUT_US;

	while (max_prepared_xacts > 0 && pgq_now_mono() < give_up_at)
	{
		PgqLockHolders holders = pgq_count_locks_by_holder();

		if (!pgq_lock_holders_has_hoarder(&holders))
			break;
		pgq_lock_holders_terminate_top(&holders);
		pg_usleep(POLL_US);
	}
}
