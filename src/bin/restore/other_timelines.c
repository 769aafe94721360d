/*
 * other_timelines.c
 *	  Find WAL in the archive that a recovery to the latest timeline does not read.
 *
 * For PostgreSQL, the latest timeline is the last one before the first missing history file,
 * whichever server wrote it.  Recovery then succeeds without the later commits of the cluster in
 * two cases:
 *
 * - A history file was not archived, so recovery does not see that timeline or any later one.
 * - Another server, such as a test restore, has archived a timeline of its own, and the cluster has
 *   continued on an earlier one.
 *
 * restore_command cannot list the archive, so we request the files that would exist in these cases.
 */
#include "archive_fetch.h"

#include <unistd.h>

#include "shared/timeline_history_line.h"

/* Terms without a leader skip timelines, so this many are tried after the latest one. */
#define LATER_TIMELINES_PROBED	16

/* Return the LSN at which a timeline begins, or 0 if its history file is absent or empty. */
static uint64
fetch_timeline_begin(Archive *archive, uint32 timeline)
{
	char	   *text = archive_fetch_file(archive, psprintf("%08X.history", timeline), "history") ?
		file_read_text_if_exists(archive_work_path(archive, "history")) : NULL;
	uint64		begin = 0;
	char	   *line;

	while (text != NULL && (line = strsep(&text, "\n")) != NULL)
	{
		PgqHistoryLine entry;

		if (pgq_history_line_parse(line, &entry))
			begin = entry.switch_lsn;
	}
	return begin;
}

/* Return true if the archive has a commit of the timeline at or after the LSN. */
static bool
has_commit_from(Archive *archive, uint32 timeline, uint64 lsn)
{
	uint64		first = lsn / archive->segment_size;
	uint64		segment;
	bool		found = false;

	if (!archive_fetch_segment_of_timeline(archive, timeline, first) &&
		!archive_fetch_segment_of_timeline(archive, timeline, ++first))
		return false;

	/* Each segment is read together with the previous one, in which a record may begin. */
	for (segment = first; !interrupted(); segment++)
	{
		found = archive_segments_have_commit(archive, segment > first ? segment - 1 : first,
											 segment, lsn);
		if (segment > first)
			(void) unlink(archive_segment_path(archive, segment - 1));
		if (found || !archive_fetch_segment_of_timeline(archive, timeline, segment + 1))
			break;
	}
	(void) unlink(archive_segment_path(archive, segment));
	return found;
}

/*
 * List in archive->found the timelines with commits that recovery bypasses on its way to the latest
 * timeline: those of its history that go on after the fork, and those that it skips.  A former
 * leader that was cut off can leave such commits too, so only the operator can judge them.
 */
void
archive_find_bypassed_commits(Archive *archive)
{
	ArchiveScanResult *found = archive->found;

	for (int i = archive->history_count - 1; i > 0 && archive_follows_latest_timeline(archive); i--)
	{
		uint32		parent = archive->history[i - 1].timeline;
		uint64		fork = archive->history[i].begin_lsn;

		if (fork < archive->backup->start_lsn ||
			(archive->target_reached && fork > archive->stop_lsn))
			continue;
		for (uint32 timeline = archive->history[i].timeline - 1;
			 timeline >= Max(parent, 1) && found->branch_count < BRANCHES_MAX &&
			 !archive->failed && !interrupted(); timeline--)
		{
			uint64		from = timeline == parent ? fork : fetch_timeline_begin(archive, timeline);

			if (from >= archive->backup->start_lsn && timeline != found->bypassed_timeline &&
				has_commit_from(archive, timeline, from))
				found->branches[found->branch_count++] = (HistoryEntry) {timeline, from};
		}
	}
}

/*
 * The WAL of the latest timeline ends before or in "segment".  If the archive has WAL of a later
 * timeline, record the missing history file as a gap in archive->found, and return true.
 */
bool
archive_find_unreachable_timeline(Archive *archive, uint64 segment)
{
	ArchiveScanResult *found = archive->found;
	uint32		latest = archive->history[archive->history_count - 1].timeline;

	for (uint32 timeline = latest + 1; timeline <= latest + LATER_TIMELINES_PROBED &&
		 archive_follows_latest_timeline(archive) && !archive->failed && !interrupted(); timeline++)
	{
		uint64		begin = fetch_timeline_begin(archive, timeline);
		uint64		near = begin != 0 ? begin / archive->segment_size : segment;

		/* The previous leader may have archived one segment more, or one less. */
		for (uint64 probe = near - 1; probe <= near + 1; probe++)
		{
			if (!archive_fetch_segment_of_timeline(archive, timeline, probe))
				continue;
			found->unreachable_timeline = timeline;
			found->missing_count = 1;
			snprintf(found->missing_segment, sizeof(found->missing_segment), "%08X.history", latest + 1);
			return true;
		}
	}
	return false;
}
