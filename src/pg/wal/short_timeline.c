/*
 * short_timeline.c
 *	  Keeps the segment of a timeline that ended in the segment in which it began.
 *
 * A walsender sends the end of a timeline from the next one's file of that segment, which begins
 * with the same bytes (WalSndSegmentOpen() in walsender.c).  If the next one ended there too, that
 * file may be missing: a promotion with archive_mode on renames it to .partial
 * (CleanupAfterArchiveRecovery() in xlog.c), and a standby does not ask for a timeline that is
 * empty.  A member that was away for both changes of leader would be told that what it needs has
 * been removed.
 *
 * So each of them has its file before a new timeline exists.  That PostgreSQL neither renames nor
 * archives it is seen to in archive_status.c; the archive gets these bytes in the next timeline's
 * segment.
 *
 * It runs in the startup process, right before the new timeline exists (promote.c).
 *
 * Rules: P8.
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogrecovery.h"
#include "storage/fd.h"

#include "short_timeline.h"
#include "timeline.h"
#include "walcopy.h"
#include "walfiles.h"

static bool is_within_one_segment(const PgqTimelinePart *part, XLogRecPtr end);
static bool has_segment(TimeLineID tli, XLogRecPtr end);
static bool segments_match_before(TimeLineID a, TimeLineID b, XLogRecPtr end);
static bool read_bytes_before(TimeLineID tli, XLogRecPtr end, char *bytes, size_t length);
static bool copy_segment_from_next_timeline(TimeLineID tli, TimeLineID next, XLogRecPtr end);

/* The newest first: the file that is made for one may be what the one before it is made from. */
void
pgq_short_timeline_ensure_segments(void)
{
	PgqTimelines	history = {0};
	XLogRecPtr	end = GetXLogReplayRecPtr(NULL);
	TimeLineID	next = 0;		/* 0 = this one is the newest */

	if (!pgq_timeline_load(&history, pgq_walfiles_newest(true)))
		history.count = 0;
	for (int i = history.count - 1; i > 0; i--)
	{
		const PgqTimelinePart *part = &history.parts[i];

		if (is_within_one_segment(part, end))
		{
			if (!has_segment(next != 0 ? next : part->tli, end))
				break;			/* removed, and so is what is older */
			if (next != 0 && !segments_match_before(part->tli, next, end) && !copy_segment_from_next_timeline(part->tli, next, end))
				break;
		}
		next = part->tli;
		end = part->begin;
	}
	free(history.parts);
}

/* One that began with a segment has nothing of the timeline before. */
static bool
is_within_one_segment(const PgqTimelinePart *part, XLogRecPtr end)
{
	XLogSegNo	first;
	XLogSegNo	last;

	XLByteToSeg(part->begin, first, wal_segment_size);
	XLByteToSeg(end, last, wal_segment_size);
	return first == last && XLogSegmentOffset(part->begin, wal_segment_size) != 0;
}

static bool
has_segment(TimeLineID tli, XLogRecPtr end)
{
	char		path[MAXPGPATH];
	XLogSegNo	segno;

	XLByteToSeg(end, segno, wal_segment_size);
	XLogFilePath(path, tli, segno, wal_segment_size);
	return access(path, F_OK) == 0;
}

/* A segment is written from its begin on: one that has these bytes has what is before them. */
static bool
segments_match_before(TimeLineID a, TimeLineID b, XLogRecPtr end)
{
	char		bytes_a[XLOG_BLCKSZ];
	char		bytes_b[XLOG_BLCKSZ];
	size_t		length = Min(XLogSegmentOffset(end, wal_segment_size), XLOG_BLCKSZ);

	return read_bytes_before(a, end, bytes_a, length) && read_bytes_before(b, end, bytes_b, length) &&
		memcmp(bytes_a, bytes_b, length) == 0;
}

static bool
read_bytes_before(TimeLineID tli, XLogRecPtr end, char *bytes, size_t length)
{
	char		path[MAXPGPATH];
	XLogSegNo	segno;
	int			fd;
	bool		got;

	XLByteToSeg(end, segno, wal_segment_size);
	XLogFilePath(path, tli, segno, wal_segment_size);
	fd = BasicOpenFile(path, O_RDONLY | PG_BINARY);
	if (fd < 0)
		return false;
	got = pread(fd, bytes, length, XLogSegmentOffset(end, wal_segment_size) - length) ==
		(ssize_t) length;
	close(fd);
	return got;
}

static bool
copy_segment_from_next_timeline(TimeLineID tli, TimeLineID next, XLogRecPtr end)
{
	if (!pgq_walcopy_make(next, tli, end))
		return false;
	ereport(LOG,
			(errmsg("quorum: made the last segment of timeline %u from that of timeline %u",
					tli, next)));
	return true;
}
