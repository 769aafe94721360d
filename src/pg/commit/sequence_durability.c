/*
 * sequence_durability.c
 *	  Keep sequence values from being reissued after a failover.
 *
 * PostgreSQL WAL-logs 32 sequence values at a time, and only the transaction that writes the record
 * waits for the quorum.  A transaction that gets one of the other values writes no WAL and returns
 * immediately, possibly before any standby has that record.  The next leader could then issue the
 * value again.  This matters because applications often call nextval() in one transaction and use
 * the value in a later one (hazard H255).
 *
 * PostgreSQL waits only for a transaction that has both an XID and WAL of its own.  Any other
 * transaction that has used a sequence is therefore given both, unless the quorum has already
 * flushed the last WAL record of each sequence that it used.
 *
 * Runs in the backend, and has no shared state.
 */
#include "postgres.h"

#include "access/relation.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "miscadmin.h"
#include "storage/bufmgr.h"
#include "storage/proc.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"

#include "base/compat.h"
#include "commit_level.h"
#include "ledger.h"
#include "sequence_durability.h"
#include "wal/noop_record.h"

static bool nextval_called = false;
static bool may_have_value = false;

/*
 * Record that the current transaction calls nextval().
 */
void
pgq_sequence_mark_xact_called_nextval(void)
{
	nextval_called = may_have_value = true;
}

/*
 * Record that the current transaction may obtain a sequence value without a call of nextval():
 * through an identity column, or from an earlier transaction that was rolled back.
 */
void
pgq_sequence_mark_xact_may_have_value(void)
{
	may_have_value = true;
}

/*
 * Return true if the current transaction has called nextval().
 */
bool
pgq_sequence_xact_called_nextval(void)
{
	return nextval_called;
}

/*
 * Forget any use of a sequence.  Called at transaction end.
 */
void
pgq_sequence_reset_xact_nextval_flag(void)
{
	nextval_called = may_have_value = false;
}

/* Return the LSN of the last WAL record of a locked sequence, or 0 if it is not WAL-logged. */
static XLogRecPtr
get_sequence_lsn(Oid relid)
{
	Relation	sequence = relation_open(relid, NoLock);
	XLogRecPtr	lsn = InvalidXLogRecPtr;

	if (RelationIsPermanent(sequence))
	{
		Buffer		buffer = ReadBuffer(sequence, 0);

		LockBuffer(buffer, BUFFER_LOCK_SHARE);
		lsn = BufferGetLSNAtomic(buffer);
		UnlockReleaseBuffer(buffer);
	}
	relation_close(sequence, NoLock);
	return lsn;
}

/*
 * Return the OIDs of all relations on which this backend has a lock, and of some on which it had
 * one.  Only this backend writes the OIDs in its fast-path array, so we need no lock to read them.
 * They also remain there when another backend moves a lock to the shared lock table.
 */
static List *
get_locked_relations(void)
{
	List	   *relids = NIL;

	for (int i = 0; i < PGQ_FAST_PATH_LOCK_SLOTS; i++)
	{
		if (OidIsValid(MyProc->fpRelId[i]))
			relids = lappend_oid(relids, MyProc->fpRelId[i]);
	}
	for (int i = 0; i < NUM_LOCK_PARTITIONS; i++)
	{
		if (pgq_proc_lock_list_is_empty(&MyProc->myProcLocks[i]))
			continue;
		LWLockAcquire(LockHashPartitionLockByIndex(i), LW_SHARED);
		pgq_foreach_proc_lock(lock, &MyProc->myProcLocks[i])
		{
			if (lock->tag.myLock->tag.locktag_type == LOCKTAG_RELATION)
				relids = lappend_oid(relids, lock->tag.myLock->tag.locktag_field2);
		}
		LWLockRelease(LockHashPartitionLockByIndex(i));
	}
	return relids;
}

/*
 * Return true if the quorum has flushed the last WAL record of every sequence that this transaction
 * has used.  No hook names the sequences, but each use leaves a RowExclusiveLock until the
 * top-level transaction ends.
 */
static bool
used_sequences_are_on_quorum(void)
{
	List	   *relids = get_locked_relations();
	XLogRecPtr	newest = InvalidXLogRecPtr;
	ListCell   *cell;

	foreach(cell, relids)
	{
		LOCKTAG		tag;

		SET_LOCKTAG_RELATION(tag, MyDatabaseId, lfirst_oid(cell));
		if (pgq_lock_held_by_me(&tag, RowExclusiveLock) &&
			get_rel_relkind(lfirst_oid(cell)) == RELKIND_SEQUENCE)
		{
			XLogRecPtr	lsn = get_sequence_lsn(lfirst_oid(cell));

			newest = Max(newest, lsn);
		}
	}
	list_free(relids);
	return XLogRecPtrIsInvalid(newest) ||
		(newest <= GetFlushRecPtr(NULL) && pgq_ledger_satisfied(newest));
}

/*
 * Make a transaction that has used a sequence wait for the quorum at commit.  Does nothing for an
 * asynchronous commit, or if the quorum has the WAL that covers the values.
 *
 * A transaction can have an XID without WAL, for example if it wrote only to temporary or unlogged
 * tables.  We assign an XID and insert an XLOG_NOOP record.  The record needs a dummy payload:
 * PostgreSQL takes a record without data for a segment switch, which fails an assertion.
 */
void
pgq_sequence_force_sync_commit_if_used(void)
{
	bool		postgresql_waits = TransactionIdIsValid(GetTopTransactionIdIfAny()) &&
		!XLogRecPtrIsInvalid(XactLastRecEnd);

	if (!may_have_value || postgresql_waits ||
		pgq_commit_level_is_async() || pgq_ledger_satisfied(GetXLogInsertRecPtr()) ||
		used_sequences_are_on_quorum())
		return;
	(void) GetTopTransactionId();
	(void) pgq_noop_insert(&nextval_called, sizeof(nextval_called), NULL, 0, XLOG_MARK_UNIMPORTANT);
}
