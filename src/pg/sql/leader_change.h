/*
 * leader_change.h
 *	  Steps that the SQL functions which change the leader have in common.
 */
#ifndef PGQ_LEADER_CHANGE_H
#define PGQ_LEADER_CHANGE_H

#include "postgres.h"

#include "executor/execdesc.h"

#include "core/quorum_types.h"

extern bool pgq_caller_is_command(void);
extern bool pgq_absorb_query_cancel(void);
extern void pgq_sleep_until_next_poll(void);
extern QueryDesc *pgq_release_statement_snapshot(void);
extern void pgq_retake_statement_snapshot(QueryDesc *query);
extern bool pgq_caller_may_block_replay(void);
extern bool pgq_yield_to_replay(void);
extern const QuorumMemberView *pgq_await_serving_leader(const QuorumMemberView *expected,
														QuorumTerm min_term, uint64 give_up_at);

/* In admin.c */
extern void pgq_require_switchover_target(QuorumView *view, char *name, int64 timeout_us);
extern const char *pgq_switchover_from_leader(QuorumView *view, const char *target,
											  int64 timeout_us,
											  void (*before_handover) (const char *target));

#endif							/* PGQ_LEADER_CHANGE_H */
