/*
 * file_io.c
 *	  Reads and writes small files in one go.
 *
 * Without libpq: the witness uses it, too.
 */
#include "file_io.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/stringinfo.h"

static bool
read_whole_file(const char *path, StringInfo text)
{
	FILE	   *in = fopen(path, "r");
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

char *
file_read_if_possible(const char *path)
{
	StringInfoData text;

	return read_whole_file(path, &text) ? text.data : NULL;
}

char *
file_read_normalized(const char *path)
{
	StringInfoData text;
	char	   *normalized;

	if (!read_whole_file(path, &text))
		return NULL;
	normalized = normalize_text_input(text.data, text.len);
	free(text.data);
	return normalized;
}

char *
file_read(const char *path)
{
	StringInfoData text;

	if (!read_whole_file(path, &text))
	{
		if (errno != ENOENT)
			pg_fatal("could not read \"%s\": %m", path);
		return NULL;
	}
	/* who writes it again would lose what is behind */
	if (strlen(text.data) != (size_t) text.len)
		pg_fatal("\"%s\" is no text: byte %zu is 0", path, strlen(text.data) + 1);
	return text.data;
}

static void
fsync_parent_directory(const char *path)
{
	char	   *parent = pg_strdup(path);
	char	   *slash = strrchr(parent, '/');
	int			fd;

	if (slash != NULL)
		*slash = '\0';
	fd = open(slash != NULL ? parent : ".", O_RDONLY);
	if (fd >= 0)
	{
		(void) fsync(fd);
		close(fd);
	}
	free(parent);
}

/*
 * Of a file that its owner has put elsewhere only a link is here, and others may be meant to read
 * it.  A new one is for those who may read the directory.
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
 * False when the new file cannot be like the old one, or not take its place: its owner or its
 * directory is another's, or a container has it by a mount of its own.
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
	replaced = fd >= 0 && attributes->st_uid == geteuid() && fchown(fd, (uid_t) -1, attributes->st_gid) == 0 &&
		fchmod(fd, attributes->st_mode & 07777) == 0;
	if (replaced && (!overwrite_and_fsync(fd, text) || (rename(temporary, path) != 0 && errno != EBUSY)))
		pg_fatal("could not write \"%s\": %m", path);
	replaced = replaced && access(temporary, F_OK) != 0;
	if (fd >= 0)
		close(fd);
	if (replaced)
		fsync_parent_directory(path);
	else
		(void) unlink(temporary);
	free(temporary);
	return replaced;
}

void
file_write(const char *path, const char *text)
{
	struct stat st;
	char	   *real = resolve_path_and_attributes(path, &st);
	int			fd;

	if (!try_replace_atomically(real, text, &st))
	{
		fd = open(real, O_WRONLY);
		/* without room for all of it the old text stays whole */
		if (fd < 0 ||
			(fallocate(fd, FALLOC_FL_KEEP_SIZE, 0, (off_t) strlen(text)) != 0 && errno == ENOSPC) ||
			!overwrite_and_fsync(fd, text))
			pg_fatal("could not write \"%s\": %m", path);
		close(fd);
	}
	free(real);
}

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
