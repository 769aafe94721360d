/*
 * quorum_walage.h
 *	  Which WAL is how old: marks of where the log ended at which time.
 */
#ifndef QUORUM_WALAGE_H
#define QUORUM_WALAGE_H

#include "quorum_types.h"

#define QUORUM_WALCLOCK_MARKS	128

typedef struct QuorumWalClock
{
	QuorumTime	since;			/* whatever was acknowledged by then is held by everybody */
	QuorumTime	step;			/* between two marks, but for the last one */
	int			count;
	struct
	{
		QuorumTime	at;
		QuorumLsn	end;		/* whatever was acknowledged by then ends here or before */
	}			marks[QUORUM_WALCLOCK_MARKS];
} QuorumWalClock;

extern void quorum_walclock_begin(QuorumWalClock *clock, QuorumTime since);

/* The log ended at `end` right after `at`; neither ever goes back. */
extern void quorum_walclock_mark(QuorumWalClock *clock, QuorumTime at, QuorumLsn end);

/* Whoever has the log up to `lsn` has all that was acknowledged by the time that is returned. */
extern QuorumTime quorum_walclock_held(const QuorumWalClock *clock, QuorumLsn lsn);

/* Nobody asks for less than `lsn` any more; who does gets the time of the beginning. */
extern void quorum_walclock_forget(QuorumWalClock *clock, QuorumLsn lsn);

#endif							/* QUORUM_WALAGE_H */
