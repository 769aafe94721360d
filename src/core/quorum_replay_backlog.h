/*
 * quorum_replay_backlog.h
 *	  Judge the WAL that a standby has received but not yet replayed.
 *
 * A standby must replay all its WAL before it can be promoted, and no commit succeeds meanwhile.
 */
#ifndef QUORUM_REPLAY_BACKLOG_H
#define QUORUM_REPLAY_BACKLOG_H

#include "quorum_node.h"

/* Replaying this much takes about as long as a promotion. */
#define QUORUM_BACKLOG_NEGLIGIBLE	(UINT64_C(1) * 1024 * 1024)

/* A busy standby often lags by less than this, which says nothing about the next moment. */
#define QUORUM_BACKLOG_SIGNIFICANT	(UINT64_C(4) * 1024 * 1024)

/* An optional action may stop writes for a replay of this duration (rule T14). */
#define QUORUM_SHORT_REPLAY_S	2

/* How quorum_backlog_measure() measures one kind of backlog. */
typedef struct QuorumMeterRules
{
	uint64_t	min_bytes;		/* a smaller backlog counts as none; at least 1 */
	QuorumTime	window_us;		/* minimum duration of one measurement */
	uint64_t	averaged_windows;	/* about so many measurements make the average speed */
	QuorumTime	standstill_us;	/* a longer time without progress is not counted */
} QuorumMeterRules;

extern void quorum_backlog_measure(QuorumBacklogMeter *meter, const QuorumMeterRules *rules,
								   QuorumTime now, QuorumLsn end, QuorumLsn reached);
extern QuorumTime quorum_backlog_time(uint64_t backlog, uint64_t bytes_per_s);
extern QuorumTime quorum_backlog_standstill_us(const QuorumNode *node);

/* Return the backlog in bytes, or 0 if the replay position is not known. */
static inline uint64_t
quorum_replay_backlog(QuorumLsn received, QuorumLsn replayed)
{
	return replayed != 0 && received > replayed ? received - replayed : 0;
}

/* Return true if a switchover need not wait for this standby's replay (rule T11). */
static inline bool
quorum_replay_is_current(QuorumLsn received, QuorumLsn replayed)
{
	return quorum_replay_backlog(received, replayed) < QUORUM_BACKLOG_NEGLIGIBLE;
}

/*
 * Return the order of magnitude of the backlog, for ranking candidates (rule E15): 0 if it is
 * insignificant, and 1 more for each doubling.  Similar backlogs thus leave the choice to priority.
 */
static inline int
quorum_replay_backlog_class(QuorumLsn received, QuorumLsn replayed)
{
	int			doublings = 0;

	for (uint64_t bytes = quorum_replay_backlog(received, replayed);
		 bytes >= QUORUM_BACKLOG_SIGNIFICANT; bytes /= 2)
		doublings++;
	return doublings;
}

#endif							/* QUORUM_REPLAY_BACKLOG_H */
