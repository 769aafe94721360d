/*
 * recycled_segments.c
 *	  Spare a standby the work of creating and removing preallocated WAL segments.
 *
 * A standby keeps up to max_wal_size of recycled segments, named for future positions of its
 * timeline.  Before a promoted server admits clients, RemoveNonParentXlogFiles() removes them, with
 * an fsync for each.  That takes about a second per gigabyte, and the new leader must then create
 * them again.  We rename them to the new timeline first, so that there is nothing to remove.
 *
 * A backlog is usually larger than the recycled segments.  PostgreSQL would write the rest twice,
 * because it fills each new segment with zeros first.  We only reserve the space.
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogarchive.h"
#include "access/xlogrecovery.h"
#include "replication/walreceiver.h"
#include "storage/fd.h"

#include "recycled_segments.h"

/*
 * Return the number of the first segment that holds no WAL.  WAL that was received but not replayed
 * is the beginning of an incomplete record.
 */
static XLogSegNo
first_unused_segment(void)
{
	XLogRecPtr	replayed = GetXLogReplayRecPtr(NULL);
	XLogRecPtr	received = GetWalRcvFlushRecPtr(NULL, NULL);
	XLogSegNo	last_used;

	XLByteToPrevSeg(Max(replayed, received), last_used, wal_segment_size);
	return last_used + 1;
}

/* Return true if the file starts with a WAL page of its own position, or cannot be read. */
static bool
may_hold_wal(const char *path, XLogSegNo segno)
{
	int			fd = OpenTransientFile(path, O_RDONLY | PG_BINARY);
	XLogPageHeaderData header;
	bool		is_read;

	if (fd < 0)
		return true;
	is_read = read(fd, &header, sizeof(header)) == sizeof(header);
	CloseTransientFile(fd);
	return !is_read || header.xlp_pageaddr == segno * wal_segment_size;
}

/*
 * Rename the unused segments of older timelines to timeline new_tli.  A segment that cannot be
 * renamed is left to PostgreSQL.  The renames need not be durable: a recycled segment has no valid
 * contents under either name.
 *
 * Runs in the startup process, right before the new timeline is created (see promote.c).  No other
 * process may install a segment at that time.
 *
 * A restart forgets how much of an incomplete record had been received.  Its complete segments have
 * an archive status file, and we read the header of the first unused segment.  PostgreSQL cannot
 * mistake a page further on for new WAL, because it would follow pages of a later timeline.
 */
void
pgq_recycled_segments_move_to_timeline(TimeLineID new_tli)
{
	XLogSegNo	first = first_unused_segment();
	DIR		   *directory = AllocateDir(XLOGDIR);
	struct dirent *entry;

	while ((entry = ReadDirExtended(directory, XLOGDIR, LOG)) != NULL)
	{
		char		from[MAXPGPATH];
		char		to[MAXPGPATH];
		TimeLineID	tli;
		XLogSegNo	segno;

		if (!IsXLogFileName(entry->d_name))
			continue;
		XLogFromFileName(entry->d_name, &tli, &segno, wal_segment_size);
		if (tli >= new_tli || segno < first || XLogArchiveIsReadyOrDone(entry->d_name))
			continue;
		XLogFilePath(from, tli, segno, wal_segment_size);
		XLogFilePath(to, new_tli, segno, wal_segment_size);
		if ((segno > first || !may_hold_wal(from, segno)) && access(to, F_OK) != 0)
			(void) rename(from, to);
	}
	FreeDir(directory);
}

/*
 * Create the segment that contains lsn without writing it, if it is missing and the sender's WAL
 * already extends beyond it.  Called in the walreceiver, before it writes the WAL at lsn.
 *
 * The zeros make many small flushes faster, which a complete segment does not get.  They also turn
 * a full disk into an ERROR, where a failed write of WAL is a PANIC.  So if the file system cannot
 * reserve the space, the segment is left to PostgreSQL.
 */
void
pgq_recycled_segments_reserve(TimeLineID tli, XLogRecPtr lsn, XLogRecPtr sender_end)
{
	static XLogSegNo last_segno = 0;
	XLogSegNo	segno = lsn / wal_segment_size;
	char		path[MAXPGPATH];
	int			fd;

	if (segno == last_segno || segno >= sender_end / wal_segment_size || !wal_init_zero)
		return;
	last_segno = segno;
	XLogFilePath(path, tli, segno, wal_segment_size);
	if (access(path, F_OK) == 0 || errno != ENOENT)
		return;

	wal_init_zero = false;		/* an error ends this process */
	fd = XLogFileInit(segno, tli);
	wal_init_zero = true;
	if (fallocate(fd, 0, 0, wal_segment_size) != 0)
		(void) unlink(path);
	close(fd);
}
