/*
 * startup_wal_cleanup.c
 *	  In the postmaster: removes old WAL when the disk is too full to start.
 *
 * Recovery begins at the last checkpoint or restartpoint.  What is older was kept for others: an
 * absent member can be cloned, and a server that does not start keeps nothing for anybody.  It goes
 * at the end of a server, too: the next one could not even write its lock file.
 *
 * Segments that the archiver has still to send stay.  So do all of them in data that begin with a
 * backup label, or whose last checkpoint cannot be read.
 *
 * Rules: O5.
 */
#include "postgres.h"

#include <unistd.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogreader.h"
#include "miscadmin.h"

#include "base/files.h"
#include "base/shmem.h"
#include "boot.h"
#include "wal/controlfile.h"
#include "wal/old_segments.h"
#include "wal/timeline.h"
#include "wal/walread.h"
#include "walarchive/walarchive.h"

#define NEEDED_SEGMENTS	2		/* what PostgreSQL writes before the worker looks for room */

/* A leader whose disk was full may not even have written that a segment is to be archived. */
static bool
segment_needs_archiving(const char *segment)
{
	return XLogArchivingActive() && pgq_archive_mark(segment) != PGQ_MARK_DONE;
}

/* If recovery cannot begin there, older WAL may be what somebody saves these data with. */
static bool
is_checkpoint_readable(const ControlFileData *control)
{
	PgqTimelines history = {0};
	PgqWalPages pages = {&history, 0, -1, 0};
	XLogReaderState *reader = NULL;
	XLogRecord *record;
	CheckPoint	checkpoint = {0};
	char	   *error;
	bool		readable = false;

	if (pgq_timeline_load(&history, control->checkPointCopy.ThisTimeLineID))
		reader = XLogReaderAllocate(wal_segment_size, NULL,
									XL_ROUTINE(.page_read = pgq_walread_for_records), &pages);
	if (reader != NULL)
	{
		pages.part = history.count - 1;
		XLogBeginRead(reader, control->checkPoint);
		record = XLogReadRecord(reader, &error);
		if (record != NULL && record->xl_rmid == RM_XLOG_ID &&
			XLogRecGetDataLen(reader) == sizeof(checkpoint))
			memcpy(&checkpoint, XLogRecGetData(reader), sizeof(checkpoint));

		/* ... and so is the record from which it reads on */
		XLogBeginRead(reader, control->checkPointCopy.redo);
		readable = checkpoint.redo == control->checkPointCopy.redo &&
			XLogReadRecord(reader, &error) != NULL;
		XLogReaderFree(reader);
	}
	pgq_walread_close(&pages);
	free(history.parts);
	return readable;
}

void
pgq_remove_old_wal_if_disk_full(void)
{
	ControlFileData control;
	XLogSegNo	redo;
	int			removed;

	if (pgq_file_room(XLOGDIR) >= (int64) NEEDED_SEGMENTS * wal_segment_size ||
		access(BACKUP_LABEL_FILE, F_OK) == 0 || !pgq_control_read(DataDir, &control) ||
		!is_checkpoint_readable(&control))
		return;
	XLByteToSeg(control.checkPointCopy.redo, redo, wal_segment_size);
	removed = pgq_old_segments_remove(redo, segment_needs_archiving);
	if (removed > 0)
		ereport(LOG,
				(errmsg("quorum: the disk is full: removed %d WAL segments from before the last checkpoint",
						removed),
				 errdetail("They were kept for others. A member that needs them is cloned.")));
}
