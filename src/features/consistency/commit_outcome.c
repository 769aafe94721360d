/*
 * commit_outcome.c
 *	  quorum.transaction() and quorum.outcome(): is it committed?
 *
 * The token has the position of a record that names the transaction.  If that record is in the log
 * that counts, each later leader has read the number and gives it to nobody else, so PostgreSQL's
 * own status of the transaction is right.  If it is lost, so is the commit, which would come behind
 * it.
 *
 * Rules: Q5.
 */
#include "postgres.h"

#include "access/transam.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "access/xloginsert.h"
#include "catalog/pg_control.h"
#include "fmgr.h"
#include "storage/ipc.h"
#include "storage/standby.h"
#include "tcop/tcopprot.h"
#include "utils/builtins.h"
#include "utils/xid8.h"

#include "base/background_worker.h"
#include "base/shmem.h"
#include "commit/fence.h"
#include "commit/gate.h"
#include "commit/ledger.h"
#include "commit/read_level.h"
#include "consistency.h"

#define TOKEN_SIZE		(PGQ_POSITION_SIZE + 24)

/* How long the leader waits until the quorum holds what it answers. */
#define CONFIRM_TIMEOUT_US		UINT64CONST(5000000)

PG_FUNCTION_INFO_V1(pgq_transaction);
PG_FUNCTION_INFO_V1(pgq_outcome);

/* PostgreSQL and all releases of pg_quorum pass over it.  Where it ends. */
static XLogRecPtr
write_noop_record(void)
{
	char		nothing = 0;

	XLogBeginInsert();
	XLogRegisterData(&nothing, sizeof(nothing));
	XLogSetRecordFlags(XLOG_MARK_UNIMPORTANT);
	return XLogInsert(RM_XLOG_ID, XLOG_NOOP);
}

Datum
pgq_transaction(PG_FUNCTION_ARGS)
{
	static FullTransactionId token_xid;
	static char token[TOKEN_SIZE];
	FullTransactionId top = GetTopFullTransactionId();

	(void) fcinfo;
	if (!FullTransactionIdEquals(top, token_xid))
	{
		if (!pgq_position_prepare())
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("this server is no member of a cluster")));

		/* The record names the current subtransaction, so that one needs a number as well. */
		(void) GetCurrentTransactionId();
		pgq_position_format(write_noop_record(), token);
		snprintf(token + strlen(token), 24, ":" UINT64_FORMAT, U64FromFullTransactionId(top));
		token_xid = top;
	}
	PG_RETURN_TEXT_P(cstring_to_text(token));
}

/*
 * A leader may lose what it has committed without the quorum (quorum.async_commit).  A new one is
 * asked before its gate is open, and one that is replaced ends the session.
 */
static void
wait_for_quorum_confirmation(void)
{
	XLogRecPtr	end = write_noop_record();
	uint64		deadline = pgq_now_mono() + CONFIRM_TIMEOUT_US;

	XLogFlush(end);
	while (!pgq_ledger_satisfied(end))
	{
		pgq_fence_check_read();
		if (!pgq_gate_may_serve() || pgq_now_mono() >= deadline)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("no majority has confirmed the outcome of the transaction"),
					 errhint("Ask again, on the leader or on another member.")));
		pgq_latch_sleep(1);
	}
}

/* NULL: so old that nobody knows. */
static Datum
get_xact_status(FullTransactionId id, bool *is_null)
{
	LOCAL_FCINFO(call, 1);
	Datum		status;

	InitFunctionCallInfoData(*call, NULL, 1, InvalidOid, NULL, NULL);
	call->args[0].value = FullTransactionIdGetDatum(id);
	call->args[0].isnull = false;
	status = pg_xact_status(call);
	*is_null = call->isnull;
	return status;
}

static void
raise_invalid_token(const char *token, const char *reason)
{
	ereport(ERROR,
			(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
			 errmsg("\"%s\" %s", token, reason),
			 errhint("Pass what quorum.transaction() has returned in the transaction.")));
}

/* Who is told that asks again; a late member would say it for hours. */
static Datum
in_progress_or_error(void)
{
	if (pgq_shared->is_delayed)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this member replays its WAL late, and does not know the outcome yet"),
				 errhint("Ask the leader, or another member.")));
	return CStringGetTextDatum("in progress");
}

Datum
pgq_outcome(PG_FUNCTION_ARGS)
{
	char	   *token = text_to_cstring(PG_GETARG_TEXT_PP(0));
	PgqPosition position;
	const char *rest = pgq_position_parse(token, &position);
	char	   *end = NULL;
	uint64		id = rest != NULL && *rest == ':' ? strtoull(rest + 1, &end, 10) : 0;
	Datum		status;
	bool		is_null;

	if (end == NULL || *end != '\0' || !TransactionIdIsNormal((TransactionId) id))
		raise_invalid_token(token, "is not the token of a transaction");
	if (!pgq_is_member())
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this server is no member of a cluster")));
	switch (pgq_position_get_status(&position))
	{
		case PGQ_POSITION_OTHER_CLUSTER:
			raise_invalid_token(token, "is of a transaction in another cluster");
			break;
		case PGQ_POSITION_LOST:
			PG_RETURN_TEXT_P(cstring_to_text("aborted"));
		case PGQ_POSITION_PENDING:
			PG_RETURN_DATUM(in_progress_or_error());
		case PGQ_POSITION_VISIBLE:
			break;
	}
	status = get_xact_status(FullTransactionIdFromU64(id), &is_null);
	if (is_null)
		PG_RETURN_NULL();
	if (strcmp(TextDatumGetCString(status), "in progress") == 0)
		PG_RETURN_DATUM(in_progress_or_error());

	/* What is said now no failover may take back.  A promotion may end meanwhile. */
	if (!RecoveryInProgress() || !pgq_read_level_confirm(pgq_gate_may_serve) ||
		!RecoveryInProgress())
		wait_for_quorum_confirmation();
	PG_RETURN_DATUM(status);
}

/*
 * Standbys take what ran on the last leader for running until they hear what runs on this one, for
 * up to 15 s.  A process of its own tells them: who writes WAL may have to wait for the disk, and
 * the worker answers for the lease.
 */
void
pgq_outcome_tick(const QuorumView *view)
{
	static BackgroundWorkerHandle *process = NULL;
	static QuorumTerm logged_term = 0;
	PgqBgworkerSpec		job = {"pg_quorum snapshot", "pgq_outcome_main", BgWorkerStart_RecoveryFinished, false, 0};

	if (!view->gate_open || view->term == logged_term || pgq_gate_just_opened() ||
		pgq_bgworker_is_running(&process))
		return;
	if (pgq_bgworker_start(&job, &process))
		logged_term = view->term;
}

void
pgq_outcome_main(Datum arg)
{
	(void) arg;
	pqsignal(SIGTERM, die);		/* H297 */
	BackgroundWorkerUnblockSignals();
	(void) LogStandbySnapshot();
	proc_exit(0);
}
