/*
 * read_age.h
 *	  How old is what a standby shows?
 */
#ifndef PGQ_READ_AGE_H
#define PGQ_READ_AGE_H

#include "postgres.h"

#include "core/quorum_types.h"

/* From _PG_init in the postmaster: asks for shared memory. */
extern void pgq_read_age_init(void);

/* From the worker of a follower, with what the leader has said. */
extern void pgq_read_age_publish(const QuorumView *view);

/* On a standby: how old is what a read shows?  False: not known since this server started. */
extern bool pgq_read_age_get(uint64 *age_us);

/*
 * Wait until a read shows all that was acknowledged by `wanted` (CLOCK_BOOTTIME).  The moment of
 * which the data are then: before `wanted` if `deadline` (mono) is over, or this session holds up
 * the replay that it waits for.
 */
extern uint64 pgq_read_age_wait(uint64 min_data_time, uint64 deadline);

#endif							/* PGQ_READ_AGE_H */
