/*
 * delayed_segments.c
 *	  The WAL files of a late member: which are here, and writing them.
 *
 * Each segment has the name that it has in the log of the leader: that of the timeline which has
 * its end.  So recovery finds it when it gets there.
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

#include "delayed.h"
#include "wal/timeline.h"
#include "wal/walfiles.h"

/* The segment that is written. */
static struct
{
	int			file;			/* -1 = none */
	TimeLineID	tli;
	XLogSegNo	segno;
}			open_segment = {.file = -1};

/* ---- files ---------------------------------------------------------------------------------- */

/* The timeline that has the end of this segment. */
TimeLineID
pgq_delayed_segment_tli(const PgqTimelines *history, XLogSegNo segno)
{
	return pgq_timeline_of(history, (segno + 1) * wal_segment_size);
}

/* Was it begun?  A file that PostgreSQL has made ahead, or kept for later, has other pages. */
static bool
segment_has_wal(const PgqTimelines *history, XLogSegNo segno)
{
	char		path[MAXPGPATH];
	XLogPageHeaderData page;
	struct stat status;
	int			fd;
	bool		exists;

	XLogFilePath(path, pgq_delayed_segment_tli(history, segno), segno, wal_segment_size);
	fd = BasicOpenFile(path, O_RDONLY | PG_BINARY);
	if (fd < 0)
		return false;
	exists = fstat(fd, &status) == 0 && status.st_size == wal_segment_size &&
		read(fd, &page, sizeof(page)) == sizeof(page) && page.xlp_magic == XLOG_PAGE_MAGIC &&
		page.xlp_pageaddr == segno * wal_segment_size;
	close(fd);
	return exists;
}

/* The last segment from replay on that is here without a gap; it may not be whole. */
XLogSegNo
pgq_delayed_last_local_segment(const PgqTimelines *history)
{
	XLogSegNo	first;
	XLogSegNo	segno;

	XLByteToSeg(GetXLogReplayRecPtr(NULL), first, wal_segment_size);
	for (segno = first; segment_has_wal(history, segno); segno++)
		CHECK_FOR_INTERRUPTS();
	return Max(segno, first + 1) - 1;
}

/* The last segment may begin within a record, and then the one before is read, too. */
QuorumWalPos
pgq_delayed_find_wal_end(void)
{
	PgqTimelines history = {0};
	PgqDelayedReader	wal = {0};
	QuorumWalPos end = {0, GetXLogReplayRecPtr(NULL)};
	XLogSegNo	last;

	if (!pgq_timeline_load(&history, pgq_walfiles_newest(true)))
		return (QuorumWalPos) {0, InvalidXLogRecPtr};
	last = pgq_delayed_last_local_segment(&history);
	if (pgq_delayed_reader_open(&wal, Max(end.lsn, (last > 0 ? last - 1 : 0) * wal_segment_size),
						  (last + 1) * wal_segment_size))
	{
		XLogReaderState *record;

		while ((record = pgq_delayed_reader_next(&wal)) != NULL)
			end.lsn = record->EndRecPtr;
	}
	pgq_delayed_reader_close(&wal);
	end.tli = pgq_timeline_of(&history, end.lsn);
	free(history.parts);
	return end;
}

void
pgq_delayed_sync_segment(void)
{
	if (open_segment.file >= 0 && pg_fdatasync(open_segment.file) != 0)
		ereport(PANIC,
				(errcode_for_file_access(),
				 errmsg("could not fsync a WAL segment: %m")));
}

void
pgq_delayed_close_segment(void)
{
	pgq_delayed_sync_segment();
	if (open_segment.file >= 0)
		close(open_segment.file);
	open_segment.file = -1;
}

/* This process goes on behind an error, and has so many files. */
static void
close_preserving_errno(int fd)
{
	int			saved_errno = errno;

	if (fd >= 0)
		(void) close(fd);
	errno = saved_errno;
}

/* One that is here is written over: what comes is the same, as far as it goes. */
static void
open_or_create_segment(TimeLineID tli, XLogSegNo segno)
{
	static const char temp[] = PGQ_WALFILES_TEMP ".late";
	char		path[MAXPGPATH];
	struct stat status;

	if (open_segment.file >= 0 && open_segment.tli == tli && open_segment.segno == segno)
		return;
	pgq_delayed_close_segment();
	XLogFilePath(path, tli, segno, wal_segment_size);
	if (stat(path, &status) != 0 || status.st_size != wal_segment_size)
	{
		int			fd;

		(void) unlink(temp);
		fd = BasicOpenFile(temp, O_RDWR | O_CREAT | O_EXCL | PG_BINARY);
		if (fd < 0 || ftruncate(fd, wal_segment_size) != 0 || pg_fsync(fd) != 0)
		{
			close_preserving_errno(fd);
			ereport(ERROR,
					(errcode_for_file_access(),
					 errmsg("could not write file \"%s\": %m", temp)));
		}
		(void) close(fd);
		(void) durable_rename(temp, path, ERROR);
	}
	open_segment.file = BasicOpenFile(path, O_RDWR | PG_BINARY);
	if (open_segment.file < 0)
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not open file \"%s\": %m", path)));
	open_segment.tli = tli;
	open_segment.segno = segno;
}

void
pgq_delayed_write_wal(TimeLineID tli, const char *bytes, size_t length, XLogRecPtr lsn)
{
	while (length > 0)
	{
		uint32		offset = XLogSegmentOffset(lsn, wal_segment_size);
		size_t		part = Min(length, wal_segment_size - offset);
		XLogSegNo	segno;

		XLByteToSeg(lsn, segno, wal_segment_size);
		open_or_create_segment(tli, segno);
		errno = ENOSPC;			/* what a short write means */
		if (pwrite(open_segment.file, bytes, part, offset) != (ssize_t) part)
			ereport(ERROR,
					(errcode_for_file_access(),
					 errmsg("could not write WAL at %X/%X: %m", LSN_FORMAT_ARGS(lsn))));
		bytes += part;
		length -= part;
		lsn += part;
	}
}

/* ---- WAL that the leader does not have ------------------------------------------------------ */

/* Behind `end` a segment of this timeline has nothing. */
static void
zero_segment_after(TimeLineID tli, XLogRecPtr end)
{
	char		path[MAXPGPATH];
	XLogSegNo	segno;
	int			fd;
	off_t		offset = XLogSegmentOffset(end, wal_segment_size);

	XLByteToSeg(end, segno, wal_segment_size);
	XLogFilePath(path, tli, segno, wal_segment_size);
	fd = BasicOpenFile(path, O_RDWR | PG_BINARY);
	if (fd < 0)
		return;
	if (ftruncate(fd, offset) != 0 || ftruncate(fd, wal_segment_size) != 0 || pg_fsync(fd) != 0)
	{
		close_preserving_errno(fd);
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not truncate file \"%s\": %m", path)));
	}
	close(fd);
}

static bool
is_diverged_segment(const PgqTimelines *history, TimeLineID tli, XLogSegNo segno, TimeLineID replayed)
{
	for (int i = 0; i < history->count; i++)
	{
		const PgqTimelinePart *part = &history->parts[i];

		if (part->tli == tli)
			return part->end != InvalidXLogRecPtr && segno * wal_segment_size >= part->end;
	}
	return tli > replayed;
}

static void
remove_diverged_files(const PgqTimelines *history)
{
	DIR		   *directory = AllocateDir(XLOGDIR);
	struct dirent *entry;
	TimeLineID	replayed;
	XLogSegNo	first;

	XLByteToSeg(GetXLogReplayRecPtr(&replayed), first, wal_segment_size);
	while ((entry = ReadDir(directory, XLOGDIR)) != NULL)
	{
		char		path[MAXPGPATH];
		TimeLineID	tli = 0;
		XLogSegNo	segno = PG_UINT64_MAX / wal_segment_size;

		if (IsXLogFileName(entry->d_name))
			XLogFromFileName(entry->d_name, &tli, &segno, wal_segment_size);
		else if (!IsTLHistoryFileName(entry->d_name) || sscanf(entry->d_name, "%8X", &tli) != 1 ||
				 pgq_timeline_has(history, tli))
			continue;
		if (segno < first || !is_diverged_segment(history, tli, segno, replayed))
			continue;
		snprintf(path, sizeof(path), XLOGDIR "/%s", entry->d_name);
		if (unlink(path) != 0)
			ereport(ERROR,
					(errcode_for_file_access(),
					 errmsg("could not remove file \"%s\": %m", path)));
	}
	FreeDir(directory);
}

/* The last position that the WAL here and that of the leader have in common. */
QuorumWalPos
pgq_delayed_find_fork_point(const PgqTimelines *history, const PgqTimelines *local, XLogRecPtr end)
{
	for (int i = local->count - 1; i >= 0; i--)
	{
		XLogRecPtr	local_end = i + 1 < local->count ? Min(local->parts[i].end, end) : end;

		for (int j = 0; j < history->count; j++)
		{
			XLogRecPtr	leader_end = history->parts[j].end;

			if (history->parts[j].tli == local->parts[i].tli && local->parts[i].begin < local_end)
				return (QuorumWalPos) {local->parts[i].tli,
				leader_end == InvalidXLogRecPtr ? local_end : Min(local_end, leader_end)};
		}
	}
	return (QuorumWalPos) {0, InvalidXLogRecPtr};
}

void
pgq_delayed_discard_wal_after(const PgqTimelines *history, QuorumWalPos end)
{
	remove_diverged_files(history);
	zero_segment_after(end.tli, end.lsn);
}
