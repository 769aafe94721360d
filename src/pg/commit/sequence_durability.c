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
 * written, unless the quorum has already flushed all WAL.  Runs in the backend, and has no shared
 * state.
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "access/xloginsert.h"
#include "catalog/pg_control.h"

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

/*
 * Make a transaction that called nextval() but has no XID wait for the quorum at commit.  Does
 * nothing for an asynchronous commit, or if the quorum has flushed all WAL.
 *
 * PostgreSQL waits for standbys only if the transaction has an XID and has written WAL, so we
 * assign an XID and insert an XLOG_NOOP record.  The record needs a dummy payload: PostgreSQL takes
 * a record without data for a segment switch, which fails an assertion.
 */
void
pgq_sequence_force_sync_commit_if_used(void)
{
	if (!nextval_called || TransactionIdIsValid(GetTopTransactionIdIfAny()) ||
		pgq_commit_level_is_async() || pgq_ledger_satisfied(GetXLogInsertRecPtr()))
		return;
	(void) GetTopTransactionId();
	XLogBeginInsert();
	XLogRegisterData((char *) &nextval_called, sizeof(nextval_called));
	XLogSetRecordFlags(XLOG_MARK_UNIMPORTANT);
	(void) XLogInsert(RM_XLOG_ID, XLOG_NOOP);
}
