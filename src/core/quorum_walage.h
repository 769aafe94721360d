/*
 * quorum_walage.h
 *	  Which WAL is how old: marks of where the log ended at which time.
 */
#ifndef QUORUM_WALAGE_H
#define QUORUM_WALAGE_H

#include "quorum_types.h"

#define QUORUM_WALAGE_MAX_SAMPLES	128

typedef struct QuorumWalAge
{
	QuorumTime	since;			/* whatever was acknowledged by then is held by everybody */
	QuorumTime	min_interval;			/* between two marks, but for the last one */
	int			count;
	struct
	{
		QuorumTime	at;
		QuorumLsn	end;		/* whatever was acknowledged by then ends here or before */
	}			samples[QUORUM_WALAGE_MAX_SAMPLES];
} QuorumWalAge;

extern void quorum_walage_init(QuorumWalAge *map, QuorumTime since);

/* The log ended at `end` right after `at`; neither ever goes back. */
extern void quorum_walage_add_sample(QuorumWalAge *map, QuorumTime at, QuorumLsn end);

/* Whoever has the log up to `lsn` has all that was acknowledged by the time that is returned. */
extern QuorumTime quorum_walage_time_at_lsn(const QuorumWalAge *map, QuorumLsn lsn);

/* Nobody asks for less than `lsn` any more; who does gets the time of the beginning. */
extern void quorum_walage_discard_before(QuorumWalAge *map, QuorumLsn lsn);

#endif							/* QUORUM_WALAGE_H */
