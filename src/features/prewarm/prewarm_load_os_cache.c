/*
 * prewarm_load_os_cache.c
 *	  On a standby: read the leader's cached pages into the OS page cache.
 *
 * Every standby that could become leader loads each page list, because under write load any of them
 * may have the most WAL and win the election.  The target of a switchover loads at full speed.
 * Shared buffers are not touched and no relation files are created.
 *
 * The standby's own queries take priority.  The loader uses the idle I/O class and sleeps three
 * times as long as each read took, so it backs off on a busy disk.  It leaves a share of memory to
 * local sessions (standby_cache_reserve.c) and stops under memory pressure.  These limits are
 * lifted on a server that is about to become leader, or has just become leader and is missing many
 * pages.
 *
 * The list starts with the hottest chunks, and the standby loads as much of it as fits.  The kernel
 * first evicts pages that were read only once, so chunks that are already cached are read again.
 *
 * The startup process saves each list in LIST_FILE, the quorum worker starts the loader, and the
 * loader runs in a background worker.
 */
#include "postgres.h"

#include <fcntl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "access/xlog.h"
#include "postmaster/interrupt.h"
#include "storage/pmsignal.h"

#include "base/background_worker.h"
#include "base/files.h"
#include "base/shmem.h"
#include "core/quorum_members.h"
#include "net/replace_file.h"
#include "prewarm.h"
#include "varint_stats_encoding.h"

#define LIST_FILE		"pg_quorum/cached"

/* Throttling of background reads: at most 50 MB/s and a quarter of the elapsed time. */
#define CHUNK_MIN_SLEEP_US	2600
#define SLEEP_FACTOR		3

/* Rereading cached chunks only copies memory, and may use about a twentieth of the elapsed time. */
#define REREAD_SLEEP_FACTOR	20

/*
 * When prewarming on a server that is or is about to be the leader, leave a sixteenth of the page
 * cache free for WAL.  Otherwise new WAL would evict the data that we loaded first, which is the
 * most heavily used.
 */
#define LEADER_RESERVE_DIVISOR	16

/*
 * A new leader prewarms without throttling as long as more than a quarter of the previous leader's
 * cached chunks are not in its page cache.
 */
#define FULL_SPEED_DIVISOR	4

/* Number of chunks between checks of the stop conditions, and between progress updates. */
#define CHECK_EVERY_CHUNKS		64

/* The passes that the loader makes over a page list, in order. */
typedef enum LoadPass
{
	PASS_COUNT,					/* count all chunks, so that progress can be a percentage */
	PASS_READ_MISSING,			/* read the chunks that are not cached */
	PASS_REREAD_CACHED			/* read the cached chunks again to keep them cached */
} LoadPass;

/* State of loading one page list.  "wanted", "missing" and "tried" count chunks. */
typedef struct LoadState
{
	LoadPass	pass;
	uint64		wanted;
	uint64		missing;
	uint64		size;			/* total bytes of the listed chunks */
	uint64		budget;			/* bytes of page cache that we may fill */
	uint64		budget_left;	/* part of the budget not yet used in this pass */
	uint64		tried;
	bool		stopped;
	char	   *buffer;
} LoadState;

/*
 * Switch this process to the kernel's idle I/O class (3), or back to the default.  libc has no
 * names for these constants.
 */
static void
set_io_priority(bool low)
{
	(void) syscall(SYS_ioprio_set, 1, 0, low ? 3 << 13 : 0);
}

/*
 * Return true if the leader has chosen this member to take over in a switchover, as shown by its
 * newest list of cached pages being addressed to us.
 */
static bool
is_about_to_lead(void)
{
	return pg_atomic_read_u32(&pgq_prewarm->urgent_list) ==
		pg_atomic_read_u32(&pgq_prewarm->latest_list);
}

static bool
is_leader_or_about_to_be(void)
{
	return is_about_to_lead() || !RecoveryInProgress();
}

/*
 * Return true if prewarm reads should not be throttled.  That is the case on a standby that is
 * about to take over in a switchover, and on a new leader that lacks many of the listed chunks.  If
 * a new leader lacks only a few, unthrottled reads would slow its clients down more than they help.
 */
static bool
should_load_at_full_speed(const LoadState *state)
{
	return is_about_to_lead() ||
		(is_leader_or_about_to_be() && state->missing > state->wanted / FULL_SPEED_DIVISOR);
}

/*
 * Return false if prewarming must stop: on shutdown, or if memory is under pressure while our reads
 * are throttled.  Also updates the I/O priority, because throttling may have ended if this server
 * has become the leader since the last call.
 */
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
		pg_atomic_read_u32(&pgq_prewarm->started_list) !=
		pg_atomic_read_u32(&pgq_prewarm->latest_list);

	pg_atomic_write_u32(&pgq_prewarm->level, (percent + 1) | (reads ? PGQ_PREWARM_LOADING : 0));
}

/* Read one chunk and sleep as throttling requires, or set state->stopped if the pass should end. */
static void
read_chunk_throttled(LoadState *state, const PgqFileResidency *residency, int i)
{
	uint64		began = pgq_now_mono();
	uint64		took;
	bool		again = state->pass == PASS_REREAD_CACHED;

	if ((again && is_leader_or_about_to_be()) ||
		(state->tried++ % CHECK_EVERY_CHUNKS == 0 && !may_continue_loading(state)))
	{
		state->stopped = true;
		return;
	}

	/*
	 * Keep "missing" from underflowing: more chunks may have been evicted since they were counted.
	 */
	if (pread(residency->fd, state->buffer, PGQ_CHUNK_SIZE, (off_t) i * PGQ_CHUNK_SIZE) >= 0 &&
		!again && state->missing > 0 && --state->missing % CHECK_EVERY_CHUNKS == 0)
		publish_progress(state);
	took = pgq_now_mono() - began;
	if (!should_load_at_full_speed(state))
		pg_usleep(again ? took * REREAD_SLEEP_FACTOR :
				  Max(took * SLEEP_FACTOR, CHUNK_MIN_SLEEP_US));
}

/* Count or read one listed chunk, depending on the current pass. */
static void
process_chunk(LoadState *state, const PgqFileResidency *residency, int i)
{
	bool		cached = pgq_page_cache_map_chunk_cached_percent(residency, i) == 100;
	uint64		size = pgq_page_cache_map_chunk_size(residency, i);

	if (state->pass == PASS_COUNT)
	{
		state->wanted++;
		state->missing += !cached;
		state->size += size;
		return;
	}

	/*
	 * Charge the chunk to the memory budget even if it is already cached.  The budget is based on
	 * the kernel's "available" memory, which includes the current page cache.
	 */
	state->stopped |= size > state->budget_left;
	if (state->stopped)
		return;
	state->budget_left -= size;
	if (cached == (state->pass == PASS_REREAD_CACHED))
		read_chunk_throttled(state, residency, i);
}

/*
 * Process the chunk runs of one file in the page list, advancing *next past them even if the file
 * cannot be opened.
 */
static void
process_file_entry(LoadState *state, const char *path, const unsigned char **next,
				   const unsigned char *end)
{
	PgqFileResidency residency;
	bool		is_open = pgq_page_cache_map_open(&residency, path);
	uint64		at = 0;
	uint64		gap;
	uint64		count;

	/*
	 * Disable kernel readahead if memory is tight.  Readahead speeds up our reads, but also fills
	 * the page cache with data that the leader did not list.
	 */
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
		pgq_page_cache_map_close(&residency);
}

/*
 * Make one pass over the page list.  The paths come from the WAL, so stop at any that could lead
 * outside the data directory.
 */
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

/* Compute the memory budget and run all passes over one page list. */
static void
load_page_list(const unsigned char *list, size_t length)
{
	LoadState	state = {.pass = PASS_COUNT,.buffer = palloc(PGQ_CHUNK_SIZE)};
	uint64		memory = pgq_memory_available_for_cache();

	state.budget = memory - (is_leader_or_about_to_be() ? memory / LEADER_RESERVE_DIVISOR :
							 pgq_prewarm_bytes_to_leave_for_sessions(memory));
	process_page_list(&state, list, list + length);
	if (state.missing > 0)
		run_read_pass(&state, PASS_READ_MISSING, list, length);
	run_read_pass(&state, PASS_REREAD_CACHED, list, length);
	pfree(state.buffer);
}

/*
 * Load the chunks of the saved page list into the OS page cache, and repeat if a newer list has
 * arrived meanwhile.  Runs in the prewarm background worker.
 */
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

/* ---- Quorum worker ---- */

/*
 * Return true once, shortly after this server has started serving as leader, if it should read the
 * previous leader's cached pages again.
 *
 * After a failover that is worthwhile: as a standby we left part of the memory to local queries,
 * and pages may have been evicted since we read them.  After a switchover it is not, because we
 * have just read them all.
 */
static bool
should_reload_after_failover(void)
{
	static bool led = false;

	if (led || pg_atomic_read_u64(&pgq_shared->gate_first_opened_at) == 0 || pgq_gate_just_opened())
		return false;
	led = true;
	return pg_atomic_read_u32(&pgq_prewarm->latest_list) !=
		pg_atomic_read_u32(&pgq_prewarm->urgent_list);
}

/*
 * If a new list of the leader's cached pages has arrived, start the background worker that reads
 * those pages, unless it is already running.  If the worker cannot be started, report our cached
 * percentage as unknown.  Called in the quorum worker with each heartbeat.
 *
 * Returns how much of the leader's cached data this server has in memory, encoded as described at
 * PGQ_PREWARM_LOADING.
 */
uint8
pgq_prewarm_start_loader_and_get_level(void)
{
	static BackgroundWorkerHandle *process = NULL;
	PgqBgworkerSpec job = {"pg_quorum warm", "pgq_prewarm_main", BgWorkerStart_PostmasterStart, false,
	Int32GetDatum(PGQ_PREWARM_LOAD_PAGES)};

	if (should_reload_after_failover())
		pg_atomic_fetch_add_u32(&pgq_prewarm->latest_list, 1);
	if (pg_atomic_read_u32(&pgq_prewarm->started_list) !=
		pg_atomic_read_u32(&pgq_prewarm->latest_list) &&
		!pgq_bgworker_is_running(&process) && !pgq_bgworker_start(&job, &process))
		pg_atomic_write_u32(&pgq_prewarm->level, 0);
	return (uint8) pg_atomic_read_u32(&pgq_prewarm->level);
}

/* ---- Startup process ---- */

static bool
is_eligible_to_lead(const QuorumView *view)
{
	const QuorumMemberView *self = quorum_view_find(view, view->node_id);

	return self != NULL && quorum_member_unfit(self) == NULL;
}

/*
 * Replay a WAL record that lists the leader's cached pages: save the list in a file, and wake the
 * quorum worker, which starts a process to read the pages.
 *
 * A list sent for a switchover names one member, and all others ignore it.  A periodic list is for
 * all members, except those that cannot be elected or have quorum.keep_warm off.
 *
 * Called in the startup process, by a caller that catches errors.
 */
void
pgq_prewarm_redo_save_page_list(const char *data, uint32 length)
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

	/* No fsync is needed, since the next list replaces a lost one. */
	if (!pgq_file_replace_via_temp_file(LIST_FILE ".new", LIST_FILE, next, end - next, false))
		return;
	if (target_id != 0)
	{
		pg_atomic_write_u32(&pgq_prewarm->level, PGQ_PREWARM_LOADING | Max(level, 1));
		pg_atomic_write_u32(&pgq_prewarm->urgent_list,
							pg_atomic_read_u32(&pgq_prewarm->latest_list) + 1);
	}
	pg_atomic_fetch_add_u32(&pgq_prewarm->latest_list, 1);
	pgq_shmem_wake_worker();
}
