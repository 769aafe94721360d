/*
 * defer_exclusive_locks.c
 *	  Defer AccessExclusiveLocks on a delayed standby until their transaction commits.
 *
 * A standby normally acquires the lock of a DROP or TRUNCATE when it replays the lock record.  On a
 * delayed standby the commit is replayed hours later, and the table would be unreadable in the
 * meantime, which defeats the purpose of the delay.  The lock protects the relation's files, and
 * those are removed only at commit.  The exception is VACUUM, which truncates a file before then,
 * so a truncation record also acquires the locks.
 *
 * The leader logs each lock when it is acquired, and logs all held locks again every 15 seconds.  A
 * bulk load may hold tens of thousands of locks for an hour while other transactions commit.  We
 * therefore use two hash tables, local to the startup process: one eliminates duplicates, and the
 * other finds the locks of a transaction.
 */
#include "postgres.h"

#include "access/transam.h"
#include "access/xact.h"
#include "catalog/storage_xlog.h"
#include "storage/standby.h"
#include "utils/hsearch.h"
#include "utils/memutils.h"

#include "delayed.h"
#include "redo/redo.h"

typedef struct DeferredLock
{
	xl_standby_lock lock;		/* hash key */
	struct DeferredLock *next;	/* next lock of the same transaction */
} DeferredLock;

typedef struct LockHolder
{
	TransactionId xid;			/* hash key */
	DeferredLock *locks;
} LockHolder;

static HTAB *locks = NULL;
static HTAB *holders = NULL;

static HTAB *
create_hash_table(const char *name, Size key, Size entry)
{
	HASHCTL		control = {.keysize = key,.entrysize = entry,.hcxt = TopMemoryContext};

	return hash_create(name, 64, &control, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
}

static void
defer_locks(const xl_standby_locks *taken)
{
	if (locks == NULL)
	{
		locks = create_hash_table("pg_quorum late locks", sizeof(xl_standby_lock), sizeof(DeferredLock));
		holders = create_hash_table("pg_quorum late holders", sizeof(TransactionId), sizeof(LockHolder));
	}
	for (int i = 0; i < taken->nlocks; i++)
	{
		bool		found;
		DeferredLock *lock = hash_search(locks, &taken->locks[i], HASH_ENTER, &found);
		LockHolder *holder;

		if (found)
			continue;
		holder = hash_search(holders, &taken->locks[i].xid, HASH_ENTER, &found);
		lock->next = found ? holder->locks : NULL;
		holder->locks = lock;
	}
}

/*
 * Remove the deferred locks of one transaction from the hash tables, acquiring each first if
 * "acquire" is true.
 */
static void
resolve_deferred_locks(TransactionId xid, bool acquire)
{
	LockHolder *holder = hash_search(holders, &xid, HASH_FIND, NULL);
	DeferredLock *next;

	for (DeferredLock *lock = holder != NULL ? holder->locks : NULL; lock != NULL; lock = next)
	{
		next = lock->next;
		if (acquire)
			pgq_redo_locks_acquire_relation(&lock->lock);
		(void) hash_search(locks, &lock->lock, HASH_REMOVE, NULL);
	}
	if (holder != NULL)
		(void) hash_search(holders, &xid, HASH_REMOVE, NULL);
}

/*
 * Acquire the deferred locks of a transaction and its subtransactions before its commit record, or
 * discard them before its abort record.
 */
static void
resolve_locks_at_xact_end(XLogReaderState *record)
{
	PgqXactRecord xact;

	if (!pgq_wal_parse_xact_record(record, &xact) || xact.operation == XLOG_XACT_PREPARE)
		return;
	for (int i = 0; i < xact.nsubxacts; i++)
		resolve_deferred_locks(xact.subxacts[i], xact.committed);
	resolve_deferred_locks(xact.xid, xact.committed);
}

/*
 * Discard the deferred locks of transactions older than the oldest running one.  Transactions that
 * were in progress when a leader crashed have no commit or abort record.
 */
static void
discard_locks_older_than(TransactionId oldest)
{
	HASH_SEQ_STATUS scan;
	const LockHolder *holder;

	hash_seq_init(&scan, holders);
	while ((holder = hash_seq_search(&scan)) != NULL)
	{
		if (TransactionIdPrecedes(holder->xid, oldest))
			resolve_deferred_locks(holder->xid, false);
	}
	ereport(DEBUG1,
			(errmsg_internal("quorum: %ld exclusive locks are deferred until their transactions end",
							 hash_get_num_entries(locks))));
}

/*
 * Postpone the AccessExclusiveLocks of a standby lock record until their transaction commits, so
 * that the tables stay readable on a delayed standby.  Returns true for such a record; the caller
 * must then skip its redo.
 *
 * For any other record, acquire or discard the postponed locks that it affects, and return false.
 * Called in the startup process before each record is replayed.
 */
bool
pgq_delayed_defer_or_apply_standby_locks(XLogReaderState *record)
{
	uint8		info = XLogRecGetInfo(record) & ~XLR_INFO_MASK;

	if (XLogRecGetRmid(record) == RM_STANDBY_ID && info == XLOG_STANDBY_LOCK)
	{
		defer_locks((xl_standby_locks *) XLogRecGetData(record));
		return true;
	}
	if (locks == NULL || hash_get_num_entries(locks) == 0)
		return false;
	if (XLogRecGetRmid(record) == RM_XACT_ID)
		resolve_locks_at_xact_end(record);
	else if (XLogRecGetRmid(record) == RM_SMGR_ID && info == XLOG_SMGR_TRUNCATE)
		resolve_deferred_locks(XLogRecGetXid(record), true);
	else if (XLogRecGetRmid(record) == RM_STANDBY_ID && info == XLOG_RUNNING_XACTS)
		discard_locks_older_than(((xl_running_xacts *) XLogRecGetData(record))->oldestRunningXid);
	return false;
}
