/*
 * backup_blockers.c
 *	  Find files that would make a base backup of this member fail.
 *
 * A base backup reads almost every file in the data directory, including foreign ones, and fails on
 * a file that the server cannot read.  It also fails on a path that is too long for the tar format,
 * and on a non-empty directory without write permission, because the copy gets a directory's mode
 * before its files are written.  Relation files are not checked, since PostgreSQL would have
 * reported a problem with them itself.
 *
 * Runs in the maintenance worker.  A rewind is not affected, because it sees only PostgreSQL's own
 * files (see rewind_filter_source_files.c).
 */
#include "postgres.h"

#include <dirent.h>
#include <sys/stat.h>
#include <unistd.h>

#include "access/xlog_internal.h"
#include "common/file_utils.h"
#include "miscadmin.h"
#include "storage/fd.h"

#include "base/files.h"
#include "rejoin_data_files.h"

/* Longest path, relative to the data directory, that fits into the tar header of a base backup. */
#define NAME_MAX_BYTES	99

/*
 * Top-level entries that a base backup does not read.  It also skips all names that start with
 * PG_TEMP_FILE_PREFIX.
 */
static const char *const backup_excluded_names[] = {
	"pg_dynshmem", "pg_notify", "pg_replslot", "pg_serial", "pg_snapshots", "pg_stat_tmp",
	"pg_subtrans", XLOGDIR, "postmaster.opts", "postmaster.pid"
};

static bool find_blocker_in_directory(const char *directory, bool writable, char *description);
static bool is_excluded_from_backup(const char *directory, const char *name);
static bool is_backup_blocker(const char *path, char *description);
static bool describe_unreadable_path(const char *path, char *description);

/*
 * Search the data directory for a file that would make a base backup fail.  "description"
 * (QUORUM_REASON_SIZE bytes) receives a message about the first one, or an empty string if there is
 * none.
 */
void
pgq_find_file_that_breaks_base_backup(char *description)
{
	description[0] = '\0';
	(void) find_blocker_in_directory(".", true, description);
}

/*
 * Search a directory recursively, and return true if something in it would make a base backup fail.
 * "writable" says whether the directory's mode gives its owner full access; if not, any entry in it
 * is a problem.
 */
static bool
find_blocker_in_directory(const char *directory, bool writable, char *description)
{
	DIR		   *dir = opendir(directory);
	struct dirent *entry;
	bool		found = false;

	if (dir == NULL)
		return errno != ENOENT && describe_unreadable_path(directory, description);
	while (!found && (entry = readdir(dir)) != NULL)
	{
		char		path[MAXPGPATH];

		CHECK_FOR_INTERRUPTS();
		if (is_excluded_from_backup(directory, entry->d_name) ||
			(entry->d_type == DT_REG && isdigit((unsigned char) entry->d_name[0]) &&
			 strncmp(directory, "./base/", 7) == 0))
			continue;
		snprintf(path, sizeof(path), "%s/%s", directory, entry->d_name);
		found = writable ? is_backup_blocker(path, description) :
			!pgq_because(description, "its owner has no write permission for directory \"%.100s\"",
						 directory + 2);
	}
	closedir(dir);
	return found;
}

static bool
is_excluded_from_backup(const char *directory, const char *name)
{
	if (strcmp(name, ".") == 0 || strcmp(name, "..") == 0 ||
		strncmp(name, PG_TEMP_FILE_PREFIX, strlen(PG_TEMP_FILE_PREFIX)) == 0)
		return true;
	for (int i = 0; strcmp(directory, ".") == 0 && i < (int) lengthof(backup_excluded_names); i++)
	{
		if (strcmp(name, backup_excluded_names[i]) == 0)
			return true;
	}
	return false;
}

/*
 * Return true, and fill "description", if this file or anything under this directory would make a
 * base backup fail.  Symbolic links, sockets, pipes and files that have disappeared are ignored.
 */
static bool
is_backup_blocker(const char *path, char *description)
{
	struct stat status;

	if (lstat(path, &status) != 0 || !(S_ISDIR(status.st_mode) || S_ISREG(status.st_mode)))
		return false;
	if (strlen(path + 2) > NAME_MAX_BYTES)
		snprintf(description, QUORUM_REASON_SIZE, "\"%.60s...\" is a path of more than %d bytes", path + 2,
				 NAME_MAX_BYTES);
	else if (S_ISREG(status.st_mode))
		return access(path, R_OK) != 0 && errno == EACCES &&
			describe_unreadable_path(path, description);
	else
		return find_blocker_in_directory(path, (status.st_mode & S_IRWXU) == S_IRWXU, description);
	return true;
}

/* Write the message for a path that cannot be read, using errno.  Always returns true. */
static bool
describe_unreadable_path(const char *path, char *description)
{
	snprintf(description, QUORUM_REASON_SIZE, "\"%.100s\" cannot be read: %s", path + 2,
			 strerror(errno));
	return true;
}
