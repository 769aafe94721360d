/*
 * leader_change.c
 *	  Let the SQL functions that change the leader wait for the new one.
 *
 * The change has succeeded by then and cannot be undone, so a timeout only ends the wait.  Runs
 * in the calling backend, on a standby or on the former leader.
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "miscadmin.h"
#include "storage/latch.h"
#include "storage/proc.h"
#include "storage/sinvaladt.h"
#include "tcop/pquery.h"
#include "utils/guc.h"
#include "utils/snapmgr.h"
#include "utils/timeout.h"
#include "utils/wait_event.h"

#include "base/background_worker.h"
#include "base/compat.h"
#include "base/program.h"
#include "commit/fence.h"
#include "commit/replay_deadlock.h"
#include "commit/switchover_drain.h"
#include "core/quorum_members.h"
#include "leader_change.h"

/* Short, because the former leader's restart may wait for the caller. */
#define POLL_MS		1

/*
 * Return true if the client is the pg_quorum command, which does its own checking and waiting.
 */
bool
pgq_caller_is_command(void)
{
	return strcmp(application_name, PGQ_PROGRAM_NAME) == 0;
}

/*
 * Discard a pending cancel request or statement timeout, and return true if there was one.  As with
 * a commit that waits for a standby, an error would claim that the work had not been done.
 */
bool
pgq_absorb_query_cancel(void)
{
	if (!QueryCancelPending)
		return false;
	QueryCancelPending = false;
	(void) get_timeout_indicator(STATEMENT_TIMEOUT, true);
	return true;
}

/*
 * Sleep briefly.  A cancel request that arrives meanwhile is left for pgq_absorb_query_cancel().
 */
void
pgq_sleep_until_next_poll(void)
{
	/* Replay on this standby may be waiting for us to process a recovery conflict. */
	CHECK_FOR_INTERRUPTS();
	(void) WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, POLL_MS,
					 PG_WAIT_EXTENSION);
	ResetLatch(MyLatch);
}

/*
 * Continue this transaction under a new virtual transaction ID.  Once replay has found a conflict
 * with a snapshot, it waits for the end of that ID, even if the snapshot is released meanwhile.
 */
static void
renew_virtual_xid(void)
{
	VirtualTransactionId vxid;

	GET_VXID_FROM_PGPROC(vxid, *MyProc);
	vxid.localTransactionId = GetNextLocalTransactionId();
	VirtualXactLockTableCleanup();
	VirtualXactLockTableInsert(vxid);
	pgq_proc_lxid(MyProc) = vxid.localTransactionId;
}

/*
 * On a standby, release the snapshot of the calling statement, which could block the replay that a
 * promotion needs.  Does nothing if the statement may read a table, or shares its snapshot.  Unless
 * it raises an error, the caller must pass the result to pgq_retake_statement_snapshot().
 */
QueryDesc *
pgq_release_statement_snapshot(void)
{
	QueryDesc  *query = ActivePortal != NULL ? ActivePortal->queryDesc : NULL;

	/* The two expected registrations are those of the QueryDesc and its EState. */
	if (!RecoveryInProgress() || IsolationUsesXactSnapshot() || query == NULL ||
		CurrentResourceOwner != ActivePortal->resowner || GetActiveSnapshot() != query->snapshot ||
		query->snapshot->active_count != 1 || query->snapshot->regd_count != 2 ||
		!pgq_fence_shows_only_status(query->plannedstmt))
		return NULL;
	PopActiveSnapshot();
	UnregisterSnapshot(query->estate->es_snapshot);
	UnregisterSnapshot(query->snapshot);
	query->snapshot = query->estate->es_snapshot = InvalidSnapshot;
	InvalidateCatalogSnapshot();
	if (!TransactionIdIsValid(MyProc->xmin))
		renew_virtual_xid();
	return query;
}

/*
 * Give a new snapshot to the statement that pgq_release_statement_snapshot() returned, if any.
 */
void
pgq_retake_statement_snapshot(QueryDesc *query)
{
	if (query == NULL)
		return;
	PushActiveSnapshot(GetTransactionSnapshot());
	query->snapshot = RegisterSnapshot(GetActiveSnapshot());
	query->estate->es_snapshot = RegisterSnapshot(query->snapshot);
}

/*
 * Return true if replay waits for a lock of this session, or for any snapshot while we have one.
 */
bool
pgq_caller_may_block_replay(void)
{
	return pgq_session_blocks_replay() ||
		(TransactionIdIsValid(MyProc->xmin) &&
		 pgq_auxiliary_process_waits_for(WAIT_EVENT_RECOVERY_CONFLICT_SNAPSHOT));
}

/*
 * Return true, with a warning, if the wait for the new leader has to end because replay may be
 * waiting for this transaction.  The transaction would otherwise be canceled within milliseconds.
 */
bool
pgq_yield_to_replay(void)
{
	if (!pgq_caller_may_block_replay())
		return false;
	ereport(WARNING,
			(errmsg("the new leader does not accept writes yet"),
			 errdetail("The function cannot wait, because this transaction may block WAL replay."),
			 errhint("End the transaction, and wait until quorum.is_leader() is true on the new leader.")));
	return true;
}

/*
 * Wait until a leader of min_term or a later term accepts writes, and return it.  The wait also
 * ends at the monotonic time give_up_at, on a cancel request, when this server has to restart, or
 * when we block its promotion.  If no such leader has been elected by then, returns "expected".
 */
const QuorumMemberView *
pgq_await_serving_leader(const QuorumMemberView *expected, QuorumTerm min_term, uint64 give_up_at)
{
	QuorumView *view = palloc(sizeof(QuorumView));
	const QuorumMemberView *leader = NULL;
	bool		waits = MyBackendType == B_BACKEND && !pgq_caller_is_command();

	while (waits && pgq_shmem_copy_view(view))
	{
		leader = view->term >= min_term ? quorum_view_find(view, view->leader) : NULL;
		if (pgq_absorb_query_cancel() ||
			(leader != NULL && (view->gate_open || view->leader_serves)) ||
			pgq_drain_restart_is_due() || pgq_now_mono() >= give_up_at ||
			(view->role == QUORUM_ROLE_LEADER && pgq_yield_to_replay()))
			break;
		pgq_sleep_until_next_poll();
	}
	return leader != NULL ? leader : expected;
}
