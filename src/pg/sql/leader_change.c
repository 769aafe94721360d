/*
 * leader_change.c
 *	  Let the SQL functions that change the leader wait for the new one.
 *
 * The change has succeeded by then and cannot be undone, so a timeout only ends the wait.  Runs
 * in the calling backend, on a standby or on the former leader.
 */
#include "postgres.h"

#include "miscadmin.h"
#include "storage/latch.h"
#include "utils/guc.h"
#include "utils/timeout.h"
#include "utils/wait_event.h"

#include "base/program.h"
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
 * Wait until a leader of min_term or a later term accepts writes, and return it.  The wait also
 * ends at the monotonic time give_up_at, on a cancel request, or when this server has to restart.
 * If no such leader has been elected by then, returns "expected".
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
			pgq_drain_restart_is_due() || pgq_now_mono() >= give_up_at)
			break;

		/* Replay on this standby may be waiting for us to process a recovery conflict. */
		CHECK_FOR_INTERRUPTS();
		(void) WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, POLL_MS,
						 PG_WAIT_EXTENSION);
		ResetLatch(MyLatch);
	}
	return leader != NULL ? leader : expected;
}
