/*
 * replay_staleness.h
 *	  Measure the age of the data that a standby shows.
 */
#ifndef PGQ_REPLAY_STALENESS_H
#define PGQ_REPLAY_STALENESS_H

#include "postgres.h"

#include "core/quorum_types.h"

extern void pgq_read_age_init(void);

extern void pgq_read_age_publish(const QuorumView *view);

extern bool pgq_read_age_get_standby_staleness(uint64 *age_us);

extern uint64 pgq_read_age_wait(uint64 min_data_time, uint64 deadline);

#endif							/* PGQ_REPLAY_STALENESS_H */
