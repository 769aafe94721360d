/*
 * rolling.h
 *	  Members restart one after the other.
 */
#ifndef PGQ_ROLLING_H
#define PGQ_ROLLING_H

#include "postgres.h"

#include "core/quorum_types.h"

/* Why a member was left out: when it is back in time, it has its turn after all. */
#define REASON_NOT_RUNNING		"it was not running"

/* ---- restart_plan.c ------------------------------------------------------------ */

/* In a transaction with SPI, when this server has begun to lead in the middle of a plan. */
extern void pgq_rolling_replan_for_new_leader(const QuorumView *view);

/* ---- plan_members.c ---------------------------------------------------- */

/* Another number after each start of its server; 0 = not known. */
extern uint64 pgq_member_boot_nonce(const QuorumMemberView *member);

/* Does nobody else have data that could take over? */
extern bool pgq_rolling_is_only_voter(const QuorumView *view);

/* Has it replayed all that was written before, and do commits count on it?  reason: why not. */
extern bool pgq_rolling_member_is_healthy(const QuorumView *view, const QuorumMemberView *member,
								char *reason);

/* Could commits and elections do without it?  reason: why not. */
extern bool pgq_rolling_member_can_restart(const QuorumView *view, const QuorumMemberView *member, char *reason);

/* ---- plan_run.c -------------------------------------------------------- */

extern PGDLLEXPORT void pgq_plan_main(Datum arg);

/* ---- plan_run.c ------------------------------------------------------ */

/* From the worker, once a second: see that a plan is carried on. */
extern void pgq_rolling_restart_tick(const QuorumView *view);

#endif							/* PGQ_ROLLING_H */
