/*
 * quorum_lag.h
 *	  The definition of a member's replication lag (rule Q10).
 */
#ifndef QUORUM_LAG_H
#define QUORUM_LAG_H

#include "quorum_lsn_time_map.h"
#include "quorum_node.h"

/* WAL positions that the caller has read on the local server.  Both are 0 on a witness. */
typedef struct QuorumLocalWal
{
	QuorumLsn	end;			/* flushed on a primary; received or replayed on a standby */
	QuorumLsn	replayed;		/* by the member in question; 0 = not known here */
} QuorumLocalWal;

/* What a node remembers about one member's progress.  Times are on the node's boot clock. */
typedef struct QuorumMemberProgress
{
	QuorumNodeId id;			/* 0 = the entry is unused */
	QuorumLsn	replay_lsn;		/* as last reported, of whichever timeline */
	QuorumLsn	streamed_lsn;	/* replay position in the last progress report; 0 = none */
	QuorumTime	current_at;		/* see QuorumLagBasis */
	QuorumWalAge samples;		/* where the leader's WAL ended at which time, in this term.  In a
								 * shared map, an absent member would thin out the samples. */
	QuorumBacklogMeter receipt; /* the leader's WAL that the member has not received */
	QuorumBacklogMeter total;	/* the leader's WAL that the member has not replayed */
} QuorumMemberProgress;

/* State of quorum_lag_track().  Must be zeroed whenever the node starts. */
typedef struct QuorumLagTracker
{
	QuorumTerm	term;			/* the samples belong to this term and leader */
	QuorumNodeId leader;
	QuorumTime	reported_at;	/* the last progress report was made after this time; 0 = none */
	QuorumLsn	reported_end;	/* the end of the leader's WAL in that report */
	QuorumStall stall;			/* as currently reported */
	QuorumTime	stall_agreed_at;	/* mono: when the estimate last agreed with that report */
	QuorumTime	incomplete_at;	/* mono: when the gate was last closed, or a voter had no stream */
	QuorumLsn	incomplete_end; /* the end of the leader's WAL at that time */
	QuorumMemberProgress members[QUORUM_MAX_NODES];
} QuorumLagTracker;

extern void quorum_lag_track(QuorumLagTracker *tracker, const QuorumNode *node, bool fresh_facts,
							 QuorumView *view);

extern bool quorum_lag_address_report(const QuorumNode *node, const QuorumPeer *peer,
									  QuorumTime now_mono, QuorumMessage *report);

extern void quorum_lag_take_report(QuorumLagTracker *tracker, const QuorumMessage *report,
								   QuorumTime now_boot);

extern QuorumLag quorum_lag_of_member(const QuorumView *view, const QuorumMemberView *member,
									  QuorumTime now_boot, QuorumLocalWal local);

extern QuorumMemberProgress *quorum_lag_find_progress(QuorumLagTracker *tracker,
													  const QuorumView *view, QuorumNodeId id);

/* ---- quorum_lag_estimate.c ---- */

extern void quorum_lag_estimate_track_member(QuorumMemberProgress *progress, const QuorumNode *node,
											 QuorumView *view, int index);

extern void quorum_lag_estimate_track_stall(QuorumLagTracker *tracker, const QuorumNode *node,
											QuorumView *view);

#endif							/* QUORUM_LAG_H */
