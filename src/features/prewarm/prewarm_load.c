/*
 * prewarm_load.c
 *	  On a standby: has its system read the pages that are in use on the leader.
 *
 * Each standby that could lead does so whenever the leader tells which pages these are, and the
 * target of a planned change at once: while clients write, the one with the longest log wins, and
 * that may be any of them.  No buffer of PostgreSQL is touched, and no file is made.
 *
 * Readers of this server come first: the reads have the lowest priority, and after each one this
 * process sleeps for three times as long as it took.  So a busy disk is asked less.  It leaves
 * them their share of the memory (cache_share.c), and stops when somebody waits for some, as it
 * would push out what others need.  A server that leads, or is about to, needs these pages more
 * than anything else.
 *
 * The list begins with what is used most, so the standby keeps as much of its beginning as fits.
 * The system gives up first what was read only once.  So pieces that are there are read again.
 */
#include "postgres.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "access/xlog.h"
#include "miscadmin.h"
#include "postmaster/interrupt.h"
#include "storage/fd.h"
#include "storage/pmsignal.h"

#include "base/background_worker.h"
#include "base/files.h"
#include "base/shmem.h"
#include "core/quorum_members.h"
#include "prewarm.h"
#include "varint.h"

#define LIST_FILE		"pg_quorum/cached"

/* While nobody waits: 50 MB a second at most, and a quarter of the time. */
#define CHUNK_MIN_SLEEP_US		2600
#define SLEEP_FACTOR			3

/* What is there takes a twentieth of the time: it is only a copy in memory. */
#define REREAD_SLEEP_FACTOR	20

/* A leader needs a part of the memory for WAL.  Without it the pieces that came first would go. */
#define LEADER_RESERVE_DIVISOR	16

/* A new leader reads at full speed until no more than a quarter is missing. */
#define FULL_SPEED_DIVISOR	4

/* Every so many pieces it looks around. */
#define CHECK_EVERY_CHUNKS		64

/* The list is gone through once for each. */
typedef enum LoadPass
{
	PASS_COUNT,						/* a percentage needs the whole */
	PASS_READ_MISSING,						/* what is missing */
	PASS_REREAD_CACHED					/* what is there */
} LoadPass;

typedef struct LoadState
{
	LoadPass		pass;
	uint64		wanted;
	uint64		missing;
	uint64		size;			/* of all pieces, in bytes */
	uint64		budget;			/* so many bytes of them may be kept */
	uint64		budget_left;			/* ... and of these behind the pieces that this pass has come by */
	uint64		tried;
	bool		stopped;
	char	   *buffer;
} LoadState;

/* The class "idle" of the kernel, for this process; no header has a name for it. */
static void
set_io_priority(bool low)
{
	(void) syscall(SYS_ioprio_set, 1, 0, low ? 3 << 13 : 0);
}

static bool
is_about_to_lead(void)
{
	return pg_atomic_read_u32(&pgq_prewarm->urgent_list) == pg_atomic_read_u32(&pgq_prewarm->latest_list);
}

static bool
is_leader_or_about_to_be(void)
{
	return is_about_to_lead() || !RecoveryInProgress();
}

/* Clients of a new leader that lacks little would lose more by these reads than they gain. */
static bool
should_load_at_full_speed(const LoadState *state)
{
	return is_about_to_lead() || (is_leader_or_about_to_be() && state->missing > state->wanted / FULL_SPEED_DIVISOR);
}

/* Also sets the priority: a change of the leader may come at any time. */
static bool
may_continue_loading(const LoadState *state)
{
	set_io_priority(!should_load_at_full_speed(state));
	return !ShutdownRequestPending && PostmasterIsAlive() &&
		(should_load_at_full_speed(state) || !pgq_memory_is_under_pressure());
}

static void
publish_progress(const LoadState *state)
{
	uint32		percent = state->wanted == 0 ? 100 :
		(uint32) ((state->wanted - state->missing) * 100 / state->wanted);
	bool		reads = state->pass == PASS_READ_MISSING ||
		pg_atomic_read_u32(&pgq_prewarm->started_list) != pg_atomic_read_u32(&pgq_prewarm->latest_list);

	pg_atomic_write_u32(&pgq_prewarm->level, (percent + 1) | (reads ? PGQ_PREWARM_LOADING : 0));
}

static void
read_chunk_throttled(LoadState *state, const PgqFileResidency *residency, int i)
{
	uint64		began = pgq_now_mono();
	uint64		took;
	bool		again = state->pass == PASS_REREAD_CACHED;

	if ((again && is_leader_or_about_to_be()) || (state->tried++ % CHECK_EVERY_CHUNKS == 0 && !may_continue_loading(state)))
	{
		state->stopped = true;
		return;
	}

	/* more may have gone since they were counted */
	if (pread(residency->fd, state->buffer, PGQ_CHUNK_SIZE, (off_t) i * PGQ_CHUNK_SIZE) >= 0 &&
		!again && state->missing > 0 && --state->missing % CHECK_EVERY_CHUNKS == 0)
		publish_progress(state);
	took = pgq_now_mono() - began;
	if (!should_load_at_full_speed(state))
		pg_usleep(again ? took * REREAD_SLEEP_FACTOR : Max(took * SLEEP_FACTOR, CHUNK_MIN_SLEEP_US));
}

static void
process_chunk(LoadState *state, const PgqFileResidency *residency, int i)
{
	bool		cached = pgq_residency_cached_percent(residency, i) == 100;
	uint64		size = pgq_residency_chunk_bytes(residency, i);

	if (state->pass == PASS_COUNT)
	{
		state->wanted++;
		state->missing += !cached;
		state->size += size;
		return;
	}

	/* what is there counts as memory that could be had, too */
	state->stopped |= size > state->budget_left;
	if (state->stopped)
		return;
	state->budget_left -= size;
	if (cached == (state->pass == PASS_REREAD_CACHED))
		read_chunk_throttled(state, residency, i);
}

static void
process_file_entry(LoadState *state, const char *path, const unsigned char **next,
				const unsigned char *end)
{
	PgqFileResidency	residency;
	bool		is_open = pgq_residency_open(&residency, path);
	uint64		at = 0;
	uint64		gap;
	uint64		count;

	/* What the system reads ahead is faster, but takes memory for pieces that nobody wants. */
	if (is_open && state->pass != PASS_COUNT && state->size > state->budget / 2)
		(void) posix_fadvise(residency.fd, 0, 0, POSIX_FADV_RANDOM);
	while (pgq_varint_decode(next, end, &gap) && pgq_varint_decode(next, end, &count) && count != 0)
	{
		at += gap;
		for (uint64 i = at; is_open && i < at + count && i < (uint64) residency.chunk_count; i++)
			process_chunk(state, &residency, (int) i);
		at += count;
	}
	if (is_open)
		pgq_residency_close(&residency);
}

/* Names come from the leader's WAL: none leads out of the data directory. */
static void
process_page_list(LoadState *state, const unsigned char *next, const unsigned char *end)
{
	char		path[MAXPGPATH];
	uint64		length;

	while (!state->stopped && !ShutdownRequestPending &&
		   pgq_varint_decode(&next, end, &length) && length > 0 &&
		   length < sizeof(path) && length <= (uint64) (end - next))
	{
		memcpy(path, next, length);
		path[length] = '\0';
		next += length;
		if (path[0] == '/' || strstr(path, "..") != NULL || strlen(path) != length)
			return;
		process_file_entry(state, path, &next, end);
	}
}

static void
run_read_pass(LoadState *state, LoadPass pass, const unsigned char *list, size_t length)
{
	state->pass = pass;
	state->budget_left = state->budget;
	state->stopped = false;
	publish_progress(state);
	process_page_list(state, list, list + length);
}

static void
load_page_list(const unsigned char *list, size_t length)
{
	LoadState		state = {.pass = PASS_COUNT,.buffer = palloc(PGQ_CHUNK_SIZE)};
	uint64		memory = pgq_memory_available_for_cache();

	state.budget = memory - (is_leader_or_about_to_be() ? memory / LEADER_RESERVE_DIVISOR : pgq_prewarm_reserve_for_sessions(memory));
	process_page_list(&state, list, list + length);
	if (state.missing > 0)
		run_read_pass(&state, PASS_READ_MISSING, list, length);
	run_read_pass(&state, PASS_REREAD_CACHED, list, length);
	pfree(state.buffer);
}

void
pgq_prewarm_load_pages(void)
{
	char	   *list = palloc(PGQ_PAGE_LIST_MAX_BYTES + 1);
	uint32		number;

	do
	{
		ssize_t		length;

		number = pg_atomic_read_u32(&pgq_prewarm->latest_list);
		pg_atomic_write_u32(&pgq_prewarm->started_list, number);
		length = pgq_file_read(LIST_FILE, list, PGQ_PAGE_LIST_MAX_BYTES + 1);
		if (length > 0)
			load_page_list((unsigned char *) list, length);
	} while (number != pg_atomic_read_u32(&pgq_prewarm->latest_list) && !ShutdownRequestPending);
}

/* ---- in the worker of pg_quorum ------------------------------------------------------------- */

/*
 * Since its last list a new leader may have lost pages, and it had left out what others needed.
 * The target of a planned change has read everything just now.
 */
static bool
should_reload_after_failover(void)
{
	static bool led = false;

	if (led || pg_atomic_read_u64(&pgq_shared->gate_first_opened_at) == 0 || pgq_gate_just_opened())
		return false;
	led = true;
	return pg_atomic_read_u32(&pgq_prewarm->latest_list) != pg_atomic_read_u32(&pgq_prewarm->urgent_list);
}

void
pgq_prewarm_start_loader_if_needed(void)
{
	static BackgroundWorkerHandle *process = NULL;
	PgqBgworkerSpec		job = {"pg_quorum warm", "pgq_warm_main", BgWorkerStart_PostmasterStart, false,
	Int32GetDatum(PGQ_PREWARM_LOAD_PAGES)};

	if (should_reload_after_failover())
		pg_atomic_fetch_add_u32(&pgq_prewarm->latest_list, 1);
	if (pg_atomic_read_u32(&pgq_prewarm->started_list) != pg_atomic_read_u32(&pgq_prewarm->latest_list) &&
		!pgq_bgworker_is_running(&process) && !pgq_bgworker_start(&job, &process))
		pg_atomic_write_u32(&pgq_prewarm->level, 0);
}

/* ---- in the startup process ----------------------------------------------------------------- */

/* Not synced: after a crash the next one is as good. */
static bool
write_page_list_file(const unsigned char *list, size_t length)
{
	int			fd = BasicOpenFile(LIST_FILE ".new", O_WRONLY | O_CREAT | O_TRUNC | PG_BINARY);
	bool		written = fd >= 0 && write(fd, list, length) == (ssize_t) length;

	if (fd >= 0)
		close(fd);
	if (written && rename(LIST_FILE ".new", LIST_FILE) == 0)
		return true;
	(void) unlink(LIST_FILE ".new");
	return false;
}

static bool
is_eligible_to_lead(const QuorumView *view)
{
	const QuorumMemberView *self = quorum_view_find(view, view->node_id);

	return self != NULL && quorum_member_unfit(self) == NULL;
}

void
pgq_prewarm_redo_pages(const char *data, uint32 length)
{
	static QuorumView view;
	const unsigned char *next = (const unsigned char *) data;
	const unsigned char *end = next + length;
	uint32		level = pg_atomic_read_u32(&pgq_prewarm->level);
	uint64		target_id;

	if (!pgq_varint_decode(&next, end, &target_id) || !pgq_shmem_copy_view_lockless(&view))
		return;
	if (target_id != 0 ? target_id != view.node_id : !pgq_keep_warm || !is_eligible_to_lead(&view))
	{
		pg_atomic_write_u32(&pgq_prewarm->level, 0);
		return;
	}
	if (!write_page_list_file(next, end - next))
		return;
	if (target_id != 0)
	{
		pg_atomic_write_u32(&pgq_prewarm->level, PGQ_PREWARM_LOADING | Max(level, 1));
		pg_atomic_write_u32(&pgq_prewarm->urgent_list, pg_atomic_read_u32(&pgq_prewarm->latest_list) + 1);
	}
	pg_atomic_fetch_add_u32(&pgq_prewarm->latest_list, 1);
	pgq_shmem_wake_worker();
}
