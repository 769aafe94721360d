/*
 * switchover_target.h
 *	  Before a planned change of the leader: could the members follow the next one?
 */
#ifndef PGQ_SWITCHOVER_TARGET_H
#define PGQ_SWITCHOVER_TARGET_H

#include "postgres.h"

#include "core/quorum_types.h"

/* Defines quorum.switchover_check; before the prefix of the settings is reserved. */
extern void pgq_switchover_check_init(void);

/*
 * In a backend of the leader.  name: QUORUM_NAME_SIZE bytes, the target, or empty: then it gets the
 * name of a member that can be followed, if only some can.  An error when there is none.
 */
extern void pgq_switchover_choose_target(const QuorumView *view, char *name);

/*
 * On the leader: of those that could lead next, with this name if there is one, a member that lacks
 * logical slots; NULL = none, or not all of them do.
 */
extern const QuorumMemberView *pgq_switchover_target_missing_slots(const QuorumView *view, const char *name);

/*
 * T8: waits until that member could serve every logical slot, or any if there is no name.  An error
 * that names a slot when that takes too long.  False: slots may be lost.
 */
extern bool pgq_switchover_wait_for_slots(const char *name, uint64 until);

/*
 * In the worker of a leader that is told to stop: the same question, asked once.  True when it is
 * answered, or will not be in time.
 */
extern bool pgq_switchover_poll_target_probe(void);

/* After that: who should lead next; QUORUM_NO_NODE = whoever is best. */
extern QuorumNodeId pgq_switchover_best_probed_target(void);

#endif							/* PGQ_SWITCHOVER_TARGET_H */
