/*
 * replay_deadlock.h
 *	  Detect a deadlock between a standby session and WAL replay.
 */
#ifndef PGQ_REPLAY_DEADLOCK_H
#define PGQ_REPLAY_DEADLOCK_H

#include "postgres.h"

extern bool pgq_session_blocks_replay(void);

#endif							/* PGQ_REPLAY_DEADLOCK_H */
