/*
 * group_commit.c
 *	  Lets the commits of clients that come back together share one flush.
 *
 * On a slow disk the clients of a server fall into two groups that take turns: when the clients of
 * one flush come back, the next flush has begun without them, so that each commit takes the time of
 * two.  Here the next flush waits until they are back, and all of them go in one group.  Both
 * disks, that of the leader and that of the quorum, begin with it at the same time.
 *
 * Who waits has no commit record yet, and may be cancelled.  Nothing depends on these waits but
 * time, so the counters need no lock, and a group that does not come together goes as it is.
 *
 * Whether that pays is not decided here (group_commit.c).
 */
#include "postgres.h"

#include <linux/futex.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "access/xlog.h"
#include "miscadmin.h"
#include "replication/syncrep.h"
#include "replication/walsender_private.h"
#include "utils/guc.h"

#include "base/shmem.h"
#include "group_commit.h"

/* ---- group_commit.c -------------------------------------------------------------------------- */

/* Whether commits are faster when they share a flush (group_commit.c): both ways are tried by turns. */

/*
 * By itself a commit takes two flushes as long as the processors have time, and less than that of
 * the disk when they have not: then nothing is gained by waiting.  Nor is it where clients think
 * between two transactions.  No figure of the server says which it is, so what a commit takes is
 * measured both ways.  Pauses of the load do not count.
 */

/*
 * Flushes until the other way is tried.  The better way has more of them each time that it is
 * better.  The first ones do not count: commits that went the other way are still in the air.
 */
#define TRIAL_FLUSHES				30
#define WARM_UP_FLUSHES		6
#define PHASE_MIN_FLUSHES			200
#define PHASE_MAX_FLUSHES			4000
#define PHASE_MAX_US			UINT64CONST(5000000)

/* Both ways are tried by turns, and what a commit takes is compared. */
static void
switch_measurement_phase(PgqGroupCommit *state, uint64 now, uint32 flush_us)
{
	bool		grouping = pg_atomic_read_u32(&state->grouping) != 0;
	bool		was_faster = pg_atomic_read_u32(&state->grouping_is_faster) != 0;
	uint32		phase_flushes = pg_atomic_read_u32(&state->phase_flushes);
	uint64		elapsed_us = now - pg_atomic_read_u64(&state->counted_since);
	bool		is_faster;

	pg_atomic_write_u64(&state->commit_cost_ns[grouping],
						elapsed_us * 1000 / (pg_atomic_read_u32(&state->commit_count) + 1));
	is_faster = pg_atomic_read_u64(&state->commit_cost_ns[true]) <
		pg_atomic_read_u64(&state->commit_cost_ns[false]) / 10 * 9;
	if (is_faster != was_faster)
		phase_flushes = PHASE_MIN_FLUSHES;
	else if (is_faster == grouping)
		phase_flushes = Min(2 * phase_flushes, PHASE_MAX_FLUSHES);
	grouping = !grouping;
	pg_atomic_write_u32(&state->grouping_is_faster, is_faster);
	pg_atomic_write_u32(&state->phase_flushes, phase_flushes);
	pg_atomic_write_u32(&state->commit_count, 0);
	pg_atomic_write_u64(&state->counted_since, now + (uint64) WARM_UP_FLUSHES * flush_us);
	pg_atomic_write_u32(&state->grouping, grouping);
	pg_atomic_write_u64(&state->phase_until, now + (is_faster == grouping ?
											   Min((uint64) phase_flushes * flush_us, PHASE_MAX_US) :
											   (uint64) TRIAL_FLUSHES * flush_us));
}

/* Asked for each commit; a flush takes flush_us. */
static bool
should_group_commits(PgqGroupCommit *state, uint32 flush_us)
{
	uint64		now = pgq_now_mono();
	uint64		idle = now - pg_atomic_exchange_u64(&state->last_commit_at, now);
	uint64		until = pg_atomic_read_u64(&state->phase_until);

	if (idle > 4 * flush_us)
	{
		pg_atomic_fetch_add_u64(&state->counted_since, idle);
		pg_atomic_fetch_add_u64(&state->phase_until, idle);
	}
	else if (now >= until &&
			 pg_atomic_compare_exchange_u64(&state->phase_until, &until, UINT64_MAX))
		switch_measurement_phase(state, now, flush_us);
	else if (now >= pg_atomic_read_u64(&state->counted_since))
		(void) pg_atomic_fetch_add_u32(&state->commit_count, 1);
	return pg_atomic_read_u32(&state->grouping) != 0;
}

/* ---------------------------------------------------------------------------------------------- */

/* Of the time of a flush: so long the next one waits for whoever comes back. */
#define JOIN_WAIT_DIVISOR		2

/* Then they all write their commit records: so long the flush waits for that. */
#define INSERT_WAIT_DIVISOR		16
#define INSERT_WAIT_MIN_US		50
#define INSERT_WAIT_MAX_US		500

/* A flush is over by then, or something else is wrong. */
#define GROUP_TIMEOUT_FLUSHES		3
#define GROUP_TIMEOUT_MAX_US		100000

/* Headers of PostgreSQL have them since release 18. */
extern PGDLLIMPORT int CommitDelay;
extern PGDLLIMPORT int CommitSiblings;

PgqGroupCommit  *pgq_group_commit = NULL;

static bool gather_commits = true;
static bool commit_delay_overridden = false;	/* commit_delay is ours for this commit */
static int	saved_commit_siblings;
static uint32 next_group;		/* after the last one of this session */

void
pgq_group_commit_init(void)
{
	static const PgqBlock block = {"pg_quorum commits", &pgq_group_commit, sizeof(PgqGroupCommit), 0, NULL};

	pgq_shmem_register_block(&block);
	DefineCustomBoolVariable("quorum.gather_commits",
							 "Commits of clients that come back together share one flush.",
							 "Only where early WAL is worth it.",
							 &gather_commits, true, PGC_SIGHUP, 0, NULL, NULL, NULL);
}

/*
 * What the last group wrote is not flushed yet, here or by the quorum.  A leader whose commits need
 * nobody else, as when its only follower is left out, hears of no quorum.
 */
static bool
last_group_is_flushing(PgqGroupCommit *state)
{
	uint64		start_lsn = pg_atomic_read_u64(&state->last_start_lsn);

	return GetFlushRecPtr(NULL) <= start_lsn ||
		(pgq_shared->sync_rule.need > 0 &&
		 ((volatile WalSndCtlData *) WalSndCtl)->lsn[SYNC_REP_WAIT_FLUSH] <= start_lsn);
}

static void
wait_for_group_release(PgqGroupCommit *state, uint32 group, uint64 now, uint64 until)
{
	struct timespec left;

	if (until <= now)
		return;
	left.tv_sec = (until - now) / USECS_PER_SEC;
	left.tv_nsec = (until - now) % USECS_PER_SEC * 1000;
	(void) syscall(SYS_futex, &state->group_number, FUTEX_WAIT, group, &left, NULL, 0);
}

static void
wake_group_waiters(PgqGroupCommit *state)
{
	(void) syscall(SYS_futex, &state->group_number, FUTEX_WAKE, INT_MAX, NULL, NULL, 0);
}

/* Nobody flies: since when, is said once for all. */
static void
mark_last_group_flushed(PgqGroupCommit *state, uint64 now)
{
	uint64		none = 0;

	if (pg_atomic_compare_exchange_u64(&state->last_flushed_at, &none, now) &&
		pg_atomic_read_u32(&state->waiting) > 0)
		wake_group_waiters(state);
}

/* Everybody who waits goes, with one of them saying so. */
static void
release_group(PgqGroupCommit *state, uint32 group, uint64 now, uint32 flush_us)
{
	uint32		size = pg_atomic_read_u32(&state->waiting);
	uint32		insert_wait_us = Max(INSERT_WAIT_MIN_US, Min(flush_us / INSERT_WAIT_DIVISOR, INSERT_WAIT_MAX_US));

	if (!pg_atomic_compare_exchange_u32(&state->group_number, &group, group + 1))
		return;
	pg_atomic_write_u32(&state->last_size, size);
	pg_atomic_write_u32(&state->waiting, 0);
	pg_atomic_write_u32(&state->returned, 0);
	pg_atomic_write_u64(&state->last_start_lsn, GetXLogInsertRecPtr());
	pg_atomic_write_u64(&state->last_flushed_at, 0);
	pg_atomic_write_u64(&pgq_shared->early_send.group_flush_at, size > 1 ? now + insert_wait_us : 0);
	if (size > 1)
		wake_group_waiters(state);
}

/* PostgreSQL's own means to let others join a flush; who has set it is left with it. */
static void
set_commit_delay(void)
{
	uint64		flush_at = pg_atomic_read_u64(&pgq_shared->early_send.group_flush_at);
	uint64		now = pgq_now_mono();

	if (CommitDelay != 0 || flush_at <= now)
		return;
	commit_delay_overridden = true;
	saved_commit_siblings = CommitSiblings;
	CommitDelay = (int) Min(flush_at - now, INSERT_WAIT_MAX_US);
	CommitSiblings = 0;
}

void
pgq_group_commit_delay(void)
{
	PgqGroupCommit  *state = pgq_group_commit;
	uint32		flush_us = pg_atomic_read_u32(&pgq_shared->early_send.flush_us);
	uint32		group;
	uint64		limit;
	uint64		now;

	if (!gather_commits || flush_us == 0 || pg_atomic_read_u32(&pgq_shared->early_send.flush_is_slow) == 0 ||
		!should_group_commits(state, flush_us))
		return;
	group = pg_atomic_read_u32(&state->group_number);
	(void) pg_atomic_fetch_add_u32(&state->waiting, 1);
	if (group == next_group)
		(void) pg_atomic_fetch_add_u32(&state->returned, 1);
	next_group = group + 1;
	now = pgq_now_mono();
	limit = now + Min(flush_us * GROUP_TIMEOUT_FLUSHES, GROUP_TIMEOUT_MAX_US);
	for (;;)
	{
		uint64		until = limit;
		uint64		flushed_at;

		if (!last_group_is_flushing(state))
		{
			mark_last_group_flushed(state, now);
			flushed_at = pg_atomic_read_u64(&state->last_flushed_at);
			until = Min(limit, flushed_at + flush_us / JOIN_WAIT_DIVISOR);
			if (pg_atomic_read_u32(&state->returned) >= pg_atomic_read_u32(&state->last_size))
				until = now;
		}
		if (now >= until)
			release_group(state, group, now, flush_us);
		else
			wait_for_group_release(state, group, now, until);
		if (pg_atomic_read_u32(&state->group_number) != group)
			break;
		CHECK_FOR_INTERRUPTS();
		now = pgq_now_mono();
	}
	set_commit_delay();
}

void
pgq_group_commit_acknowledged(void)
{
	PgqGroupCommit  *state = pgq_group_commit;

	if (pg_atomic_read_u64(&state->last_flushed_at) == 0 && !last_group_is_flushing(state))
		mark_last_group_flushed(state, pgq_now_mono());
}

void
pgq_group_commit_end_xact(void)
{
	if (!commit_delay_overridden)
		return;
	commit_delay_overridden = false;
	CommitDelay = 0;
	CommitSiblings = saved_commit_siblings;
}
