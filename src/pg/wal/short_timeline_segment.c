/*
 * short_timeline_segment.c
 *	  Provide the segment file of a timeline that began and ended within one segment.
 *
 * A walsender sends the end of a timeline from the next timeline's file of that segment, which
 * starts with the same bytes (see WalSndSegmentOpen()).  If the next timeline also ended in that
 * segment, its file may be missing: a promotion with archive_mode on renames it to .partial (see
 * CleanupAfterArchiveRecovery()), and a standby does not stream an empty timeline.  A member that
 * was down during both leader changes would then be told that its WAL has been removed.
 *
 * We therefore create the missing files before a new timeline begins (rule P8).
 * archive_status_at_promotion.c keeps PostgreSQL from renaming or archiving them; the archive gets
 * these bytes in the next timeline's segment.
 *
 * Runs in the startup process, right before the new timeline is created (see promote.c).
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogrecovery.h"

#include "base/files.h"
#include "short_timeline_segment.h"
#include "timeline.h"
#include "walcopy.h"
#include "walfiles.h"

static bool is_within_one_segment(const PgqTimelinePart *part, XLogRecPtr end);
static bool has_segment(TimeLineID tli, XLogRecPtr end);
static bool segments_match_before(TimeLineID a, TimeLineID b, XLogRecPtr end);
static bool read_bytes_before(TimeLineID tli, XLogRecPtr end, char *bytes, size_t length);
static bool copy_segment_from_next_timeline(TimeLineID tli, TimeLineID next, XLogRecPtr end);

/*
 * Ensure that each timeline in our history that began and ended within one segment has a complete
 * file of that segment (rule P8).  Called in the startup process before a promotion.  A failed
 * read raises an error, and a failed write is logged.
 *
 * A missing file is copied from the next timeline's file, which may itself be missing at first.  We
 * therefore go from the newest timeline to the oldest.
 */
void
pgq_short_timeline_ensure_segments(void)
{
	PgqTimelines	history = {0};
	XLogRecPtr	end = GetXLogReplayRecPtr(NULL);
	TimeLineID	next = 0;		/* child of the timeline being examined; 0 for the newest */

	if (!pgq_timeline_load(&history, pgq_walfiles_newest(true)))
		history.count = 0;
	for (int i = history.count - 1; i > 0; i--)
	{
		const PgqTimelinePart *part = &history.parts[i];

		if (is_within_one_segment(part, end))
		{
			if (!has_segment(next != 0 ? next : part->tli, end))
				break;			/* already removed, as is all older WAL */
			if (next != 0 && !segments_match_before(part->tli, next, end) &&
				!copy_segment_from_next_timeline(part->tli, next, end))
				break;
		}
		next = part->tli;
		end = part->begin;
	}
	free(history.parts);
}

/*
 * Return true if the timeline begins in the middle of the segment that contains "end".  A timeline
 * that begins at a segment boundary does not qualify, because its file holds no WAL of its parent.
 */
static bool
is_within_one_segment(const PgqTimelinePart *part, XLogRecPtr end)
{
	return part->begin / wal_segment_size == end / wal_segment_size &&
		XLogSegmentOffset(part->begin, wal_segment_size) != 0;
}

static bool
has_segment(TimeLineID tli, XLogRecPtr end)
{
	char		path[MAXPGPATH];

	XLogFilePath(path, tli, end / wal_segment_size, wal_segment_size);
	return pgq_file_exists(path);
}

/*
 * Return true if the segment files of timelines a and b agree in the last page's worth of bytes
 * before "end".  Segments are written sequentially, so both then have all earlier bytes too.
 */
static bool
segments_match_before(TimeLineID a, TimeLineID b, XLogRecPtr end)
{
	char		bytes_a[XLOG_BLCKSZ];
	char		bytes_b[XLOG_BLCKSZ];
	size_t		length = Min(XLogSegmentOffset(end, wal_segment_size), XLOG_BLCKSZ);

	return read_bytes_before(a, end, bytes_a, length) &&
		read_bytes_before(b, end, bytes_b, length) &&
		memcmp(bytes_a, bytes_b, length) == 0;
}

/* Read the "length" bytes that precede LSN "end" from timeline tli's segment file. */
static bool
read_bytes_before(TimeLineID tli, XLogRecPtr end, char *bytes, size_t length)
{
	char		path[MAXPGPATH];
	int			fd;
	ssize_t		got;

	XLogFilePath(path, tli, end / wal_segment_size, wal_segment_size);
	fd = pgq_file_open_if_exists(path, O_RDONLY);
	if (fd < 0)
		return false;
	got = pread(fd, bytes, length, XLogSegmentOffset(end, wal_segment_size) - length);
	if (got < 0)
		pgq_file_fail("read file", path);
	close(fd);
	return got == (ssize_t) length;
}

static bool
copy_segment_from_next_timeline(TimeLineID tli, TimeLineID next, XLogRecPtr end)
{
	if (!pgq_walcopy_make(next, tli, end))
		return false;
	ereport(LOG,
			(errmsg("quorum: recreated the last WAL segment of timeline %u from the first segment of timeline %u",
					tli, next),
			 errdetail("A member that was down while these timelines began needs this segment to "
					   "catch up. No action is needed.")));
	return true;
}
