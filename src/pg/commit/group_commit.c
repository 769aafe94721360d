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
#define TRIAL				30
#define TRIAL_WARM_UP		6
#define TURN_MIN			200
#define TURN_MAX			4000
#define TURN_MAX_US			UINT64CONST(5000000)

/* Both ways are tried by turns, and what a commit takes is compared. */
static void
next_turn(PgqGather *gather, uint64 now, uint32 flush_us)
{
	bool		together = pg_atomic_read_u32(&gather->together) != 0;
	bool		before = pg_atomic_read_u32(&gather->better) != 0;
	uint32		turn = pg_atomic_read_u32(&gather->turn);
	uint64		took = now - pg_atomic_read_u64(&gather->counted_since);
	bool		better;

	pg_atomic_write_u64(&gather->cost[together],
						took * 1000 / (pg_atomic_read_u32(&gather->counted) + 1));
	better = pg_atomic_read_u64(&gather->cost[true]) <
		pg_atomic_read_u64(&gather->cost[false]) / 10 * 9;
	if (better != before)
		turn = TURN_MIN;
	else if (better == together)
		turn = Min(2 * turn, TURN_MAX);
	together = !together;
	pg_atomic_write_u32(&gather->better, better);
	pg_atomic_write_u32(&gather->turn, turn);
	pg_atomic_write_u32(&gather->counted, 0);
	pg_atomic_write_u64(&gather->counted_since, now + (uint64) TRIAL_WARM_UP * flush_us);
	pg_atomic_write_u32(&gather->together, together);
	pg_atomic_write_u64(&gather->until, now + (better == together ?
											   Min((uint64) turn * flush_us, TURN_MAX_US) :
											   (uint64) TRIAL * flush_us));
}

/* Asked for each commit; a flush takes flush_us. */
static bool
pgq_gather_pays(PgqGather *gather, uint32 flush_us)
{
	uint64		now = pgq_now_mono();
	uint64		idle = now - pg_atomic_exchange_u64(&gather->seen_at, now);
	uint64		until = pg_atomic_read_u64(&gather->until);

	if (idle > 4 * flush_us)
	{
		pg_atomic_fetch_add_u64(&gather->counted_since, idle);
		pg_atomic_fetch_add_u64(&gather->until, idle);
	}
	else if (now >= until &&
			 pg_atomic_compare_exchange_u64(&gather->until, &until, UINT64_MAX))
		next_turn(gather, now, flush_us);
	else if (now >= pg_atomic_read_u64(&gather->counted_since))
		(void) pg_atomic_fetch_add_u32(&gather->counted, 1);
	return pg_atomic_read_u32(&gather->together) != 0;
}

/* ---------------------------------------------------------------------------------------------- */

/* Of the time of a flush: so long the next one waits for whoever comes back. */
#define GATHER_SHARE		2

/* Then they all write their commit records: so long the flush waits for that. */
#define RECORDS_SHARE		16
#define RECORDS_MIN_US		50
#define RECORDS_MAX_US		500

/* A flush is over by then, or something else is wrong. */
#define FLIGHT_FLUSHES		3
#define FLIGHT_MAX_US		100000

/* Headers of PostgreSQL have them since release 18. */
extern PGDLLIMPORT int CommitDelay;
extern PGDLLIMPORT int CommitSiblings;

PgqGather  *pgq_gather = NULL;

static bool gather_commits = true;
static bool delay_set = false;	/* commit_delay is ours for this commit */
static int	session_siblings;
static uint32 next_group;		/* after the last one of this session */

void
pgq_gather_init(void)
{
	static const PgqBlock block = {"pg_quorum commits", &pgq_gather, sizeof(PgqGather), 0, NULL};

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
is_flying(PgqGather *gather)
{
	uint64		departed = pg_atomic_read_u64(&gather->departed);

	return GetFlushRecPtr(NULL) <= departed ||
		(pgq_shared->sync_rule.need > 0 &&
		 ((volatile WalSndCtlData *) WalSndCtl)->lsn[SYNC_REP_WAIT_FLUSH] <= departed);
}

static void
sleep_until(PgqGather *gather, uint32 group, uint64 now, uint64 until)
{
	struct timespec left;

	if (until <= now)
		return;
	left.tv_sec = (until - now) / USECS_PER_SEC;
	left.tv_nsec = (until - now) % USECS_PER_SEC * 1000;
	(void) syscall(SYS_futex, &gather->group, FUTEX_WAIT, group, &left, NULL, 0);
}

static void
wake_everybody(PgqGather *gather)
{
	(void) syscall(SYS_futex, &gather->group, FUTEX_WAKE, INT_MAX, NULL, NULL, 0);
}

/* Nobody flies: since when, is said once for all. */
static void
note_landing(PgqGather *gather, uint64 now)
{
	uint64		none = 0;

	if (pg_atomic_compare_exchange_u64(&gather->landed_at, &none, now) &&
		pg_atomic_read_u32(&gather->waiting) > 0)
		wake_everybody(gather);
}

/* Everybody who waits goes, with one of them saying so. */
static void
depart(PgqGather *gather, uint32 group, uint64 now, uint32 flush_us)
{
	uint32		size = pg_atomic_read_u32(&gather->waiting);
	uint32		records_us = Max(RECORDS_MIN_US, Min(flush_us / RECORDS_SHARE, RECORDS_MAX_US));

	if (!pg_atomic_compare_exchange_u32(&gather->group, &group, group + 1))
		return;
	pg_atomic_write_u32(&gather->size, size);
	pg_atomic_write_u32(&gather->waiting, 0);
	pg_atomic_write_u32(&gather->returned, 0);
	pg_atomic_write_u64(&gather->departed, GetXLogInsertRecPtr());
	pg_atomic_write_u64(&gather->landed_at, 0);
	pg_atomic_write_u64(&pgq_shared->early_send.group_flush_at, size > 1 ? now + records_us : 0);
	if (size > 1)
		wake_everybody(gather);
}

/* PostgreSQL's own means to let others join a flush; who has set it is left with it. */
static void
delay_flush(void)
{
	uint64		flush_at = pg_atomic_read_u64(&pgq_shared->early_send.group_flush_at);
	uint64		now = pgq_now_mono();

	if (CommitDelay != 0 || flush_at <= now)
		return;
	delay_set = true;
	session_siblings = CommitSiblings;
	CommitDelay = (int) Min(flush_at - now, RECORDS_MAX_US);
	CommitSiblings = 0;
}

void
pgq_gather_wait(void)
{
	PgqGather  *gather = pgq_gather;
	uint32		flush_us = pg_atomic_read_u32(&pgq_shared->early_send.flush_us);
	uint32		group;
	uint64		limit;
	uint64		now;

	if (!gather_commits || flush_us == 0 || pg_atomic_read_u32(&pgq_shared->early_send.flush_is_slow) == 0 ||
		!pgq_gather_pays(gather, flush_us))
		return;
	group = pg_atomic_read_u32(&gather->group);
	(void) pg_atomic_fetch_add_u32(&gather->waiting, 1);
	if (group == next_group)
		(void) pg_atomic_fetch_add_u32(&gather->returned, 1);
	next_group = group + 1;
	now = pgq_now_mono();
	limit = now + Min(flush_us * FLIGHT_FLUSHES, FLIGHT_MAX_US);
	for (;;)
	{
		uint64		until = limit;
		uint64		landed_at;

		if (!is_flying(gather))
		{
			note_landing(gather, now);
			landed_at = pg_atomic_read_u64(&gather->landed_at);
			until = Min(limit, landed_at + flush_us / GATHER_SHARE);
			if (pg_atomic_read_u32(&gather->returned) >= pg_atomic_read_u32(&gather->size))
				until = now;
		}
		if (now >= until)
			depart(gather, group, now, flush_us);
		else
			sleep_until(gather, group, now, until);
		if (pg_atomic_read_u32(&gather->group) != group)
			break;
		CHECK_FOR_INTERRUPTS();
		now = pgq_now_mono();
	}
	delay_flush();
}

void
pgq_gather_landed(void)
{
	PgqGather  *gather = pgq_gather;

	if (pg_atomic_read_u64(&gather->landed_at) == 0 && !is_flying(gather))
		note_landing(gather, pgq_now_mono());
}

void
pgq_gather_over(void)
{
	if (!delay_set)
		return;
	delay_set = false;
	CommitDelay = 0;
	CommitSiblings = session_siblings;
}
