/*
 * delayed_segments.c
 *	  Find and remove the WAL segment files of a delayed standby.
 *
 * Each segment file has the name that it has on the leader: that of the timeline containing the
 * segment's last byte.  Recovery looks for it under that name.  Only the delayed standby's WAL
 * receiver modifies files.
 */
#include "postgres.h"

#include <dirent.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogrecovery.h"
#include "miscadmin.h"
#include "storage/fd.h"

#include "base/files.h"
#include "delayed.h"
#include "wal/timeline.h"
#include "wal/walfiles.h"

/* ---- Segment files ---- */

/*
 * Return the timeline in the segment's file name, which is the one containing its last byte.
 */
TimeLineID
pgq_delayed_segment_tli(const PgqTimelines *history, XLogSegNo segno)
{
	return pgq_timeline_of(history, (segno + 1) * wal_segment_size);
}

/*
 * Return true if the segment file exists and its first page belongs to this segment.  A file that
 * PostgreSQL has preallocated or recycled contains zeros or old pages.
 */
static bool
segment_has_wal(const PgqTimelines *history, XLogSegNo segno)
{
	char		path[MAXPGPATH];
	XLogPageHeaderData page;
	struct stat status;
	int			fd;
	bool		exists;

	XLogFilePath(path, pgq_delayed_segment_tli(history, segno), segno, wal_segment_size);
	fd = pgq_file_open_if_exists(path, O_RDONLY);
	if (fd < 0)
		return false;
	errno = 0;
	exists = fstat(fd, &status) == 0 && status.st_size == wal_segment_size &&
		read(fd, &page, sizeof(page)) == sizeof(page) && page.xlp_magic == XLOG_PAGE_MAGIC &&
		page.xlp_pageaddr == segno * wal_segment_size;
	close(fd);
	if (!exists && errno != 0)
		pgq_file_fail("read file", path);
	return exists;
}

/*
 * Return the last segment of the gapless sequence in pg_wal that starts at the replay LSN.  It may
 * be incomplete.  If no such file exists, returns the segment of the replay LSN.
 */
XLogSegNo
pgq_delayed_last_contiguous_segment(const PgqTimelines *history)
{
	XLogSegNo	first;
	XLogSegNo	segno;

	XLByteToSeg(GetXLogReplayRecPtr(NULL), first, wal_segment_size);
	for (segno = first; segment_has_wal(history, segno); segno++)
		CHECK_FOR_INTERRUPTS();
	return Max(segno, first + 1) - 1;
}

/*
 * Return the end of the last complete record in pg_wal, or {0, 0} if the timeline history cannot be
 * loaded.  Used after startup.  The last two segments are read, because the last one may start in
 * the middle of a record.
 */
QuorumWalPos
pgq_delayed_find_wal_end(void)
{
	PgqTimelines history = {0};
	PgqWalReader wal = {0};
	QuorumWalPos end = {0, GetXLogReplayRecPtr(NULL)};
	XLogSegNo	last;

	if (!pgq_timeline_load(&history, pgq_walfiles_newest(true)))
		return (QuorumWalPos) {0, InvalidXLogRecPtr};
	last = pgq_delayed_last_contiguous_segment(&history);
	if (pgq_delayed_reader_open(&wal, Max(end.lsn, (last > 0 ? last - 1 : 0) * wal_segment_size),
								(last + 1) * wal_segment_size))
	{
		XLogReaderState *record;

		while ((record = pgq_delayed_reader_next(&wal)) != NULL)
			end.lsn = record->EndRecPtr;
	}
	pgq_wal_reader_close(&wal);
	end.tli = pgq_timeline_of(&history, end.lsn);
	free(history.parts);
	return end;
}

/* ---- Diverged WAL ---- */

/* Zero the segment file that contains "end", from that LSN to the end of the file. */
static void
zero_segment_after(TimeLineID tli, XLogRecPtr end)
{
	char		path[MAXPGPATH];
	int			fd;
	off_t		offset = XLogSegmentOffset(end, wal_segment_size);

	XLogFilePath(path, tli, end / wal_segment_size, wal_segment_size);
	fd = pgq_file_open_if_exists(path, O_RDWR);
	if (fd < 0)
		return;
	if (ftruncate(fd, offset) != 0 || ftruncate(fd, wal_segment_size) != 0 || pg_fsync(fd) != 0)
	{
		int			saved_errno = errno;

		/* The receiver survives errors, and must not leak descriptors. */
		(void) close(fd);
		errno = saved_errno;
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not truncate file \"%s\": %m", path)));
	}
	close(fd);
}

/*
 * Return true if the segment lies outside the leader's history: its timeline follows the last
 * common one, even if the leader has one with that ID, or it starts after its timeline ended.
 */
static bool
is_diverged_segment(const PgqTimelines *history, TimeLineID common, TimeLineID tli, XLogSegNo segno)
{
	const PgqTimelinePart *part = pgq_timeline_find(history, tli);

	return tli > common ||
		(part != NULL && part->end != InvalidXLogRecPtr && segno * wal_segment_size >= part->end);
}

/*
 * Remove the unreplayed segments that are not part of the leader's history, and the history files
 * of the timelines after "common".
 */
static void
remove_diverged_files(const PgqTimelines *history, TimeLineID common)
{
	DIR		   *directory = AllocateDir(XLOGDIR);
	struct dirent *entry;
	XLogSegNo	first;

	XLByteToSeg(GetXLogReplayRecPtr(NULL), first, wal_segment_size);
	while ((entry = ReadDir(directory, XLOGDIR)) != NULL)
	{
		char		path[MAXPGPATH];
		TimeLineID	tli = 0;
		XLogSegNo	segno = PG_UINT64_MAX / wal_segment_size;

		if (IsXLogFileName(entry->d_name))
			XLogFromFileName(entry->d_name, &tli, &segno, wal_segment_size);
		else if (!IsTLHistoryFileName(entry->d_name) || sscanf(entry->d_name, "%8X", &tli) != 1 ||
				 tli <= common)
			continue;
		if (segno < first || !is_diverged_segment(history, common, tli, segno))
			continue;
		snprintf(path, sizeof(path), XLOGDIR "/%s", entry->d_name);
		if (unlink(path) != 0)
			ereport(ERROR,
					(errcode_for_file_access(),
					 errmsg("could not remove file \"%s\": %m", path)));
	}
	FreeDir(directory);
}

/*
 * Remove the local WAL after the fork point "end", and the history files of timelines that the
 * leader does not have.  Raises an ERROR on failure.
 */
void
pgq_delayed_discard_wal_after(const PgqTimelines *history, QuorumWalPos end)
{
	remove_diverged_files(history, end.tli);
	zero_segment_after(end.tli, end.lsn);
}
