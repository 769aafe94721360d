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
#define COUNTERS_US		UINT64CONST(60000000)

/* It may have had nothing to tell. */
#define RETRY_US		UINT64CONST(2000000)

/*
 * What is told is a hundredth of the WAL, or so many bytes a second: with 100,000 tables an idle
 * server would fill its archive.
 */
#define WAL_SHARE		100
#define BYTES_PER_S		256

/*
 * Clients wait for the last counters, too: some 10 ms for 20,000 tables.  With more of them those
 * from right before the planned change have to do.
 */
#define LAST_SIZE_MAX	(512 * 1024)

/* Of the time of one processor the list of pages takes a two-hundredth at most. */
#define PAGES_US		UINT64CONST(300000000)
#define PAGES_SHARE		200

/* Where nothing is written, and the next leader has a list: its clients may read other things. */
#define PAGES_QUIET_US	UINT64CONST(3600000000)

/* So much is read in a moment: nobody waits for it. */
#define PAGES_FEW		(UINT64CONST(64) * 1024 * 1024)

/*
 * Of the time that a planned change waits.  With a terabyte of files the list takes seconds, and
 * the target needs as long to see what it lacks.
 */
#define LIST_SHARE		4

/* A planned change that waits longer says so. */
#define WAIT_US_SILENT	UINT64CONST(500000)
#define WAIT_MS			10

PgqWarm    *pgq_warm = NULL;
bool		pgq_keep_warm = true;
static int	warm_up_ms = 10000;

void
pgq_warm_init(void)
{
	static const PgqBlock block = {"pg_quorum warm", &pgq_warm, sizeof(PgqWarm), 0, NULL};

	DefineCustomBoolVariable("quorum.keep_warm",
							 "The next leader keeps the pages in memory that the leader uses.",
							 "Off on a standby: its memory is for its own readers.",
							 &pgq_keep_warm, true, PGC_SIGHUP, 0, NULL, NULL, NULL);
	DefineCustomIntVariable("quorum.warm_up_timeout",
							"How long a switchover waits until its target has these pages in memory.",
							"The leader serves meanwhile.  0: it does not wait.",
							&warm_up_ms, 10000, 0, 3600000, PGC_USERSET, GUC_UNIT_MS,
							NULL, NULL, NULL);
	pgq_shmem_register_block(&block);
}

/* How long a record of this size has to wait for the next one, as there is little other WAL. */
static uint64
pause_for(XLogRecPtr end, uint64 size)
{
	return GetXLogInsertRecPtr() - end >= size * WAL_SHARE ? 0 : size * USECS_PER_SEC / BYTES_PER_S;
}

/* Recovery may start at the last checkpoint, so a record has to stand behind each of them. */
static bool
counters_are_due(uint64 now, uint64 told_at)
{
	XLogRecPtr	end = pg_atomic_read_u64(&pgq_warm->counters_end);
	uint64		pause = pause_for(end, pg_atomic_read_u32(&pgq_warm->counters_size));

	if (end <= GetRedoRecPtr())
		return now >= told_at + RETRY_US;
	return now >= told_at + Max(COUNTERS_US, pause) && end != GetXLogInsertRecPtr();
}

static bool
pages_are_due(uint64 now, uint64 told_at)
{
	XLogRecPtr	end = pg_atomic_read_u64(&pgq_warm->pages_end);
	uint64		size = pg_atomic_read_u32(&pgq_warm->pages_size);
	uint64		took = pg_atomic_read_u32(&pgq_warm->pages_us);
	uint64		pause = Max(PAGES_US, took * PAGES_SHARE);

	return pgq_keep_warm && now >= told_at + Max(pause, pause_for(end, size));
}

/* A member that has just become the next leader, or started, has none. */
static bool
has_list(const QuorumView *view)
{
	const QuorumMemberView *heir = quorum_view_find(view, view->outlook.heir);

	return heir == NULL || heir->warm != 0;
}

void
pgq_warm_step(const QuorumView *view)
{
	static BackgroundWorkerHandle *process = NULL;
	static uint64 counters_at = 0;
	static uint64 pages_at = 0;
	static uint64 anyway_at = 0;	/* also if nothing had been written */
	PgqBgworkerSpec		job = {"pg_quorum warm", "pgq_warm_main", BgWorkerStart_RecoveryFinished, false, 0};
	uint64		now = pgq_now_mono();
	int			what;

	if (!view->gate_open || pgq_gate_just_opened() || pgq_bgworker_is_running(&process))
		return;
	if (pages_at == 0)
		pages_at = now - PAGES_US + COUNTERS_US;	/* its clients have to come back first */
	what = (counters_are_due(now, counters_at) ? PGQ_WARM_TELL_COUNTERS : 0) |
		(pages_are_due(now, pages_at) ? PGQ_WARM_TELL_PAGES : 0);
	if ((what & PGQ_WARM_TELL_PAGES) != 0 && has_list(view) && now < anyway_at + PAGES_QUIET_US)
		what |= PGQ_WARM_IF_WRITTEN;
	job.arg = Int32GetDatum(what);
	if (what == 0 || !pgq_bgworker_start(&job, &process))
		return;
	counters_at = (what & PGQ_WARM_TELL_COUNTERS) != 0 ? now : counters_at;
	pages_at = (what & PGQ_WARM_TELL_PAGES) != 0 ? now : pages_at;
	if ((what & (PGQ_WARM_TELL_PAGES | PGQ_WARM_IF_WRITTEN)) == PGQ_WARM_TELL_PAGES)
		anyway_at = now;
}

static bool
has_few_tables(void)
{
	return pg_atomic_read_u32(&pgq_warm->counters_size) <= LAST_SIZE_MAX;
}

void
pgq_warm_last(void)
{
	if (!RecoveryInProgress() && has_few_tables())
		pgq_counters_tell(true);
}

uint8
pgq_warm_level(void)
{
	pgq_pages_step();
	return (uint8) pg_atomic_read_u32(&pgq_warm->level);
}

/* ---- before a planned change ---------------------------------------------------------------- */

int
pgq_warm_percent(uint8 level)
{
	return (level & ~PGQ_WARM_READS) - 1;
}

/* NULL when there is no such member, or none could lead. */
static const QuorumMemberView *
find(const QuorumView *view, const char *name)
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
is_warm(const QuorumMemberView *member, XLogRecPtr list)
{
	return member->replay_lsn >= list && (member->warm & PGQ_WARM_READS) == 0;
}

void
pgq_warm_up(const char *successor, uint64 give_up_at)
{
	QuorumView *view = palloc(sizeof(QuorumView));
	uint64		began = pgq_now_mono();
	uint64		until = began + Min(warm_up_ms * UINT64CONST(1000), (give_up_at - began) / 2);
	const QuorumMemberView *member;
	bool		said = false;
	XLogRecPtr	list;
	uint64		bytes;

	if (!has_few_tables())
		pgq_counters_tell(true);
	if (warm_up_ms == 0 || !pgq_shmem_copy_view(view) || (member = find(view, successor)) == NULL)
		return;
	successor = pstrdup(member->member.name);
	list = pgq_pages_tell(member->member.id, began + (until - began) / LIST_SHARE, &bytes);
	CHECK_FOR_INTERRUPTS();
	while (bytes > PAGES_FEW && !is_warm(member, list))
	{
		if (pgq_now_mono() >= until)
		{
			ereport(NOTICE,
					(errmsg("\"%s\" has %d %% of the pages in memory that are in use here; the switchover begins",
							member->member.name, pgq_warm_percent(member->warm)),
					 errhint("To let it wait longer, set quorum.warm_up_timeout.")));
			return;
		}
		if (!said && pgq_now_mono() - began >= WAIT_US_SILENT)
		{
			ereport(NOTICE,
					(errmsg("\"%s\" reads the pages that are in use here, before the switchover begins",
							member->member.name)));
			said = true;
		}
		pgq_latch_sleep(WAIT_MS);
		if (!pgq_shmem_copy_view(view) || (member = find(view, successor)) == NULL)
			return;
	}
}
