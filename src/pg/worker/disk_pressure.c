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

#define INTERVAL_US		INT64CONST(1000000) /* how often the file systems are asked */
#define CALM_US			(600 * USECS_PER_SEC)	/* between two hand-overs */
#define CANCELS_MAX		3		/* then the session is ended */
#define TRIES_MAX		10		/* then its files count like others */
#define USERS_MAX		64
#define STANDBY_FACTOR	2		/* only who has more room than the leader takes over */
#define MB				(1024 * 1024)

typedef struct User
{
	pid_t		pid;
	int64		bytes;			/* of its temporary files */
} User;

/* What is temporary on the file system of the data. */
typedef struct Temporary
{
	dev_t		device;
	int64		bytes;
	int			count;
	User		users[USERS_MAX];
} Temporary;

/* ---- temporary files ------------------------------------------------------------------------ */

/* More users than there is room for are counted together with the last one. */
static User *
user_of(Temporary *temporary, pid_t pid)
{
	for (int i = 0; i < temporary->count; i++)
	{
		if (temporary->users[i].pid == pid)
			return &temporary->users[i];
	}
	if (temporary->count < USERS_MAX)
		temporary->users[temporary->count++] = (User) {.pid = pid};
	return &temporary->users[temporary->count - 1];
}

/* Files of one process; those that parallel workers share lie in a directory. */
static int64
size_of(const char *path, dev_t device)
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
add_directory(Temporary *temporary, const char *path)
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
		size = size_of(file, temporary->device);
		temporary->bytes += size;
		user_of(temporary, pid)->bytes += size;
	}
	if (directory != NULL)
		closedir(directory);
}

static void
find_temporary(Temporary *temporary)
{
	DIR		   *tablespaces = opendir("pg_tblspc");
	struct dirent *entry;
	struct stat status;

	temporary->bytes = 0;
	temporary->count = 0;
	if (stat(".", &status) == 0)
	{
		temporary->device = status.st_dev;
		add_directory(temporary, "base/" PG_TEMP_FILES_DIR);
	}
	while (tablespaces != NULL && (entry = readdir(tablespaces)) != NULL)
	{
		char		path[MAXPGPATH];

		snprintf(path, sizeof(path), "pg_tblspc/%s/%s/%s", entry->d_name,
				 TABLESPACE_VERSION_DIRECTORY, PG_TEMP_FILES_DIR);
		if (entry->d_name[0] != '.')
			add_directory(temporary, path);
	}
	if (tablespaces != NULL)
		closedir(tablespaces);
}

/*
 * False: nobody can be ended, or that has not helped.  A session that does nothing, and has a
 * cursor WITH HOLD for example, cannot be cancelled: a hand-over would end it as well.
 */
static bool
end_largest(const Temporary *temporary)
{
	static pid_t last = 0;
	static int	tries = 0;
	const User *largest = NULL;
	bool		cancel;

	for (int i = 0; i < temporary->count; i++)
	{
		if (largest == NULL || temporary->users[i].bytes > largest->bytes)
			largest = &temporary->users[i];
	}
	if (largest == NULL || BackendPidGetProc(largest->pid) == NULL)
		return false;
	tries = largest->pid == last ? tries + 1 : 0;
	last = largest->pid;
	cancel = tries < CANCELS_MAX;
	if (tries >= TRIES_MAX || kill(largest->pid, cancel ? SIGINT : SIGTERM) != 0)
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
lasting_room(int64 limit)
{
	static Temporary temporary;
	int64		room = pgq_file_room(".");
	int64		least = (int64) pgq_min_free_space * MB;

	if (room >= limit + limit / 4)
		return room;
	find_temporary(&temporary);
	if (room < least && room + temporary.bytes >= least && !end_largest(&temporary))
		return room;
	return room + temporary.bytes;
}

/* ---- an earlier hand-over ----------------------------------------------------------------- */

static void
note_hand_over(const PgqHistoryEntry *entry, void *arg)
{
	TimestampTz *at = arg;

	if (strcmp(entry->event, "hand_over") == 0)
		*at = Max(*at, entry->at);
}

/* A history that cannot be read must not end this process, which answers for the lease. */
static bool
handed_over_lately(void)
{
	MemoryContext context = CurrentMemoryContext;
	TimestampTz at = 0;
	TimestampTz now = GetCurrentTimestamp();

	PG_TRY();
	{
		pgq_history_read(note_hand_over, &at);
	}
	PG_CATCH();
	{
		MemoryContextSwitchTo(context);
		FlushErrorState();
	}
	PG_END_TRY();
	return at != 0 && at <= now && now - at < CALM_US;
}

/* ---- together ---------------------------------------------------------------------------- */

static bool
wal_is_elsewhere(void)
{
	struct stat data;
	struct stat wal;

	return stat(".", &data) == 0 && stat(XLOGDIR, &wal) == 0 && data.st_dev != wal.st_dev;
}

/* A quarter more before it is enough again: no to and fro at the edge. */
static bool
has_little_room(void)
{
	static bool low = false;
	PgqRoom		marks;
	int64		limit;
	int64		room;

	pgq_room_look(&marks);
	limit = marks.hand_over * (RecoveryInProgress() ? STANDBY_FACTOR : 1);
	room = lasting_room(limit);

	if (wal_is_elsewhere())
		room = Min(room, pgq_file_room(XLOGDIR));

	if (low && room >= limit + limit / 4)
	{
		low = false;
		ereport(LOG, (errmsg("quorum: there is enough room on the disk again")));
	}
	else if (!low && room < limit)
	{
		low = true;
		ereport(WARNING,
				(errmsg("quorum: less than %d MB are left for WAL or data", (int) (limit / MB)),
				 errdetail("A leader in this state hands its term over to a member that has more room."),
				 marks.hand_over > (int64) pgq_min_free_space * MB ?
				 errhint("Make room: WAL is written fast.") :
				 errhint("Make room, or lower quorum.min_free_space.")));
	}
	return low;
}

bool
pgq_space_low(void)
{
	static bool low = false;
	static uint64 asked_at = 0;
	uint64		now = pgq_now_mono();

	if (asked_at != 0 && now - asked_at < INTERVAL_US)
		return low;
	asked_at = now;
	low = has_little_room() && (RecoveryInProgress() || !handed_over_lately());
	return low;
}
