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
 * A transaction that has called nextval() without writing anything therefore commits as if it had
 * written, unless the quorum has already flushed the last WAL record of each sequence that it used.
 * Runs in the backend, and has no shared state.
 */
#include "postgres.h"

#include "access/relation.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "access/xloginsert.h"
#include "catalog/pg_control.h"
#include "miscadmin.h"
#include "storage/bufmgr.h"
#include "storage/proc.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"

#include "base/compat.h"
#include "commit_level.h"
#include "quorum_flush_check.h"
#include "sequence_durability.h"

static bool nextval_called = false;

/*
 * Record that the current transaction calls nextval().
 */
void
pgq_sequence_mark_xact_called_nextval(void)
{
	nextval_called = true;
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
 * Forget any call of nextval().  Called at transaction end.
 */
void
pgq_sequence_reset_xact_nextval_flag(void)
{
	nextval_called = false;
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
 * Return true if the quorum has flushed the last WAL record of every sequence on which this
 * transaction can have called nextval().  May return false when in doubt.
 *
 * No hook names the sequence, but nextval() keeps a RowExclusiveLock on it until the top-level
 * transaction ends.  Unless this backend has a lock in the shared lock table, each of its locks is
 * in its fast-path array.  Only this backend writes the OIDs there, so we need no lock to read
 * them.  The array also has OIDs whose locks were released.
 */
static bool
used_sequences_are_on_quorum(void)
{
	XLogRecPtr	newest = InvalidXLogRecPtr;

	for (int i = 0; i < NUM_LOCK_PARTITIONS; i++)
	{
		if (!pgq_proc_lock_list_is_empty(&MyProc->myProcLocks[i]))
			return false;
	}
	for (int i = 0; i < PGQ_FAST_PATH_LOCK_SLOTS; i++)
	{
		Oid			relid = MyProc->fpRelId[i];
		LOCKTAG		tag;

		SET_LOCKTAG_RELATION(tag, MyDatabaseId, relid);
		if (OidIsValid(relid) && pgq_lock_held_by_me(&tag, RowExclusiveLock) &&
			get_rel_relkind(relid) == RELKIND_SEQUENCE)
		{
			XLogRecPtr	lsn = get_sequence_lsn(relid);

			newest = Max(newest, lsn);
		}
	}
	return newest <= GetFlushRecPtr(NULL) && pgq_ledger_satisfied(newest);
}

/*
 * Make a transaction that called nextval() but has no XID wait for the quorum at commit.  Does
 * nothing for an asynchronous commit, or if the quorum has the WAL that covers the values.
 *
 * PostgreSQL waits for standbys only if the transaction has an XID and has written WAL, so we
 * assign an XID and insert an XLOG_NOOP record.  The record needs a dummy payload: PostgreSQL takes
 * a record without data for a segment switch, which fails an assertion.
 */
void
pgq_sequence_force_sync_commit_if_used(void)
{
	if (!nextval_called || TransactionIdIsValid(GetTopTransactionIdIfAny()) ||
		pgq_commit_level_is_async() || pgq_ledger_satisfied(GetXLogInsertRecPtr()) ||
		used_sequences_are_on_quorum())
		return;
	(void) GetTopTransactionId();
	XLogBeginInsert();
	XLogRegisterData((char *) &nextval_called, sizeof(nextval_called));
	XLogSetRecordFlags(XLOG_MARK_UNIMPORTANT);
	(void) XLogInsert(RM_XLOG_ID, XLOG_NOOP);
}
