/*
 * backup_blockers.c
 *	  What lies in the data directory of this node and keeps others from copying it.
 *
 * A base backup reads nearly every file of its source, whosever it is, and ends at one that the
 * server may not read.  It sends them as an archive, in which names have a limit, and its copy gets
 * the modes of the directories before the files in them.  Files whose names are numbers are
 * PostgreSQL's own: it would have complained itself.
 *
 * A rewind sees PostgreSQL's own files only (rewind_file_list.c).
 */
#include "postgres.h"

#include <dirent.h>
#include <sys/stat.h>
#include <unistd.h>

#include "access/xlog_internal.h"
#include "common/file_utils.h"
#include "miscadmin.h"
#include "storage/fd.h"

#include "net/host.h"
#include "datadir.h"

/* Bytes of a name in the archive, from the data directory on. */
#define NAME_MAX_BYTES	99

/* A base backup does not look into these, nor at names that begin with PG_TEMP_FILE_PREFIX. */
static const char *const backup_excluded_names[] = {
	"pg_dynshmem", "pg_notify", "pg_replslot", "pg_serial", "pg_snapshots", "pg_stat_tmp",
	"pg_subtrans", XLOGDIR, "postmaster.opts", "postmaster.pid"
};

static bool find_blocker_in_directory(const char *directory, bool writable, char *description);
static bool is_excluded_from_backup(const char *directory, const char *name);
static bool is_backup_blocker(const char *path, char *description);
static bool describe_read_only_directory(const char *directory, char *description);
static bool describe_unreadable_path(const char *path, char *description);

void
pgq_find_backup_blocker(char *description)
{
	description[0] = '\0';
	(void) find_blocker_in_directory(".", true, description);
}

/* writable: by its owner, whoever that is. */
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
		found = writable ? is_backup_blocker(path, description) : describe_read_only_directory(directory, description);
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

/* What is gone by now was none.  Links, sockets and pipes are left out. */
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
		return access(path, R_OK) != 0 && errno == EACCES && describe_unreadable_path(path, description);
	else
		return find_blocker_in_directory(path, (status.st_mode & S_IRWXU) == S_IRWXU, description);
	return true;
}

static bool
describe_read_only_directory(const char *directory, char *description)
{
	snprintf(description, QUORUM_REASON_SIZE, "its owner may not write into directory \"%.100s\"",
			 directory + 2);
	return true;
}

static bool
describe_unreadable_path(const char *path, char *description)
{
	snprintf(description, QUORUM_REASON_SIZE, "\"%.100s\" cannot be read: %s", path + 2,
			 strerror(errno));
	return true;
}
