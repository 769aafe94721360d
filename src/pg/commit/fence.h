/*
 * fence.h
 *	  In every backend: no commit without gate and lease, no acknowledgement without the quorum.
 */
#ifndef PGQ_FENCE_H
#define PGQ_FENCE_H

#include "postgres.h"

#include "access/xact.h"
#include "nodes/plannodes.h"
#include "tcop/utility.h"

/* ---- fence.c ------------------------------------------------------------ */

/*
 * Needs no living worker: it reads the gate, the lease and the rule for commits in
 * shared memory.
 */

extern void pgq_fence_on_xact(XactEvent event) pg_attribute_hot;

/*
 * Before a record that others act upon although its transaction has not committed: waits for other
 * sites as long as that can be cancelled, and fails where the commit would.
 */
extern void pgq_fence_wait_early(void);

/* Before and at its commit: has this transaction, or COMMIT PREPARED in it, written something? */
extern bool pgq_fence_writes(void) pg_attribute_hot;

/* What the fence has to know of a statement that passes no executor, when it has ended. */
typedef enum PgqUtility
{
	PGQ_UTILITY_OTHER,
	PGQ_UTILITY_READS,
	PGQ_UTILITY_COPIES_IN,
	PGQ_UTILITY_ANSWERS			/* with what was read before */
} PgqUtility;

/* Around each of these.  The second one is for a PG_CATCH; `caller`: before the PG_TRY. */
extern PgqUtility pgq_fence_begin_utility(Node *stmt, ProcessUtilityContext context)
			pg_attribute_hot;
extern void pgq_fence_fail_utility(PgqUtility kind, MemoryContext caller);
extern void pgq_fence_end_utility(PgqUtility kind) pg_attribute_hot;

/* ---- fence_reads.c ------------------------------------------------------ */

/*
 * Around each query.  The first one returns whether an error of the query is to be judged by the
 * second, in a PG_CATCH; `caller` is the context of before the PG_TRY.
 */
extern bool pgq_fence_begin_query(PlannedStmt *pstmt) pg_attribute_hot;
extern void pgq_fence_fail_query(const PlannedStmt *pstmt, bool judged, MemoryContext caller);
extern void pgq_fence_end_query(PlannedStmt *pstmt) pg_attribute_hot;

/* No query of this session runs yet. */
extern bool pgq_fence_is_outermost(void);

/* It reads no table, so it is answered whoever leads. */
extern bool pgq_fence_shows_only_status(PlannedStmt *pstmt);

/* Before a function is called. */
extern void pgq_fence_call(Oid function) pg_attribute_hot;

/* ERROR unless this server may answer a read now; a standby may always. */
extern void pgq_fence_check_read(void) pg_attribute_hot;

/* Likewise, and wait until it is as sure as quorum.read_consistency wants. */
extern void pgq_fence_confirm_read(void);

/*
 * In a PG_CATCH, for a statement that began while this server served: an ERROR of
 * our own instead when it does not any more.  `context` is that of before the PG_TRY.
 */
extern void pgq_fence_judge_error(MemoryContext context, bool write);

/* Before a commit: ERROR when a function call of the client was not confirmed. */
extern void pgq_fence_confirm_calls(void) pg_attribute_hot;
extern void pgq_fence_forget_calls(void) pg_attribute_hot;

#endif							/* PGQ_FENCE_H */
