/*
 * disk_full_hint.c
 *	  Advise the operator when a full disk prevents the local server from starting.
 *
 * If the full disk holds pg_wal, the hint includes a pg_archivecleanup command that removes only
 * WAL segments older than the redo point of the last checkpoint.  We never remove anything
 * ourselves.
 */
#include "bin/host/member_config_files.h"

#include <unistd.h>

#include "access/xlog_internal.h"
#include "common/controldata_utils.h"
#include "fe_utils/string_utils.h"

#include "shared/directory_scan.h"

#define TIMELINE_DIGITS	8	/* skipped when comparing WAL file names by segment number */

/*
 * Return the name of the WAL segment that contains the redo point in pg_control, which is the
 * oldest one that recovery needs.  Returns NULL if we cannot be sure: there is a backup_label,
 * pg_control is unreadable or corrupt, or the segment is missing.
 */
static char *
find_redo_segment(const char *directory)
{
	char		name[MAXFNAMELEN];
	bool		crc_ok = false;
	ControlFileData *control;
	XLogSegNo	segment;

	if (access(psprintf("%s/backup_label", directory), F_OK) == 0 ||
		access(psprintf("%s/global/pg_control", directory), R_OK) != 0)
		return NULL;
	control = get_controlfile(directory, &crc_ok);
	if (!crc_ok)
		return NULL;
	XLByteToSeg(control->checkPointCopy.redo, segment, control->xlog_seg_size);
	XLogFileName(name, control->checkPointCopy.ThisTimeLineID, segment, control->xlog_seg_size);
	return access(psprintf("%s/pg_wal/%s", directory, name), F_OK) == 0 ? pg_strdup(name) : NULL;
}

/*
 * Scan a directory for WAL file names that end in "suffix", and return the oldest, without the
 * suffix.  Returns the pointer "oldest" itself if no file is older than that segment.  Timelines
 * are ignored.
 */
static char *
find_oldest_segment(const char *path, const char *suffix, char *oldest)
{
	foreach_readable_dir_entry(entry, path)
	{
		char	   *name = pg_strdup(entry->d_name);

		if (strlen(name) != XLOG_FNAME_LEN + strlen(suffix) ||
			strcmp(name + XLOG_FNAME_LEN, suffix) != 0)
			continue;
		name[XLOG_FNAME_LEN] = '\0';
		if (IsXLogFileName(name) && strcmp(name + TIMELINE_DIGITS, oldest + TIMELINE_DIGITS) < 0)
			oldest = name;
	}
	return oldest;
}

/*
 * Return a pg_archivecleanup command that removes the WAL segments that recovery does not need, or
 * NULL if there are none.  If keep_unarchived is true, segments that still have to be archived are
 * retained too.
 */
static char *
build_wal_cleanup_command(const char *directory, bool keep_unarchived)
{
	char	   *wal = psprintf("%s/pg_wal", directory);
	char	   *keep = find_redo_segment(directory);
	PQExpBuffer command = createPQExpBuffer();

	if (keep == NULL)
		return NULL;
	if (keep_unarchived)
		keep = find_oldest_segment(psprintf("%s/archive_status", wal), ".ready", keep);
	if (find_oldest_segment(wal, "", keep) == keep)
		return NULL;
	appendShellString(command, program("pg_archivecleanup"));
	appendPQExpBufferChar(command, ' ');
	appendShellString(command, wal);
	appendPQExpBuffer(command, " %s", keep);
	return command->data;
}

/*
 * If the server in "directory" is down and the disk of its data or WAL is full, log a warning with
 * advice.  Removing WAL is suggested only if pg_wal is on the full disk.  Does nothing if
 * "directory" is NULL.
 */
void
warn_if_down_with_full_disk(const char *directory)
{
	bool		wal_is_full = directory != NULL && is_disk_full(psprintf("%s/pg_wal", directory));
	char	   *command;

	if (directory == NULL || access(psprintf("%s/postmaster.pid", directory), F_OK) == 0 ||
		(!wal_is_full && !is_disk_full(directory)))
		return;
	pg_log_warning("the disk that holds \"%s%s\" is full, and the server is not running", directory,
				   is_disk_full(directory) ? "" : "/pg_wal");
	command = wal_is_full ? build_wal_cleanup_command(directory, true) : NULL;
	if (command != NULL)
	{
		pg_log_warning_hint("Do not delete WAL files by hand. Run this command, which removes only WAL that "
							"this server does not need, then start the server: \"%s\".", command);
		return;
	}
	pg_log_warning_hint("Free some space on this disk, then start the server.");
	command = wal_is_full ? build_wal_cleanup_command(directory, false) : NULL;
	if (command != NULL)
		pg_log_warning_hint("Some WAL on this server has not been archived. To remove it anyway, "
							"run \"%s\", and take a new base backup afterwards.", command);
}
