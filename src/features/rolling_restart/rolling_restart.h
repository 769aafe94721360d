/*
 * rolling_restart.h
 *	  Rolling restart: restart the members one at a time.
 */
#ifndef PGQ_ROLLING_RESTART_H
#define PGQ_ROLLING_RESTART_H

#include "postgres.h"

#include "core/quorum_types.h"

/*
 * Prefix of the "reason" column in quorum.restart_steps for a member that a rolling restart skipped
 * because it was down.  If the member comes back before the rolling restart ends, we find its row
 * by this prefix and queue its restart again.
 */
#define REASON_NOT_RUNNING		"it was not running"

/* ---- restart_plan_funcs.c ------------------------------------------------------------ */

extern bool pgq_rolling_has_pending_settings;	/* valid only in the quorum worker */

extern void pgq_rolling_replan_if_lowering_limits(const QuorumView *view);

extern void pgq_rolling_watch_pending_settings(const QuorumView *view);

/* ---- restart_member_checks.c ---------------------------------------------------- */

extern bool pgq_rolling_is_only_voter(const QuorumView *view);

extern bool pgq_rolling_member_is_healthy(const QuorumView *view, const QuorumMemberView *member,
										  char *reason);

extern bool pgq_rolling_member_can_restart(const QuorumView *view, const QuorumMemberView *member,
										   char *reason);

/* ---- restart_worker.c -------------------------------------------------------- */

extern PGDLLEXPORT void pgq_rolling_restart_main(Datum arg);

/* ---- restart_worker.c ------------------------------------------------------ */

extern void pgq_rolling_check_fallback_and_launch_worker(const QuorumView *view);

#endif							/* PGQ_ROLLING_RESTART_H */
