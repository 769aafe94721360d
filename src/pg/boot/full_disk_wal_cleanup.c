/*
 * full_disk_wal_cleanup.c
 *	  Remove old WAL when the disk is too full to start.
 *
 * Recovery starts at the last checkpoint or restartpoint.  Older WAL is retained only for other
 * members, which can be cloned instead, and it is of no use to them on a server that cannot start
 * (rule O5).  The postmaster does this cleanup at startup and also at exit, because the next
 * postmaster might not even be able to write its lock file.
 *
 * Segments that are not yet archived are kept.  Nothing is removed if backup_label exists or the
 * last checkpoint cannot be read.
 */
#include "postgres.h"

#include <unistd.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogreader.h"
#include "miscadmin.h"
#include "storage/fd.h"

#include "base/files.h"
#include "boot.h"
#include "wal/controlfile.h"
#include "wal/old_segments.h"
#include "wal/walread.h"
#include "walarchive/walarchive.h"

#define NEEDED_SEGMENTS	2		/* free space that PostgreSQL needs until the quorum worker monitors
								 * the disk */

/*
 * Return true if archiving is on and the segment has no .done file.  We cannot rely on .ready
 * files, because a leader with a full disk may have failed to create them.
 */
static bool
segment_needs_archiving(const char *segment)
{
	return XLogArchivingActive() && pgq_archive_get_file_status(segment) != PGQ_ARCHIVE_STATUS_DONE;
}

/*
 * Return true if the last checkpoint record and the record at its redo LSN can be read.  If not,
 * the operator may need the older WAL to rescue the data.
 */
static bool
is_checkpoint_readable(const ControlFileData *control)
{
	PgqWalReader wal = {0};
	XLogRecord *record;
	CheckPoint	checkpoint = {0};
	char	   *error;
	bool		readable = false;

	if (pgq_wal_reader_open(&wal, control->checkPointCopy.ThisTimeLineID, PG_UINT64_MAX))
	{
		XLogBeginRead(wal.reader, control->checkPoint);
		record = XLogReadRecord(wal.reader, &error);
		if (record != NULL && record->xl_rmid == RM_XLOG_ID &&
			XLogRecGetDataLen(wal.reader) == sizeof(checkpoint))
			memcpy(&checkpoint, XLogRecGetData(wal.reader), sizeof(checkpoint));

		/* Check the checkpoint's contents, and that the record at its redo LSN is readable too. */
		XLogBeginRead(wal.reader, control->checkPointCopy.redo);
		readable = checkpoint.redo == control->checkPointCopy.redo &&
			XLogReadRecord(wal.reader, &error) != NULL;
	}
	pgq_wal_reader_close(&wal);
	return readable;
}

static bool
has_space_to_start(void)
{
	return pgq_file_room(XLOGDIR) >= (int64) NEEDED_SEGMENTS * wal_segment_size;
}

/*
 * Remove the WAL segments before the last checkpoint if pg_wal has free space for fewer than
 * NEEDED_SEGMENTS.  Called in the postmaster of a member while no other server process is running.
 */
void
pgq_remove_old_wal_if_disk_full(void)
{
	ControlFileData control;
	XLogSegNo	redo;
	int			removed;

	if (has_space_to_start())
		return;

	/* Temporary files that crashed sessions have left behind go first (rule O7). */
	RemovePgTempFiles();
	if (has_space_to_start() ||
		pgq_file_exists(BACKUP_LABEL_FILE) || !pgq_controlfile_read(DataDir, &control) ||
		!is_checkpoint_readable(&control))
		return;
	XLByteToSeg(control.checkPointCopy.redo, redo, wal_segment_size);
	removed = pgq_wal_remove_segments_before(redo, segment_needs_archiving);
	if (removed > 0)
		ereport(LOG,
				(errmsg("quorum: the disk is full: removed %d WAL segments from before the last checkpoint",
						removed),
				 errdetail("This server removed the segments to free enough disk space to start. "
						   "They had been retained for other members or replication slots. A "
						   "member that still needs them will be cloned.")));
}
