/*
 * backup_label.c
 *	  Where recovery of a backup begins, and what it needs to be whole.
 */
#include "archive_end.h"

#include <time.h>
#include <unistd.h>

#include "catalog/pg_control.h"
#include "common/controldata_utils.h"

/* What stands behind a word at the beginning of a line; NULL when there is no such line. */
static char *
line_of(const char *text, const char *word)
{
	const char *line = strstr(text, word);

	/* people name a backup as they like */
	while (line != NULL && line != text && line[-1] != '\n')
		line = strstr(line + 1, word);
	if (line == NULL)
		return NULL;
	line += strlen(word);
	return pnstrdup(line, strcspn(line, "\n"));
}

/*
 * False with a message.  Recovery of a backup of a standby goes as far as that standby was when the
 * backup ended.
 */
static bool
read_label(Backup *backup, char *text, uint64 recovered)
{
	char	   *start = line_of(text, "START WAL LOCATION: ");
	char	   *timeline = line_of(text, "START TIMELINE: ");
	char	   *method = line_of(text, "BACKUP METHOD: ");
	char	   *from = line_of(text, "BACKUP FROM: ");
	bool		standby = from != NULL && strcmp(from, "standby") == 0;
	uint32		high;
	uint32		low;

	if (line_of(text, "INCREMENTAL FROM LSN: ") != NULL)
		return refuse("the backup has only what had changed since an earlier one",
					  "Make a whole backup of both with pg_combinebackup, and restore that one.");
	if (start == NULL || timeline == NULL || sscanf(start, "%X/%X", &high, &low) != 2)
		return refuse("backup_label cannot be read", NULL);
	backup->start = backup->ends_from = (uint64) high << 32 | low;
	backup->timeline = (uint32) strtoul(timeline, NULL, 10);
	backup->started_at = line_of(text, "START TIME: ");
	backup->has_end = !standby && method != NULL && strcmp(method, "streamed") == 0;
	backup->needs = standby ? recovered : 0;
	return true;
}

bool
backup_read(Backup *backup, const char *directory, bool begun)
{
	bool		intact;
	ControlFileData *control = access(psprintf("%s/global/pg_control", directory), R_OK) == 0 ?
		get_controlfile(directory, &intact) : NULL;
	char	   *label = file_read(psprintf("%s/backup_label", directory));
	time_t		checkpoint;

	if (control == NULL || (label == NULL && !begun))
		return refuse("there is no backup in \"%s\"",
					  "Let your backup tool restore one there first, or name its command with --command.",
					  directory);
	backup->current = Max(control->checkPointCopy.ThisTimeLineID, control->minRecoveryPointTLI);
	backup->segment_size = control->xlog_seg_size;
	if (label != NULL)
		return read_label(backup, label, control->minRecoveryPoint);
	checkpoint = (time_t) control->checkPointCopy.time;
	backup->start = control->checkPointCopy.redo;
	backup->ends_from = control->backupStartPoint;
	backup->timeline = control->checkPointCopy.ThisTimeLineID;
	backup->started_at = pg_malloc(64);
	(void) strftime(backup->started_at, 64, "%Y-%m-%d %H:%M:%S %Z", localtime(&checkpoint));
	/* That of a standby ends at a place, and has no record of it. */
	backup->has_end = control->backupEndRequired && control->backupEndPoint == 0;
	backup->needs = Max(control->minRecoveryPoint, control->backupEndPoint);
	return true;
}
