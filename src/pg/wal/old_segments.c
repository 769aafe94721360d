/*
 * old_segments.c
 *	  Removes WAL from before a checkpoint, where PostgreSQL would do so later or not at all.
 *
 * PostgreSQL removes WAL at a checkpoint.  A standby makes none before it has received the next one
 * of its leader, and a full disk lets it receive nothing.  Plain system calls, no ERROR: the
 * postmaster calls it, too.
 */
#include "postgres.h"

#include <dirent.h>
#include <unistd.h>

#include "access/xlog.h"
#include "access/xlogarchive.h"
#include "access/xlog_internal.h"

#include "old_segments.h"

int
pgq_wal_remove_segments_before(XLogSegNo keep_segno, PgqSegmentIsNeeded is_needed)
{
	DIR		   *directory = opendir(XLOGDIR);
	struct dirent *entry;
	int			removed = 0;

	while (directory != NULL && (entry = readdir(directory)) != NULL)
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
	if (directory != NULL)
		closedir(directory);
	return removed;
}

XLogSegNo
pgq_wal_find_oldest_segment(void)
{
	DIR		   *directory = opendir(XLOGDIR);
	struct dirent *entry;
	XLogSegNo	first = PG_UINT64_MAX;

	while (directory != NULL && (entry = readdir(directory)) != NULL)
	{
		TimeLineID	tli;
		XLogSegNo	segment;

		if (!IsXLogFileName(entry->d_name))
			continue;
		XLogFromFileName(entry->d_name, &tli, &segment, wal_segment_size);
		first = Min(first, segment);
	}
	if (directory != NULL)
		closedir(directory);
	return first;
}
