/*
 * files.c
 *	  Small tools for files and directories; each logs a failure.
 *
 * Plain system calls: they are used in the postmaster, before anything else runs.
 */
#include "postgres.h"

#include <dirent.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "common/file_perm.h"
#include "miscadmin.h"
#include "storage/fd.h"

#include "core/quorum_types.h"
#include "files.h"

#define SYNCED_MAX	16

/* File systems that have been synced; those behind the last one are synced again. */
typedef struct Synced
{
	dev_t		devices[SYNCED_MAX];
	int			count;
	StringInfo	paths;
} Synced;

static bool sync_file_system(int directory, const char *path, Synced *synced);

bool
pgq_file_remove(const char *path)
{
	struct stat status;
	DIR		   *dir;
	struct dirent *entry;

	if (lstat(path, &status) != 0)
		return errno == ENOENT || pgq_file_complain("stat", path);
	if (!S_ISDIR(status.st_mode))
		return unlink(path) == 0 || pgq_file_complain("remove file", path);

	dir = opendir(path);
	if (dir == NULL)
		return pgq_file_complain("open directory", path);
	while ((entry = readdir(dir)) != NULL)
	{
		char		inner[MAXPGPATH];

		if (strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0)
			continue;
		snprintf(inner, sizeof(inner), "%s/%s", path, entry->d_name);
		if (!pgq_file_remove(inner))
			break;
	}
	closedir(dir);
	return rmdir(path) == 0 || pgq_file_complain("remove directory", path);
}

int64
pgq_file_size(const char *path)
{
	struct stat status;
	int64		size;

	if (lstat(path, &status) != 0)
		return 0;
	size = (int64) status.st_blocks * 512;
	if (!S_ISDIR(status.st_mode))
		return size;
	foreach_readable_dir_entry(entry, path)
	{
		char		inner[MAXPGPATH];

		if (strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0)
			continue;
		snprintf(inner, sizeof(inner), "%s/%s", path, entry->d_name);
		size += pgq_file_size(inner);
	}
	return size;
}

int64
pgq_file_room(const char *path)
{
	struct statvfs space;

	return statvfs(path, &space) != 0 || space.f_blocks == 0 ? PG_INT64_MAX :
		(int64) space.f_bavail * (int64) space.f_frsize;
}

/*
 * Return the size in bytes of the path's file system, or PG_INT64_MAX if it is unknown.  ramfs and
 * some FUSE file systems report zero blocks.
 */
int64
pgq_file_system_size(const char *path)
{
	struct statvfs space;

	return statvfs(path, &space) != 0 || space.f_blocks == 0 ? PG_INT64_MAX :
		(int64) space.f_blocks * (int64) space.f_frsize;
}

bool
pgq_file_replace(const char *path, const char *text, size_t length)
{
	return pgq_file_try_replace(path, text, length) || pgq_file_complain("write file", path);
}

/*
 * The group may read the files of some data directories: a secret there is refused, by libpq and by
 * the quorum port.
 */
bool
pgq_file_replace_secret(const char *path, const char *text, size_t length)
{
	mode_t		before = umask(S_IRWXG | S_IRWXO);
	bool		written = pgq_file_replace(path, text, length);

	(void) umask(before);
	return written;
}

static bool
write_all(int fd, const char *text, size_t length)
{
	errno = ENOSPC;				/* what a short write means */
	return write(fd, text, length) == (ssize_t) length && ftruncate(fd, (off_t) length) == 0 &&
		pg_fsync(fd) == 0;
}

/*
 * A container may have a file of its host by a mount of its own, in whose place nothing can be
 * renamed.  What is there is overwritten, if there is room for all of it: lines in front that stay
 * the same are never missing.
 */
static bool
write_in_place(const char *path, const char *text, size_t length)
{
	int			fd = BasicOpenFile(path, O_WRONLY | PG_BINARY);
	bool		written = fd >= 0 &&
		(fallocate(fd, FALLOC_FL_KEEP_SIZE, 0, (off_t) length) == 0 || errno != ENOSPC) &&
		write_all(fd, text, length);

	if (fd >= 0 && close(fd) != 0)
		written = false;
	return written;
}

/*
 * Whoever keeps a secret elsewhere, and a link to it in the data directory, wants it in no backup:
 * the link stays.
 */
static bool
follow_link(const char *path, char *target)
{
	struct stat status;
	char	   *end = NULL;

	if ((lstat(path, &status) != 0 ||
		 (S_ISLNK(status.st_mode) && (end = realpath(path, NULL)) == NULL)) && errno != ENOENT)
		return false;
	strlcpy(target, end != NULL ? end : path, MAXPGPATH);
	free(end);
	return true;
}

bool
pgq_file_try_replace(const char *name, const char *text, size_t length)
{
	char		path[MAXPGPATH];
	char		temp[MAXPGPATH];
	bool		written;
	int			fd;

	if (!follow_link(name, path))
		return false;
	/* Startup process and worker may write one file at once: each renames what it wrote. */
	snprintf(temp, sizeof(temp), "%s.tmp%d", path, (int) MyBackendType);
	(void) unlink(temp);
	fd = BasicOpenFile(temp, O_WRONLY | O_CREAT | O_EXCL | PG_BINARY);
	written = fd >= 0 && write_all(fd, text, length);
	if (fd >= 0 && close(fd) != 0)
		written = false;
	if (written && durable_rename(temp, path, DEBUG1) == 0)
		return true;
	/* the file may be ours in a directory that is not */
	if (fd < 0 ? errno != EACCES : !written || errno != EBUSY)
		return false;
	(void) unlink(temp);
	return write_in_place(path, text, length);
}

/* One call need not return all of a file in /proc. */
ssize_t
pgq_file_read(const char *path, char *text, size_t size)
{
	int			fd = BasicOpenFile(path, O_RDONLY | PG_BINARY);
	size_t		length = 0;
	ssize_t		got = -1;

	while (fd >= 0 && length < size - 1 && (got = read(fd, text + length, size - 1 - length)) > 0)
		length += got;
	if (fd >= 0)
		close(fd);
	text[got < 0 ? 0 : length] = '\0';
	return got < 0 ? -1 : (ssize_t) length;
}

ssize_t
pgq_file_read_if_exists(const char *path, char *text, size_t size)
{
	ssize_t		length = pgq_file_read(path, text, size);

	if (length < 0 && errno != ENOENT)
		pgq_file_fail("read file", path);
	return length;
}

int
pgq_file_open_if_exists(const char *path, int flags)
{
	int			fd = BasicOpenFile(path, flags | PG_BINARY);

	if (fd < 0 && errno != ENOENT)
		pgq_file_fail("open file", path);
	return fd;
}

/*
 * Return the contents of a file as a palloc'd string.  Returns NULL if the file does not exist.
 * Also returns NULL, with a WARNING, if it is larger than PGQ_TEXT_FILE_SIZE.  A failed read is
 * reported at elevel.
 */
char *
pgq_text_file_read_extended(const char *path, int elevel)
{
	char	   *text = palloc(PGQ_TEXT_FILE_SIZE + 2);
	ssize_t		length = pgq_file_read(path, text, PGQ_TEXT_FILE_SIZE + 2);

	if (length >= 0 && length <= PGQ_TEXT_FILE_SIZE)
		return text;
	if (length < 0 && errno != ENOENT)
		ereport(elevel,
				(errcode_for_file_access(), errmsg("quorum: could not read file \"%s\": %m", path)));
	if (length > 0)
		ereport(WARNING,
				(errmsg("quorum: file \"%s\" has more than %d bytes", path, PGQ_TEXT_FILE_SIZE),
				 errhint("Correct the problem, then set any cluster-wide setting or access rule "
						 "again. That makes pg_quorum retry updating the configuration files of "
						 "this server.")));
	pfree(text);
	return NULL;
}

/* The kernel copies, and shares the blocks where the file system can. */
bool
pgq_file_copy(const char *from, const char *to)
{
	int			source = BasicOpenFile(from, O_RDONLY | PG_BINARY);
	int			copy = source < 0 ? -1 :
		BasicOpenFile(to, O_WRONLY | O_CREAT | O_TRUNC | PG_BINARY);
	ssize_t		got = -1;
	bool		copied;

	while (source >= 0 && copy >= 0 &&
		   (got = copy_file_range(source, NULL, copy, NULL, 1 << 30, 0)) > 0)
		;
	if (got < 0 && source >= 0 && copy >= 0 && lseek(copy, 0, SEEK_CUR) == 0)
	{
		char		buffer[65536];

		while ((got = read(source, buffer, sizeof(buffer))) > 0 &&
			   write(copy, buffer, got) == got)
			;
		if (got > 0)
			errno = ENOSPC;		/* what a short write means */
	}
	copied = got == 0 && pg_fsync(copy) == 0;
	if (!copied)
		pgq_file_complain("copy file", from);
	if (source >= 0)
		close(source);
	if (copy >= 0 && close(copy) != 0)
		copied = pgq_file_complain("close file", to);
	if (copy >= 0 && !copied)
		(void) unlink(to);		/* it would be taken for a complete copy */
	return copied;
}

bool
pgq_directory_make(const char *path)
{
	return mkdir(path, pg_dir_create_mode) == 0 || errno == EEXIST ||
		pgq_file_complain("create directory", path);
}

bool
pgq_directory_sync(const char *path)
{
	int			fd = BasicOpenFile(path, O_RDONLY | PG_BINARY);
	bool		synced = fd >= 0 && fsync(fd) == 0;

	if (!synced)
		pgq_file_complain("fsync directory", path);
	if (fd >= 0)
		close(fd);
	return synced;
}

bool
pgq_file_system_sync(const char *path)
{
	Synced		synced = {0};

	return sync_file_system(BasicOpenFile(path, O_RDONLY | PG_BINARY), path, &synced);
}

bool
pgq_data_sync(const char *data, StringInfo paths)
{
	Synced		synced = {.paths = paths};
	char		path[MAXPGPATH];
	DIR		   *dir;
	struct dirent *entry;
	bool		done;

	snprintf(path, sizeof(path), "%s/pg_wal", data);
	done = sync_file_system(BasicOpenFile(data, O_RDONLY | PG_BINARY), data, &synced) &&
		sync_file_system(BasicOpenFile(path, O_RDONLY | PG_BINARY), path, &synced);

	snprintf(path, sizeof(path), "%s/pg_tblspc", data);
	dir = opendir(path);
	if (dir == NULL)
		return pgq_file_complain("open directory", path);
	while (done && (errno = 0, entry = readdir(dir)) != NULL)
	{
		int			fd;

		if (entry->d_name[0] == '.')
			continue;
		snprintf(path, sizeof(path), "%s/pg_tblspc/%s", data, entry->d_name);
		fd = BasicOpenFile(path, O_RDONLY | PG_BINARY);

		/* replay may drop one meanwhile */
		done = (fd < 0 && errno == ENOENT) || sync_file_system(fd, path, &synced);
	}
	if (done && errno != 0)
		done = pgq_file_complain("read directory", path);
	closedir(dir);
	return done;
}

/* directory: open, or -1 and errno; it is closed. */
static bool
sync_file_system(int directory, const char *path, Synced *synced)
{
	struct stat status;
	bool		done = directory >= 0 && fstat(directory, &status) == 0;
	bool		again = false;

	for (int i = 0; done && i < synced->count && pgq_syncfs_is_enabled(); i++)
		again |= synced->devices[i] == status.st_dev;
	if (done && !pgq_syncfs_is_enabled())
		done = pgq_fsync_directory_tree(directory, path);
	else if (!done || (!again && syncfs(directory) != 0))
		done = pgq_file_complain("sync the file system of", path);
	if (done && !again)
	{
		if (synced->count < SYNCED_MAX)
			synced->devices[synced->count++] = status.st_dev;
		if (synced->paths != NULL)
			appendStringInfo(synced->paths, "%s\"%s\"", synced->paths->len > 0 ? ", " : "",
							 path);
	}
	if (directory >= 0)
		close(directory);
	return done;
}

bool
pgq_file_exists(const char *path)
{
	if (pgq_file_is_visible(path))
		return true;
	if (errno != ENOENT && errno != ENOTDIR)
		pgq_file_fail("stat file", path);
	return false;
}

void
pgq_file_fail(const char *doing, const char *path)
{
	ereport(ERROR, (errcode_for_file_access(), errmsg("quorum: could not %s \"%s\": %m", doing, path)));
}

bool
pgq_file_is_visible(const char *path)
{
	struct stat status;

	return lstat(path, &status) == 0;
}

bool
pgq_file_complain(const char *doing, const char *path)
{
	ereport(LOG,
			(errcode_for_file_access(),
			 errmsg("could not %s \"%s\": %m", doing, path)));
	return false;
}

bool
pgq_because(char *why, const char *format,...)
{
	va_list		values;

	va_start(values, format);
	vsnprintf(why, QUORUM_REASON_SIZE, format, values);
	va_end(values);
	return false;
}
