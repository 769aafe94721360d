/*
 * delayed_locks.c
 *	  On a late member the lock of a DROP or TRUNCATE is taken when its transaction commits.
 *
 * A standby takes such a lock when the leader did.  Here the commit comes hours later, and nobody
 * could read the table meanwhile, which is what a late member is for.  What the lock protects is
 * the files, which go with the commit; only VACUUM shortens a file before it.
 *
 * The leader writes each lock when it is taken, and all that are held every 15 seconds once more.
 * One load may hold tens of thousands of them for an hour, while others commit.  So each is noted
 * once, and a commit finds its own.
 */
#include "postgres.h"

#include "access/transam.h"
#include "access/xact.h"
#include "catalog/storage_xlog.h"
#include "storage/standby.h"
#include "utils/hsearch.h"
#include "utils/memutils.h"

#include "delayed.h"

typedef struct DeferredLock
{
	xl_standby_lock lock;		/* the key */
	struct DeferredLock *next;			/* of the same transaction */
} DeferredLock;

typedef struct LockHolder
{
	TransactionId xid;			/* the key */
	DeferredLock	   *locks;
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
		DeferredLock	   *lock = hash_search(locks, &taken->locks[i], HASH_ENTER, &found);
		LockHolder	   *holder;

		if (found)
			continue;
		holder = hash_search(holders, &taken->locks[i].xid, HASH_ENTER, &found);
		lock->next = found ? holder->locks : NULL;
		holder->locks = lock;
	}
}

/* Those of one transaction: taken, if it is about to commit, or forgotten. */
static void
resolve_deferred_locks(TransactionId xid, bool acquire)
{
	LockHolder	   *holder = hash_search(holders, &xid, HASH_FIND, NULL);
	DeferredLock	   *next;

	for (DeferredLock *lock = holder != NULL ? holder->locks : NULL; lock != NULL; lock = next)
	{
		next = lock->next;
		if (acquire)
			StandbyAcquireAccessExclusiveLock(xid, lock->lock.dbOid, lock->lock.relOid);
		(void) hash_search(locks, &lock->lock, HASH_REMOVE, NULL);
	}
	if (holder != NULL)
		(void) hash_search(holders, &xid, HASH_REMOVE, NULL);
}

static void
resolve_locks_at_xact_end(XLogReaderState *record)
{
	TransactionId xid;
	TransactionId *children;
	int			child_count;
	bool		committed;

	if (pgq_delayed_parse_xact_end(record, &xid, &committed) == 0)
		return;
	pgq_delayed_get_subxacts(record, committed, &child_count, &children);
	for (int i = 0; i < child_count; i++)
		resolve_deferred_locks(children[i], committed);
	resolve_deferred_locks(xid, committed);
}

/* A leader that crashed has ended no transaction. */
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
			(errmsg_internal("quorum: %ld locks wait for the end of their transactions",
							 hash_get_num_entries(locks))));
}

bool
pgq_delayed_defer_lock(XLogReaderState *record)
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
