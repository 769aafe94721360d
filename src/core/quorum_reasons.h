/*
 * quorum_reasons.h
 *	  Why a vote is refused, a leader gives up, and a lease has its length.
 *
 * The words for them: quorum_words.c.
 */
#ifndef QUORUM_REASONS_H
#define QUORUM_REASONS_H

typedef enum QuorumVerdict
{
	QUORUM_GRANTED = 0,
	QUORUM_REFUSED_TERM,		/* term not newer, or already voted */
	QUORUM_REFUSED_PROMISE,		/* a leader may still have its lease */
	QUORUM_REFUSED_BEHIND,		/* candidate has less WAL than the voter */
	QUORUM_REFUSED_MEMBERS,		/* candidate's member set is older, or it is no voter */
	QUORUM_REFUSED_NOT_READY	/* voter cannot vote now: log not read, recovering, no voter */
} QuorumVerdict;

typedef enum QuorumResignReason
{
	QUORUM_RESIGN_POSTMASTER_DIED = 1,
	QUORUM_RESIGN_SHUTDOWN = 2, /* planned stop: the stream ends cleanly first */
	QUORUM_RESIGN_WORKER_EXIT = 3,
	QUORUM_RESIGN_PROMOTION = 4,	/* could not promote, or could not open in time */
	QUORUM_RESIGN_LAPSED = 5,	/* its lease is over: hears no majority */
	QUORUM_RESIGN_LATER_TERM = 6,	/* a member cannot follow: it has promised a later term */
	QUORUM_RESIGN_NOT_DURABLE = 7,	/* fsync or full_page_writes was switched off */
	QUORUM_RESIGN_WAL_STALLED = 8,	/* its own WAL does not get to its disk */
	QUORUM_RESIGN_UNFOLLOWED = 9,	/* the others hear it but cannot stream from it */
	QUORUM_RESIGN_HANDED_OVER = 10, /* a switchover: the successor holds all of its WAL */

	/* These are not sent: releases before would not know them (quorum_stepdown.c). */
	QUORUM_RESIGN_POSTMASTER_HANGS = 11,
	QUORUM_RESIGN_SAME_TERM = 12,
	QUORUM_RESIGN_FAILS_CLIENTS = 13,	/* with another leader clients would miss less (G7) */
	QUORUM_RESIGN_ORDERED = 14	/* an operator wants another one, and a hand-over failed (T9) */
} QuorumResignReason;

/* Why a lease is as long as it is (L7). */
typedef enum QuorumLeaseReason
{
	QUORUM_LEASE_FIXED = 1,		/* a setting says how long */
	QUORUM_LEASE_MINIMUM,			/* answers are fast: the shortest */
	QUORUM_LEASE_SLOW_REPLIES,			/* answers were late */
	QUORUM_LEASE_BACKOFF,		/* a leader was replaced that had only paused */
	QUORUM_LEASE_MEASURING				/* not measured for long enough: it gets shorter */
} QuorumLeaseReason;

#endif							/* QUORUM_REASONS_H */
