/*
 * archive_end.c
 *	  Reads an archive as recovery would, to tell where a restore would end.
 *
 * Each file is gone when it has been read.  What is in them pg_waldump says.
 *
 * Not here: how files are got (archive_files.c), where recovery begins (backup_label.c), where it
 * is to end (recovery_target.c), the restore itself (cmd_restore.c).
 */
#include "archive_files.h"

#include <limits.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "access/xlog_internal.h"
#include "fe_utils/string_utils.h"

#include "bin/host/local.h"

#define TIME_LENGTH		26		/* 2026-12-31 23:59:00.000000 */
#define BATCH_SEGMENTS			8		/* segments that are read at once */
#define GAP_PROBE_ALL			16		/* segments behind a missing one that are all looked for … */
#define GAP_PROBE_MAX		4096	/* … and some of those up to this one */
#define MIN_FREE_SEGMENTS	8		/* that a disk has to have left */
#define NO_SEGMENT		PG_UINT64_MAX
#define WALDUMP_ERROR_FILE		"errors"	/* in the work directory */

/* ---- what is in them ----------------------------------------------------------------------- */

/* What is behind a word; NULL when the text does not begin with it. */
static char *
skip_prefix(char *text, const char *prefix)
{
	return strncmp(text, prefix, strlen(prefix)) == 0 ? text + strlen(prefix) : NULL;
}

/* A line of pg_waldump; false when it is none of a record.  What it points to is in the line. */
static bool
parse_waldump_line(char *line, WalRecordInfo *record, char **description)
{
	char	   *number = strstr(line, ", tx: ");
	char	   *lsn = strstr(line, ", lsn: ");
	char	   *time;
	uint32		at[2];

	*description = strstr(line, ", desc: ");
	*record = (WalRecordInfo) {0};
	if (number == NULL || lsn == NULL || *description == NULL ||
		sscanf(lsn, ", lsn: %X/%X", &at[0], &at[1]) != 2)
		return false;
	*description += strlen(", desc: ");
	record->lsn = (uint64) at[0] << 32 | at[1];
	record->xid = (uint32) strtoul(number + strlen(", tx: "), NULL, 10);
	record->restore_point = skip_prefix(*description, "RESTORE_POINT ");
	record->is_commit = strncmp(*description, "COMMIT", 6) == 0;
	if ((time = skip_prefix(*description, "COMMIT ")) == NULL && (time = skip_prefix(*description, "ABORT ")) == NULL &&
		((time = skip_prefix(*description, "COMMIT_PREPARED ")) != NULL ||
		 (time = skip_prefix(*description, "ABORT_PREPARED ")) != NULL))
	{
		/* of the transaction that was prepared */
		record->xid = (uint32) strtoul(time, &time, 10);
		time += strspn(time, ": ");
	}
	if (time != NULL && strlen(time) > TIME_LENGTH)
	{
		time[TIME_LENGTH] = '\0';
		record->time = time;
	}
	return true;
}

/* CREATE 16385 "/srv/fast": recovery makes it again. */
static void
record_new_tablespace(ArchiveScanResult *found, const char *description)
{
	const char *path = strchr(description, '"');

	if (strncmp(description, "CREATE ", 7) != 0 || path == NULL || path[1] != '/' ||
		found->new_tablespace_count == NEW_TABLESPACES_MAX)
		return;
	found->new_tablespaces[found->new_tablespace_count++] = (NewTablespace)
	{
		.oid = (uint32) strtoul(description + 7, NULL, 10),
			.path = pnstrdup(path + 1, strlen(path) - 2)
	};
}

/* Of WAL that was read up to there. */
static bool
is_consistent_at(const Archive *archive, uint64 lsn)
{
	return archive->backup_end_seen && lsn >= archive->backup->min_recovery_lsn;
}

/* The clock of an earlier leader was ahead: commits of a later one come behind the target. */
static void
record_skewed_commit(const Archive *archive, const WalRecordInfo *record)
{
	const RecoveryTarget *target = archive->target;
	ArchiveScanResult	   *found = archive->found;

	if (target->kind != TARGET_TIME || !record->is_commit || record->time == NULL ||
		strcmp(record->time, found->skewed_commit_lsn[0] != '\0' ? target->time : target->time_less_margin) >= 0)
		return;
	snprintf(found->skewed_commit_lsn, sizeof(found->skewed_commit_lsn), "%X/%X", LSN_FORMAT_ARGS(record->lsn));
	snprintf(found->first_stop_lsn, sizeof(found->first_stop_lsn), "%X/%X", LSN_FORMAT_ARGS(archive->stop_lsn));
}

static void
process_waldump_line(Archive *archive, char *line)
{
	const RecoveryTarget *target = archive->target;
	WalRecordInfo		record;
	char	   *description;
	uint32		start[2];
	bool		before;

	if (!parse_waldump_line(line, &record, &description) || record.lsn <= archive->last_record_lsn)
		return;
	archive->last_record_lsn = record.lsn;
	if (archive->consistency_known)
	{
		record_skewed_commit(archive, &record);
		return;
	}
	if (!archive->target_reached)
		archive->stop_lsn = record.lsn;
	before = target->kind == TARGET_IMMEDIATE ? is_consistent_at(archive, record.lsn) :
		target_stops_before(target, &record);
	if (archive->target_reached || before)
	{
		archive->target_reached = archive->consistency_known = true;
		archive->found->consistent = is_consistent_at(archive, record.lsn);
		return;
	}
	if (strncmp(line, "rmgr: Tablespace", 16) == 0)
		record_new_tablespace(archive->found, description);
	if (record.is_commit && record.time != NULL)
		snprintf(archive->found->last_commit_time, sizeof(archive->found->last_commit_time), "%s UTC", record.time);
	description = skip_prefix(description, "BACKUP_END ");
	archive->backup_end_seen |= description != NULL && sscanf(description, "%X/%X", &start[0], &start[1]) == 2 &&
		((uint64) start[0] << 32 | start[1]) == archive->backup->backup_start_lsn;
	archive->target_reached = target_stops_after(target, &record);
}

/* The segment of which pg_waldump complains, by its name or by a place in it. */
static uint64
segment_from_waldump_error(const Archive *archive)
{
	char	   *text = file_read(archive_work_path(archive, WALDUMP_ERROR_FILE));
	uint64		segment = NO_SEGMENT;
	uint32		high;
	uint32		low;

	/* a record may be longer than all that was read */
	if (text == NULL || strstr(text, "could not find a valid record") != NULL)
		return NO_SEGMENT;
	for (char *c = text; *c != '\0'; c += Max(strspn(c, "0123456789ABCDEF"), 1))
	{
		if (strspn(c, "0123456789ABCDEF") == XLOG_FNAME_LEN)
			return archive_segment_number(archive, c);
		if (sscanf(c, "%8X/%8X", &high, &low) == 2)
			segment = ((uint64) high << 32 | low) / archive->segment_size;
	}
	return segment;
}

/* Returns the segment in which the WAL ends before the last one does, or NO_SEGMENT. */
static uint64
run_waldump_on_batch(Archive *archive, uint64 first, uint64 last)
{
	PQExpBuffer command = createPQExpBuffer();
	char		line[4096];
	FILE	   *output;

	appendPQExpBufferStr(command, "LC_ALL=C TZ=UTC ");
	appendShellString(command, program("pg_waldump"));
	/* recovery ends at an LSN with any record */
	if (archive->target->kind != TARGET_LSN ||
		archive->target->lsn / archive->segment_size > last)
		appendPQExpBufferStr(command, " --rmgr=Transaction --rmgr=XLOG --rmgr=Tablespace");
	appendPQExpBufferStr(command, " -p ");
	appendShellString(command, psprintf("%s/" WORK_DIRECTORY, archive->directory));
	appendPQExpBuffer(command, " %s %s 2>", archive_segment_name(archive, 1, first),
					  archive_segment_name(archive, 1, last));
	appendShellString(command, archive_work_path(archive, WALDUMP_ERROR_FILE));
	output = popen(command->data, "r");
	while (output != NULL && fgets(line, sizeof(line), output) != NULL)
	{
		line[strcspn(line, "\n")] = '\0';
		process_waldump_line(archive, line);
	}
	destroyPQExpBuffer(command);
	return output != NULL && pclose(output) != 0 ? segment_from_waldump_error(archive) : NO_SEGMENT;
}

/*
 * Is there WAL behind it?  Then it is missing, or damaged; else the archive simply ends.  That a
 * later timeline begins behind it says so, too.
 */
static void
probe_for_wal_after_gap(Archive *archive, uint64 segment, bool damaged)
{
	ArchiveScanResult	   *found = archive->found;
	uint64		begins = archive->history[archive->history_count - 1].begin_lsn / archive->segment_size;
	int			index = archive->history_count - 1;
	int			last = archive->history_index;

	if (archive->segment_wrong_size)
		found->missing_count = 1;
	else if (begins > segment)
		found->missing_count = damaged ? 1 : (int) Min(begins - segment, INT_MAX);
	for (int i = 1; i <= GAP_PROBE_MAX && found->missing_count == 0 && !archive->failed &&
		 !interrupted(); i += i < GAP_PROBE_ALL ? 1 : i / 2)
	{
		if (archive_fetch_segment(archive, segment + i))
			found->missing_count = i;
	}
	archive->history_index = last;
	if (found->missing_count == 0)
	{
		(void) archive_check_reachable(archive);
		return;
	}
	if (damaged)
		last = 0;				/* later timelines may have been read */
	while (index > last && archive->history[index].begin_lsn / archive->segment_size > segment)
		index--;
	found->damaged = damaged;
	strlcpy(found->missing_segment, archive_segment_name(archive, archive->history[index].timeline, segment),
			sizeof(found->missing_segment));
}

/* Behind the target; true while there may be more commits from before it. */
static bool
scan_batch_for_skewed_commits(Archive *archive, uint64 first)
{
	char	   *before = pg_strdup(archive->found->skewed_commit_lsn);
	uint64		segment = first;
	bool		continues;

	while (segment - first < BATCH_SEGMENTS && !interrupted() && archive_fetch_segment(archive, segment))
		segment++;
	if (segment > first)
		(void) run_waldump_on_batch(archive, first, segment - 1);
	for (uint64 read = first; read < segment; read++)
		(void) unlink(archive_work_path(archive, archive_segment_name(archive, 1, read)));
	continues = segment - first == BATCH_SEGMENTS && strcmp(before, archive->found->skewed_commit_lsn) != 0;
	free(before);
	return continues;
}

/*
 * For a clock that was ahead: the first commits of the next leader show it, wherever that begins.
 * It is no matter whether there is so much.
 */
static void
scan_for_skewed_commits(Archive *archive, uint64 first)
{
	int			index = archive->history_index;
	uint64		next = index + 1 < archive->history_count ?
		archive->history[index + 1].begin_lsn / archive->segment_size : 0;

	while (scan_batch_for_skewed_commits(archive, first))
		first += BATCH_SEGMENTS;
	if (archive->found->skewed_commit_lsn[0] == '\0' && next >= first + BATCH_SEGMENTS)
	{
		while (scan_batch_for_skewed_commits(archive, next))
			next += BATCH_SEGMENTS;
	}
	archive->history_index = index;
}

static void
scan_segments(Archive *archive, uint64 first)
{
	uint64		segment = first;
	uint64		bad_segment = NO_SEGMENT;
	bool		fetched = true;

	while (fetched && bad_segment == NO_SEGMENT && !archive->target_reached && !interrupted())
	{
		fetched = archive_fetch_segment(archive, segment) || archive_retry_segment(archive, segment);
		if (fetched)
			segment++;
		if (segment > first && (!fetched || segment - first >= BATCH_SEGMENTS))
		{
			/* a record that crosses into the next batch begins in the last segment */
			bad_segment = run_waldump_on_batch(archive, first, segment - 1);
			for (; first + 1 < segment; first++)
				(void) unlink(archive_work_path(archive, archive_segment_name(archive, 1, first)));
		}
	}
	if (bad_segment != NO_SEGMENT)
		segment = bad_segment + 1;
	archive->found->end_lsn = segment * archive->segment_size;
	if (archive->target_reached && archive->target->kind == TARGET_TIME)
		scan_for_skewed_commits(archive, segment);
	if (archive->target_reached || archive->failed || archive->found->unreachable)
		return;
	if (bad_segment != NO_SEGMENT)
		probe_for_wal_after_gap(archive, bad_segment, true);
	else if (!fetched)
		probe_for_wal_after_gap(archive, segment, archive->segment_invalid);
}

/* -------------------------------------------------------------------------------------- */

/*
 * The timeline that has the record at which recovery ends.  Its last segment may be in the archive
 * as that of the next timeline only: who died in it has not archived it.
 */
static uint32
find_stop_timeline(Archive *archive)
{
	int			index = archive->history_index;

	while (archive->target_reached && index > 0 && archive->history[index].begin_lsn > archive->stop_lsn)
		index--;
	while (index < archive->history_index &&
		   !archive_fetch_file(archive, archive_segment_name(archive, archive->history[index].timeline,
										archive->stop_lsn / archive->segment_size), "end"))
		index++;
	return archive->history[index].timeline;
}

/* False with a message when the archive does not lead on from the backup. */
static bool
begin_archive_scan(Archive *archive)
{
	const BackupInfo *backup = archive->backup;
	uint64		first = backup->start_lsn / backup->segment_size;
	char	   *work = psprintf("%s/" WORK_DIRECTORY, archive->directory);

	memset(archive->found, 0, sizeof(*archive->found));
	archive->segment_size = backup->segment_size;
	archive->backup_end_seen = !backup->has_end_record;
	(void) mkdir(psprintf("%s/pg_wal", archive->directory), S_IRWXU);
	if (mkdir(work, S_IRWXU) != 0 && errno != EEXIST)
		pg_fatal("could not create directory \"%s\": %m", work);
	strlcpy(archive->first_segment_name, archive_segment_name(archive, backup->timeline, first),
			sizeof(archive->first_segment_name));
	return archive_read_timeline_history(archive);
}

static void
remove_scan_files(const Archive *archive)
{
	char	   *work = psprintf("%s/" WORK_DIRECTORY, archive->directory);
	const char *clean[] = {"/bin/rm", "-rf", work, NULL};

	(void) run_program(clean, NULL, NULL);
	(void) unlink(psprintf("%s/" RESTORED_FILE, archive->directory));
}

bool
archive_scan_to_target(const char *directory, const char *restore_command, const BackupInfo *backup,
			 const RecoveryTarget *target, ArchiveScanResult *found)
{
	static Archive archive;
	uint64		first = backup->start_lsn / backup->segment_size;
	bool		opened;

	archive = (Archive) {.directory = directory, .command = restore_command, .target = target,
	.found = found, .backup = backup};
	opened = begin_archive_scan(&archive);
	if (opened)
	{
		scan_segments(&archive, first);
		found->timeline = find_stop_timeline(&archive);
	}
	remove_scan_files(&archive);
	found->segments = (int) (found->end_lsn / archive.segment_size - first);
	if (!archive.consistency_known)
		found->consistent = is_consistent_at(&archive, found->end_lsn);
	found->target_reached = archive.target_reached || target->kind == TARGET_NONE ||
		(target->kind == TARGET_IMMEDIATE && found->consistent);
	return opened && !archive.failed && !interrupted();
}

/* ---- the end of it, which recovery has met -------------------------------------------------- */

/* Only the segments right before it are read: they have the newest commit. */
bool
archive_scan_end(const char *directory, const char *restore_command, const BackupInfo *backup,
				 const RecoveryTarget *target, const char *name, bool already_replayed, ArchiveScanResult *found)
{
	static Archive archive;
	uint64		first = backup->start_lsn / backup->segment_size;
	uint64		segment = first;
	bool		opened;

	archive = (Archive) {.directory = directory, .command = restore_command, .target = target,
	.found = found, .backup = backup};
	opened = begin_archive_scan(&archive);
	if (name != NULL)
		segment = Max(archive_segment_number(&archive, name), first);
	if (opened && segment > first)
		(void) archive_fetch_segment(&archive, segment - 1);	/* which timeline recovery is on */
	found->segment_available = opened && !already_replayed && archive_fetch_segment(&archive, segment);
	if (opened && !found->segment_available && !archive.failed)
	{
		archive.history_index = 0;
		scan_segments(&archive, segment - Min(segment - first, BATCH_SEGMENTS));
		found->timeline = archive.history[archive.history_index].timeline;
		found->consistent = is_consistent_at(&archive, found->end_lsn);
		found->target_reached = true;
		found->segment_available = !already_replayed && found->end_lsn > segment * archive.segment_size;	/* meanwhile */

		/* Recovery has got another file than the archive has now. */
		found->stopped_early = already_replayed && name != NULL && found->missing_count == 0 &&
			archive.last_record_lsn / archive.segment_size > segment;
		if (found->stopped_early)
		{
			found->missing_count = 1;
			strlcpy(found->missing_segment, name, sizeof(found->missing_segment));
		}
	}
	remove_scan_files(&archive);
	return opened && !archive.failed && !interrupted();
}

/* ---- all of it, for a server that reads ahead ----------------------------------------------- */

/* Under its own name, into pg_wal. */
static bool
move_into_pg_wal(Archive *archive, const char *name, const char *work_name)
{
	char	   *from = psprintf("%s/" WORK_DIRECTORY "/%s", archive->directory, work_name);
	char	   *to = psprintf("%s/pg_wal/%s", archive->directory, name);

	if (rename(from, to) == 0)
		return true;
	pg_log_error("could not rename file \"%s\" to \"%s\": %m", from, to);
	archive->failed = true;
	return false;
}

/* A restore_command that fails on a full disk says that the archive ends there. */
static bool
check_free_space(Archive *archive)
{
	struct statvfs disk;

	if (statvfs(psprintf("%s/pg_wal", archive->directory), &disk) != 0 ||
		(uint64) disk.f_bavail * disk.f_frsize >= MIN_FREE_SEGMENTS * archive->segment_size)
		return true;
	pg_log_error("the disk of \"%s\" is too small for the WAL since the backup", archive->directory);
	pg_log_error_hint("Restore a later backup, or one to a larger disk.");
	archive->failed = true;
	return false;
}

static void
copy_segments_to_pg_wal(Archive *archive, uint64 segment)
{
	while (!interrupted() && check_free_space(archive) &&
		   (archive_fetch_segment(archive, segment) || archive_retry_segment(archive, segment)) &&
		   move_into_pg_wal(archive, archive_segment_name(archive, archive->history[archive->history_index].timeline,
											  segment),
				archive_segment_name(archive, 1, segment)))
	{
		archive->found->segments++;
		archive->found->end_lsn = ++segment * archive->segment_size;
	}
	if (!archive->failed && !interrupted())
		probe_for_wal_after_gap(archive, segment, archive->segment_invalid);
}

bool
archive_copy_to_pg_wal(const char *directory, const char *restore_command, const BackupInfo *backup, ArchiveScanResult *found)
{
	static const RecoveryTarget none = {.timeline = ""};
	static Archive archive;
	bool		opened;

	archive = (Archive) {.directory = directory, .command = restore_command, .target = &none,
	.found = found, .backup = backup};
	opened = begin_archive_scan(&archive);
	for (int i = 0; opened && i < archive.history_count; i++)
	{
		char	   *name = psprintf("%08X.history", archive.history[i].timeline);

		if (archive_fetch_file(&archive, name, name))
			opened = move_into_pg_wal(&archive, name, name);
	}
	if (opened)
		copy_segments_to_pg_wal(&archive, backup->start_lsn / backup->segment_size);
	remove_scan_files(&archive);
	return opened && !archive.failed && !interrupted();
}
