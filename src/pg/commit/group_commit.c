/*
 * group_commit.c
 *	  Delay commits briefly so that they share one WAL flush.
 *
 * On a slow disk, clients tend to split into two alternating groups.  By the time the clients of
 * one flush send their next commit, the following flush has started without them, so each commit
 * waits for two flushes.  We delay the next flush until those clients have returned, and release
 * all waiting backends as one group.  The leader and the synchronous standbys then start flushing
 * the group at the same time.
 *
 * Grouping does not always pay.  If the CPUs are saturated, an individual commit already waits less
 * for the disk, and nothing is gained when clients pause between transactions.  No server statistic
 * distinguishes these cases, so we alternate between grouped and individual commits, measure the
 * time per commit, and spend most of the time in the faster mode.  Idle periods are excluded from
 * the measurement.
 *
 * This code runs in committing backends, before the commit record is written, so the wait can be
 * canceled.  Only performance depends on it.  The shared counters therefore need no lock, and an
 * incomplete group is simply released after a timeout.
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

/*
 * We alternate between two modes, grouped and individual commits, to measure which is faster.
 * These are the lengths of the phases, in multiples of the WAL flush time.
 *
 * The slower mode is tried for TRIAL_FLUSHES.  The faster mode runs for PHASE_MIN_FLUSHES, doubled
 * each time it wins again, up to the maximums below.  The first WARM_UP_FLUSHES of a phase are not
 * measured, because commits from the previous mode are still in progress.
 */
#define TRIAL_FLUSHES		30
#define WARM_UP_FLUSHES		6
#define PHASE_MIN_FLUSHES	200
#define PHASE_MAX_FLUSHES	4000
#define PHASE_MAX_US		UINT64CONST(5000000)

/*
 * End the current measurement phase: record its time per commit, and switch from grouped to
 * individual commits or vice versa.  Grouping counts as faster only if it wins by more than 10%.
 */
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
													Min((uint64) phase_flushes * flush_us,
														PHASE_MAX_US) :
													(uint64) TRIAL_FLUSHES * flush_us));
}

/*
 * Count this commit for the measurement, and return true if commits are currently being grouped.
 * flush_us is the duration of one WAL flush.
 */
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

/* Wait at most flush time / JOIN_WAIT_DIVISOR for the previous group's clients to return. */
#define JOIN_WAIT_DIVISOR		2

/*
 * After a group is released, delay the flush by flush time / INSERT_WAIT_DIVISOR, within the bounds
 * below, so that all its backends can insert their commit records.
 */
#define INSERT_WAIT_DIVISOR	16
#define INSERT_WAIT_MIN_US	50
#define INSERT_WAIT_MAX_US	500

/* Upper bound on the wait for a group.  A healthy flush completes within this time. */
#define GROUP_TIMEOUT_FLUSHES	3
#define GROUP_TIMEOUT_MAX_US	100000

/* PostgreSQL's headers declare these GUC variables only from version 18 on. */
extern PGDLLIMPORT int CommitDelay;
extern PGDLLIMPORT int CommitSiblings;

PgqGroupCommit *pgq_group_commit = NULL;

static bool gather_commits = true;
static bool commit_delay_overridden = false;	/* we have set commit_delay for the current
												 * commit */
static int	saved_commit_siblings;
static uint32 next_group;		/* number of the group after this backend's last one */

/*
 * Request shared memory and define quorum.gather_commits.  Called from _PG_init() in the
 * postmaster, before the GUC prefix is reserved.
 */
void
pgq_group_commit_init(void)
{
	static const PgqBlock block = {"pg_quorum commits", &pgq_group_commit, sizeof(PgqGroupCommit), 0, NULL};

	pgq_shmem_register_block(&block);
	DefineCustomBoolVariable("quorum.gather_commits",
							 "Lets concurrent commits share one WAL flush.",
							 "Applies only while WAL is sent to standbys before it is flushed locally.",
							 &gather_commits, true, PGC_SIGHUP, 0, NULL, NULL, NULL);
}

/*
 * Return true if the WAL of the previous commit group has not been flushed yet, locally or by the
 * quorum.
 *
 * If commits need no standby's acknowledgement, only the local flush counts, because no flush
 * position of the quorum is reported then.  That happens, for example, when the only standby is
 * excluded from synchronous replication.
 */
static bool
last_group_is_flushing(PgqGroupCommit *state)
{
	uint64		start_lsn = pg_atomic_read_u64(&state->last_start_lsn);

	return GetFlushRecPtr(NULL) <= start_lsn ||
		(pgq_shared->sync_rule.need > 0 &&
		 ((volatile WalSndCtlData *) WalSndCtl)->lsn[SYNC_REP_WAIT_FLUSH] <= start_lsn);
}

/*
 * Sleep on the futex until woken or until the deadline; return at once if the group was already
 * released.
 */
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

/*
 * Record when the previous group's flush completed.  The first backend to notice sets the time and
 * wakes the waiting backends.
 */
static void
mark_last_group_flushed(PgqGroupCommit *state, uint64 now)
{
	uint64		none = 0;

	if (pg_atomic_compare_exchange_u64(&state->last_flushed_at, &none, now) &&
		pg_atomic_read_u32(&state->waiting) > 0)
		wake_group_waiters(state);
}

/*
 * Release the forming group, so that its backends write their commit records, and start a new
 * group.  If several backends try this concurrently, only one succeeds.
 */
static void
release_group(PgqGroupCommit *state, uint32 group, uint64 now, uint32 flush_us)
{
	uint32		size = pg_atomic_read_u32(&state->waiting);
	uint32		insert_wait_us =
		Max(INSERT_WAIT_MIN_US, Min(flush_us / INSERT_WAIT_DIVISOR, INSERT_WAIT_MAX_US));

	if (!pg_atomic_compare_exchange_u32(&state->group_number, &group, group + 1))
		return;
	pg_atomic_write_u32(&state->last_size, size);
	pg_atomic_write_u32(&state->waiting, 0);
	pg_atomic_write_u32(&state->returned, 0);
	pg_atomic_write_u64(&state->last_start_lsn, GetXLogInsertRecPtr());
	pg_atomic_write_u64(&state->last_flushed_at, 0);
	pg_atomic_write_u64(&pgq_shared->early_send.group_flush_at,
						size > 1 ? now + insert_wait_us : 0);
	if (size > 1)
		wake_group_waiters(state);
}

/*
 * Set commit_delay for this commit, so that XLogFlush() waits for the rest of the group to insert
 * their records.  A nonzero commit_delay configured by the user is left unchanged.
 */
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

/*
 * Join the forming commit group and wait until it is released.  That happens when the previous
 * group has been flushed and its clients have returned, or after a timeout.  Returns immediately if
 * grouping is disabled or does not currently pay.
 *
 * Call right before writing the commit record of a transaction that will wait for standbys.
 * Processes interrupts, so it may raise an error.
 */
void
pgq_group_commit_join_and_wait(void)
{
	PgqGroupCommit *state = pgq_group_commit;
	uint32		flush_us = pg_atomic_read_u32(&pgq_shared->early_send.flush_us);
	uint32		group;
	uint64		limit;
	uint64		now;

	if (!gather_commits || flush_us == 0 ||
		pg_atomic_read_u32(&pgq_shared->early_send.flush_is_slow) == 0 ||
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

/*
 * Report that the quorum has flushed this backend's commit, so that the next group can proceed.
 */
void
pgq_group_commit_report_quorum_flushed(void)
{
	PgqGroupCommit *state = pgq_group_commit;

	if (pg_atomic_read_u64(&state->last_flushed_at) == 0 && !last_group_is_flushing(state))
		mark_last_group_flushed(state, pgq_now_mono());
}

/*
 * Restore commit_delay and commit_siblings if we changed them.  Called at transaction end, on
 * commit or abort.
 */
void
pgq_group_commit_restore_commit_delay(void)
{
	if (!commit_delay_overridden)
		return;
	commit_delay_overridden = false;
	CommitDelay = 0;
	CommitSiblings = saved_commit_siblings;
}
