/*
 * disk_pressure.c
 *	  Is there so little room that this server had better not lead?
 *
 * A hand-over for want of space (G3) ends all sessions.  What the temporary files of a query hold
 * is free as soon as that query ends, so they are no reason for one: their largest user is
 * cancelled instead.  It would run into the full disk anyway, and with it whoever writes WAL.
 *
 * Nor does the term go round and round: a server that has handed its term over does not do so again
 * for want of space for some minutes.  It has that in its history, also after a restart.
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

#define CHECK_INTERVAL_US		INT64CONST(1000000) /* how often the file systems are asked */
#define HANDOVER_COOLDOWN_US			(600 * USECS_PER_SEC)	/* between two hand-overs */
#define CANCELS_MAX		3		/* then the session is ended */
#define SIGNALS_MAX		10		/* then its files count like others */
#define OWNERS_MAX		64
#define STANDBY_FACTOR	2		/* only who has more room than the leader takes over */
#define MB				(1024 * 1024)

typedef struct TempFileOwner
{
	pid_t		pid;
	int64		bytes;			/* of its temporary files */
} TempFileOwner;

/* What is temporary on the file system of the data. */
typedef struct TempFileUsage
{
	dev_t		device;
	int64		bytes;
	int			count;
	TempFileOwner		owners[OWNERS_MAX];
} TempFileUsage;

/* ---- temporary files ------------------------------------------------------------------------ */

/* More users than there is room for are counted together with the last one. */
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

/* Files of one process; those that parallel workers share lie in a directory. */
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
 * False: nobody can be ended, or that has not helped.  A session that does nothing, and has a
 * cursor WITH HOLD for example, cannot be cancelled: a hand-over would end it as well.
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
 * With what ends with the queries of this moment.  They are only cancelled when there is really no
 * room: the limit also rises with what is written, to gigabytes.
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
	if (free_bytes < min_free && free_bytes + usage.bytes >= min_free && !cancel_largest_temp_file_owner(&usage))
		return free_bytes;
	return free_bytes + usage.bytes;
}

/* ---- an earlier hand-over ----------------------------------------------------------------- */

static void
track_latest_handover(const PgqHistoryEntry *entry, void *arg)
{
	TimestampTz *at = arg;

	if (strcmp(entry->event, "hand_over") == 0)
		*at = Max(*at, entry->at);
}

/* A history that cannot be read must not end this process, which answers for the lease. */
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

/* ---- together ---------------------------------------------------------------------------- */

static bool
wal_is_on_other_file_system(void)
{
	struct stat data;
	struct stat wal;

	return stat(".", &data) == 0 && stat(XLOGDIR, &wal) == 0 && data.st_dev != wal.st_dev;
}

/* A quarter more before it is enough again: no to and fro at the edge. */
static bool
free_space_is_below_limit(void)
{
	static bool low = false;
	PgqWalSpace		thresholds;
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
