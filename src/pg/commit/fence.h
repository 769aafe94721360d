/*
 * fence.h
 *	  Fence commits and reads on a server that is not the leader.
 *
 * These functions run in every backend, mostly from the hooks in hooks.c.  A commit requires an
 * open commit gate and a valid leader lease, and is acknowledged only after the quorum has flushed
 * it.
 */
#ifndef PGQ_FENCE_H
#define PGQ_FENCE_H

#include "postgres.h"

#include "access/xact.h"
#include "executor/execdesc.h"
#include "nodes/plannodes.h"
#include "tcop/utility.h"

/* ---- fence.c ------------------------------------------------------------ */

/*
 * Transaction callback.  Before a commit or PREPARE that wrote data, raise an error unless this
 * server accepts commits and holds a valid leader lease.  After the commit record is written, wait
 * until the quorum has flushed it.  Uses shared memory only, so it works even if the quorum worker
 * is down.
 */

extern void pgq_fence_on_xact(XactEvent event) pg_attribute_hot;

/*
 * Perform the pre-commit checks ahead of time.  Call before writing a WAL record that standbys act
 * on although its transaction has not committed yet.
 *
 * Waits, while the wait can still be canceled, until no site lags by more than quorum.site_max_lag.
 * Raises an error unless this server accepts commits and holds a valid leader lease.
 */
extern void pgq_fence_wait_early(void);

extern void pgq_fence_wait_for_second_voter(void) pg_attribute_hot;

/*
 * Return true if the current transaction has an XID, or has finished a prepared transaction.
 * Meaningful in the pre-commit and commit callbacks.
 */
extern bool pgq_fence_writes(void) pg_attribute_hot;

/*
 * Apply the checks of COMMIT PREPARED and ROLLBACK PREPARED to an apply worker, which runs neither
 * command.  Call the first function on a member before it finishes a prepared transaction, and the
 * second afterwards, in case it has skipped that transaction.
 */
extern void pgq_fence_begin_applied_two_phase(void);
extern void pgq_fence_end_applied_two_phase(void);

/*
 * Classification of a utility statement.  It determines which leadership checks
 * pgq_fence_end_utility() makes after the statement has run.
 */
typedef enum PgqUtility
{
	PGQ_UTILITY_OTHER,
	PGQ_UTILITY_READS,			/* COPY TO, DO, CALL: may read without the executor */
	PGQ_UTILITY_COPIES_IN,		/* COPY FROM */
	PGQ_UTILITY_ANSWERS			/* FETCH, NOTIFY: only recheck that this is the leader */
} PgqUtility;

/*
 * Checks around ProcessUtility() that keep a server from running statements after it has lost its
 * leadership.
 *
 * pgq_fence_begin_utility() checks that the statement may run, and returns the classification to
 * pass to the other two functions.  Call pgq_fence_fail_utility() in PG_CATCH, with the memory
 * context that was current before PG_TRY, and pgq_fence_end_utility() after success.  Each raises
 * an error if the statement needs the leader and this server is not allowed to serve clients.
 */
extern PgqUtility pgq_fence_begin_utility(Node *stmt, ProcessUtilityContext context)
			pg_attribute_hot;
extern void pgq_fence_fail_utility(PgqUtility kind, MemoryContext caller);
extern void pgq_fence_end_utility(PgqUtility kind) pg_attribute_hot;

/* ---- fence_reads.c ------------------------------------------------------ */

extern bool pgq_fence_is_nested_computation(const PlannedStmt *pstmt) pg_attribute_hot;

/*
 * Checks around ExecutorRun() that keep a server from answering queries after it has lost its
 * leadership.
 *
 * pgq_fence_begin_query() checks that the query may run.
 *
 * If the query fails, call pgq_fence_fail_query() in PG_CATCH.  Pass the result of
 * pgq_fence_begin_query() as "judged", and the memory context that was current before PG_TRY.  If
 * "judged" is true and this server has since lost its leadership, the query's error is replaced by
 * a not-leader error.
 *
 * After success, pgq_fence_end_query() rechecks the leader lease and waits as
 * quorum.read_consistency and the commits of subscriptions require.
 */
extern bool pgq_fence_begin_query(const QueryDesc *query) pg_attribute_hot;
extern void pgq_fence_fail_query(const QueryDesc *query, bool judged, MemoryContext caller);
extern void pgq_fence_end_query(const QueryDesc *query) pg_attribute_hot;

/*
 * Count the nesting of queries and utility statements.  Enter right before PG_TRY, and leave before
 * anything else in PG_CATCH and after PG_END_TRY.
 */
extern void pgq_fence_enter_statement(void) pg_attribute_hot;
extern void pgq_fence_leave_statement(void) pg_attribute_hot;

/* Return true if no statement is currently executing in this backend. */
extern bool pgq_fence_is_outermost(void);

/*
 * Return true if the plan scans no relation and calls only functions of schema quorum and harmless
 * built-in ones.  Such a query cannot return stale rows, so it is allowed even on a primary that
 * has lost its leadership.
 */
extern bool pgq_fence_shows_only_status(PlannedStmt *pstmt);

/*
 * Handle OAT_FUNCTION_EXECUTE.  Records calls of nextval(), and applies the read check to volatile
 * functions called through the fast-path protocol, which bypasses the executor.
 */
extern void pgq_fence_call(Oid function) pg_attribute_hot;

/*
 * Raise an error unless this server may answer a read now.  A standby always may, and so may a
 * session with quorum.read_consistency = local.
 */
extern void pgq_fence_check_read(void) pg_attribute_hot;

/*
 * Check that this server may answer a read, as pgq_fence_check_read() does, then wait for the
 * confirmation that quorum.read_consistency requires.  Call after the data has been read.
 */
extern void pgq_fence_confirm_read(void);

/*
 * Replace the current error by a not-leader error if this server has lost its leadership, because
 * the original error may be based on stale data.  Call in PG_CATCH for a statement that started
 * while the server was the serving leader; "context" is the memory context that was current before
 * PG_TRY.  An error for the client also waits for the commits of subscriptions, as a result does.
 */
extern void pgq_fence_judge_error(MemoryContext context, bool write);

/*
 * Make the error of a writing transaction wait for the commits of subscriptions, if no statement
 * hook has done so.  No hook surrounds deferred constraints and triggers.  Called from
 * emit_log_hook.  If the wait fails, the error is discarded, and another one is raised.
 */
extern void pgq_fence_hold_back_late_error(const ErrorData *edata);

/*
 * Before commit, apply pgq_fence_confirm_read() if the transaction has made a fast-path function
 * call.  pgq_fence_forget_calls() resets that state at transaction end.
 */
extern void pgq_fence_confirm_calls(void) pg_attribute_hot;
extern void pgq_fence_forget_calls(void) pg_attribute_hot;

#endif							/* PGQ_FENCE_H */
