/*
 * quorum_reasons.h
 *	  Reason codes for vote results, resignations and the lease duration.
 *
 * The corresponding message strings are in quorum_words.c.
 */
#ifndef QUORUM_REASONS_H
#define QUORUM_REASONS_H

/* Result of a vote or pre-vote request. */
typedef enum QuorumVerdict
{
	QUORUM_GRANTED = 0,
	QUORUM_REFUSED_TERM,		/* the term is not newer, or the voter has already voted in it */
	QUORUM_REFUSED_PROMISE,		/* the previous leader's lease may still be valid */
	QUORUM_REFUSED_BEHIND,		/* the candidate has less WAL than the voter */
	QUORUM_REFUSED_MEMBERS,		/* the candidate has an older member set, or is not a voter */
	QUORUM_REFUSED_NOT_READY	/* the recipient has not read its WAL yet, has lost WAL, or is not a
								 * voter */
} QuorumVerdict;

/* Why a leader resigned.  The numeric values are part of the wire protocol. */
typedef enum QuorumResignReason
{
	QUORUM_RESIGN_POSTMASTER_DIED = 1,
	QUORUM_RESIGN_SHUTDOWN = 2,	/* clean shutdown; followers wait for the end of the WAL stream */
	QUORUM_RESIGN_WORKER_EXIT = 3,
	QUORUM_RESIGN_PROMOTION = 4,	/* promotion failed, or commits could not be enabled in time */
	QUORUM_RESIGN_LAPSED = 5,	/* the lease expired because no majority responded */
	QUORUM_RESIGN_LATER_TERM = 6,	/* a member cannot follow because it has promised a later
									 * term */
	QUORUM_RESIGN_NOT_DURABLE = 7,	/* fsync or full_page_writes was turned off */
	QUORUM_RESIGN_WAL_STALLED = 8,	/* flushing the local WAL makes no progress */
	QUORUM_RESIGN_UNFOLLOWED = 9,	/* members receive heartbeats but cannot stream WAL */
	QUORUM_RESIGN_HANDED_OVER = 10,	/* switchover; the successor has all of the leader's WAL */

	/*
	 * The message format has only the values above, so compatible_resign_reason() maps the
	 * following ones to them before they are sent.
	 */
	QUORUM_RESIGN_POSTMASTER_HANGS = 11,
	QUORUM_RESIGN_SAME_TERM = 12,
	QUORUM_RESIGN_FAILS_CLIENTS = 13,	/* another member would serve clients better (rule G7) */
	QUORUM_RESIGN_ORDERED = 14, /* a switchover requested on another node failed (rule T9) */
	QUORUM_RESIGN_REPLAYS = 15	/* another member can serve without a long replay (rule E21) */
} QuorumResignReason;

/* Why a leader starts a handover.  Recorded in its history; not part of the wire protocol. */
typedef enum QuorumHandoverCause
{
	QUORUM_HANDOVER_REQUESTED = 0,	/* quorum.switchover() was called on the leader */
	QUORUM_HANDOVER_REQUESTED_REMOTELY,	/* it was called on another member (rule T9) */
	QUORUM_HANDOVER_PLANNED_STOP,	/* the server was asked to stop or restart (rule T5) */
	QUORUM_HANDOVER_DISK_SPACE,	/* its disk is nearly full (rule G3) */
	QUORUM_HANDOVER_PREFERRED,	/* failback to a preferred member (rule G6) */
	QUORUM_HANDOVER_HEALTH		/* another member would serve clients better (rule G7) */
} QuorumHandoverCause;

#endif							/* QUORUM_REASONS_H */
