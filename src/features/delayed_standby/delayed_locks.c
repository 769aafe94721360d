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

typedef struct Lock
{
	xl_standby_lock lock;		/* the key */
	struct Lock *next;			/* of the same transaction */
} Lock;

typedef struct Holder
{
	TransactionId xid;			/* the key */
	Lock	   *locks;
} Holder;

static HTAB *locks = NULL;
static HTAB *holders = NULL;

static HTAB *
make_table(const char *name, Size key, Size entry)
{
	HASHCTL		how = {.keysize = key,.entrysize = entry,.hcxt = TopMemoryContext};

	return hash_create(name, 64, &how, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
}

static void
postpone(const xl_standby_locks *taken)
{
	if (locks == NULL)
	{
		locks = make_table("pg_quorum late locks", sizeof(xl_standby_lock), sizeof(Lock));
		holders = make_table("pg_quorum late holders", sizeof(TransactionId), sizeof(Holder));
	}
	for (int i = 0; i < taken->nlocks; i++)
	{
		bool		known;
		Lock	   *lock = hash_search(locks, &taken->locks[i], HASH_ENTER, &known);
		Holder	   *holder;

		if (known)
			continue;
		holder = hash_search(holders, &taken->locks[i].xid, HASH_ENTER, &known);
		lock->next = known ? holder->locks : NULL;
		holder->locks = lock;
	}
}

/* Those of one transaction: taken, if it is about to commit, or forgotten. */
static void
settle(TransactionId xid, bool take)
{
	Holder	   *holder = hash_search(holders, &xid, HASH_FIND, NULL);
	Lock	   *next;

	for (Lock *lock = holder != NULL ? holder->locks : NULL; lock != NULL; lock = next)
	{
		next = lock->next;
		if (take)
			StandbyAcquireAccessExclusiveLock(xid, lock->lock.dbOid, lock->lock.relOid);
		(void) hash_search(locks, &lock->lock, HASH_REMOVE, NULL);
	}
	if (holder != NULL)
		(void) hash_search(holders, &xid, HASH_REMOVE, NULL);
}

static void
settle_transaction(XLogReaderState *record)
{
	TransactionId xid;
	TransactionId *children;
	int			child_count;
	bool		committed;

	if (pgq_late_end_of(record, &xid, &committed) == 0)
		return;
	pgq_late_children(record, committed, &child_count, &children);
	for (int i = 0; i < child_count; i++)
		settle(children[i], committed);
	settle(xid, committed);
}

/* A leader that crashed has ended no transaction. */
static void
forget_before(TransactionId oldest)
{
	HASH_SEQ_STATUS scan;
	const Holder *holder;

	hash_seq_init(&scan, holders);
	while ((holder = hash_seq_search(&scan)) != NULL)
	{
		if (TransactionIdPrecedes(holder->xid, oldest))
			settle(holder->xid, false);
	}
	ereport(DEBUG1,
			(errmsg_internal("quorum: %ld locks wait for the end of their transactions",
							 hash_get_num_entries(locks))));
}

bool
pgq_late_postpones(XLogReaderState *record)
{
	uint8		what = XLogRecGetInfo(record) & ~XLR_INFO_MASK;

	if (XLogRecGetRmid(record) == RM_STANDBY_ID && what == XLOG_STANDBY_LOCK)
	{
		postpone((xl_standby_locks *) XLogRecGetData(record));
		return true;
	}
	if (locks == NULL || hash_get_num_entries(locks) == 0)
		return false;
	if (XLogRecGetRmid(record) == RM_XACT_ID)
		settle_transaction(record);
	else if (XLogRecGetRmid(record) == RM_SMGR_ID && what == XLOG_SMGR_TRUNCATE)
		settle(XLogRecGetXid(record), true);
	else if (XLogRecGetRmid(record) == RM_STANDBY_ID && what == XLOG_RUNNING_XACTS)
		forget_before(((xl_running_xacts *) XLogRecGetData(record))->oldestRunningXid);
	return false;
}
