/*
 * old_segments.c
 *	  Find and remove old WAL segments without a checkpoint.
 *
 * PostgreSQL removes WAL only at a checkpoint or restartpoint.  A standby performs no restartpoint
 * until it has received the leader's next checkpoint, which it cannot do with a full disk.
 *
 * The postmaster also calls these functions, so they use plain system calls and never raise an
 * error.
 */
#include "postgres.h"

#include <dirent.h>
#include <unistd.h>

#include "access/xlog.h"
#include "access/xlogarchive.h"
#include "access/xlog_internal.h"

#include "old_segments.h"
#include "shared/directory_scan.h"

/*
 * Remove the segments before keep_segno from pg_wal, together with their archive status files,
 * except those for which is_needed() returns true.  Returns the number of segments removed.
 */
int
pgq_wal_remove_segments_before(XLogSegNo keep_segno, PgqSegmentIsNeeded is_needed)
{
	int			removed = 0;

	foreach_readable_dir_entry(entry, XLOGDIR)
	{
		char		path[MAXPGPATH];
		TimeLineID	tli;
		XLogSegNo	segment;

		if (!IsXLogFileName(entry->d_name))
			continue;
		XLogFromFileName(entry->d_name, &tli, &segment, wal_segment_size);
		snprintf(path, sizeof(path), XLOGDIR "/%s", entry->d_name);
		if (segment >= keep_segno || is_needed(entry->d_name) || unlink(path) != 0)
			continue;
		XLogArchiveCleanup(entry->d_name);
		removed++;
	}
	return removed;
}

/*
 * Return the lowest segment number in pg_wal, on any timeline, or PG_UINT64_MAX if there is no
 * segment or the directory cannot be read.
 */
XLogSegNo
pgq_wal_find_oldest_segment(void)
{
	DIR		   *directory = opendir(XLOGDIR);
	struct dirent *entry;
	XLogSegNo	first = PG_UINT64_MAX;

	if (directory == NULL)
		return PG_UINT64_MAX;
	while (errno = 0, (entry = readdir(directory)) != NULL)
	{
		TimeLineID	tli;
		XLogSegNo	segment;

		if (!IsXLogFileName(entry->d_name))
			continue;
		XLogFromFileName(entry->d_name, &tli, &segment, wal_segment_size);
		first = Min(first, segment);
	}
	if (errno != 0)
		first = PG_UINT64_MAX;
	closedir(directory);
	return first;
}

/*
 * Return the number of the oldest WAL segment that is in pg_wal and that no checkpoint has started
 * to remove.
 */
XLogSegNo
pgq_oldest_available_segment(void)
{
	XLogSegNo	oldest = pgq_wal_find_oldest_segment();

	return Max(oldest == PG_UINT64_MAX ? 0 : oldest, XLogGetLastRemovedSegno() + 1);
}
