/*
 * prewarm.c
 *	  When the leader tells what only its memory has, and how long a planned change waits for it.
 *
 * Background workers do the work and end: the worker answers for the lease.  Only the last counters
 * before a planned change are the worker's, as they have to come behind the last session.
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

/* What a kill may cost. */
#define COUNTERS_INTERVAL_US		UINT64CONST(60000000)

/* It may have had nothing to tell. */
#define COUNTERS_RETRY_US		UINT64CONST(2000000)

/*
 * What is told is a hundredth of the WAL, or so many bytes a second: with 100,000 tables an idle
 * server would fill its archive.
 */
#define WAL_SHARE_DIVISOR		100
#define IDLE_WAL_BYTES_PER_S		256

/*
 * Clients wait for the last counters, too: some 10 ms for 20,000 tables.  With more of them those
 * from right before the planned change have to do.
 */
#define FINAL_COUNTERS_MAX_BYTES	(512 * 1024)

/* Of the time of one processor the list of pages takes a two-hundredth at most. */
#define PAGES_INTERVAL_US		UINT64CONST(300000000)
#define SCAN_CPU_DIVISOR		200

/* Where nothing is written, and the next leader has a list: its clients may read other things. */
#define PAGES_IDLE_INTERVAL_US	UINT64CONST(3600000000)

/* So much is read in a moment: nobody waits for it. */
#define NO_WAIT_BELOW_BYTES		(UINT64CONST(64) * 1024 * 1024)

/*
 * Of the time that a planned change waits.  With a terabyte of files the list takes seconds, and
 * the target needs as long to see what it lacks.
 */
#define SCAN_TIME_DIVISOR		4

/* A planned change that waits longer says so. */
#define NOTICE_AFTER_US	UINT64CONST(500000)
#define POLL_INTERVAL_MS			10

PgqPrewarmShared    *pgq_prewarm = NULL;
bool		pgq_keep_warm = true;
static int	warm_up_timeout_ms = 10000;

void
pgq_prewarm_init(void)
{
	static const PgqBlock block = {"pg_quorum warm", &pgq_prewarm, sizeof(PgqPrewarmShared), 0, NULL};

	DefineCustomBoolVariable("quorum.keep_warm",
							 "The next leader keeps the pages in memory that the leader uses.",
							 "Off on a standby: its memory is for its own readers.",
							 &pgq_keep_warm, true, PGC_SIGHUP, 0, NULL, NULL, NULL);
	DefineCustomIntVariable("quorum.warm_up_timeout",
							"How long a switchover waits until its target has these pages in memory.",
							"The leader serves meanwhile.  0: it does not wait.",
							&warm_up_timeout_ms, 10000, 0, 3600000, PGC_USERSET, GUC_UNIT_MS,
							NULL, NULL, NULL);
	pgq_shmem_register_block(&block);
}

/* How long a record of this size has to wait for the next one, as there is little other WAL. */
static uint64
rate_limit_interval_us(XLogRecPtr end, uint64 size)
{
	return GetXLogInsertRecPtr() - end >= size * WAL_SHARE_DIVISOR ? 0 : size * USECS_PER_SEC / IDLE_WAL_BYTES_PER_S;
}

/* Recovery may start at the last checkpoint, so a record has to stand behind each of them. */
static bool
counters_are_due(uint64 now, uint64 logged_at)
{
	XLogRecPtr	end = pg_atomic_read_u64(&pgq_prewarm->counters_end);
	uint64		pause = rate_limit_interval_us(end, pg_atomic_read_u32(&pgq_prewarm->counters_size));

	if (end <= GetRedoRecPtr())
		return now >= logged_at + COUNTERS_RETRY_US;
	return now >= logged_at + Max(COUNTERS_INTERVAL_US, pause) && end != GetXLogInsertRecPtr();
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

/* A member that has just become the next leader, or started, has none. */
static bool
successor_has_page_list(const QuorumView *view)
{
	const QuorumMemberView *successor = quorum_view_find(view, view->outlook.heir);

	return successor == NULL || successor->warm != 0;
}

void
pgq_prewarm_tick(const QuorumView *view)
{
	static BackgroundWorkerHandle *process = NULL;
	static uint64 counters_at = 0;
	static uint64 pages_at = 0;
	static uint64 unconditional_at = 0;	/* also if nothing had been written */
	PgqBgworkerSpec		job = {"pg_quorum warm", "pgq_warm_main", BgWorkerStart_RecoveryFinished, false, 0};
	uint64		now = pgq_now_mono();
	int			tasks;

	if (!view->gate_open || pgq_gate_just_opened() || pgq_bgworker_is_running(&process))
		return;
	if (pages_at == 0)
		pages_at = now - PAGES_INTERVAL_US + COUNTERS_INTERVAL_US;	/* its clients have to come back first */
	tasks = (counters_are_due(now, counters_at) ? PGQ_PREWARM_LOG_COUNTERS : 0) |
		(pages_are_due(now, pages_at) ? PGQ_PREWARM_LOG_PAGES : 0);
	if ((tasks & PGQ_PREWARM_LOG_PAGES) != 0 && successor_has_page_list(view) && now < unconditional_at + PAGES_IDLE_INTERVAL_US)
		tasks |= PGQ_PREWARM_ONLY_IF_WRITTEN;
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

void
pgq_prewarm_log_final_counters(void)
{
	if (!RecoveryInProgress() && is_counters_record_small())
		pgq_vacuum_stats_log(true);
}

uint8
pgq_prewarm_poll_level(void)
{
	pgq_prewarm_start_loader_if_needed();
	return (uint8) pg_atomic_read_u32(&pgq_prewarm->level);
}

/* ---- before a planned change ---------------------------------------------------------------- */

int
pgq_prewarm_level_to_percent(uint8 level)
{
	return (level & ~PGQ_PREWARM_LOADING) - 1;
}

/* NULL when there is no such member, or none could lead. */
static const QuorumMemberView *
find_successor(const QuorumView *view, const char *name)
{
	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *member = &view->members[i];

		if (name[0] != '\0' ? strcmp(member->member.name, name) == 0 :
			member->member.id == view->outlook.heir)
			return member;
	}
	return NULL;
}

/* It has the list, and has read what it could.  A member of an older release knows no list. */
static bool
has_finished_prewarm(const QuorumMemberView *member, XLogRecPtr list)
{
	return member->replay_lsn >= list && (member->warm & PGQ_PREWARM_LOADING) == 0;
}

void
pgq_prewarm_before_switchover(const char *successor, uint64 deadline)
{
	QuorumView *view = palloc(sizeof(QuorumView));
	uint64		began = pgq_now_mono();
	uint64		until = began + Min(warm_up_timeout_ms * UINT64CONST(1000), (deadline - began) / 2);
	const QuorumMemberView *member;
	bool		notified = false;
	XLogRecPtr	list;
	uint64		bytes;

	if (!is_counters_record_small())
		pgq_vacuum_stats_log(true);
	if (warm_up_timeout_ms == 0 || !pgq_shmem_copy_view(view) || (member = find_successor(view, successor)) == NULL)
		return;
	successor = pstrdup(member->member.name);
	list = pgq_prewarm_log_pages(member->member.id, began + (until - began) / SCAN_TIME_DIVISOR, &bytes);
	CHECK_FOR_INTERRUPTS();
	while (bytes > NO_WAIT_BELOW_BYTES && !has_finished_prewarm(member, list))
	{
		if (pgq_now_mono() >= until)
		{
			ereport(NOTICE,
					(errmsg("\"%s\" has %d %% of the pages in memory that are in use here; the switchover begins",
							member->member.name, pgq_prewarm_level_to_percent(member->warm)),
					 errhint("To let it wait longer, set quorum.warm_up_timeout.")));
			return;
		}
		if (!notified && pgq_now_mono() - began >= NOTICE_AFTER_US)
		{
			ereport(NOTICE,
					(errmsg("\"%s\" reads the pages that are in use here, before the switchover begins",
							member->member.name)));
			notified = true;
		}
		pgq_latch_sleep(POLL_INTERVAL_MS);
		if (!pgq_shmem_copy_view(view) || (member = find_successor(view, successor)) == NULL)
			return;
	}
}
