/*
 * group_commit.h
 *	  Lets the commits of clients that come back together share one flush.
 */
#ifndef PGQ_GROUP_COMMIT_H
#define PGQ_GROUP_COMMIT_H

#include "postgres.h"

/* In shared memory.  No lock. */
typedef struct PgqGroupCommit
{
	pg_atomic_uint32 group_number;		/* the next one: who waits for it sleeps on this word */
	pg_atomic_uint32 waiting;	/* for it */
	pg_atomic_uint32 returned;	/* of them were in the last one */
	pg_atomic_uint32 last_size;		/* of the last one */
	pg_atomic_uint64 last_start_lsn;	/* where its records began */
	pg_atomic_uint64 last_flushed_at; /* mono: when they were held; 0 = they fly */

	pg_atomic_uint32 grouping;	/* 1: commits gather, 0: each goes by itself */
	pg_atomic_uint32 grouping_is_faster;	/* of the two */
	pg_atomic_uint32 phase_flushes;		/* flushes that the better way has in a row */
	pg_atomic_uint64 phase_until;		/* mono: the other way's turn, but for pauses of the load */
	pg_atomic_uint64 counted_since; /* likewise */
	pg_atomic_uint32 commit_count;	/* commits since then */
	pg_atomic_uint64 last_commit_at;	/* mono: the last commit */
	pg_atomic_uint64 commit_cost_ns[2];	/* nanoseconds of a commit, by itself and together */
} PgqGroupCommit;

extern PgqGroupCommit *pgq_group_commit;

/* From _PG_init in the postmaster, before the prefix of the settings is reserved. */
extern void pgq_group_commit_init(void);

/* Right before the commit record of a transaction that will wait for others. */
extern void pgq_group_commit_delay(void);

/* The quorum has that commit. */
extern void pgq_group_commit_acknowledged(void);

/* The transaction is over, whatever became of it. */
extern void pgq_group_commit_end_xact(void);

#endif							/* PGQ_GROUP_COMMIT_H */
