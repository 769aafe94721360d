/*
 * parking.c
 *	  Moves the data of a data directory aside, so that programs which replace every
 *	  file they find can work on them, and back.
 *
 * Not here: the programs, and when it is time (rejoin.c).
 *
 * pg_rewind makes its target a copy of the source, with the configuration, the
 * certificates and the state of the source (V3, H63).  It is given a directory that holds
 * PostgreSQL's own data only.  Everything else, known to us or not, stays where it is and
 * is never written to, so there is no moment at which it could be lost; nor has the
 * parent of the data directory to be writable, which may be a mount point.
 *
 * What remains in place starts no server without us: pg_wal is the first to go and the
 * last to come back.  It does start a server up to _PG_init, which needs pg_control, so
 * the directory global is exchanged for one with a copy of that file, in one step.
 *
 * Plain system calls: everything runs in the postmaster, before anything else does.
 */
#include "postgres.h"

#include <ctype.h>
#include <dirent.h>
#include <fcntl.h>
#include <limits.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"

#include "base/files.h"
#include "rejoin_data_files.h"
#include "wal/controlfile.h"

#define PARKED_OLD		PGQ_REJOIN_DIR "/old"
#define PARKED_STUB		PGQ_REJOIN_DIR "/global"
#define PARKED_LINK		PGQ_REJOIN_DIR "/link"
#define CONTROL_FILE	"pg_control"
#define GLOBAL_MARK		"pg_filenode.map"	/* in every real global, not in our stub */

#ifndef RENAME_EXCHANGE
#define RENAME_EXCHANGE (1 << 1)
#endif

/*
 * PostgreSQL's own directories, in the order in which they leave.  Not in the list: global,
 * which is exchanged, pg_stat_tmp, which holds nothing of worth and is often a file system of
 * its own, and what other programs or extensions keep in the data directory.
 */
static const char *const data_entries[] = {
	"pg_wal", "backup_label", "tablespace_map", "pg_xact", "base", "pg_commit_ts", "pg_dynshmem",
	"pg_logical", "pg_multixact", "pg_notify", "pg_replslot", "pg_serial", "pg_snapshots",
	"pg_stat", "pg_subtrans", "pg_tblspc", "pg_twophase"
};

static bool save(const char *directory, XLogRecPtr from, XLogRecPtr to);
static bool is_mount_point(const char *path);
static bool is_wal_mixed(char *why);
static bool is_closed(const char *directory);
static bool move_entry(const char *from_dir, const char *to_dir, const char *name);
static bool make_absolute(const char *path);
static bool make_stub(void);
static bool exchange(const char *a, const char *b);
static bool has_data(const char *global);

const char *
pgq_parking_entry(int i)
{
	if (i < (int) lengthof(data_entries))
		return data_entries[i];
	return i == (int) lengthof(data_entries) ? "global" : NULL;
}

bool
pgq_parking_possible(char *why)
{
	const char *name;

	for (int i = 0; (name = pgq_parking_entry(i)) != NULL; i++)
	{
		char		target[PATH_MAX];
		ssize_t		length = readlink(name, target, sizeof(target));

		if (length > 0 && target[0] != '/' && realpath(name, target) == NULL)
			snprintf(why, QUORUM_REASON_SIZE, "\"%s\" in its data directory is a dangling symbolic link", name);
		else if (length < 0 && is_mount_point(name))
			snprintf(why, QUORUM_REASON_SIZE, "\"%s\" in its data directory is a mount point", name);
		else
			continue;
		return false;
	}
	return !is_wal_mixed(why);
}

/*
 * Somebody has made room in a hurry, as root: "mkdir pg_wal/old".  pg_rewind would end in the middle,
 * as it removes what its source has not got, and a clone would leave the old data behind.
 */
static bool
is_wal_mixed(char *why)
{
	foreach_readable_dir_entry(entry, XLOGDIR)
	{
		char		path[MAXPGPATH];

		if (entry->d_type != DT_DIR || entry->d_name[0] == '.' ||
			strcmp(entry->d_name, "lost+found") == 0)
			continue;
		snprintf(path, sizeof(path), XLOGDIR "/%s", entry->d_name);
		if (!is_closed(path))
			continue;
		snprintf(why, QUORUM_REASON_SIZE,
				 "\"%.80s\" in its data directory belongs to another user: move it away", path);
		return true;
	}
	return false;
}

/* There is something in it that the server can neither read nor remove. */
static bool
is_closed(const char *directory)
{
	DIR		   *dir;
	int			count = 0;

	if (access(directory, R_OK | W_OK | X_OK) == 0 || errno != EACCES)
		return false;
	dir = opendir(directory);
	while (dir != NULL && readdir(dir) != NULL)
		count++;
	if (dir != NULL)
		closedir(dir);
	return dir == NULL || count > 2;	/* "." and ".." */
}

/* The first to leave, and the last to come back. */
bool
pgq_parking_in_place(void)
{
	return pgq_file_exists(XLOGDIR) && has_data("global");
}

/* Return the ID of the mount that holds this path, or -1.  statx() has it only since Linux 5.8. */
static int
get_mount_id(const char *path)
{
	int			fd = open(path, O_PATH | O_NOFOLLOW | O_CLOEXEC);
	int			id = -1;
	char		info_path[MAXPGPATH];
	FILE	   *info;

	if (fd < 0)
		return -1;
	snprintf(info_path, sizeof(info_path), "/proc/self/fdinfo/%d", fd);
	if ((info = fopen(info_path, "re")) != NULL)
	{
		if (fscanf(info, "pos: %*s flags: %*s mnt_id: %d", &id) != 1)
			id = -1;
		fclose(info);
	}
	close(fd);
	return id;
}

/* False as well when the kernel does not say. */
static bool
is_mount_point(const char *path)
{
	int			id = get_mount_id(path);
	int			parent_id = get_mount_id(".");

	return id >= 0 && parent_id >= 0 && id != parent_id;
}

/*
 * A rewind that cannot be repeated is better than none: a clone may find no room either.
 *
 * Of the histories, which are as many as there were terms, those count that pg_rewind reads of its
 * target, and the list of what it took out (rollback_list.c): that of the timeline on which the log
 * ends, which is not before that of the last checkpoint.
 */
bool
pgq_parking_save(XLogRecPtr from, XLogRecPtr to)
{
	if (save(PGQ_PARKED_WAL, from, to))
		return true;
	ereport(LOG,
			(errmsg("quorum: could not save a copy of the WAL before the rewind"),
			 errdetail("If the rewind is interrupted, this member will have to be cloned.")));
	return save(PGQ_PARKED_WAL, PG_UINT64_MAX, 0);
}

void
pgq_parking_save_end(XLogRecPtr from, XLogRecPtr to)
{
	if (save(PGQ_PARKED_END, from, to))
		return;
	(void) pgq_file_remove(PGQ_PARKED_END);
	ereport(WARNING,
			(errmsg("quorum: not enough disk space to save the commits that only this member has"),
			 errdetail("The rewind discards these unacknowledged commits, and quorum.rollbacks "
					   "will not show them.")));
}

static bool
save(const char *directory, XLogRecPtr from, XLogRecPtr to)
{
	XLogSegNo	first = from / wal_segment_size;
	XLogSegNo	last = to / wal_segment_size;
	ControlFileData control;
	DIR		   *dir;
	struct dirent *entry;
	char		control_copy[MAXPGPATH];
	bool		saved = true;

	if (!pgq_controlfile_read(".", &control))
		return false;
	if (!pgq_file_remove(directory) || !pgq_directory_make(directory))
		return false;
	dir = opendir(XLOGDIR);
	if (dir == NULL)
		return pgq_file_complain("open directory", XLOGDIR);
	while (saved && (errno = 0, entry = readdir(dir)) != NULL)
	{
		char		source[MAXPGPATH];
		char		copy[MAXPGPATH];
		TimeLineID	tli;
		XLogSegNo	segment;

		if (IsXLogFileName(entry->d_name))
		{
			XLogFromFileName(entry->d_name, &tli, &segment, wal_segment_size);
			if (segment < first || segment > last)
				continue;
		}
		else if (!IsTLHistoryFileName(entry->d_name) ||
				 strtoul(entry->d_name, NULL, 16) < control.checkPointCopy.ThisTimeLineID)
			continue;
		snprintf(source, sizeof(source), XLOGDIR "/%s", entry->d_name);
		snprintf(copy, sizeof(copy), "%s/%s", directory, entry->d_name);
		saved = pgq_file_copy(source, copy);
	}
	if (errno != 0)
		saved = false;
	closedir(dir);
	snprintf(control_copy, sizeof(control_copy), "%s/" CONTROL_FILE, directory);
	return saved && pgq_file_copy(XLOG_CONTROL_FILE, control_copy) &&
		pgq_directory_sync(directory) && pgq_directory_sync(PGQ_REJOIN_DIR);
}

bool
pgq_parking_has_wal(void)
{
	foreach_dir_entry(entry, PGQ_PARKED_WAL)
	{
		if (IsXLogFileName(entry->d_name))
			return true;
	}
	return false;
}

bool
pgq_parking_restore_saved(void)
{
	DIR		   *dir = opendir(PGQ_PARKED_WAL);
	struct dirent *entry;
	bool		restored = true;

	if (dir == NULL)
		return pgq_file_complain("open directory", PGQ_PARKED_WAL);
	while (restored && (errno = 0, entry = readdir(dir)) != NULL)
	{
		char		source[MAXPGPATH];
		char		copy[MAXPGPATH];

		if (entry->d_name[0] == '.')
			continue;
		snprintf(source, sizeof(source), PGQ_PARKED_WAL "/%s", entry->d_name);
		if (strcmp(entry->d_name, CONTROL_FILE) == 0)
			strlcpy(copy, PGQ_PARKED_DATA "/" XLOG_CONTROL_FILE, sizeof(copy));
		else
			snprintf(copy, sizeof(copy), PGQ_PARKED_DATA "/" XLOGDIR "/%s", entry->d_name);
		restored = pgq_file_copy(source, copy);
	}
	if (errno != 0)
		restored = false;
	closedir(dir);
	if (unlink(PGQ_PARKED_DATA "/backup_label") != 0 && errno != ENOENT)
		restored = pgq_file_complain("remove file", PGQ_PARKED_DATA "/backup_label");
	return restored && pgq_directory_sync(PGQ_PARKED_DATA "/" XLOGDIR) &&
		pgq_directory_sync(PGQ_PARKED_DATA "/global") && pgq_directory_sync(PGQ_PARKED_DATA);
}

/* As the server does at a boot after a crash, with recovery_init_sync_method = syncfs. */
bool
pgq_parking_sync(void)
{
	return pgq_data_sync(PGQ_PARKED_DATA, NULL);
}

bool
pgq_parking_away(void)
{
	/* what could not be removed after a clone would be taken for the data of this node */
	if (pgq_parking_in_place() && !pgq_file_remove(PGQ_DAMAGED_DATA))
		return false;
	if (!pgq_directory_make(PGQ_PARKED_DATA) || !pgq_directory_sync(PGQ_REJOIN_DIR))
		return false;
	for (int i = 0; i < (int) lengthof(data_entries); i++)
	{
		if (!move_entry(".", PGQ_PARKED_DATA, data_entries[i]))
			return false;

		/* this one alone keeps a server without us from starting */
		if (i == 0 && !(pgq_directory_sync(".") && pgq_directory_sync(PGQ_PARKED_DATA)))
			return false;
	}
	if (has_data("global") &&
		!(make_stub() && exchange("global", PARKED_STUB) &&
		  move_entry(PGQ_REJOIN_DIR, PGQ_PARKED_DATA, "global")))
		return false;

	/* exchanged, then interrupted */
	if (has_data(PARKED_STUB) && !move_entry(PGQ_REJOIN_DIR, PGQ_PARKED_DATA, "global"))
		return false;
	return pgq_file_copy("PG_VERSION", PGQ_PARKED_DATA "/PG_VERSION") &&
		pgq_directory_sync(PGQ_PARKED_DATA) && pgq_directory_sync(PGQ_REJOIN_DIR) &&
		pgq_directory_sync(".");
}

bool
pgq_parking_back(void)
{
	if (!pgq_directory_make(PARKED_OLD) || !pgq_directory_make(PGQ_PARKED_DATA))
		return false;
	if (has_data(PGQ_PARKED_DATA "/global") &&
		!exchange("global", PGQ_PARKED_DATA "/global"))
		return false;

	/* interrupted on the way aside */
	if (has_data(PARKED_STUB) && !has_data("global") && !exchange("global", PARKED_STUB))
		return false;
	if (!has_data("global"))
		return pgq_file_complain("find the data of", "global");
	for (int i = (int) lengthof(data_entries) - 1; i >= 0; i--)
	{
		char		parked[MAXPGPATH];

		snprintf(parked, sizeof(parked), PGQ_PARKED_DATA "/%s", data_entries[i]);
		if (!pgq_file_exists(parked))
			continue;

		/* everything that recovery reads is there before the WAL is */
		if (i == 0 && !pgq_directory_sync("."))
			return false;
		if (!move_entry(".", PARKED_OLD, data_entries[i]) ||
			!move_entry(PGQ_PARKED_DATA, ".", data_entries[i]))
			return false;
	}
	return pgq_directory_sync(".") && pgq_directory_sync(PGQ_PARKED_DATA) &&
		(pgq_parking_in_place() || pgq_file_complain("find the data of", XLOGDIR));
}

void
pgq_parking_clean(void)
{
	(void) pgq_file_remove(PARKED_STUB);
	(void) pgq_file_remove(PARKED_OLD);
	(void) pgq_file_remove(PGQ_PARKED_DATA);
	(void) pgq_file_remove(PGQ_PARKED_WAL);
	(void) pgq_file_remove(PGQ_PARKED_END);
	(void) pgq_file_remove(PGQ_FETCHED_WAL);
	(void) pgq_file_remove(PGQ_CLONE_COMMAND_DIR);
	(void) pgq_file_remove(PGQ_DAMAGED_DATA);
}

/* Nothing to move is fine: it has been moved before, or never was. */
static bool
move_entry(const char *from_dir, const char *to_dir, const char *name)
{
	char		from[MAXPGPATH];
	char		to[MAXPGPATH];

	snprintf(from, sizeof(from), "%s/%s", from_dir, name);
	snprintf(to, sizeof(to), "%s/%s", to_dir, name);
	return !pgq_file_exists(from) || (make_absolute(from) && rename(from, to) == 0) ||
		pgq_file_complain("move", from);
}

/* A relative link would lead nowhere from another place. */
static bool
make_absolute(const char *path)
{
	char		target[MAXPGPATH];
	char		absolute[PATH_MAX];
	ssize_t		length = readlink(path, target, sizeof(target) - 1);

	if (length < 0 || target[0] == '/')
		return length > 0 || errno == EINVAL;
	(void) unlink(PARKED_LINK);
	return realpath(path, absolute) != NULL && symlink(absolute, PARKED_LINK) == 0 &&
		rename(PARKED_LINK, path) == 0;
}

static bool
make_stub(void)
{
	return pgq_file_remove(PARKED_STUB) && pgq_directory_make(PARKED_STUB) &&
		pgq_file_copy(XLOG_CONTROL_FILE, PARKED_STUB "/" CONTROL_FILE) &&
		pgq_directory_sync(PARKED_STUB) && pgq_directory_sync(PGQ_REJOIN_DIR);
}

/*
 * Where the file system cannot do it at once there is an instant without pg_control: a
 * crash right then needs a person, who is told so by the server that does not start.
 */
static bool
exchange(const char *a, const char *b)
{
	if (syscall(SYS_renameat2, AT_FDCWD, a, AT_FDCWD, b, RENAME_EXCHANGE) == 0)
		return pgq_directory_sync(".");
	if (errno != EINVAL && errno != ENOSYS)
		return pgq_file_complain("exchange directory", b);
	return (rename(a, PGQ_REJOIN_DIR "/exchanged") == 0 && rename(b, a) == 0 &&
			rename(PGQ_REJOIN_DIR "/exchanged", b) == 0 && pgq_directory_sync(".")) ||
		pgq_file_complain("exchange directory", b);
}

static bool
has_data(const char *global)
{
	char		path[MAXPGPATH];

	snprintf(path, sizeof(path), "%s/" GLOBAL_MARK, global);
	if (pgq_file_exists(path))
		return true;

	/* A damaged member may lack that file.  Our stub has no relation file either. */
	foreach_dir_entry(entry, global)
	{
		if (isdigit((unsigned char) entry->d_name[0]))
			return true;
	}
	return false;
}
