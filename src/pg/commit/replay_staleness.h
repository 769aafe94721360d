/*
 * replay_staleness.h
 *	  Measure the age of the data that a standby shows.
 */
#ifndef PGQ_REPLAY_STALENESS_H
#define PGQ_REPLAY_STALENESS_H

#include "postgres.h"

#include "base/shmem.h"
#include "core/quorum_types.h"

extern const PgqBlock pgq_replay_staleness_block;

extern void pgq_replay_staleness_publish_leader_lsn(const QuorumView *view);

extern uint64 pgq_replay_staleness_data_time(XLogRecPtr no_commit_until);

extern int	pgq_replay_stalled_seconds(void);

extern uint64 pgq_replay_staleness_wait_until_fresh(uint64 min_data_time, uint64 deadline);

#endif							/* PGQ_REPLAY_STALENESS_H */
