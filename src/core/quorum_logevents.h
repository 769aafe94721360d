/*
 * quorum_logevents.h
 *	  What a node tells of itself, for its log and its history.
 */
#ifndef QUORUM_LOGEVENTS_H
#define QUORUM_LOGEVENTS_H

/* The story of a node, one item per thing worth telling.  Feeds log and history. */
typedef enum QuorumNoteType
{
	QUORUM_NOTE_LEADER_LOST = 1,	/* why: QuorumLossReason */
	QUORUM_NOTE_PRE_VOTE,		/* this node asks whether it could win `term` */
	QUORUM_NOTE_CANDIDATE,		/* this node asks for votes in `term` */
	QUORUM_NOTE_ELECTED,		/* this node leads `term` */
	QUORUM_NOTE_VOTED,			/* voted for `peer` in `term` */
	QUORUM_NOTE_REFUSED,		/* refused a vote to `peer`; why: QuorumVerdict */
	QUORUM_NOTE_LEADER_FOUND,	/* accepted `peer` as leader of `term` */
	QUORUM_NOTE_PROMOTED,		/* PostgreSQL is primary on timeline `term` */
	QUORUM_NOTE_GATE_OPEN,
	QUORUM_NOTE_GATE_CLOSED,
	QUORUM_NOTE_LEASE_LAPSED,	/* leader heard no majority for a lease */
	QUORUM_NOTE_STEPPED_DOWN,	/* why: QuorumLossReason */
	QUORUM_NOTE_RESIGNED,		/* why: QuorumResignReason */
	QUORUM_NOTE_FOLLOWING,		/* acknowledging WAL of leader `peer` in `term` */
	QUORUM_NOTE_DIVERGED,		/* waits for a rewind */
	QUORUM_NOTE_MEMBER_ADDED,	/* `peer` is in the member set as a learner */
	QUORUM_NOTE_MEMBER_VOTER,	/* `peer` became a voter */
	QUORUM_NOTE_MEMBER_REMOVED, /* `peer` left the member set */
	QUORUM_NOTE_MEMBER_LEARNER, /* `peer` was a voter and is a learner */
	QUORUM_NOTE_MEMBER_MOVED,	/* `peer` has another address */
	QUORUM_NOTE_MEMBERS_CHANGED,	/* adopted another member set */
	QUORUM_NOTE_HAND_OVER,		/* `peer` shall lead: the gate is shut for it */
	QUORUM_NOTE_HAND_OVER_FAILED,	/* ... and opens again */
	QUORUM_NOTE_LEFT_OUT,		/* commits go on without `peer`, which cannot lead meanwhile */
	QUORUM_NOTE_TAKEN_IN,		/* `peer` has caught up and counts again */
	QUORUM_NOTE_PAUSED,			/* nobody takes over by itself for a while */
	QUORUM_NOTE_RESUMED,
	QUORUM_NOTE_FORCED,			/* `peer` leads without a majority, as an operator decided */
	QUORUM_NOTE_CLUSTER_DEMOTED,	/* another cluster takes the writes of clients; why: the turn */
	QUORUM_NOTE_CLUSTER_PROMOTED
} QuorumNoteType;

typedef enum QuorumLossReason
{
	QUORUM_LOSS_RESIGNED = 1,
	QUORUM_LOSS_DEAD,			/* both its ports refuse */
	QUORUM_LOSS_RESTARTED,		/* hello with another boot nonce */
	QUORUM_LOSS_SILENT,			/* no heartbeat for one lease */
	QUORUM_LOSS_HIGHER_TERM,
	QUORUM_LOSS_CLOSING,		/* planned stop, its stream has ended */
	QUORUM_LOSS_FACTS,			/* the local PostgreSQL is not what a leader needs */
	QUORUM_LOSS_HANDED_OVER		/* a switchover */
} QuorumLossReason;

#endif							/* QUORUM_LOGEVENTS_H */
