/*
 * disk_pressure.c
 *	  Decide whether free disk space is so low that this server should not be the leader.
 *
 * A handover for lack of space (rule G3) terminates all sessions.  Temporary files do not justify
 * that, because their space is freed when the query ends.  Instead we cancel the query that uses
 * the most temporary space.  It would run into the full disk anyway, and so would every process
 * that writes WAL.
 *
 * To keep the leadership from circulating, a server that has handed over does not do so again for
 * lack of space for ten minutes.  The time comes from the event history, so it survives the
 * restart.
 *
 * Runs in the quorum worker.
 */
#include "postgres.h"

#include <dirent.h>
#include <sys/stat.h>
#include <unistd.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "common/file_utils.h"
#include "common/relpath.h"
#include "storage/fd.h"
#include "storage/procarray.h"
#include "utils/timestamp.h"

#include "base/files.h"
#include "base/guc.h"
#include "base/history.h"
#include "base/shmem.h"
#include "wal/wal_space.h"
#include "worker.h"

#define CHECK_INTERVAL_US		INT64CONST(1000000)	/* how often to check the free space */
#define HANDOVER_COOLDOWN_US	(600 * USECS_PER_SEC)	/* minimum time between two handovers */
#define CANCELS_MAX				3	/* cancel this often, then terminate the session */
#define SIGNALS_MAX				10	/* after this many signals, count its files as used space */
#define OWNERS_MAX				64
#define STANDBY_FACTOR			2	/* a standby needs this multiple of the leader's free space
									 * limit */
#define MB						(1024 * 1024)

typedef struct TempFileOwner
{
	pid_t		pid;
	int64		bytes;			/* disk usage of the process's temporary files */
} TempFileOwner;

/*
 * Disk usage of the temporary files on the data directory's file system, in total and by process.
 */
typedef struct TempFileUsage
{
	dev_t		device;
	int64		bytes;
	int			count;
	TempFileOwner owners[OWNERS_MAX];
} TempFileUsage;

/* ---- temporary files ---- */

/*
 * Return the entry for a process, adding one if necessary.  If the array is full, use the last
 * entry.
 */
static TempFileOwner *
find_or_add_owner(TempFileUsage *usage, pid_t pid)
{
	for (int i = 0; i < usage->count; i++)
	{
		if (usage->owners[i].pid == pid)
			return &usage->owners[i];
	}
	if (usage->count < OWNERS_MAX)
		usage->owners[usage->count++] = (TempFileOwner) {.pid = pid};
	return &usage->owners[usage->count - 1];
}

/*
 * Return the disk usage of a temporary file, or of a directory of files shared by parallel workers.
 * Returns 0 if the path is not on the given device.
 */
static int64
temp_file_disk_bytes(const char *path, dev_t device)
{
	struct stat status;
	struct dirent *entry;
	int64		size;
	DIR		   *directory;

	if (lstat(path, &status) != 0 || status.st_dev != device)
		return 0;
	size = (int64) status.st_blocks * 512;
	directory = S_ISDIR(status.st_mode) ? opendir(path) : NULL;
	while (directory != NULL && (entry = readdir(directory)) != NULL)
	{
		char		file[MAXPGPATH];

		snprintf(file, sizeof(file), "%s/%s", path, entry->d_name);
		if (lstat(file, &status) == 0 && S_ISREG(status.st_mode))
			size += (int64) status.st_blocks * 512;
	}
	if (directory != NULL)
		closedir(directory);
	return size;
}

/*
 * Add the files in one pgsql_tmp directory to the totals.  The file name contains the owner's PID.
 */
static void
scan_temp_directory(TempFileUsage *usage, const char *path)
{
	DIR		   *directory = opendir(path);
	struct dirent *entry;
	int			pid;

	while (directory != NULL && (entry = readdir(directory)) != NULL)
	{
		char		file[MAXPGPATH];
		int64		size;

		if (sscanf(entry->d_name, PG_TEMP_FILE_PREFIX "%d", &pid) != 1)
			continue;
		snprintf(file, sizeof(file), "%s/%s", path, entry->d_name);
		size = temp_file_disk_bytes(file, usage->device);
		usage->bytes += size;
		find_or_add_owner(usage, pid)->bytes += size;
	}
	if (directory != NULL)
		closedir(directory);
}

/* Measure the temporary files of all tablespaces that are on the data directory's file system. */
static void
collect_temp_file_usage(TempFileUsage *usage)
{
	DIR		   *tablespaces = opendir("pg_tblspc");
	struct dirent *entry;
	struct stat status;

	usage->bytes = 0;
	usage->count = 0;
	if (stat(".", &status) == 0)
	{
		usage->device = status.st_dev;
		scan_temp_directory(usage, "base/" PG_TEMP_FILES_DIR);
	}
	while (tablespaces != NULL && (entry = readdir(tablespaces)) != NULL)
	{
		char		path[MAXPGPATH];

		snprintf(path, sizeof(path), "pg_tblspc/%s/%s/%s", entry->d_name,
				 TABLESPACE_VERSION_DIRECTORY, PG_TEMP_FILES_DIR);
		if (entry->d_name[0] != '.')
			scan_temp_directory(usage, path);
	}
	if (tablespaces != NULL)
		closedir(tablespaces);
}

/*
 * Cancel the query of the backend that uses the most temporary space.  If repeated cancels have no
 * effect, terminate the session.  Returns false if there is no such backend, or if signaling it has
 * not helped.
 *
 * Termination is needed for an idle session, for example one with a WITH HOLD cursor.  A handover
 * would terminate that session as well.
 */
static bool
cancel_largest_temp_file_owner(const TempFileUsage *usage)
{
	static pid_t last = 0;
	static int	tries = 0;
	const TempFileOwner *largest = NULL;
	bool		cancel;

	for (int i = 0; i < usage->count; i++)
	{
		if (largest == NULL || usage->owners[i].bytes > largest->bytes)
			largest = &usage->owners[i];
	}
	if (largest == NULL || BackendPidGetProc(largest->pid) == NULL)
		return false;
	tries = largest->pid == last ? tries + 1 : 0;
	last = largest->pid;
	cancel = tries < CANCELS_MAX;
	if (tries >= SIGNALS_MAX || kill(largest->pid, cancel ? SIGINT : SIGTERM) != 0)
		return false;
	if (tries == 0 || tries == CANCELS_MAX)
		ereport(WARNING,
				(cancel ?
				 errmsg("quorum: canceled the statement of process %d: its temporary files fill the disk",
						(int) largest->pid) :
				 errmsg("quorum: ended the session of process %d: its temporary files fill the disk",
						(int) largest->pid),
				 errdetail("They have %d MB, and less than %d MB (quorum.min_free_space) are left.",
						   (int) (largest->bytes / MB), pgq_min_free_space),
				 errhint("Set temp_file_limit for its role, or make room.")));
	return true;
}

/*
 * Return the free space in the data directory.  If it is near or below "limit", count temporary
 * files as free, since they vanish when their queries end.
 *
 * As a side effect, cancel the largest user of temporary files if they push the free space below
 * quorum.min_free_space.  We do not cancel at "limit", which grows with the write rate and can
 * reach gigabytes.
 */
static int64
free_space_ignoring_temp_files(int64 limit)
{
	static TempFileUsage usage;
	int64		free_bytes = pgq_file_room(".");
	int64		min_free = (int64) pgq_min_free_space * MB;

	if (free_bytes >= limit + limit / 4)
		return free_bytes;
	collect_temp_file_usage(&usage);
	if (free_bytes < min_free && free_bytes + usage.bytes >= min_free &&
		!cancel_largest_temp_file_owner(&usage))
		return free_bytes;
	return free_bytes + usage.bytes;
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

/*
 * Return true if the event history shows a handover within HANDOVER_COOLDOWN_US.  Errors from
 * reading the history are ignored, because they must not terminate the quorum worker.
 */
static bool
handed_over_recently(void)
{
	MemoryContext context = CurrentMemoryContext;
	TimestampTz at = 0;
	TimestampTz now = GetCurrentTimestamp();

	PG_TRY();
	{
		pgq_history_read(track_latest_handover, &at);
	}
	PG_CATCH();
	{
		MemoryContextSwitchTo(context);
		FlushErrorState();
	}
	PG_END_TRY();
	return at != 0 && at <= now && now - at < HANDOVER_COOLDOWN_US;
}

/* ---- free space check ---- */

static bool
wal_is_on_other_file_system(void)
{
	struct stat data;
	struct stat wal;

	return stat(".", &data) == 0 && stat(XLOGDIR, &wal) == 0 && data.st_dev != wal.st_dev;
}

/*
 * Return true if the free space for data or WAL is below the handover limit, and log changes of
 * that state.  To avoid flapping, the state is cleared only at 25% above the limit.
 */
static bool
free_space_is_below_limit(void)
{
	static bool low = false;
	PgqWalSpace thresholds;
	int64		limit;
	int64		free_bytes;

	pgq_wal_space_get(&thresholds);
	limit = thresholds.handover_threshold * (RecoveryInProgress() ? STANDBY_FACTOR : 1);
	free_bytes = free_space_ignoring_temp_files(limit);

	if (wal_is_on_other_file_system())
		free_bytes = Min(free_bytes, pgq_file_room(XLOGDIR));

	if (low && free_bytes >= limit + limit / 4)
	{
		low = false;
		ereport(LOG, (errmsg("quorum: there is enough room on the disk again")));
	}
	else if (!low && free_bytes < limit)
	{
		low = true;
		ereport(WARNING,
				(errmsg("quorum: less than %d MB are left for WAL or data", (int) (limit / MB)),
				 errdetail("A leader in this state hands its term over to a member that has more room."),
				 thresholds.handover_threshold > (int64) pgq_min_free_space * MB ?
				 errhint("Make room: WAL is written fast.") :
				 errhint("Make room, or lower quorum.min_free_space.")));
	}
	return low;
}

/*
 * Return true if this server should report low disk space to the consensus state machine.  A leader
 * that has recently handed over does not report it.  The result is cached for CHECK_INTERVAL_US.
 */
bool
pgq_disk_space_is_low(void)
{
	static bool low = false;
	static uint64 checked_at = 0;
	uint64		now = pgq_now_mono();

	if (checked_at != 0 && now - checked_at < CHECK_INTERVAL_US)
		return low;
	checked_at = now;
	low = free_space_is_below_limit() && (RecoveryInProgress() || !handed_over_recently());
	return low;
}
