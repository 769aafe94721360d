/*
 * group_commit.h
 *	  Lets the commits of clients that come back together share one flush.
 */
#ifndef PGQ_GROUP_COMMIT_H
#define PGQ_GROUP_COMMIT_H

#include "postgres.h"

/* In shared memory.  No lock. */
typedef struct PgqGather
{
	pg_atomic_uint32 group;		/* the next one: who waits for it sleeps on this word */
	pg_atomic_uint32 waiting;	/* for it */
	pg_atomic_uint32 returned;	/* of them were in the last one */
	pg_atomic_uint32 size;		/* of the last one */
	pg_atomic_uint64 departed;	/* where its records began */
	pg_atomic_uint64 landed_at; /* mono: when they were held; 0 = they fly */

	pg_atomic_uint32 together;	/* 1: commits gather, 0: each goes by itself */
	pg_atomic_uint32 better;	/* of the two */
	pg_atomic_uint32 turn;		/* flushes that the better way has in a row */
	pg_atomic_uint64 until;		/* mono: the other way's turn, but for pauses of the load */
	pg_atomic_uint64 counted_since; /* likewise */
	pg_atomic_uint32 counted;	/* commits since then */
	pg_atomic_uint64 seen_at;	/* mono: the last commit */
	pg_atomic_uint64 cost[2];	/* nanoseconds of a commit, by itself and together */
} PgqGather;

extern PgqGather *pgq_gather;

/* From _PG_init in the postmaster, before the prefix of the settings is reserved. */
extern void pgq_gather_init(void);

/* Right before the commit record of a transaction that will wait for others. */
extern void pgq_gather_wait(void);

/* The quorum has that commit. */
extern void pgq_gather_landed(void);

/* The transaction is over, whatever became of it. */
extern void pgq_gather_over(void);

#endif							/* PGQ_GROUP_COMMIT_H */
