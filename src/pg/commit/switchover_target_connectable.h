/*
 * switchover_target_connectable.h
 *	  Check that the other members could follow the target of a switchover.
 */
#ifndef PGQ_SWITCHOVER_TARGET_CONNECTABLE_H
#define PGQ_SWITCHOVER_TARGET_CONNECTABLE_H

#include "postgres.h"

#include "core/quorum_types.h"

extern void pgq_switchover_check_define_guc(void);

extern bool pgq_switchover_is_checked(void);

extern void pgq_switchover_choose_target(const QuorumView *view, char *name);

extern void pgq_switchover_review_target(const QuorumView *view, char *name);

extern const QuorumMemberView *pgq_switchover_find_target_if_all_lack_slots(const QuorumView *view,
																			const char *name);

extern const QuorumMemberView *pgq_switchover_find_repairing(const QuorumView *view);

extern bool pgq_switchover_wait_for_slots(const char *name, uint64 until);

extern bool pgq_switchover_start_or_poll_target_probe(void);

extern QuorumNodeId pgq_switchover_best_probed_target(void);

#endif							/* PGQ_SWITCHOVER_TARGET_CONNECTABLE_H */
