/*
 * key_directory.c
 *	  Create a new cluster's keys, and their directory where backups skip it, with a link to it.
 *
 * The directory has the same name as the link, so that "--exclude=pgsql_tmp.quorum" of tar or rsync
 * matches both.  Runs in the server and in the command.
 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "key_directory.h"
#include "member_rules.h"
#include "net/secret_keys.h"

static bool
make_directory(int data, const char *path)
{
	return mkdirat(data, path, S_IRWXU) == 0 || errno == EEXIST;
}

/* Move a directory that has the name of the link to the link's target.  It replaces older keys. */
static bool
move_to_target(int data)
{
	int			target = openat(data, PGQ_KEY_DIR_TARGET, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
	DIR		   *older = target >= 0 ? fdopendir(target) : NULL;
	const struct dirent *entry;

	while (older != NULL && (entry = readdir(older)) != NULL)
		(void) unlinkat(target, entry->d_name, 0);
	if (target >= 0)
		(void) (older != NULL ? closedir(older) : close(target));
	return renameat(data, PGQ_KEY_DIR, data, PGQ_KEY_DIR_TARGET) == 0;
}

static bool
create_target_and_link(int data)
{
	struct stat status;
	bool		exists = fstatat(data, PGQ_KEY_DIR, &status, AT_SYMLINK_NOFOLLOW) == 0;
	bool		is_link = exists && S_ISLNK(status.st_mode);
	int			parent;
	bool		done;

	/* A restored backup has a broken link and an empty parent.  Any other link stays. */
	if (is_link && (faccessat(data, PGQ_KEY_DIR, F_OK, AT_EACCESS) == 0 ||
					faccessat(data, PGQ_KEY_DIR_PARENT, F_OK, AT_EACCESS) != 0))
		return true;
	if (!make_directory(data, PGQ_KEY_DIR_PARENT) ||
		(is_link && unlinkat(data, PGQ_KEY_DIR, 0) != 0) ||
		!(exists && !is_link ? move_to_target(data) : make_directory(data, PGQ_KEY_DIR_TARGET)) ||
		(symlinkat(PGQ_KEY_DIR_TARGET, data, PGQ_KEY_DIR) != 0 && errno != EEXIST))
		return false;
	parent = openat(data, PGQ_KEY_DIR_PARENT, O_RDONLY | O_CLOEXEC);
	done = parent >= 0 && fsync(parent) == 0 && fsync(data) == 0;
	if (parent >= 0)
		(void) close(parent);
	return done;
}

/*
 * Make PGQ_KEY_DIR in a data directory a link to the directory PGQ_KEY_DIR_TARGET, durably.  If it
 * is a directory, as up to release 1.9, that is moved.  An interrupted call can be repeated.
 * Returns false on failure, with errno set.
 */
bool
pgq_key_directory_link(const char *data_directory)
{
	int			data = open(data_directory, O_RDONLY | O_CLOEXEC);
	bool		done = data >= 0 && create_target_and_link(data);

	if (data >= 0)
		(void) close(data);
	return done;
}

/*
 * Write a new secret, in format 2 if "encrypted", and a new password of the members' role.  A path
 * is NULL if that key exists.  Returns false if no random numbers are available.
 */
bool
pgq_keys_create(const char *secret_file, const char *passfile, bool encrypted,
				void (*write_file) (const char *path, const char *text))
{
	char		secret[PGQ_SECRET_LINE_SIZE];
	char		password[PGQ_SECRET_LINE_SIZE];
	char		line[2 * PGQ_SECRET_LINE_SIZE];
	size_t		prefix = strlen(PGQ_SECRET_PREFIX);

	if (!pgq_secret_generate(secret) || !pgq_secret_generate(password))
		return false;
	(void) snprintf(line, sizeof(line), "%s\n", encrypted ? secret : secret + prefix);
	if (secret_file != NULL)
		write_file(secret_file, line);
	(void) snprintf(line, sizeof(line), "*:*:*:" REPLICATION_ROLE ":%.48s\n", password + prefix);
	if (passfile != NULL)
		write_file(passfile, line);
	return true;
}
