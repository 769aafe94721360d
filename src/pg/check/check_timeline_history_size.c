/*
 * check_timeline_history_size.c
 *	  Check of quorum.check() for the total size of the timeline history files.
 *
 * Each history file has a line for every earlier timeline, and is truncated once the WAL of its
 * timeline is gone (see walarchive/history_file_rewrite_and_trim.c).  The files therefore grow
 * large only if the leader changes constantly or WAL is retained for very long.
 */
#include "postgres.h"

#include <sys/stat.h>

#include "storage/fd.h"

#include "check.h"

#define WARN_TOTAL_MB		256	/* about 600 timelines with WAL, after 10,000 changes of leader */

/*
 * Warn if the timeline history files in pg_wal take WARN_TOTAL_MB or more.
 */
void
pgq_check_history_file_size(PgqReportFinding report)
{
	DIR		   *directory = AllocateDir("pg_wal");
	struct dirent *entry;
	uint64		bytes = 0;
	int			count = 0;

	while ((entry = ReadDirExtended(directory, "pg_wal", LOG)) != NULL)
	{
		size_t		length = strlen(entry->d_name);
		char		path[MAXPGPATH];
		struct stat file;

		if (length != 16 || strcmp(entry->d_name + 8, ".history") != 0)
			continue;
		snprintf(path, sizeof(path), "pg_wal/%s", entry->d_name);
		if (stat(path, &file) != 0)
			continue;
		bytes += file.st_size;
		count++;
	}
	FreeDir(directory);
	if (bytes / (1024 * 1024) >= WARN_TOTAL_MB)
		report("warning",
			   "Each leader change adds a timeline history file that lists all earlier changes. "
			   "The file is shortened when the WAL from before that change has been removed.",
			   "Check quorum.history for the cause of the frequent leader changes, and "
			   "pg_replication_slots for slots that retain old WAL.",
			   "%d history files in pg_wal take " UINT64_FORMAT " MB", count, bytes / (1024 * 1024));
}
