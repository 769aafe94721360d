/*
 * quorum_lag.h
 *	  The definition of a member's replication lag (rule Q10).
 */
#ifndef QUORUM_LAG_H
#define QUORUM_LAG_H

#include "quorum_lsn_time_map.h"
#include "quorum_node.h"

/* WAL positions of the local server, read by the caller.  Both are 0 on a witness. */
typedef struct QuorumLocalWal
{
	QuorumLsn	end;			/* flushed on a primary; received or replayed on a standby */
	QuorumLsn	replayed;
} QuorumLocalWal;

/* What a node remembers about one member's progress.  Times are on the node's boot clock. */
typedef struct QuorumMemberProgress
{
	QuorumNodeId id;			/* 0 = the entry is unused */
	QuorumLsn	replay_lsn;		/* as last reported, of whichever timeline */
	QuorumTime	current_at;		/* see QuorumLagBasis */
	QuorumWalAge samples;		/* where the leader's WAL ended at which time, in this term.  In a
								 * shared map, an absent member would thin out the samples. */
} QuorumMemberProgress;

/* State of quorum_lag_track().  Must be zeroed whenever the node starts. */
typedef struct QuorumLagTracker
{
	QuorumTerm	term;			/* the samples belong to this term and leader */
	QuorumNodeId leader;
	QuorumMemberProgress members[QUORUM_MAX_NODES];
} QuorumLagTracker;

extern void quorum_lag_track(QuorumLagTracker *tracker, const QuorumNode *node, bool fresh_facts,
							 QuorumView *view);

extern QuorumLag quorum_lag_of_member(const QuorumView *view, const QuorumMemberView *member,
									  QuorumTime now_boot, QuorumLocalWal local);

extern QuorumTime quorum_lag_encode_data_age(QuorumTime age_us);

#endif							/* QUORUM_LAG_H */
