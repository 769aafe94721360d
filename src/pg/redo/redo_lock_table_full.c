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
 * Replay's own locks can fill the table too.  No query may run while replay lacks a lock, so the
 * standby then suspends queries until the transactions that are concerned have ended.
 *
 * Runs in the startup process, except for pgq_redo_locks_check_query().
 */
#include "postgres.h"

#include "access/transam.h"
#include "access/twophase.h"
#include "access/xlog.h"
#include "access/xlogutils.h"
#include "catalog/pg_class_d.h"
#include "catalog/pg_database_d.h"
#include "commands/dbcommands_xlog.h"
#include "miscadmin.h"
#include "nodes/parsenodes.h"
#include "postmaster/startup.h"
#include "storage/lock.h"
#include "storage/standby.h"
#include "utils/hsearch.h"

#include "base/compat.h"
#include "base/session_with_most_locks.h"
#include "base/shmem.h"
#include "net/clock.h"
#include "redo.h"

#define POLL_US					10000
#define TERMINATE_TIMEOUT_US	UINT64CONST(10000000)	/* total wait for sessions to exit */

/* The set of XIDs that lack a lock, or NULL unless queries are suspended. */
static HTAB *unlocked_xids = NULL;
static TransactionId awaited_xid;	/* one of them; the set is searched when it has ended */

static bool
has_ended(TransactionId xid)
{
	return TransactionIdDidCommit(xid) || TransactionIdDidAbort(xid);
}

/*
 * Acquire a session-level AccessExclusiveLock.  While the lock table is full, terminate the session
 * with the most locks.  Returns false if no such session is left, or after TERMINATE_TIMEOUT_US.
 * Conflicts with queries are resolved as for any lock of the startup process.
 */
static bool
acquire_evicting_sessions(const LOCKTAG *tag)
{
	uint64		give_up_at = 0;

	Assert(InRecovery);
	while (pgq_lock_acquire_unless_full(tag, AccessExclusiveLock) == LOCKACQUIRE_NOT_AVAIL)
	{
		uint64		now = pgq_now_mono();
		PgqLockHolders holders = pgq_count_locks_by_holder();

		if (give_up_at == 0)
			give_up_at = now + TERMINATE_TIMEOUT_US;

		/* If the culprit released its locks just before we counted, top_pid is innocent. */
		if (pgq_lock_acquire_unless_full(tag, AccessExclusiveLock) != LOCKACQUIRE_NOT_AVAIL)
			return true;
		if (holders.top_pid == 0 || now >= give_up_at)
			return false;
		pgq_lock_holders_terminate_top(&holders);
		pg_usleep(POLL_US);
		ProcessStartupProcInterrupts();
	}
	return true;
}

/* Like acquire_evicting_sessions(), but terminate no session once queries are suspended anyway. */
static bool
acquire_for_relation(const LOCKTAG *tag)
{
	return unlocked_xids != NULL ?
		pgq_lock_acquire_unless_full(tag, AccessExclusiveLock) != LOCKACQUIRE_NOT_AVAIL :
		acquire_evicting_sessions(tag);
}

/*
 * Wait for the transactions that are open on this standby, and cancel them after
 * max_standby_streaming_delay.  Only the conflict of a dropped tablespace applies to all of them.
 */
static void
end_open_transactions(void)
{
	ResolveRecoveryConflictWithTablespace(InvalidOid);
}

/* Keep queries suspended until this transaction has ended. */
static void
suspend_queries(TransactionId xid)
{
	HASHCTL		sizes = {.keysize = sizeof(TransactionId), .entrysize = sizeof(TransactionId)};
	bool		is_first = unlocked_xids == NULL;

	if (is_first)
		unlocked_xids = hash_create("XIDs that lack a lock", 16, &sizes, HASH_ELEM | HASH_BLOBS);
	(void) hash_search(unlocked_xids, &xid, HASH_ENTER, NULL);
	if (!is_first)
		return;
	awaited_xid = xid;
	(void) pg_atomic_exchange_u32(&pgq_shared->queries_suspended, 1);
	ereport(WARNING,
			(errmsg("quorum: this standby suspends queries because the lock table is full"),
			 errdetail("Transactions on the leader hold more locks than fit into the lock table of "
					   "this standby. Queries fail until these transactions end, and new sessions "
					   "may fail."),
			 errhint("Increase max_locks_per_transaction on this member.")));
	end_open_transactions();
}

/*
 * Admit queries again if all transactions that lack a lock have ended, or precede oldest_running,
 * which may be invalid.  Called after the redo of each RM_XACT_ID record.  A transaction that began
 * earlier may have opened a table that has been replaced since, so it must end first.
 */
void
pgq_redo_locks_resume_queries(TransactionId oldest_running)
{
	HASH_SEQ_STATUS scan;
	const TransactionId *xid;

	if (unlocked_xids == NULL || (!TransactionIdIsValid(oldest_running) && !has_ended(awaited_xid)))
		return;
	hash_seq_init(&scan, unlocked_xids);
	while ((xid = hash_seq_search(&scan)) != NULL)
	{
		if (TransactionIdPrecedes(*xid, oldest_running) || has_ended(*xid))
			(void) hash_search(unlocked_xids, xid, HASH_REMOVE, NULL);
		else
			awaited_xid = *xid;
	}
	if (hash_get_num_entries(unlocked_xids) > 0)
		return;
	end_open_transactions();
	hash_destroy(unlocked_xids);
	unlocked_xids = NULL;
	pg_atomic_write_u32(&pgq_shared->queries_suspended, 0);
	ereport(LOG, (errmsg("quorum: this standby accepts queries again")));
}

/* Return true if the range table has a relation that is neither a system catalog nor a view. */
bool
pgq_redo_reads_user_table(List *range_table)
{
	foreach_ptr(const RangeTblEntry, entry, range_table)
	{
		if (entry->rtekind == RTE_RELATION && entry->relid >= FirstNormalObjectId &&
			entry->relkind != RELKIND_VIEW)
			return true;
	}
	return false;
}

/*
 * Raise an error if queries are suspended and this one reads a table.  Called in a backend before
 * a query or COPY.  The catalogs, and with them the monitoring views, remain readable.
 */
void
pgq_redo_locks_check_query(List *range_table)
{
	if (pg_atomic_read_u32(&pgq_shared->queries_suspended) != 0 && RecoveryInProgress() &&
		pgq_redo_reads_user_table(range_table))
		ereport(ERROR,
				(errcode(ERRCODE_LOCK_NOT_AVAILABLE),
				 errmsg("cannot read tables while WAL replay lacks a lock"),
				 errdetail("Transactions on the leader hold more locks than fit into the lock "
						   "table of this standby."),
				 errhint("Retry when these transactions have ended, or use another member.")));
}

/*
 * Acquire one lock of an XLOG_STANDBY_LOCK record, like StandbyAcquireAccessExclusiveLock(), or
 * suspend queries if no entry becomes free.  A spare lock is held meanwhile, so that
 * an entry remains for DROP DATABASE.
 */
void
pgq_redo_locks_acquire_relation(const xl_standby_lock *lock)
{
	LOCKTAG		tag;
	LOCKTAG		spare;
	bool		has_spare;

	Assert(InRecovery);
	/* StandbyAcquireAccessExclusiveLock() ignores these, so they must cause no conflict. */
	if (!TransactionIdIsValid(lock->xid) || has_ended(lock->xid))
		return;
	SET_LOCKTAG_RELATION(tag, lock->dbOid, lock->relOid);
	SET_LOCKTAG_OBJECT(spare, InvalidOid, DatabaseRelationId, InvalidOid, 0);
	has_spare = acquire_for_relation(&spare);
	if (has_spare && acquire_for_relation(&tag))
	{
		StandbyAcquireAccessExclusiveLock(lock->xid, lock->dbOid, lock->relOid);
		(void) LockRelease(&tag, AccessExclusiveLock, true);
	}
	else
		suspend_queries(lock->xid);
	if (has_spare)
		(void) LockRelease(&spare, AccessExclusiveLock, true);
}

/*
 * Replay an RM_STANDBY_ID record if it is an XLOG_STANDBY_LOCK record and this server is a member,
 * and return true.  Otherwise return false; the caller must then call PostgreSQL's redo function.
 */
bool
pgq_redo_locks_replay(XLogReaderState *record)
{
	const xl_standby_locks *locks = (const xl_standby_locks *) XLogRecGetData(record);
	const xl_running_xacts *running = (const xl_running_xacts *) XLogRecGetData(record);
	uint8		info = XLogRecGetInfo(record) & ~XLR_INFO_MASK;

	/* The transactions that a crash or a failover has ended have no abort record. */
	if (info == XLOG_RUNNING_XACTS)
		pgq_redo_locks_resume_queries(running->oldestRunningXid);
	if (info != XLOG_STANDBY_LOCK || standbyState == STANDBY_DISABLED || !pgq_is_member())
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
	if ((XLogRecGetInfo(record) & ~XLR_INFO_MASK) != XLOG_DBASE_DROP || !InHotStandby ||
		!pgq_is_member())
		return false;
	SET_LOCKTAG_OBJECT(*tag, InvalidOid, DatabaseRelationId,
					   ((const xl_dbase_drop_rec *) XLogRecGetData(record))->db_id, 0);

	/*
	 * Replay has left an entry free, so only sessions can be in the way.  Giving up would shut the
	 * server down, and PostgreSQL's redo function also waits for sessions without a limit.
	 */
	while (!acquire_evicting_sessions(tag))
	{
		pg_usleep(POLL_US);
		ProcessStartupProcInterrupts();
	}
	return true;
}

/* Release the lock that pgq_redo_locks_acquire_for_dropdb() has acquired. */
void
pgq_redo_locks_release_for_dropdb(const LOCKTAG *tag)
{
	(void) LockRelease(tag, AccessExclusiveLock, true);
}

/*
 * Return true if "needed" more locks certainly fit.  Beyond its nominal size, the table takes spare
 * shared memory and never returns it.  A large test could use that up for the wrong kind of entry.
 */
static bool
has_room_for(int needed, const PgqLockHolders *holders)
{
	int			nominal = max_locks_per_xact * (MaxBackends + max_prepared_xacts);

	return needed <= nominal / 2 ? pgq_lock_table_has_room(needed) :
		holders->total + needed <= nominal;
}

/*
 * Make room for the locks of the prepared transactions.  Called at promotion, which acquires them
 * and shuts the server down if they do not fit.
 *
 * Sessions that hoard locks are terminated first, for up to TERMINATE_TIMEOUT_US.  The rest belongs
 * to queries and to replay, whose copies PostgreSQL releases only after it has acquired the same
 * locks again.  We release them first, so no query may run until the end of recovery.
 */
void
pgq_redo_locks_make_room_at_promotion(void)
{
	uint64		give_up_at = pgq_now_mono() + TERMINATE_TIMEOUT_US;
	int			needed = pgq_redo_prepared_max_locks();

	Assert(AmStartupProcess());
	if (needed == 0 || !InHotStandby)
		return;
	while (pgq_now_mono() < give_up_at)
	{
		PgqLockHolders holders = pgq_count_locks_by_holder();

		if (has_room_for(needed, &holders))
			return;
		if (holders.top_count <= max_locks_per_xact)
			break;
		pgq_lock_holders_terminate_top(&holders);
		pg_usleep(POLL_US);
	}
	ereport(LOG,
			(errmsg("quorum: canceling all queries to make room for the locks of prepared transactions"),
			 errdetail("The prepared transactions hold up to %d locks, which the promotion must acquire.", needed)));
	(void) pg_atomic_exchange_u32(&pgq_shared->queries_suspended, 1);
	max_standby_streaming_delay = max_standby_archive_delay = 0;	/* only in this process */
	end_open_transactions();
	StandbyReleaseAllLocks();
}
