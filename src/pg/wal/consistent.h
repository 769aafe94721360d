/*
 * consistent.h
 *	  Check whether recovery has reached a consistent state.
 */
#ifndef PGQ_CONSISTENT_H
#define PGQ_CONSISTENT_H

#include "postgres.h"

#include "core/quorum_types.h"

/*
 * Return true if replay has passed minRecoveryPoint and the end of any base backup, so that this
 * server could be promoted.  Called by the walreceiver for each message; a positive result is
 * cached.
 */
extern bool pgq_data_consistent(void);

/*
 * Return the WAL position that recovery must reach to become consistent (minRecoveryPoint and its
 * timeline).  It may lie beyond the local WAL, and its LSN is InvalidXLogRecPtr if there is no such
 * requirement.  Raises an error if pg_control was being written concurrently.
 */
extern QuorumWalPos pgq_data_needed_log(void);

#endif							/* PGQ_CONSISTENT_H */
