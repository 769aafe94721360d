/*
 * prewarm_schedule.c
 *	  Schedule the leader's prewarm records, and prewarm the target of a switchover.
 *
 * The quorum worker decides when counters and page lists are due.  It must not block, because it
 * renews the leader lease, so a short-lived background worker writes them (prewarm_worker.c).  The
 * exception is the final counters record before a switchover: the quorum worker writes that one
 * itself, because it must follow the last session's changes.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "datatype/timestamp.h"
#include "miscadmin.h"
#include "utils/guc.h"

#include "base/background_worker.h"
#include "base/shmem.h"
#include "core/quorum_members.h"
#include "prewarm.h"

/*
 * How often the leader writes its autovacuum statistics counters to the WAL.  If it crashes, the
 * next leader lacks the counts of up to this interval.
 */
#define COUNTERS_INTERVAL_US		UINT64CONST(60000000)

/*
 * Each checkpoint must be followed by a WAL record with the autovacuum counters.  Until one has
 * been written, we retry at this interval; an attempt writes no record if there are no counters
 * yet.
 */
#define COUNTERS_RETRY_US		UINT64CONST(2000000)

/*
 * Prewarm records are limited to 1% of the WAL volume or, if there is little other WAL, to
 * IDLE_WAL_BYTES_PER_S.  Otherwise an idle server with 100,000 tables would fill its archive.
 */
#define WAL_SHARE_DIVISOR		100
#define IDLE_WAL_BYTES_PER_S	256

/*
 * During a switchover, clients are blocked while the leader writes its autovacuum counters to the
 * WAL one last time.  That takes about 10 ms for 20,000 tables.  If the record would be larger than
 * this, it is written before the switchover starts instead.
 */
#define FINAL_COUNTERS_MAX_BYTES	(512 * 1024)

/*
 * Minimum interval at which the leader writes the list of its cached pages to the WAL.  The
 * interval is extended if necessary, so that building the lists uses at most 1/200 of one CPU.
 */
#define PAGES_INTERVAL_US	UINT64CONST(300000000)
#define SCAN_CPU_DIVISOR	200

/*
 * Interval at which a leader that writes no other WAL still sends the list of its cached pages,
 * since read-only clients can change what is cached.  Applies only once the likely next leader has
 * received a first list.  With very many files the interval is extended, so that these lists use at
 * most 1/5000 of one CPU.
 */
#define PAGES_IDLE_INTERVAL_US	UINT64CONST(3600000000)
#define IDLE_SCAN_CPU_DIVISOR	5000

/*
 * If the leader has no more than this much data cached, a switchover does not wait for the next
 * leader to prewarm its cache.  So little data is read quickly on demand.
 */
#define NO_WAIT_BELOW_BYTES		(UINT64CONST(64) * 1024 * 1024)

/*
 * Of the time that a switchover may spend on prewarming, the leader uses at most a quarter for
 * listing its cached pages.  With a terabyte of files that takes seconds, and the next leader then
 * needs just as long to find out which of the pages it lacks.
 */
#define SCAN_TIME_DIVISOR		4

/* A switchover that waits longer than this for prewarming sends a NOTICE. */
#define NOTICE_AFTER_US		UINT64CONST(500000)
#define POLL_INTERVAL_MS	10

PgqPrewarmShared *pgq_prewarm = NULL;
bool		pgq_keep_warm = true;
bool		pgq_transfer_stats = true;
static int	warm_up_timeout_ms = 10000;

/*
 * Define the prewarm settings and register the shared memory.  Called from _PG_init().
 */
void
pgq_prewarm_init(void)
{
	static const PgqBlock block = {"pg_quorum warm", &pgq_prewarm, sizeof(PgqPrewarmShared), 0, NULL};

	DefineCustomBoolVariable("quorum.keep_warm",
							 "Keeps the pages that the leader uses in the cache of the next leader.",
							 "Turn it off on a standby to reserve its cache for its own queries.",
							 &pgq_keep_warm, true, PGC_SIGHUP, 0, NULL, NULL, NULL);
	DefineCustomBoolVariable("quorum.transfer_stats",
							 "Sends the autovacuum counters to the standbys through the WAL.",
							 "If off on a standby, that standby ignores these counters and the "
							 "lists of cached pages.",
							 &pgq_transfer_stats, true, PGC_SIGHUP, 0, NULL, NULL, NULL);
	DefineCustomIntVariable("quorum.warm_up_timeout",
							"Sets the maximum time that a switchover waits for its target to warm its cache.",
							"The leader serves clients while it waits.  0 disables the wait.",
							&warm_up_timeout_ms, 10000, 0, 3600000, PGC_USERSET, GUC_UNIT_MS,
							NULL, NULL, NULL);
	pgq_shmem_register_block(&block);
}

/*
 * Return how long to wait after a prewarm WAL record of "size" bytes that ends at "end" before
 * writing another.  The result is 0 if WAL_SHARE_DIVISOR times as much WAL has been written since;
 * otherwise it limits these records to IDLE_WAL_BYTES_PER_S.
 */
static uint64
rate_limit_interval_us(XLogRecPtr end, uint64 size)
{
	return GetXLogInsertRecPtr() - end >= size * WAL_SHARE_DIVISOR ? 0 :
		size * USECS_PER_SEC / IDLE_WAL_BYTES_PER_S;
}

/*
 * Return true if it is time to write the autovacuum counters to the WAL.  Besides the periodic
 * records, we need one after each checkpoint's redo LSN, because recovery that starts there would
 * not see earlier records.
 */
static bool
counters_are_due(uint64 now, uint64 logged_at)
{
	XLogRecPtr	end = pg_atomic_read_u64(&pgq_prewarm->counters_end);
	uint64		pause =
		rate_limit_interval_us(end, pg_atomic_read_u32(&pgq_prewarm->counters_size));

	if (!pgq_vacuum_stats_enabled())
		return false;
	if (end <= GetRedoRecPtr())
		return now >= logged_at + COUNTERS_RETRY_US;
	return now >= logged_at + Max(COUNTERS_INTERVAL_US, pause) && end != GetXLogInsertRecPtr();
}

/* Until this is true, a full record of our counters would replace better ones on the standbys. */
static bool
are_saved_counters_applied(void)
{
	return pg_atomic_read_u32(&pgq_prewarm->counters_applied) != 0;
}

static bool
pages_are_due(uint64 now, uint64 logged_at)
{
	XLogRecPtr	end = pg_atomic_read_u64(&pgq_prewarm->pages_end);
	uint64		size = pg_atomic_read_u32(&pgq_prewarm->pages_size);
	uint64		took = pg_atomic_read_u32(&pgq_prewarm->scan_duration_us);
	uint64		pause = Max(PAGES_INTERVAL_US, took * SCAN_CPU_DIVISOR);

	return pgq_keep_warm && now >= logged_at + Max(pause, rate_limit_interval_us(end, size));
}

/* Return the interval between two lists of cached pages on a leader that writes no other WAL. */
static uint64
idle_pages_interval_us(void)
{
	uint64		took = pg_atomic_read_u32(&pgq_prewarm->scan_duration_us);

	return Max(PAGES_IDLE_INTERVAL_US, took * IDLE_SCAN_CPU_DIVISOR);
}

/*
 * Return false if the standby most likely to become the next leader has not yet processed a list of
 * our cached pages.  That happens if it has just started, or has only just become the likely
 * successor.
 */
static bool
successor_has_page_list(const QuorumView *view)
{
	const QuorumMemberView *successor = quorum_view_find(view, view->outlook.heir);

	return successor == NULL || successor->report.warm != 0;
}

/*
 * On a leader that accepts writes, start a background worker to write the autovacuum counters or
 * the list of cached pages to the WAL, if either is due.  The first worker applies the previous
 * leader's counters.  Called once a second in the quorum worker.
 */
void
pgq_prewarm_launch_wal_logger_if_due(const QuorumView *view)
{
	static BackgroundWorkerHandle *process = NULL;
	static uint64 counters_at = 0;
	static uint64 pages_at = 0;
	static uint64 unconditional_at = 0;	/* when a page list was last requested regardless of WAL
										 * activity */
	PgqBgworkerSpec job = {"pg_quorum warm", "pgq_prewarm_main", BgWorkerStart_RecoveryFinished, false, 0};
	uint64		now = pgq_now_mono();
	int			tasks;

	if (!view->gate_open || pgq_gate_just_opened() || pgq_bgworker_is_running(&process))
		return;
	if (pages_at == 0)

		/*
		 * On a new leader, delay the first list of cached pages by a minute, until the clients have
		 * reconnected.
		 */
		pages_at = now - PAGES_INTERVAL_US + COUNTERS_INTERVAL_US;
	tasks = (counters_are_due(now, counters_at) ? PGQ_PREWARM_LOG_COUNTERS : 0) |
		(pages_are_due(now, pages_at) ? PGQ_PREWARM_LOG_PAGES : 0);
	if ((tasks & PGQ_PREWARM_LOG_PAGES) != 0 && successor_has_page_list(view) &&
		now < unconditional_at + idle_pages_interval_us())
		tasks |= PGQ_PREWARM_ONLY_IF_WRITTEN;
	if (!are_saved_counters_applied())
		tasks |= PGQ_PREWARM_APPLY_COUNTERS;
	job.arg = Int32GetDatum(tasks);
	if (tasks == 0 || !pgq_bgworker_start(&job, &process))
		return;
	counters_at = (tasks & PGQ_PREWARM_LOG_COUNTERS) != 0 ? now : counters_at;
	pages_at = (tasks & PGQ_PREWARM_LOG_PAGES) != 0 ? now : pages_at;
	if ((tasks & (PGQ_PREWARM_LOG_PAGES | PGQ_PREWARM_ONLY_IF_WRITTEN)) == PGQ_PREWARM_LOG_PAGES)
		unconditional_at = now;
}

static bool
is_counters_record_small(void)
{
	return pg_atomic_read_u32(&pgq_prewarm->counters_size) <= FINAL_COUNTERS_MAX_BYTES;
}

/*
 * Write the autovacuum counters to the WAL one last time and flush them, unless the record would be
 * too large.  Called in the quorum worker during a switchover, just before the old leader stops
 * writing WAL.
 */
void
pgq_prewarm_wal_log_final_vacuum_stats(void)
{
	if (!RecoveryInProgress() && pgq_vacuum_stats_enabled() && are_saved_counters_applied() &&
		is_counters_record_small())
		pgq_vacuum_stats_wal_log(true);
}

/* ---- Before a switchover ---- */

/*
 * Decode a prewarm level (see PGQ_PREWARM_LOADING) into the percentage of the leader's cached data
 * that the member has in memory.  Returns -1 if that is unknown.
 */
int
pgq_prewarm_level_to_percent(uint8 level)
{
	return (level & ~PGQ_PREWARM_LOADING) - 1;
}

/*
 * Return the named member, or the likely successor if the name is empty.  Returns NULL if there is
 * none.
 */
static const QuorumMemberView *
find_successor(const QuorumView *view, const char *name)
{
	return name[0] != '\0' ? quorum_view_find_name(view, name) :
		quorum_view_find(view, view->outlook.heir);
}

/*
 * Return true if the member has replayed the WAL record, ending at LSN "list", that lists our
 * cached pages, and is no longer reading those pages.
 */
static bool
has_finished_prewarm(const QuorumMemberView *member, XLogRecPtr list)
{
	return member->replay_lsn >= list && (member->report.warm & PGQ_PREWARM_LOADING) == 0;
}

/*
 * Before a switchover, send the list of our cached pages to the next leader and wait until it has
 * read them into memory.  "successor" names that member; if empty, we use the member that would win
 * an election.
 *
 * Waits at most quorum.warm_up_timeout, and at most half the time until "deadline" (monotonic).  A
 * timeout only raises a NOTICE.  Called in a backend on the leader, which keeps serving clients
 * meanwhile.
 */
void
pgq_prewarm_switchover_target_and_wait(const char *successor, uint64 deadline)
{
	QuorumView *view = palloc(sizeof(QuorumView));
	uint64		began = pgq_now_mono();
	uint64		until = began + Min(warm_up_timeout_ms * UINT64CONST(1000), (deadline - began) / 2);
	const QuorumMemberView *member;
	bool		notified = false;
	XLogRecPtr	list;
	uint64		bytes;

	if (pgq_vacuum_stats_enabled() && !is_counters_record_small())
		pgq_vacuum_stats_wal_log(true);
	if (warm_up_timeout_ms == 0 || !pgq_shmem_copy_view(view) ||
		(member = find_successor(view, successor)) == NULL)
		return;
	successor = pstrdup(member->member.name);
	list = pgq_prewarm_wal_log_cached_page_list(member->member.id,
												began + (until - began) / SCAN_TIME_DIVISOR,
												&bytes);
	CHECK_FOR_INTERRUPTS();
	while (bytes > NO_WAIT_BELOW_BYTES && !has_finished_prewarm(member, list))
	{
		if (pgq_now_mono() >= until)
		{
			ereport(NOTICE,
					(pgq_prewarm_level_to_percent(member->report.warm) < 0 ?
					 errmsg("member \"%s\" has not reported the state of its cache; starting the switchover",
							member->member.name) :
					 errmsg("member \"%s\" has cached %d %% of the pages that the leader uses; "
							"starting the switchover",
							member->member.name, pgq_prewarm_level_to_percent(member->report.warm)),
					 errhint("The member did not finish warming its cache in time. A switchover waits "
							 "for at most quorum.warm_up_timeout, and for at most half of its own "
							 "timeout. Increase these limits to give the member more time.")));
			return;
		}
		if (!notified && pgq_now_mono() - began >= NOTICE_AFTER_US)
		{
			ereport(NOTICE,
					(errmsg("member \"%s\" is warming its cache before the switchover begins",
							member->member.name)));
			notified = true;
		}
		pgq_latch_sleep(POLL_INTERVAL_MS);
		if (!pgq_shmem_copy_view(view) || (member = find_successor(view, successor)) == NULL)
			return;
	}
}
