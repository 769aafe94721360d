/*
 * backup_label.c
 *	  Read where recovery of a backup starts, and where it becomes consistent.
 *
 * The information comes from backup_label and pg_control in the restored data directory.
 */
#include "archive_scan.h"

#include <time.h>
#include <unistd.h>

#include "catalog/pg_control.h"
#include "common/controldata_utils.h"

/*
 * Return the rest of the backup_label line that starts with "key", or NULL if there is no such
 * line.
 */
static char *
find_label_value(const char *text, const char *key)
{
	const char *line = strstr(text, key);

	/* Match only at the start of a line: the user-supplied LABEL value could contain the key. */
	while (line != NULL && line != text && line[-1] != '\n')
		line = strstr(line + 1, key);
	if (line == NULL)
		return NULL;
	line += strlen(key);
	return pnstrdup(line, strcspn(line, "\n"));
}

/*
 * Fill in *backup from the contents of backup_label.  A backup taken on a standby has no
 * end-of-backup record and becomes consistent at min_recovery_lsn, from pg_control.  Logs an error
 * and returns false for an incremental backup or a malformed file.
 */
static bool
parse_backup_label(BackupInfo *backup, char *text, uint64 min_recovery_lsn)
{
	char	   *start = find_label_value(text, "START WAL LOCATION: ");
	char	   *timeline = find_label_value(text, "START TIMELINE: ");
	char	   *method = find_label_value(text, "BACKUP METHOD: ");
	char	   *from = find_label_value(text, "BACKUP FROM: ");
	bool		standby = from != NULL && strcmp(from, "standby") == 0;

	if (find_label_value(text, "INCREMENTAL FROM LSN: ") != NULL)
		return refuse("the backup is incremental, and cannot be restored on its own",
					  "Create a full backup with pg_combinebackup, and restore that.");
	if (timeline == NULL || pgq_parse_lsn(start) == 0)
		return refuse("backup_label cannot be read",
					  "The file lacks a valid START WAL LOCATION or START TIMELINE line. Restore the "
					  "backup again.");
	backup->start_lsn = backup->backup_start_lsn = pgq_parse_lsn(start);
	backup->timeline = (uint32) strtoul(timeline, NULL, 10);
	backup->started_at = find_label_value(text, "START TIME: ");
	backup->has_end_record = !standby && method != NULL && strcmp(method, "streamed") == 0;
	backup->min_recovery_lsn = standby ? min_recovery_lsn : 0;
	return true;
}

/*
 * Fill in *backup for the backup in "directory".  If recovery_started is true, backup_label may be
 * gone already; we then use the last restartpoint in pg_control.  Logs an error and returns false
 * if there is no recoverable backup.
 */
bool
backup_read_info(BackupInfo *backup, const char *directory, bool recovery_started)
{
	bool		intact;
	ControlFileData *control = access(psprintf("%s/global/pg_control", directory), R_OK) == 0 ?
		get_controlfile(directory, &intact) : NULL;
	char	   *label = file_read_text_if_exists(psprintf("%s/backup_label", directory));
	time_t		checkpoint;

	if (control == NULL || (label == NULL && !recovery_started))
		return refuse("there is no backup in \"%s\"",
					  "First restore a base backup into that directory with your backup tool, or "
					  "pass the tool's command with --command.",
					  directory);
	backup->current_timeline =
		Max(control->checkPointCopy.ThisTimeLineID, control->minRecoveryPointTLI);
	backup->segment_size = control->xlog_seg_size;
	if (label != NULL)
		return parse_backup_label(backup, label, control->minRecoveryPoint);
	checkpoint = (time_t) control->checkPointCopy.time;
	backup->start_lsn = control->checkPointCopy.redo;
	backup->backup_start_lsn = control->backupStartPoint;
	backup->timeline = control->checkPointCopy.ThisTimeLineID;
	backup->started_at = pg_malloc(64);
	(void) strftime(backup->started_at, 64, "%Y-%m-%d %H:%M:%S %Z", localtime(&checkpoint));
	/* A backup of a standby ends at backupEndPoint, without a BACKUP_END record. */
	backup->has_end_record = control->backupEndRequired && control->backupEndPoint == 0;
	backup->min_recovery_lsn = Max(control->minRecoveryPoint, control->backupEndPoint);
	return true;
}
