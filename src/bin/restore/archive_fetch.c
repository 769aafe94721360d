/*
 * archive_fetch.c
 *	  Fetch WAL segments and timeline history files from an archive, as recovery does.
 *
 * We run restore_command for the same files as the server would, from the same working directory
 * and with the same %p, so any command that works for recovery works here.  Fetched files are then
 * moved to WORK_DIRECTORY, where archive_scan.c reads them.
 */
#include "archive_fetch.h"

#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "access/xlog_internal.h"
#include "common/archive.h"
#include "fe_utils/string_utils.h"
#include "shared/directory_scan.h"
#include "shared/timeline_history_line.h"

/*
 * Return a shell command that runs restore_command for the file "name" in the data directory, with
 * %f, %p and %r substituted and its output discarded.  From PostgreSQL 16 on, exits if the command
 * has any other placeholder, which the server would reject too.
 */
static char *
expand_restore_command(const Archive *archive, const char *name)
{
	PQExpBuffer text = createPQExpBuffer();

	appendPQExpBufferStr(text, "cd ");
	appendShellString(text, archive->directory);
	appendPQExpBuffer(text, " && { %s\n} >/dev/null 2>&1",
					  BuildRestoreCommand(archive->command, RESTORED_FILE, name,
										  archive->first_segment_name));
	return text->data;
}

/*
 * Return the path of a file in WORK_DIRECTORY.
 */
char *
archive_work_path(const Archive *archive, const char *name)
{
	return psprintf("%s/" WORK_DIRECTORY "/%s", archive->directory, name);
}

/*
 * Fetch the file "name" from the archive to "destination", and return true on success.  Like
 * PostgreSQL, we cannot distinguish an unreachable archive from a missing file.
 *
 * If the command is killed or exits with a status above 125, logs an error and sets
 * archive->failed.
 */
static bool
run_restore_command(Archive *archive, const char *name, const char *destination)
{
	char	   *restored = psprintf("%s/" RESTORED_FILE, archive->directory);
	int			status;

	(void) unlink(restored);
	(void) unlink(destination);
	status = system(expand_restore_command(archive, name));
	if (WIFSIGNALED(status) || WEXITSTATUS(status) > 125)
	{
		pg_log_error("restore_command cannot be run: %s", archive->command);
		archive->failed = true;
		return false;
	}
	if (status != 0 || !file_exists(restored))
		return false;
	if (rename(restored, destination) != 0)
		pgq_file_fail("rename", restored);
	return true;
}

/*
 * Fetch a file into WORK_DIRECTORY as work_name.  If the archive lacks it, look in pg_wal, where a
 * backup tool may have put it.  Returns false if it is in neither place.
 */
bool
archive_fetch_file(Archive *archive, const char *name, const char *work_name)
{
	char	   *destination = archive_work_path(archive, work_name);

	(void) unlink(destination);
	if (archive->replayed_segment != NULL && strcmp(name, archive->replayed_segment) == 0 &&
		link(psprintf("%s/" REPLAYED_SEGMENT_FILE, archive->directory), destination) == 0)
		return true;
	if (run_restore_command(archive, name, destination))
	{
		strlcpy(archive->last_fetched, name, sizeof(archive->last_fetched));
		return true;
	}
	return !archive->failed && link(psprintf("%s/pg_wal/%s", archive->directory, name), destination) == 0;
}

/* Return true if pg_wal has the file and restore_command does not return it. */
bool
archive_file_only_in_pg_wal(Archive *archive, const char *name)
{
	return file_exists(psprintf("%s/pg_wal/%s", archive->directory, name)) &&
		!run_restore_command(archive, name, archive_work_path(archive, "again"));
}

/* Return true unless the user has chosen a timeline. */
bool
archive_follows_latest_timeline(const Archive *archive)
{
	return archive->target->timeline[0] == '\0' || strcmp(archive->target->timeline, "latest") == 0;
}

/*
 * Return the timeline that recovery_target_timeline selects, or 0 if it is a number for which the
 * archive has no history file.
 */
static uint32
resolve_target_timeline(Archive *archive)
{
	const char *wanted = archive->target->timeline;
	uint32		timeline = archive->backup->current_timeline;

	if (strcmp(wanted, "current") == 0)
		return timeline;
	if (!archive_follows_latest_timeline(archive))
	{
		timeline = (uint32) strtoul(wanted, NULL, 0);
		return timeline == 1 || archive_fetch_file(archive, psprintf("%08X.history", timeline), "history") ?
			timeline : 0;
	}
	while (!archive->failed &&
		   archive_fetch_file(archive, psprintf("%08X.history", timeline + 1), "history"))
		timeline++;
	return timeline;
}

/*
 * Remember this timeline history entry if an earlier point-in-time restore created it after our
 * backup was taken.  Recovery to the latest timeline follows that restore's branch.  It therefore
 * omits the commits that the old timeline has after the branch point, which the user should be
 * told.
 *
 * "reason" is the last column of the history file.  After an ordinary change of leader it is "no
 * recovery target specified".
 */
static void
record_earlier_restore(Archive *archive, int index, uint64 switch_lsn, const char *reason)
{
	ArchiveScanResult *found = archive->found;

	if (!archive_follows_latest_timeline(archive) || switch_lsn < archive->backup->start_lsn ||
		(strncmp(reason, "before ", 7) != 0 && strncmp(reason, "after ", 6) != 0 &&
		 strncmp(reason, "at restore point ", 17) != 0))
		return;
	archive->restore_history_index = index;
	strlcpy(found->bypass_reason, reason, sizeof(found->bypass_reason));
}

/*
 * Fill archive->history from the history file of the target timeline.  Logs an error and returns
 * false if that timeline is not in the archive or does not descend from the backup.
 */
bool
archive_read_timeline_history(Archive *archive)
{
	const BackupInfo *backup = archive->backup;
	HistoryEntry *parts = archive->history;
	uint32		timeline = resolve_target_timeline(archive);
	int			begin = 0;
	char	   *text = NULL;
	char	   *line;

	if (timeline == 0)
		return refuse("timeline %s is not in the archive",
					  "Check that restore_command can fetch the history file of that timeline, or choose "
					  "another timeline with --timeline.", archive->target->timeline);
	if (!archive->failed && archive_fetch_file(archive, psprintf("%08X.history", timeline), "history"))
		text = file_read_text_if_exists(archive_work_path(archive, "history"));
	parts[0] = (HistoryEntry) {timeline, 0};
	archive->history_count = 1;
	while (text != NULL && (line = strsep(&text, "\n")) != NULL &&
		   archive->history_count < TIMELINES_MAX)
	{
		PgqHistoryLine entry;

		if (!pgq_history_line_parse(line, &entry))
			continue;
		record_earlier_restore(archive, archive->history_count, entry.switch_lsn, entry.reason);
		parts[archive->history_count - 1].timeline = entry.parent;
		parts[archive->history_count++] = (HistoryEntry) {timeline, entry.switch_lsn};
	}
	if (archive->restore_history_index > 0)
		archive->found->bypassed_timeline = parts[archive->restore_history_index].timeline - 1;
	while (begin + 1 < archive->history_count && parts[begin + 1].begin_lsn <= backup->start_lsn)
		begin++;
	if (archive->failed || parts[begin].timeline == backup->timeline)
		return !archive->failed;
	return refuse("timeline %u does not descend from the backup, which is on timeline %u",
				  "Recovery cannot reach that timeline from this backup. Restore another backup, or choose "
				  "another timeline with --timeline.", timeline,
				  backup->timeline);
}

/*
 * Return the WAL file name for a timeline and segment number, as an allocated string.
 */
char *
archive_segment_name(const Archive *archive, uint32 timeline, uint64 segment)
{
	uint64		per_id = UINT64CONST(0x100000000) / archive->segment_size;

	return psprintf("%08X%08X%08X", timeline, (uint32) (segment / per_id),
					(uint32) (segment % per_id));
}

/* Return the path at which archive_fetch_segment() stores a segment. */
char *
archive_segment_path(const Archive *archive, uint64 segment)
{
	return archive_work_path(archive, archive_segment_name(archive, 1, segment));
}

/*
 * Return the segment number in a WAL file name, or 0 if it cannot be parsed.
 */
uint64
archive_segment_number(const Archive *archive, const char *name)
{
	uint32		high;
	uint32		low;

	if (sscanf(name, "%*8X%8X%8X", &high, &low) != 2)
		return 0;
	return UINT64CONST(0x100000000) / archive->segment_size * high + low;
}

/* Close the result of fopen().  Exits after a failure, which would look like the end of the WAL. */
static void
close_fetched_segment(FILE *file, const char *path)
{
	if (file != NULL ? ferror(file) || fclose(file) != 0 : errno != ENOENT)
		pgq_file_fail("read", path);
}

/*
 * Return true if a fetched segment has the right size and its first page header has the expected
 * address.  It could be a recycled segment with old contents, or be truncated or zeroed by a power
 * failure.  Recovery cannot get past such a file.
 */
static bool
is_valid_segment(Archive *archive, uint64 segment)
{
	const char *path = archive_segment_path(archive, segment);
	XLogPageHeaderData page = {0};
	struct stat status;
	FILE	   *file = fopen(path, "r");
	bool		begins = file != NULL && fread(&page, sizeof(page), 1, file) == 1 &&
		page.xlp_magic != 0 && page.xlp_pageaddr == segment * archive->segment_size;

	archive->segment_wrong_size = file != NULL && fstat(fileno(file), &status) == 0 &&
		(uint64) status.st_size != archive->segment_size;
	close_fetched_segment(file, path);
	return begins && !archive->segment_wrong_size;
}

/*
 * Return true if a fetched segment has a record header whose predecessor starts after "lsn".
 *
 * If "lsn" is the last readable record, this distinguishes damage from the end of a partial
 * segment: a record after the unreadable one proves that the unreadable one was once complete.  The
 * old pages of a recycled segment are skipped, because their data could resemble such a header.
 */
bool
archive_segment_has_later_record(const Archive *archive, uint64 segment, uint64 lsn)
{
	const char *path = archive_segment_path(archive, segment);
	FILE	   *file = fopen(path, "r");
	uint64		page_lsn = segment * archive->segment_size;
	char		page[XLOG_BLCKSZ];
	bool		found = false;

	for (; file != NULL && !found && fread(page, sizeof(page), 1, file) == 1;
		 page_lsn += XLOG_BLCKSZ)
	{
		XLogPageHeaderData header;

		memcpy(&header, page, sizeof(header));
		if (header.xlp_magic == XLOG_PAGE_MAGIC && header.xlp_pageaddr < page_lsn)
			continue;
		for (size_t at = SizeOfXLogShortPHD; at + SizeOfXLogRecord <= XLOG_BLCKSZ && !found;
			 at += MAXIMUM_ALIGNOF)
		{
			XLogRecord	record;

			memcpy(&record, page + at, SizeOfXLogRecord);
			found = record.xl_prev > lsn && record.xl_prev <= page_lsn + at - SizeOfXLogRecord &&
				record.xl_prev % MAXIMUM_ALIGNOF == 0 && record.xl_tot_len >= SizeOfXLogRecord &&
				memcmp(page + at + offsetof(XLogRecord, xl_rmid) + 1, "\0", 2) == 0;	/* padding */
		}
	}
	close_fetched_segment(file, path);
	return found;
}

/*
 * Fetch a segment from the newest timeline that has it, as recovery does.  Returns false if it is
 * absent, or if it is invalid, which also sets archive->segment_invalid.
 *
 * The file is stored under a timeline 1 name, because pg_waldump reads only one timeline in a run.
 */
bool
archive_fetch_segment(Archive *archive, uint64 segment)
{
	archive->segment_invalid = archive->segment_wrong_size = false;
	for (int i = archive->history_count - 1; i >= archive->history_index && !archive->failed; i--)
	{
		const HistoryEntry *entry = &archive->history[i];

		if (entry->begin_lsn / archive->segment_size > segment ||
			!archive_fetch_file(archive, archive_segment_name(archive, entry->timeline, segment),
				   archive_segment_name(archive, 1, segment)))
			continue;
		archive->history_index = i;
		archive->segment_invalid = !is_valid_segment(archive, segment);
		return !archive->segment_invalid;
	}
	return false;
}

/*
 * Return true if pg_wal has a valid copy of the segment and the archive has none.
 */
bool
archive_segment_only_in_pg_wal(Archive *archive, uint64 segment)
{
	archive->last_fetched[0] = '\0';
	return archive_fetch_segment(archive, segment) && archive->last_fetched[0] == '\0';
}

/*
 * Fetch a segment of the given timeline, which need not be one that recovery follows.  Returns
 * false if it is absent or invalid.  The file is stored as by archive_fetch_segment().
 */
bool
archive_fetch_segment_of_timeline(Archive *archive, uint32 timeline, uint64 segment)
{
	bool		valid = !archive->failed &&
		archive_fetch_file(archive, archive_segment_name(archive, timeline, segment),
						   archive_segment_name(archive, 1, segment)) &&
		is_valid_segment(archive, segment);

	archive->segment_wrong_size = false;
	return valid;
}

/*
 * Check that the archive is reachable, by fetching a file again that restore_command has fetched
 * before.  If that fails, or there is no such file, record it in archive->found and return false.
 *
 * To restore_command, an unreachable archive looks the same as a missing file.
 */
bool
archive_check_reachable(Archive *archive)
{
	char	   *noted =
		file_read_text_if_exists(psprintf("%s/" LAST_SEGMENT_FILE, archive->directory));
	ArchiveScanResult *found = archive->found;

	if (archive->last_fetched[0] == '\0' && noted != NULL)
		strlcpy(archive->last_fetched, pnstrdup(noted, strcspn(noted, "\n")),
				sizeof(archive->last_fetched));
	found->nothing_fetched = archive->last_fetched[0] == '\0';
	found->unreachable = !found->nothing_fetched &&
		!run_restore_command(archive, archive->last_fetched, archive_work_path(archive, "again"));
	return !found->nothing_fetched && !found->unreachable;
}

/*
 * Try again to fetch a segment that was absent, and return true if it is there now.  We check that
 * the archive is reachable both before and after, so that an outage is not mistaken for the end of
 * the WAL.
 */
bool
archive_retry_segment(Archive *archive, uint64 segment)
{
	if (!archive_check_reachable(archive))
		return false;
	if (archive_fetch_segment(archive, segment))
		return true;
	(void) archive_check_reachable(archive);
	return false;
}
