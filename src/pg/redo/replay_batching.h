/*
 * replay_batching.h
 *	  Replay a rapid stream of commits in batches.
 */
#ifndef PGQ_REPLAY_BATCHING_H
#define PGQ_REPLAY_BATCHING_H

#include "postgres.h"

#include "access/xlogreader.h"

#include "base/shmem.h"

extern const PgqBlock pgq_replay_batching_block;
extern void pgq_replay_batching_suspend(void);
extern bool pgq_replay_batching_is_suspended(uint64 now);
extern void pgq_replay_batching_after_xact_redo(XLogReaderState *record);

#endif							/* PGQ_REPLAY_BATCHING_H */
