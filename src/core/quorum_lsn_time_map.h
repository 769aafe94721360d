/*
 * quorum_lsn_time_map.h
 *	  Map LSNs to the time up to which they cover all acknowledged commits.
 */
#ifndef QUORUM_LSN_TIME_MAP_H
#define QUORUM_LSN_TIME_MAP_H

#include "quorum_types.h"

#define QUORUM_WALAGE_MAX_SAMPLES	128

typedef struct QuorumWalAge
{
	QuorumTime	since;			/* time that is reported for LSNs before the first sample */
	QuorumTime	min_interval;	/* minimum spacing of samples; the newest one may be closer */
	int			count;
	struct
	{
		QuorumTime	at;
		QuorumLsn	end;		/* all commits acknowledged by time "at" end at or before this
								 * LSN */
	}			samples[QUORUM_WALAGE_MAX_SAMPLES];
} QuorumWalAge;

extern void quorum_lsn_time_map_init(QuorumWalAge *map, QuorumTime since);

extern void quorum_lsn_time_map_add_sample(QuorumWalAge *map, QuorumTime at, QuorumLsn end);

extern QuorumTime quorum_lsn_time_map_time_at_lsn(const QuorumWalAge *map, QuorumLsn lsn);

extern void quorum_lsn_time_map_discard_before(QuorumWalAge *map, QuorumLsn lsn);

#endif							/* QUORUM_LSN_TIME_MAP_H */
