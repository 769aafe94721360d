/*
 * group_commit.h
 *	  Delay commits briefly so that they share one WAL flush.
 */
#ifndef PGQ_GROUP_COMMIT_H
#define PGQ_GROUP_COMMIT_H

#include "postgres.h"

/*
 * Shared state of group commit.  All fields are accessed without a lock, and timestamps are
 * CLOCK_MONOTONIC microseconds.  The first six fields form the groups; the others measure whether
 * grouping is faster than committing individually.
 */
typedef struct PgqGroupCommit
{
	pg_atomic_uint32 group_number;	/* group now forming; its members wait on this futex */
	pg_atomic_uint32 waiting;	/* backends in the forming group */
	pg_atomic_uint32 returned;	/* how many of those were also in the previous group */
	pg_atomic_uint32 last_size;	/* backends in the previous group */
	pg_atomic_uint64 last_start_lsn;	/* WAL insert position when the previous group was
										 * released */
	pg_atomic_uint64 last_flushed_at;	/* when the previous group was flushed; 0 if not yet */

	pg_atomic_uint32 grouping;	/* current mode: 1 = group commits, 0 = commit individually */
	pg_atomic_uint32 grouping_is_faster;	/* result of the last comparison of the two modes */
	pg_atomic_uint32 phase_flushes;	/* length of a phase in the faster mode, in flushes */
	pg_atomic_uint64 phase_until;	/* end of the current phase; idle time postpones it */
	pg_atomic_uint64 counted_since;	/* start of the measurement; idle time postpones it */
	pg_atomic_uint32 commit_count;	/* commits since counted_since */
	pg_atomic_uint64 last_commit_at;	/* time of the most recent commit */
	pg_atomic_uint64 commit_cost_ns[2];	/* average time per commit: [0] individual, [1] grouped */
} PgqGroupCommit;

extern PgqGroupCommit *pgq_group_commit;

extern void pgq_group_commit_init(void);

extern void pgq_group_commit_join_and_wait(void);

extern void pgq_group_commit_report_quorum_flushed(void);

extern void pgq_group_commit_restore_commit_delay(void) pg_attribute_hot;

#endif							/* PGQ_GROUP_COMMIT_H */
