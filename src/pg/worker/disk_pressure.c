/*
 * disk_pressure.c
 *	  Measure free disk space, and stop sessions that use it up.
 *
 * Low disk space triggers steps that cannot be undone: slots are invalidated, retained WAL is
 * discarded, and the leader hands over (rules O2, O6, G3 and G7).  All of them use the measure that
 * is computed here: the space that would be free if all sessions ended.  A session therefore cannot
 * trigger them with temporary files, temporary tables or uncommitted relations.  If it is about to
 * fill the disk, we cancel its statement, and terminate it if that does not help.  Unlogged data
 * stays when its session ends, so its writers are stopped earlier, before the first of those steps
 * (rule O7).
 *
 * To keep the leadership from circulating, a server that has handed over does not do so again for
 * lack of space for ten minutes.  The time comes from the event history, so it survives the
 * restart.
 *
 * Runs in the quorum worker, which must not block.  While a file system has plenty of space, we
 * therefore use only the figures of stat_cache.c.
 */
#include "postgres.h"

#include <dirent.h>
#include <signal.h>
#include <sys/stat.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "miscadmin.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#include "base/files.h"
#include "base/guc.h"
#include "base/history.h"
#include "base/stat_cache.h"
#include "base/stop_backend.h"
#include "base/try_catch.h"
#include "session_disk_usage.h"
#include "wal/wal_space_thresholds.h"
#include "worker.h"

#define MB			((int64) 1024 * 1024)
#define SECOND_US	UINT64CONST(1000000)

#define WRITE_BYTES_PER_US		4096	/* check before a writer of this speed fills the disk */
#define CHECK_INTERVAL_MIN_US	(SECOND_US / 10)	/* for a file system that is low on space */
#define CACHE_INTERVAL_US		(SECOND_US / 2)	/* stat_cache.c has no newer figures before this */
#define CHECK_INTERVAL_MAX_US	SECOND_US

#define WATCH_AHEAD_SECS		3
#define REACTION_MS				300	/* until the next check has stopped a writer */
#define UNLOGGED_MARGIN_BYTES	(1024 * MB)

#define TERMINATE_AFTER_US		(3 * SECOND_US)	/* cancel for this long, then terminate */
#define GIVE_UP_AFTER_US		(10 * SECOND_US)	/* then count the session's files as used */
#define RELEASE_DELAY_US		(5 * SECOND_US)	/* a file system may take this long to report the
												 * space of removed files as free */
#define HANDOVER_COOLDOWN_US	(600 * USECS_PER_SEC)	/* minimum time between two handovers */
#define STANDBY_FACTOR			2	/* a standby needs this multiple of the leader's free space
									 * limit */
#define TABLESPACE_DIVISOR		10	/* limits for a tablespace are at most its size / this */

/* Indexes into file_systems[].  The first two entries may describe the same file system. */
#define DATA_INDEX				0
#define WAL_INDEX				1
#define FIRST_TABLESPACE_INDEX	2
#define TABLESPACES_MAX			200	/* further tablespaces are not monitored */

typedef struct FileSystem
{
	char		path[32];		/* relative to the data directory */
	dev_t		device;
	int64		disk_bytes;
	int64		available;		/* physically free at the last check */
	int64		fall;			/* physically free space lost per second */
	bool		watched;		/* near or below its limits, or will be soon */
	uint64		checked_at;
	uint64		scanned_at;		/* when the sessions' files were last measured */
	int64		free_bytes;		/* free if all sessions ended; the measure for all decisions */
	int64		held_peak;		/* most space held by sessions in the last RELEASE_DELAY_US */
	uint64		held_peak_at;
	bool		too_much_unlogged;
	bool		low;			/* free_bytes is below the handover limit */
} FileSystem;

/* The signals that a backend has been sent. */
typedef struct SignalState
{
	pid_t		pid;
	uint64		first_at;
	uint64		last_at;
	bool		terminated;
} SignalState;

static FileSystem file_systems[FIRST_TABLESPACE_INDEX + TABLESPACES_MAX];
static int	file_system_count = 0;
static SignalState *signals = NULL; /* MaxBackends entries, indexed like PgqSessionSpace.sessions */
static uint64 next_check_at = 0;
static uint64 next_check_by = 0;
static bool disk_is_low = false;
static bool tablespace_is_low = false;

/* ---- stopping sessions ---- */

/*
 * Cancel the statement of a session.  Terminate the session if we have been canceling for
 * TERMINATE_AFTER_US, or at the second call if "urgent".  Termination is needed for an idle
 * session, for example one with a temporary table or a WITH HOLD cursor.
 */
static void
stop_session(const FileSystem *fs, const PgqSessionSpace *usage, int index, bool urgent, uint64 now)
{
	const PgqSessionFiles *session = &usage->sessions[index];
	SignalState *state = &signals[index];
	bool		is_first = state->pid != session->pid ||
		(!state->terminated && now - state->last_at > TERMINATE_AFTER_US);

	if (is_first)
		*state = (SignalState) {.pid = session->pid,.first_at = now};
	else if (state->terminated || state->last_at == now)
		return;
	state->last_at = now;
	state->terminated = !is_first && (urgent || now - state->first_at >= TERMINATE_AFTER_US);
	if (!pgq_stop_backend(session->pid, state->terminated ? SIGTERM : SIGINT, PGQ_STOP_DISK_FULL) ||
		(!is_first && !state->terminated))
		return;
	ereport(WARNING,
			(is_first ?
			 errmsg("quorum: canceling the statement of process %d because it is filling the disk",
					(int) session->pid) :
			 errmsg("quorum: terminating process %d because it is filling the disk",
					(int) session->pid),
			 fs->too_much_unlogged && session->writes_unlogged ?
			 errdetail("The process writes to unlogged relations. Unlogged relations occupy %d MB, "
					   "and only %d MB of disk space are free.",
					   (int) (usage->unlogged_bytes / MB), (int) (fs->available / MB)) :
			 errdetail("The temporary files, temporary tables and uncommitted relations of the "
					   "process occupy %d MB, and %d MB are free.",
					   (int) (session->bytes / MB), (int) (fs->available / MB)),
			 errhint("Free disk space. To limit temporary files, set temp_file_limit for the role.")));
}

/*
 * Return the space that ending a session would free.  That is none if the session has outlived our
 * signals.
 */
static int64
recoverable_bytes(const PgqSessionSpace *usage, int index, uint64 now)
{
	const SignalState *state = &signals[index];

	return state->pid == usage->sessions[index].pid && state->terminated &&
		now - state->first_at >= GIVE_UP_AFTER_US ? 0 : usage->sessions[index].bytes;
}

/*
 * Stop the sessions that hold the most space, until "wanted" bytes will be free.  If the disk is
 * too full for that even without any session, stop only those that hold a good part of what is
 * left.
 */
static void
stop_largest_sessions(const FileSystem *fs, const PgqSessionSpace *usage, int64 held, int64 wanted,
					  bool urgent, uint64 now)
{
	int64		min_bytes = fs->available + held >= wanted ? 1 : Max(fs->available / 4, MB);
	int64		expected = fs->available;

	/* Each round stops all sessions of the largest size below that of the previous round. */
	for (int64 above = PG_INT64_MAX, largest; expected < wanted; above = largest)
	{
		largest = 0;
		for (int i = 0; i < MaxBackends; i++)
		{
			if (recoverable_bytes(usage, i, now) < above)
				largest = Max(largest, recoverable_bytes(usage, i, now));
		}
		if (largest < min_bytes)
			break;
		for (int i = 0; i < MaxBackends && expected < wanted; i++)
		{
			if (recoverable_bytes(usage, i, now) != largest)
				continue;
			stop_session(fs, usage, i, urgent, now);
			expected += largest;
		}
	}
}

/*
 * Decide whether unlogged relations may grow further, and stop their writers if not.  "expected" is
 * the free space in a second.  Unlogged relations of less than half the distance between the two
 * highest thresholds cannot trigger anything on the leader, so they stay writable.
 */
static void
limit_unlogged_data(FileSystem *fs, const PgqSessionSpace *usage, const PgqWalSpace *thresholds,
					int64 expected, uint64 now)
{
	fs->too_much_unlogged = pgq_min_free_space > 0 && expected < thresholds->low_threshold &&
		usage->unlogged_bytes > (thresholds->low_threshold - thresholds->very_low_threshold) / 2;
	if (!fs->too_much_unlogged)
		return;
	pgq_session_disk_set_reject_unlogged(true);
	for (int i = 0; i < MaxBackends; i++)
	{
		if (usage->sessions[i].writes_unlogged)
			stop_session(fs, usage, i, expected < thresholds->very_low_threshold, now);
	}
}

/* ---- measurement ---- */

static bool
is_tablespace(const FileSystem *fs)
{
	return fs - file_systems >= FIRST_TABLESPACE_INDEX;
}

static int
role_factor(void)
{
	return RecoveryInProgress() ? STANDBY_FACTOR : 1;
}

/* Append an entry to file_systems[].  It keeps its history if it describes the same file system. */
static void
add_file_system(const char *path, dev_t device)
{
	FileSystem *fs = &file_systems[file_system_count++];

	if (fs->checked_at == 0 || fs->device != device)
		*fs = (FileSystem) {.device = device,.free_bytes = PG_INT64_MAX};
	strlcpy(fs->path, path, sizeof(fs->path));
}

/*
 * Return the number of tablespaces, and their OIDs in *result.  pg_tblspc is read only if it has
 * changed, or if the last attempt has failed.
 */
static int
list_tablespaces(const Oid **result)
{
	static Oid	oids[TABLESPACES_MAX];
	static int	count = 0;
	static struct timespec listed_mtime;
	struct stat status;
	struct dirent *entry;
	DIR		   *directory;

	*result = oids;
	if (pgq_cached_stat("pg_tblspc", &status) != 0 ||
		memcmp(&status.st_mtim, &listed_mtime, sizeof(listed_mtime)) == 0 ||
		(directory = opendir("pg_tblspc")) == NULL)
		return count;
	listed_mtime = status.st_mtim;
	count = 0;
	while (count < TABLESPACES_MAX && (entry = readdir(directory)) != NULL)
	{
		if (OidIsValid(atooid(entry->d_name)))
			oids[count++] = atooid(entry->d_name);
	}
	closedir(directory);
	return count;
}

/* Fill file_systems[] with the data directory, pg_wal, and the other devices of tablespaces. */
static void
list_file_systems(void)
{
	const Oid  *tablespaces;
	int			count = list_tablespaces(&tablespaces);
	struct stat status;

	file_system_count = 0;
	add_file_system(".", pgq_cached_stat(".", &status) == 0 ? status.st_dev : 0);
	add_file_system(XLOGDIR, pgq_cached_stat(XLOGDIR, &status) == 0 ? status.st_dev : 0);
	for (int n = 0; n < count; n++)
	{
		char		path[sizeof(file_systems[0].path)];
		bool		is_new;

		snprintf(path, sizeof(path), "pg_tblspc/%u", tablespaces[n]);
		is_new = pgq_cached_stat(path, &status) == 0;
		for (int i = 0; i < file_system_count && is_new; i++)
			is_new = file_systems[i].device != status.st_dev;
		if (is_new)
			add_file_system(path, status.st_dev);
	}
}

/* Return the space that sessions must leave physically free. */
static int64
reserved_bytes(const FileSystem *fs)
{
	int64		min_free = (int64) pgq_min_free_space * MB;

	if (is_tablespace(fs))
		return Min(min_free, fs->disk_bytes / TABLESPACE_DIVISOR);
	return RecoveryInProgress() ? Max(min_free, pgq_wal_space_needed_to_receive()) : min_free;
}

/*
 * Set fs->free_bytes, given that sessions hold this much space.
 *
 * Files that have just been removed may be neither visible nor free, so after sessions have
 * released space the measure does not fall for RELEASE_DELAY_US.
 */
static void
update_free_bytes(FileSystem *fs, int64 held, uint64 now)
{
	if (held >= fs->held_peak || now - fs->held_peak_at > RELEASE_DELAY_US)
	{
		fs->held_peak = held;
		fs->held_peak_at = now;
	}
	fs->free_bytes = Max(fs->available + held, Min(fs->free_bytes, fs->available + fs->held_peak));
}

/*
 * Measure what sessions hold on a file system that is low on space, and stop them if necessary.
 * Returns false if the measurement is incomplete.
 */
static bool
scan_sessions(FileSystem *fs, const PgqWalSpace *thresholds, uint64 now)
{
	const PgqSessionSpace *usage = pgq_session_disk_usage_measure(fs->device, now);
	int64		reserved = reserved_bytes(fs);
	int64		after_scan = pgq_file_room(fs->path);
	int64		previous = fs->free_bytes;
	int64		held = 0;

	/* A session may have removed its files before the scan reached them. */
	if (after_scan != PG_INT64_MAX)
		fs->available = Max(fs->available, after_scan);
	for (int i = 0; i < MaxBackends; i++)
		held += recoverable_bytes(usage, i, now);
	fs->scanned_at = now;
	update_free_bytes(fs, held, now);

	/* An incomplete scan causes a handover only if the disk is physically full. */
	if (!usage->complete && fs->available >= reserved)
		fs->free_bytes = Max(fs->free_bytes, previous);

	/* The reserve covers our reaction time, unless the writer would use it up in less. */
	if (reserved > 0)
		stop_largest_sessions(fs, usage, held,
							  Max(reserved, Min(fs->fall / 1000 * REACTION_MS, held)),
							  fs->available < reserved / 2, now);
	limit_unlogged_data(fs, usage, thresholds,
						fs->available + held - Min(fs->fall, usage->unlogged_bytes), now);
	return usage->complete;
}

/*
 * Update fs->low, and log changes.  To avoid flapping, the state is cleared only at 25% above the
 * limit.
 */
static void
update_low_state(FileSystem *fs, int64 limit)
{
	bool		was_low = fs->low;

	fs->low = fs->free_bytes < (was_low ? limit + limit / 4 : limit);
	if (fs->low == was_low ||
		(fs == &file_systems[WAL_INDEX] && fs->device == file_systems[DATA_INDEX].device))
		return;
	if (!fs->low)
		ereport(LOG, (errmsg("quorum: enough disk space is free again")));
	else if (is_tablespace(fs))
		ereport(WARNING,
				(errmsg("quorum: less than %d MB are free for the tablespace in \"%s\"",
						(int) (limit / MB), fs->path),
				 errdetail("If this server is the leader, it hands over leadership to a member "
						   "that has free space in all tablespaces."),
				 errhint("Free disk space on the file system of that tablespace.")));
	else
		ereport(WARNING,
				(errmsg("quorum: less than %d MB are left for WAL or data", (int) (limit / MB)),
				 errdetail("If this server is the leader, it hands over leadership to a member "
						   "with more free disk space."),
				 limit > (int64) pgq_min_free_space * MB * role_factor() ?
				 errhint("Free disk space soon, because WAL is being written at a high rate.") :
				 errhint("Free disk space, or lower quorum.min_free_space.")));
}

/* Compute the thresholds of a file system, and return its handover limit. */
static int64
compute_limits(const FileSystem *fs, PgqWalSpace *thresholds)
{
	int64		limit;

	pgq_wal_space_compute_thresholds(fs->disk_bytes, thresholds);
	limit = thresholds->handover_threshold;
	if (is_tablespace(fs))
		limit = Min(limit, fs->disk_bytes / TABLESPACE_DIVISOR);
	return limit * role_factor();
}

/* Return the free space below which a file system is watched closely: 25% above all its limits. */
static int64
watch_threshold(const FileSystem *fs)
{
	PgqWalSpace thresholds;
	int64		limit = compute_limits(fs, &thresholds);

	return Max(limit, thresholds.low_threshold) / 4 * 5;
}

/* Return the free space lost per second since the last check. */
static int64
fall_per_second(const FileSystem *fs, int64 available, uint64 now)
{
	if (fs->checked_at == 0 || available >= fs->available || fs->available == PG_INT64_MAX)
		return 0;
	return (int64) ((double) (fs->available - available) * SECOND_US / (now - fs->checked_at));
}

/*
 * Return true if a file system with this much free space may cross watch_threshold() before cached
 * figures would show it.  Unlogged data is never given back, so while it is being written we assume
 * a fast writer even if the free space has not fallen yet.
 */
static bool
needs_watching(const FileSystem *fs, int64 available, uint64 now)
{
	int64		margin = fall_per_second(fs, available, now) * WATCH_AHEAD_SECS;

	if (pgq_session_disk_has_unlogged_writer())
		margin = Max(margin, UNLOGGED_MARGIN_BYTES);
	return available - margin < watch_threshold(fs);
}

/* Update the size and the free space of a file system, and decide whether to watch it. */
static void
read_free_space(FileSystem *fs, uint64 now)
{
	struct statvfs cached;
	bool		known = pgq_cached_statvfs(fs->path, &cached) == 0 && cached.f_blocks > 0;
	int64		available = known ? (int64) (cached.f_bavail * cached.f_frsize) : PG_INT64_MAX;

	fs->disk_bytes = known ? (int64) (cached.f_blocks * cached.f_frsize) : PG_INT64_MAX;
	if (known && (fs->watched || needs_watching(fs, available, now)))
		available = pgq_file_room(fs->path);
	fs->watched = needs_watching(fs, available, now);
	fs->fall = fall_per_second(fs, available, now);
	fs->available = available;
	fs->checked_at = now;
}

/*
 * Update the measure of a file system after read_free_space(), and return the time until it must be
 * checked again.
 *
 * Sessions' files are scanned only on a watched file system: once a second, and at every check
 * while it is filling.
 */
static uint64
check_file_system(FileSystem *fs, uint64 now)
{
	PgqWalSpace thresholds;
	int64		limit = compute_limits(fs, &thresholds);
	bool		filling = fs->fall >= MB;
	bool		publish = true;

	if (!fs->watched)
	{
		fs->free_bytes = fs->available;
		fs->too_much_unlogged = false;
	}
	else if (filling || now - fs->scanned_at >= CHECK_INTERVAL_MAX_US - CHECK_INTERVAL_MIN_US)
		publish = scan_sessions(fs, &thresholds, now);
	else
		publish = false;

	/* An incomplete scan underestimates the free space, so no WAL is discarded because of it. */
	if (publish && fs == &file_systems[WAL_INDEX])
		pgq_wal_space_publish_measurement(fs->free_bytes, fs->disk_bytes);
	update_low_state(fs, limit);
	if (fs->watched)
		return CHECK_INTERVAL_MIN_US;
	return Max((uint64) fs->available / WRITE_BYTES_PER_US, CACHE_INTERVAL_US);
}

/* ---- previous handovers ---- */

/* Callback for pgq_history_read(): store the time of the latest handover in *arg. */
static void
track_latest_handover(const PgqHistoryEntry *entry, void *arg)
{
	TimestampTz *at = arg;

	if (strcmp(entry->event, "hand_over") == 0)
		*at = Max(*at, entry->at);
}

static void
read_latest_handover(void *at)
{
	pgq_history_read(track_latest_handover, at);
}

/*
 * Return true if the event history shows a handover within HANDOVER_COOLDOWN_US.  Errors from
 * reading the history are ignored, because they must not terminate the quorum worker.  The history
 * is read at most once a second.
 */
static bool
handed_over_recently(void)
{
	static TimestampTz at = 0;
	static uint64 read_at = 0;
	TimestampTz now = GetCurrentTimestamp();

	if (read_at == 0 || pgq_now_mono() - read_at >= SECOND_US)
	{
		read_at = pgq_now_mono();
		at = 0;
		(void) pgq_try_catch(read_latest_handover, &at);
	}
	return at != 0 && at <= now && now - at < HANDOVER_COOLDOWN_US;
}

/* ---- entry points ---- */

/*
 * Measure all file systems and stop the sessions that fill them, if a check is due.  Returns the
 * time by which the caller must call again, on the clock of pgq_now_mono().
 */
uint64
pgq_disk_pressure_check_and_stop_sessions(void)
{
	uint64		now = pgq_now_mono();
	uint64		interval = CHECK_INTERVAL_MAX_US;
	bool		reject_unlogged = false;
	bool		low_tablespace = false;

	if (now < next_check_at)
		return next_check_by;
	if (signals == NULL)
		signals = MemoryContextAllocZero(TopMemoryContext,
										 sizeof(SignalState) * (Size) MaxBackends);
	list_file_systems();
	for (int i = 0; i < file_system_count; i++)
		read_free_space(&file_systems[i], now);
	for (FileSystem *fs = file_systems; fs < file_systems + file_system_count; fs++)
	{
		uint64		safe_for = check_file_system(fs, now);

		interval = Min(interval, safe_for);
		reject_unlogged = reject_unlogged || fs->too_much_unlogged;
		low_tablespace = low_tablespace || (is_tablespace(fs) && fs->low);
	}
	pgq_session_disk_set_reject_unlogged(reject_unlogged);
	tablespace_is_low = low_tablespace;
	disk_is_low = (file_systems[DATA_INDEX].low || file_systems[WAL_INDEX].low) &&
		(RecoveryInProgress() || !handed_over_recently());
	next_check_at = pgq_now_mono() + Max(interval, CHECK_INTERVAL_MIN_US);

	/* A routine check may be late, so that it shares a wakeup with other work. */
	next_check_by = next_check_at + (interval == CHECK_INTERVAL_MAX_US ? interval / 2 : 0);
	return next_check_by;
}

/*
 * Return true if, at the last check, this server was so low on space for data or WAL that it should
 * not lead (rule G3).  A leader that has recently handed over does not report that.
 */
bool
pgq_disk_space_is_low(void)
{
	return disk_is_low;
}

/*
 * Return true if, at the last check, a tablespace on a file system of its own was nearly full (rule
 * G7).  Unlike pgq_disk_space_is_low(), this does not rule the server out as a leader, because all
 * members may have the same full tablespace.
 */
bool
pgq_tablespace_space_is_low(void)
{
	return tablespace_is_low;
}
