/*
 * archive_files.c
 *	  Gets files out of a WAL archive as recovery does.
 *
 * The same files are asked for, with the same command, into the same place.
 *
 * Not here: what is in them (archive_end.c).
 */
#include "archive_files.h"

#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "access/xlog_internal.h"
#include "fe_utils/string_utils.h"

/* restore_command, with what stands for its parts, in the data directory as the server runs it. */
static char *
expand_restore_command(const Archive *archive, const char *name)
{
	PQExpBuffer text = createPQExpBuffer();

	appendPQExpBufferStr(text, "cd ");
	appendShellString(text, archive->directory);
	appendPQExpBufferStr(text, " && { ");
	for (const char *c = archive->command; *c != '\0'; c++)
	{
		if (*c != '%' || strchr("fpr%", c[1]) == NULL || c[1] == '\0')
			appendPQExpBufferChar(text, *c);
		else if (*++c == '%')
			appendPQExpBufferChar(text, '%');
		else
			appendPQExpBufferStr(text, *c == 'f' ? name : *c == 'p' ? RESTORED_FILE :
								 archive->first_segment_name);
	}
	appendPQExpBufferStr(text, "\n} >/dev/null 2>&1");
	return text->data;
}

char *
archive_work_path(const Archive *archive, const char *name)
{
	return psprintf("%s/" WORK_DIRECTORY "/%s", archive->directory, name);
}

/* False also when the archive does not answer: to PostgreSQL that is one that has no such file. */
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
	return status == 0 && rename(restored, destination) == 0;
}

bool
archive_fetch_file(Archive *archive, const char *name, const char *work_name)
{
	char	   *destination = archive_work_path(archive, work_name);

	if (run_restore_command(archive, name, destination))
	{
		strlcpy(archive->last_fetched, name, sizeof(archive->last_fetched));
		return true;
	}
	return !archive->failed && link(psprintf("%s/pg_wal/%s", archive->directory, name), destination) == 0;
}

/* The timeline that recovery would go to; 0 when the archive does not know it. */
static uint32
resolve_target_timeline(Archive *archive)
{
	const char *wanted = archive->target->timeline;
	uint32		timeline = archive->backup->current_timeline;

	if (strcmp(wanted, "current") == 0)
		return timeline;
	if (wanted[0] != '\0' && strcmp(wanted, "latest") != 0)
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
 * The timeline of that part began with a restore to a target: what came behind that target is on
 * the one before, which was the newest then.  Where a leader followed another one PostgreSQL writes
 * "no recovery target specified".
 */
static void
record_earlier_restore(Archive *archive, int index, uint64 switch_lsn, const char *reason)
{
	const char *wanted = archive->target->timeline;
	ArchiveScanResult	   *found = archive->found;

	reason += strspn(reason, " \t");
	if ((wanted[0] != '\0' && strcmp(wanted, "latest") != 0) || switch_lsn < archive->backup->start_lsn ||
		(strncmp(reason, "before ", 7) != 0 && strncmp(reason, "after ", 6) != 0 &&
		 strncmp(reason, "at restore point ", 17) != 0))
		return;
	archive->restore_history_index = index;
	strlcpy(found->bypass_reason, reason, sizeof(found->bypass_reason));
}

bool
archive_read_timeline_history(Archive *archive)
{
	const BackupInfo *backup = archive->backup;
	HistoryEntry	   *parts = archive->history;
	uint32		timeline = resolve_target_timeline(archive);
	int			begin = 0;
	char	   *text = NULL;
	char	   *line;

	if (timeline == 0)
		return refuse("timeline %s is not in the archive", NULL, archive->target->timeline);
	if (!archive->failed && archive_fetch_file(archive, psprintf("%08X.history", timeline), "history"))
		text = file_read(psprintf("%s/" WORK_DIRECTORY "/history", archive->directory));
	parts[0] = (HistoryEntry) {timeline, 0};
	archive->history_count = 1;
	while (text != NULL && (line = strsep(&text, "\n")) != NULL &&
		   archive->history_count < TIMELINES_MAX)
	{
		uint32		before;
		uint32		high;
		uint32		low;
		int			length = 0;

		if (sscanf(line, "%u %X/%X%n", &before, &high, &low, &length) != 3)
			continue;
		record_earlier_restore(archive, archive->history_count, (uint64) high << 32 | low, line + length);
		parts[archive->history_count - 1].timeline = before;
		parts[archive->history_count++] = (HistoryEntry) {timeline, (uint64) high << 32 | low};
	}
	if (archive->restore_history_index > 0)
		archive->found->bypassed_timeline = parts[archive->restore_history_index].timeline - 1;
	while (begin + 1 < archive->history_count && parts[begin + 1].begin_lsn <= backup->start_lsn)
		begin++;
	if (archive->failed || parts[begin].timeline == backup->timeline)
		return !archive->failed;
	return refuse("timeline %u does not come from the backup, which is of timeline %u",
				  "Restore another backup, or go to another timeline with --timeline.", timeline,
				  backup->timeline);
}

char *
archive_segment_name(const Archive *archive, uint32 timeline, uint64 segment)
{
	uint64		per_id = UINT64CONST(0x100000000) / archive->segment_size;

	return psprintf("%08X%08X%08X", timeline, (uint32) (segment / per_id),
					(uint32) (segment % per_id));
}

uint64
archive_segment_number(const Archive *archive, const char *name)
{
	uint32		high;
	uint32		low;

	if (sscanf(name, "%*8X%8X%8X", &high, &low) != 2)
		return 0;
	return UINT64CONST(0x100000000) / archive->segment_size * high + low;
}

/*
 * PostgreSQL keeps old segments under the names of later ones, and a power cut may leave a file
 * that is short, or full of zeros.  To recovery the WAL ends there.
 */
static bool
is_valid_segment(Archive *archive, uint64 segment)
{
	const char *path = archive_work_path(archive, archive_segment_name(archive, 1, segment));
	XLogPageHeaderData page = {0};
	struct stat status;
	FILE	   *file = fopen(path, "r");
	bool		begins = file != NULL && fread(&page, sizeof(page), 1, file) == 1 &&
		page.xlp_magic != 0 && page.xlp_pageaddr == segment * archive->segment_size;

	archive->segment_wrong_size = file != NULL && fstat(fileno(file), &status) == 0 &&
		(uint64) status.st_size != archive->segment_size;
	if (file != NULL)
		(void) fclose(file);
	return begins && !archive->segment_wrong_size;
}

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
 * An archive that does not answer has no file, either.  So one that it has brought has to come
 * again, before and after the segment that does not.
 */
bool
archive_check_reachable(Archive *archive)
{
	char	   *noted = file_read(psprintf("%s/" LAST_SEGMENT_FILE, archive->directory));
	ArchiveScanResult	   *found = archive->found;

	if (archive->last_fetched[0] == '\0' && noted != NULL)
		strlcpy(archive->last_fetched, pnstrdup(noted, strcspn(noted, "\n")), sizeof(archive->last_fetched));
	found->nothing_fetched = archive->last_fetched[0] == '\0';
	found->unreachable = !found->nothing_fetched &&
		!run_restore_command(archive, archive->last_fetched, archive_work_path(archive, "again"));
	return !found->nothing_fetched && !found->unreachable;
}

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
