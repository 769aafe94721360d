/*
 * commit_outcome.c
 *	  quorum.transaction() and quorum.outcome(): find out whether a transaction committed.
 *
 * A transaction token consists of the XID and the position of a WAL record that carries it.  If
 * that record is in the surviving history, every later leader has seen the XID and will not reuse
 * it, so PostgreSQL's own transaction status is correct.  If the record was lost in a failover, so
 * was the commit record, which would have followed it (rule Q5).
 *
 * The format of a token has no checksum field.  But every LSN within the record is an equally good
 * position, so we choose the one that makes the sum of all fields a multiple of CHECK_MODULUS.
 * That detects any one wrong digit, and a transposition of adjacent digits.  Fixed field widths
 * detect missing and extra digits.  The XID is padded with zeros, which distinguishes these tokens
 * from the unchecked ones of release 1.3.
 *
 * The SQL functions run in backends.  quorum.outcome() works on any member.
 */
#include "postgres.h"

#include "access/transam.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "access/xlogrecord.h"
#include "fmgr.h"
#include "storage/ipc.h"
#include "storage/standby.h"
#include "tcop/tcopprot.h"
#include "utils/builtins.h"
#include "utils/xid8.h"

#include "base/background_worker.h"
#include "base/shmem.h"
#include "commit/fence.h"
#include "commit/commit_gate_and_lease.h"
#include "commit/ledger.h"
#include "commit/read_level.h"
#include "consistency.h"
#include "wal/noop_record.h"

#define XID_DIGITS		20
#define TOKEN_SIZE		(PGQ_POSITION_SIZE + XID_DIGITS + 4)

/* A prime that exceeds 16, the base of the digits, and is less than the length of the record. */
#define CHECK_MODULUS		31
#define NOOP_RECORD_SIZE	32
#define NOOP_PAYLOAD_SIZE	(NOOP_RECORD_SIZE - SizeOfXLogRecord - SizeOfXLogRecordDataHeaderShort)

/* How long quorum.outcome() waits for a session to exit after terminating it. */
#define EXIT_TIMEOUT_US		UINT64CONST(2000000)

/* How long the leader waits for a quorum to confirm an outcome before it raises an ERROR. */
#define CONFIRM_TIMEOUT_US		UINT64CONST(5000000)

PG_FUNCTION_INFO_V1(pgq_transaction);
PG_FUNCTION_INFO_V1(pgq_outcome);

/*
 * Insert an XLOG_NOOP record of at least NOOP_RECORD_SIZE bytes, which PostgreSQL and every release
 * of pg_quorum ignore.  Returns its end LSN.
 */
static XLogRecPtr
write_noop_record(void)
{
	char		nothing[NOOP_PAYLOAD_SIZE] = {0};

	return pgq_noop_insert(nothing, sizeof(nothing), NULL, 0, XLOG_MARK_UNIMPORTANT);
}

/* Return the sum of a token's fields modulo CHECK_MODULUS, which is 0 if the token is intact. */
static uint32
token_remainder(const PgqPosition *position, uint64 xid)
{
	return (uint32) (((uint64) position->tli + position->cluster + position->branch_hash +
					  position->lsn % CHECK_MODULUS + xid % CHECK_MODULUS) % CHECK_MODULUS);
}

static void
format_token(const PgqPosition *position, uint64 xid, char *token)
{
	snprintf(token, TOKEN_SIZE, "%u:%X/%08X:%08x%08x:%0*llu", position->tli,
			 LSN_FORMAT_ARGS(position->lsn), position->cluster, position->branch_hash,
			 XID_DIGITS, (unsigned long long) xid);
}

/* Write the WAL record for the current transaction, and store its token in "token". */
static void
issue_token(FullTransactionId xid, char *token)
{
	PgqPosition position;
	XLogRecPtr	end;

	/*
	 * A timeline can end at a page boundary within a record, so the record must be on one page.  If
	 * it is not, the next one almost certainly is.
	 */
	do
		end = write_noop_record();
	while (ProcLastRecPtr / XLOG_BLCKSZ != (end - 1) / XLOG_BLCKSZ);
	pgq_position_token_format(end, token);
	(void) pgq_position_token_parse(token, &position);
	position.lsn -= token_remainder(&position, U64FromFullTransactionId(xid));
	format_token(&position, U64FromFullTransactionId(xid), token);
	pgq_abandoned_xact_advertise(xid, position.lsn);
}

/* Return true if a token that was parsed into these values is damaged.  See the file header. */
static bool
is_token_damaged(const char *token, const PgqPosition *position, uint64 xid)
{
	const char *digits = strrchr(token, ':') + 1;
	char		expected[TOKEN_SIZE];

	if (digits[0] != '0' && strlen(digits) < XID_DIGITS)
		return false;			/* issued by release 1.3 */
	format_token(position, xid, expected);
	return pg_strcasecmp(token, expected) != 0 || token_remainder(position, xid) != 0;
}

/*
 * SQL function quorum.transaction(): return a token for the current transaction, to be passed to
 * quorum.outcome() later.  Assigns an XID if necessary; repeated calls return the same token.
 * Raises an ERROR on a standby or outside a cluster.
 */
Datum
pgq_transaction(PG_FUNCTION_ARGS)
{
	static FullTransactionId token_xid;
	static char token[TOKEN_SIZE];
	FullTransactionId top = GetTopFullTransactionId();

	if (!FullTransactionIdEquals(top, token_xid))
	{
		if (!pgq_position_token_prepare_to_format())
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("this server is not a member of a cluster")));

		/*
		 * The record carries the current subtransaction's XID, so make sure that one is assigned.
		 */
		(void) GetCurrentTransactionId();
		issue_token(top, token);
		token_xid = top;
	}
	PG_RETURN_TEXT_P(cstring_to_text(token));
}

/*
 * Wait until all WAL written so far has been replicated to a quorum, or raise an ERROR.  Until
 * then, a commit made with quorum.commit = async could still be lost in a failover.
 *
 * On a new leader that does not accept writes yet, we also wait until it does.  If this server is
 * deposed meanwhile, the session is terminated.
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
		if (!pgq_gate_is_open_with_valid_lease() || pgq_now_mono() >= deadline)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("the outcome of the transaction has not been confirmed by a majority of the voters"),
					 errdetail("A failover could still change the outcome."),
					 errhint("Query the outcome again, on the leader or on another member. Do "
							 "not repeat the transaction until its outcome is known.")));
		pgq_latch_sleep(1);
	}
}

/* Call pg_xact_status().  Returns an empty string if the transaction is too old to be known. */
static const char *
get_xact_status(FullTransactionId id)
{
	LOCAL_FCINFO(call, 1);
	Datum		status;

	InitFunctionCallInfoData(*call, NULL, 1, InvalidOid, NULL, NULL);
	call->args[0].value = FullTransactionIdGetDatum(id);
	call->args[0].isnull = false;
	status = pg_xact_status(call);
	return call->isnull ? "" : TextDatumGetCString(status);
}

/* If the caller may end the token's transaction, do so and wait briefly until it has aborted. */
static void
end_if_abandoned(FullTransactionId xid, const PgqPosition *position)
{
	uint64		deadline = pgq_now_mono() + EXIT_TIMEOUT_US;

	if (RecoveryInProgress() || !pgq_abandoned_xact_terminate(xid, position->lsn))
		return;
	while (strcmp(get_xact_status(xid), "in progress") == 0 && pgq_now_mono() < deadline)
		pgq_latch_sleep(5);
}

static void
raise_invalid_token(const char *token, const char *reason)
{
	ereport(ERROR,
			(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
			 errmsg("\"%s\" %s", token, reason),
			 errhint("Pass the value that quorum.transaction() returned inside the transaction "
					 "whose outcome you need.")));
}

/*
 * Return "in progress".  On a delayed standby raise an ERROR instead, since a polling client would
 * get that result for hours.
 */
static Datum
in_progress_or_error(void)
{
	if (pgq_shared->is_delayed)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this member is a delayed standby and does not know the outcome of the transaction yet"),
				 errhint("Call the function on the leader or on another member.")));
	return CStringGetTextDatum("in progress");
}

/*
 * SQL function quorum.outcome(token): return "committed", "aborted" or "in progress" for a token
 * from quorum.transaction(), or NULL if the transaction is too old.  Raises an ERROR if the token
 * is damaged or from another cluster, or if no quorum confirms the result.  On the leader, first
 * ends the transaction if it belongs to the caller and is abandoned.
 */
Datum
pgq_outcome(PG_FUNCTION_ARGS)
{
	char	   *token = text_to_cstring(PG_GETARG_TEXT_PP(0));
	PgqPosition position;
	const char *rest = pgq_position_token_parse(token, &position);
	char	   *end = NULL;
	uint64		id = rest != NULL && *rest == ':' ? strtoull(rest + 1, &end, 10) : 0;
	PgqPositionStatus visibility;
	const char *status;

	if (end == NULL || *end != '\0' || !TransactionIdIsNormal((TransactionId) id))
		raise_invalid_token(token, "is not a transaction token");
	if (!pgq_is_member())
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this server is not a member of a cluster")));
	visibility = pgq_position_token_get_visibility(&position);
	if (visibility != PGQ_POSITION_OTHER_CLUSTER && is_token_damaged(token, &position, id))
		raise_invalid_token(token, "is a damaged token");
	switch (visibility)
	{
		case PGQ_POSITION_OTHER_CLUSTER:
			raise_invalid_token(token, "belongs to a transaction in another cluster");
			break;
		case PGQ_POSITION_LOST:
			PG_RETURN_TEXT_P(cstring_to_text("aborted"));
		case PGQ_POSITION_PENDING:
			PG_RETURN_DATUM(in_progress_or_error());
		case PGQ_POSITION_VISIBLE:
			break;
	}
	end_if_abandoned(FullTransactionIdFromU64(id), &position);
	status = get_xact_status(FullTransactionIdFromU64(id));
	if (status[0] == '\0')
		PG_RETURN_NULL();
	if (strcmp(status, "in progress") == 0)
		PG_RETURN_DATUM(in_progress_or_error());

	/*
	 * A failover must not be able to reverse this result, so wait until a quorum has the WAL that
	 * it is based on.  A standby waits in pgq_read_level_confirm(), a leader in
	 * wait_for_quorum_confirmation().  A standby that was promoted while it waited must then also
	 * wait as a leader.
	 */
	if (!RecoveryInProgress() || !pgq_read_level_confirm(pgq_gate_is_open_with_valid_lease) ||
		!RecoveryInProgress())
		wait_for_quorum_confirmation();
	PG_RETURN_TEXT_P(cstring_to_text(status));
}

/*
 * Once per term on a new leader, start a background worker that logs a running-xacts record.
 * Called once a second in the quorum worker.
 *
 * Without that record, quorum.outcome() on standbys would report the previous leader's unfinished
 * transactions as in progress for up to 15 seconds.  We need a separate process because writing WAL
 * can block on the disk, and the quorum worker must not block: it renews the leader lease.
 */
void
pgq_log_running_xacts_once_per_term(const QuorumView *view)
{
	static BackgroundWorkerHandle *process = NULL;
	static QuorumTerm logged_term = 0;
	PgqBgworkerSpec job = {"pg_quorum snapshot", "pgq_log_running_xacts_main", BgWorkerStart_RecoveryFinished, false, 0};

	if (!view->gate_open || view->term == logged_term || pgq_gate_just_opened() ||
		pgq_bgworker_is_running(&process))
		return;
	if (pgq_bgworker_start(&job, &process))
		logged_term = view->term;
}

/*
 * Entry point of the background worker that logs a running-xacts record and exits.
 */
void
pgq_log_running_xacts_main(Datum arg)
{
	pgq_bgworker_handle_signals(die);
	(void) LogStandbySnapshot();
	proc_exit(0);
}
