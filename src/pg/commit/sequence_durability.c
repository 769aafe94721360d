/*
 * sequence_durability.c
 *	  A number of a sequence that a client was told is not handed out again by the next leader.
 *
 * PostgreSQL logs 32 numbers at a time, and lets the transaction that did it wait for the quorum.
 * Whoever draws one of the others writes nothing, and is answered at once, maybe before anybody
 * else has that record.  Programs draw numbers in one transaction and use them in the next ones.
 *
 * So a transaction that has drawn a number, and written nothing, commits as if it had written.
 * Where the quorum holds all there is, it has nothing to wait for.
 *
 * Rules: H255.
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "access/xloginsert.h"
#include "catalog/pg_control.h"

#include "commit_level.h"
#include "ledger.h"
#include "sequence_durability.h"

static bool nextval_called = false;

void
pgq_sequence_mark_used(void)
{
	nextval_called = true;
}

bool
pgq_sequence_was_used(void)
{
	return nextval_called;
}

void
pgq_sequence_reset_used(void)
{
	nextval_called = false;
}

/*
 * A record that says nothing: PostgreSQL waits for no transaction without any.  One without data it
 * takes for the switch to another segment, and a server with assertions ends.
 */
void
pgq_sequence_pre_commit(void)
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
