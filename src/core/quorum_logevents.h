/*
 * quorum_logevents.h
 *	  Events that the consensus state machine reports to the server log and quorum.history.
 */
#ifndef QUORUM_LOGEVENTS_H
#define QUORUM_LOGEVENTS_H

/* Type of a reported event.  The comments refer to the term, peer and why fields of QuorumNote. */
typedef enum QuorumNoteType
{
	QUORUM_NOTE_LEADER_LOST = 1,	/* the leader was lost; why is a QuorumLossReason */
	QUORUM_NOTE_PRE_VOTE,		/* this node started a pre-vote for term */
	QUORUM_NOTE_CANDIDATE,		/* this node requested votes for term */
	QUORUM_NOTE_ELECTED,		/* this node was elected leader of term */
	QUORUM_NOTE_VOTED,			/* this node voted for peer in term */
	QUORUM_NOTE_REFUSED,		/* this node denied peer its vote; why is a QuorumVerdict */
	QUORUM_NOTE_LEADER_FOUND,	/* this node accepted peer as the leader of term */
	QUORUM_NOTE_PROMOTED,		/* PostgreSQL was promoted; the new timeline equals term */
	QUORUM_NOTE_GATE_OPEN,
	QUORUM_NOTE_GATE_CLOSED,
	QUORUM_NOTE_LEASE_LAPSED,	/* no majority acknowledged this leader before its lease expired */
	QUORUM_NOTE_STEPPED_DOWN,	/* gave up leadership without notifying peers; why is a
								 * QuorumLossReason */
	QUORUM_NOTE_RESIGNED,		/* gave up leadership and notified peers; why is a
								 * QuorumResignReason */
	QUORUM_NOTE_FOLLOWING,		/* this node began to acknowledge WAL of leader peer in term */
	QUORUM_NOTE_DIVERGED,		/* the local WAL has diverged and needs a rewind */
	QUORUM_NOTE_MEMBER_ADDED,	/* peer was added to the member set as a learner */
	QUORUM_NOTE_MEMBER_VOTER,	/* peer became a voter */
	QUORUM_NOTE_MEMBER_REMOVED,	/* peer was removed from the member set */
	QUORUM_NOTE_MEMBER_LEARNER,	/* peer was changed from voter to learner */
	QUORUM_NOTE_MEMBER_MOVED,	/* the address of peer changed */
	QUORUM_NOTE_MEMBERS_CHANGED,	/* this node adopted a newer member set */
	QUORUM_NOTE_HAND_OVER,		/* a handover to peer began; why is a QuorumHandoverCause */
	QUORUM_NOTE_HAND_OVER_FAILED,	/* the handover failed, and commits are accepted again */
	QUORUM_NOTE_LEFT_OUT,		/* commits no longer wait for peer, and it cannot be elected */
	QUORUM_NOTE_TAKEN_IN,		/* peer has caught up and counts toward commits again */
	QUORUM_NOTE_PAUSED,			/* automatic failover was paused */
	QUORUM_NOTE_RESUMED,
	QUORUM_NOTE_FORCED,			/* an operator forced peer to become leader without a majority */
	QUORUM_NOTE_CLUSTER_DEMOTED,	/* client writes moved to another cluster; why is the turn */
	QUORUM_NOTE_CLUSTER_PROMOTED,
	QUORUM_NOTE_ELECTION_WITHHELD,	/* in automatic mode, peer would have been elected */
	QUORUM_NOTE_HANDOVER_WITHHELD	/* in automatic mode, this leader would have given way */
} QuorumNoteType;

/* Why a follower considers its leader lost, or why a leader stepped down. */
typedef enum QuorumLossReason
{
	QUORUM_LOSS_RESIGNED = 1,
	QUORUM_LOSS_DEAD,			/* its quorum port and PostgreSQL port both refuse connections */
	QUORUM_LOSS_RESTARTED,		/* it reconnected as a new run of its server (new boot nonce) */
	QUORUM_LOSS_SILENT,			/* no heartbeat arrived for one lease duration */
	QUORUM_LOSS_HIGHER_TERM,
	QUORUM_LOSS_CLOSING,		/* it shut down cleanly and its WAL stream has ended */
	QUORUM_LOSS_FACTS,			/* the local PostgreSQL server cannot act as leader */
	QUORUM_LOSS_HANDED_OVER		/* leadership was transferred in a switchover */
} QuorumLossReason;

#endif							/* QUORUM_LOGEVENTS_H */
