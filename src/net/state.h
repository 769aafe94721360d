/*
 * state.h
 *	  The durable state of this node: pg_quorum/state in its directory.
 */
#ifndef PGQ_STATE_H
#define PGQ_STATE_H

#include "host.h"

/* Why this node is (not) taking part; shown in quorum.status. */
typedef enum PgqMembership
{
	PGQ_NO_MEMBER,				/* no state file: an ordinary server until it joins a cluster */
	PGQ_MEMBER,
	PGQ_STATE_FOREIGN,			/* a copy of another node's directory: does not vote */
	PGQ_STATE_UNREADABLE,		/* damaged state file: does not vote */
	PGQ_MISCONFIGURED			/* settings refuse to take part */
} PgqMembership;

/*
 * Read the state file relative to the current directory (that of the data, or of the witness).
 * PGQ_NO_MEMBER: there is none.  PGQ_STATE_FOREIGN: it was written for another
 * instance (directory inode, device, path or machine differ).  PGQ_STATE_UNREADABLE:
 * both generations are damaged.  why (QUORUM_REASON_SIZE bytes) says what was found.
 * Usable in the postmaster: no shared memory, no ERROR.  Not while another process may write it:
 * then it may seem to be a copy, or damaged.
 */
extern PgqMembership pgq_state_read(QuorumHardState *hard, char *why);

/* Called when a system call fails, which says nothing about the file.  It need not return. */
extern void (*pgq_state_read_error_hook) (const char *why);

/* The same, whatever instance it was written for: an operator may say that it is this one (F3). */
extern PgqMembership pgq_state_read_any(QuorumHardState *hard, char *why);

/* Like pgq_state_read(), but write nothing, so that the quorum worker may be running. */
extern PgqMembership pgq_state_verify(char *why);

/*
 * The member set alone, as whoever speaks for this node has written it since.  It stays as it is
 * when there is no newer one.
 */
extern void pgq_state_read_members(QuorumMemberSet *members);

/* The number of syncs in pgq_state_write(). */
#define PGQ_STATE_WRITE_SYNCS	2

/*
 * Make it durable: temp file, fsync, rename, fsync of the directory; the previous
 * generation stays beside it.  False when anything failed: the caller takes the node out.
 */
extern bool pgq_state_write(const QuorumHardState *hard);

#endif							/* PGQ_STATE_H */
