/*
 * disk_full_hint.c
 *	  What to type when a full disk keeps the server of this host from starting.
 */
#include "bin/host/member_files.h"

#include <dirent.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "access/xlog_internal.h"
#include "common/controldata_utils.h"
#include "fe_utils/string_utils.h"

#define NEEDED	((uint64) 1024 * 1024)	/* less is left when PostgreSQL has failed to write */
#define NAME_FROM	8				/* the order of segments is that of the rest of their names */

/* What recovery needs begins there; NULL = that is not known. */
static char *
redo_segment(const char *directory)
{
	char		name[MAXFNAMELEN];
	bool		whole = false;
	ControlFileData *control;
	XLogSegNo	segment;

	if (access(psprintf("%s/backup_label", directory), F_OK) == 0 ||
		access(psprintf("%s/global/pg_control", directory), R_OK) != 0)
		return NULL;
	control = get_controlfile(directory, &whole);
	if (!whole)
		return NULL;
	XLByteToSeg(control->checkPointCopy.redo, segment, control->xlog_seg_size);
	XLogFileName(name, control->checkPointCopy.ThisTimeLineID, segment, control->xlog_seg_size);
	return access(psprintf("%s/pg_wal/%s", directory, name), F_OK) == 0 ? pg_strdup(name) : NULL;
}

/* The oldest segment with that at the end of its name, if it is older than this one. */
static char *
oldest_segment(const char *path, const char *suffix, char *than)
{
	DIR		   *directory = opendir(path);
	struct dirent *entry;

	while (directory != NULL && (entry = readdir(directory)) != NULL)
	{
		char	   *name = pg_strdup(entry->d_name);

		if (strlen(name) != XLOG_FNAME_LEN + strlen(suffix) ||
			strcmp(name + XLOG_FNAME_LEN, suffix) != 0)
			continue;
		name[XLOG_FNAME_LEN] = '\0';
		if (IsXLogFileName(name) && strcmp(name + NAME_FROM, than + NAME_FROM) < 0)
			than = name;
	}
	if (directory != NULL)
		closedir(directory);
	return than;
}

/* Removes what neither recovery nor, if it counts, the archiver needs; NULL: there is none. */
static char *
command_for_room(const char *directory, bool archiver_counts)
{
	char	   *wal = psprintf("%s/pg_wal", directory);
	char	   *keep = redo_segment(directory);
	PQExpBuffer command = createPQExpBuffer();

	if (keep == NULL)
		return NULL;
	if (archiver_counts)
		keep = oldest_segment(psprintf("%s/archive_status", wal), ".ready", keep);
	if (oldest_segment(wal, "", keep) == keep)
		return NULL;
	appendShellString(command, program("pg_archivecleanup"));
	appendPQExpBufferChar(command, ' ');
	appendShellString(command, wal);
	appendPQExpBuffer(command, " %s", keep);
	return command->data;
}

static bool
is_full(const char *path)
{
	struct statvfs space;

	return statvfs(path, &space) == 0 && (uint64) space.f_bavail * space.f_frsize < NEEDED;
}

/* The WAL may have a disk of its own: there it makes room, or nowhere. */
void
full_disk_advise(const char *directory)
{
	bool		of_wal = directory != NULL && is_full(psprintf("%s/pg_wal", directory));
	char	   *command;

	if (directory == NULL || access(psprintf("%s/postmaster.pid", directory), F_OK) == 0 ||
		(!of_wal && !is_full(directory)))
		return;
	pg_log_warning("the disk of \"%s%s\" is full, and no server runs there", directory,
				   is_full(directory) ? "" : "/pg_wal");
	command = of_wal ? command_for_room(directory, true) : NULL;
	if (command != NULL)
	{
		pg_log_warning_hint("Remove the WAL that this server does not need, then start it: "
							"\"%s\".", command);
		return;
	}
	pg_log_warning_hint("Make room on this disk, then start the server.");
	command = of_wal ? command_for_room(directory, false) : NULL;
	if (command != NULL)
		pg_log_warning_hint("The archive lacks WAL that is here. To remove this WAL, and make a new "
							"base backup later: \"%s\".", command);
}
