/*
 * file_io.c
 *	  Test for files, read small ones into memory, and replace them atomically.
 *
 * This file is also linked into the witness, so it must not depend on libpq.
 */
#include "file_io.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "common/file_utils.h"
#include "lib/stringinfo.h"
#include "os_user.h"
#include "shared/directory_scan.h"

#define FULL_DISK_BYTES	(1024 * 1024)	/* a disk with less free space counts as full */

/* Exit with a message that includes errno. */
void
pgq_file_fail(const char *doing, const char *path)
{
	pg_fatal("could not %s \"%s\": %m", doing, path);
}

/* Return true if the path exists, following symbolic links.  Exits if that cannot be determined. */
bool
file_exists(const char *path)
{
	if (access(path, F_OK) == 0)
		return true;
	if (errno != ENOENT && errno != ENOTDIR)
		pgq_file_fail("access", path);
	return false;
}

/* Return true if the path exists and permits this mode of access().  Exits if that is not known. */
bool
file_permits(const char *path, int mode)
{
	if (access(path, mode) == 0)
		return true;
	if (errno != ENOENT && errno != ENOTDIR && errno != EACCES && errno != EPERM && errno != EROFS)
		pgq_file_fail("access", path);
	return false;
}

/*
 * Return true if "directory/name" exists.  An empty name tests the directory itself.
 */
bool
exists_in_directory(const char *directory, const char *name)
{
	char	   *path = psprintf("%s/%s", directory, name);
	bool		exists = file_exists(path);

	free(path);
	return exists;
}

/*
 * Remove a file, or a directory with its contents.  A symbolic link is removed, and not followed as
 * rmtree() would do.  A missing path is no failure.  Otherwise logs a message and returns false if
 * anything remains.
 */
bool
remove_tree(const char *path)
{
	struct stat status;

	if (lstat(path, &status) == 0 && S_ISDIR(status.st_mode))
		return rmtree(path, true);
	if (unlink(path) == 0 || errno == ENOENT || errno == ENOTDIR)
		return true;
	pg_log_error("could not remove file \"%s\": %m", path);
	return false;
}

/* Initialize "text" with the contents of the file.  Returns false, with errno set, on failure. */
static bool
read_whole_file(const char *path, StringInfo text)
{
	FILE	   *in = fopen_checking_links(path);
	char		chunk[4096];
	size_t		length;
	int			error = 0;

	if (in == NULL)
		return false;
	initStringInfo(text);
	while ((length = fread(chunk, 1, sizeof(chunk), in)) > 0)
		appendBinaryStringInfo(text, chunk, (int) length);
	if (ferror(in))
		error = errno;
	fclose(in);
	if (error == 0)
		return true;
	free(text->data);
	errno = error;
	return false;
}

/*
 * Return the contents of a file as an allocated string.  Returns NULL, with errno set, if the path
 * names no file that this user may read.  Exits after any other failure, such as an I/O error.
 */
char *
file_read_if_possible(const char *path)
{
	StringInfoData text;

	if (read_whole_file(path, &text))
		return text.data;

	/* ESRCH comes from the files in /proc of a process that has ended. */
	if (errno != ENOENT && errno != ENOTDIR && errno != EISDIR && errno != EACCES &&
		errno != EPERM && errno != ESRCH && errno != ENAMETOOLONG && errno != ELOOP &&
		errno != ENXIO && errno != EINVAL)
		pgq_file_fail("read", path);
	return NULL;
}

/*
 * Read a file that a user may have saved with an editor, and return it as converted by
 * normalize_text_input().  Returns NULL, with errno set, on any failure.
 */
char *
file_read_normalized(const char *path)
{
	StringInfoData text;
	char	   *normalized;

	if (!read_whole_file(path, &text))
		return NULL;
	normalized = normalize_text_input(text.data, text.len, path);
	free(text.data);
	errno = EILSEQ;
	return normalized;
}

/*
 * Return the contents of a text file as an allocated string, or NULL if the file does not exist.
 * Exits on any other failure, or if the file contains a NUL byte.
 */
char *
file_read_text_if_exists(const char *path)
{
	StringInfoData text;

	if (!read_whole_file(path, &text))
	{
		if (errno != ENOENT)
			pg_fatal("could not read \"%s\": %m", path);
		return NULL;
	}
	/* A caller that rewrites the file would lose everything after a NUL byte. */
	if (strlen(text.data) != (size_t) text.len)
		pg_fatal("\"%s\" is not a text file: byte %zu is a null byte", path, strlen(text.data) + 1);
	return text.data;
}

/*
 * Resolve symbolic links in "path" and return the result, allocated.  *st receives the owner, group
 * and mode that a replacement file must have.
 *
 * An existing file keeps its attributes, since other users may need to read it.  A new file gets
 * mode 0600, or 0640 if its directory is readable by the group and closed to others.
 */
static char *
resolve_path_and_attributes(const char *path, struct stat *st)
{
	char	   *real = realpath(path, NULL);
	char	   *parent = pg_strdup(path);
	char	   *slash = strrchr(parent, '/');
	struct stat directory;

	if (real != NULL && stat(real, st) == 0)
		return real;
	if (errno != ENOENT && errno != ENOTDIR && errno != EACCES)
		pgq_file_fail("access", path);
	*st = (struct stat) {.st_uid = geteuid(), .st_gid = (gid_t) -1, .st_mode = 0600};
	if (slash != NULL)
		*slash = '\0';
	if (stat(slash != NULL ? parent : ".", &directory) == 0 && (directory.st_mode & S_IRGRP) != 0 &&
		(directory.st_mode & S_IRWXO) == 0)
		st->st_mode |= S_IRGRP;
	return pg_strdup(path);
}

static bool
overwrite_and_fsync(int fd, const char *text)
{
	size_t		length = strlen(text);

	return write(fd, text, length) == (ssize_t) length && ftruncate(fd, (off_t) length) == 0 &&
		fsync(fd) == 0;
}

/*
 * Replace a file by writing a temporary file with the given attributes and renaming it.
 *
 * Returns false if the file cannot be replaced this way: another user owns it, its group or mode
 * cannot be reproduced, its directory is not writable, or it is a mount point (as in a container).
 * Exits on other errors.
 */
static bool
try_replace_atomically(const char *path, const char *text, const struct stat *attributes)
{
	char	   *temporary = psprintf("%s.pg_quorum.tmp", path);
	int			fd;
	bool		replaced;

	(void) unlink(temporary);
	fd = open(temporary, O_WRONLY | O_CREAT | O_EXCL, 0600);
	if (fd < 0 && (attributes->st_ino == 0 || (errno != EACCES && errno != EROFS)))
		pg_fatal("could not create \"%s\": %m", path);
	replaced = fd >= 0 && attributes->st_uid == geteuid() &&
		fchown(fd, (uid_t) -1, attributes->st_gid) == 0 &&
		fchmod(fd, attributes->st_mode & 07777) == 0;
	if (replaced &&
		(!overwrite_and_fsync(fd, text) || (rename(temporary, path) != 0 && errno != EBUSY)))
		pg_fatal("could not write \"%s\": %m", path);
	replaced = replaced && !file_exists(temporary);
	if ((fd >= 0 && close(fd) != 0) || (replaced && fsync_parent_path(path) != 0))
		pgq_file_fail("write", path);
	if (!replaced)
		(void) unlink(temporary);
	free(temporary);
	return replaced;
}

/*
 * Durably write "text" to a file, following symbolic links.  Exits on failure.
 *
 * An existing file keeps its owner, group and mode.  It is replaced atomically if possible, and
 * otherwise overwritten in place.  A new file is group-readable if its directory allows group
 * access.
 */
void
file_write_durably_or_exit(const char *path, const char *text)
{
	struct stat st;
	char	   *real = resolve_path_and_attributes(path, &st);
	int			fd;

	if (!try_replace_atomically(real, text, &st))
	{
		fd = open(real, O_WRONLY);
		/* Reserve the space first, so that a full disk leaves the old contents intact. */
		if (fd < 0 ||
			(fallocate(fd, FALLOC_FL_KEEP_SIZE, 0, (off_t) strlen(text)) != 0 && errno == ENOSPC) ||
			!overwrite_and_fsync(fd, text))
			pg_fatal("could not write \"%s\": %m", path);
		close(fd);
	}
	free(real);
}

/*
 * Atomically and durably write "text" to a file with mode 0600, following symbolic links.  Exits on
 * failure.
 */
void
file_write_secret(const char *path, const char *text)
{
	struct stat st;
	char	   *real = resolve_path_and_attributes(path, &st);

	st = (struct stat) {.st_uid = geteuid(), .st_gid = (gid_t) -1, .st_mode = 0600};
	if (!try_replace_atomically(real, text, &st))
		pg_fatal("could not write \"%s\": %m", path);
	free(real);
}

/*
 * Return true if "matches" accepts the name of every entry in the directory, or if the directory
 * does not exist.
 */
bool
directory_has_only(const char *directory, bool (*matches) (const char *name))
{
	foreach_dir_entry(entry, directory)
	{
		if (strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0 &&
			!matches(entry->d_name))
			return false;
	}
	return true;
}

/* Return the directory that contains a file. */
char *
parent_directory(const char *path)
{
	char	   *parent = pg_strdup(path);

	get_parent_directory(parent);
	return parent;
}

/* Create the missing directories above a file.  Exits on failure. */
void
create_parent_directory(const char *path)
{
	char	   *parent = parent_directory(path);

	if (pg_mkdir_p(parent, S_IRWXU) != 0 && errno != EEXIST)
		pg_fatal("could not create directory \"%s\": %m", parent);
}

/*
 * Return the path as the server resolves it: relative to the data directory, unless it is absolute.
 */
char *
resolve_in_directory(const char *directory, const char *path)
{
	return is_absolute_path(path) ? pg_strdup(path) : psprintf("%s/%s", directory, path);
}

/*
 * Recursively delete everything in a directory, but not the directory itself.  A symbolic link is
 * followed only if the path ends with a slash.
 */
void
remove_directory_contents(const char *directory)
{
	struct stat status;

	if (lstat(directory, &status) == 0 && S_ISDIR(status.st_mode))
		(void) rmtree(directory, false);
}

/* Return true if the file system of this path is full.  Some file systems report no size. */
bool
is_disk_full(const char *path)
{
	struct statvfs space;

	return statvfs(path, &space) == 0 && space.f_blocks > 0 &&
		(uint64) space.f_bavail * space.f_frsize < FULL_DISK_BYTES;
}

/* Write all bytes, also after a signal or a partial write.  Returns false on failure. */
bool
write_all(int file, const char *text, size_t size)
{
	while (size > 0)
	{
		ssize_t		written = write(file, text, size);

		if (written < 0 && errno == EINTR)
			continue;
		if (written <= 0)
			return false;
		text += written;
		size -= written;
	}
	return true;
}
