/*
 * replay_deadlock.h
 *	  Does replay wait for this session, which waits for replay?
 */
#ifndef PGQ_REPLAY_DEADLOCK_H
#define PGQ_REPLAY_DEADLOCK_H

#include "postgres.h"

/* Who waits for replay has to give up then. */
extern bool pgq_session_blocks_replay(void);

#endif							/* PGQ_REPLAY_DEADLOCK_H */
