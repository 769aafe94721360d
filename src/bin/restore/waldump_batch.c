/*
 * waldump_batch.c
 *	  Read a batch of fetched segments with pg_waldump, and find where recovery would stop in it.
 */
#include "archive_fetch.h"

#include "access/xlog_internal.h"

#include "bin/host/local_server_control.h"

#define TIME_LENGTH			26	/* length of "2026-12-31 23:59:00.000000" */
#define WALDUMP_ERROR_FILE	"errors"	/* receives pg_waldump's stderr, in WORK_DIRECTORY */

/* Return the rest of "text" after "prefix", or NULL if it does not start with that prefix. */
static char *
skip_prefix(char *text, const char *prefix)
{
	return strncmp(text, prefix, strlen(prefix)) == 0 ? text + strlen(prefix) : NULL;
}

/*
 * Parse a line of pg_waldump output into *record, and set *description to its "desc:" part.
 * Returns false if the line does not describe a record.  The results point into "line", which is
 * modified.
 */
static bool
parse_waldump_line(char *line, WalRecordInfo *record, char **description)
{
	char	   *number = strstr(line, ", tx: ");
	char	   *lsn = strstr(line, ", lsn: ");
	char	   *time;

	*description = strstr(line, ", desc: ");
	*record = (WalRecordInfo) {0};
	if (number == NULL || lsn == NULL || *description == NULL)
		return false;
	*description += strlen(", desc: ");
	record->lsn = pgq_parse_lsn(lsn + strlen(", lsn: "));
	if (record->lsn == 0)
		return false;
	record->xid = (uint32) strtoul(number + strlen(", tx: "), NULL, 10);
	record->restore_point = skip_prefix(*description, "RESTORE_POINT ");
	record->is_commit = strncmp(*description, "COMMIT", 6) == 0;
	if ((time = skip_prefix(*description, "COMMIT ")) == NULL &&
		(time = skip_prefix(*description, "ABORT ")) == NULL &&
		((time = skip_prefix(*description, "COMMIT_PREPARED ")) != NULL ||
		 (time = skip_prefix(*description, "ABORT_PREPARED ")) != NULL))
	{
		/* These records name the prepared transaction's XID in their description. */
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

/*
 * If a tablespace record's description has the form CREATE 16385 "/srv/fast", add it to the list of
 * tablespaces that recovery will create.
 */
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

/*
 * Return true if the backup is consistent once the WAL up to "lsn", which we have scanned, is
 * replayed.
 */
bool
is_consistent_at(const Archive *archive, uint64 lsn)
{
	return archive->backup_end_seen && lsn >= archive->backup->min_recovery_lsn;
}

/*
 * Given a record after the point where recovery stops, remember it if it is a commit with a
 * timestamp before the target time.  Recovery omits such a commit although the user would expect
 * it.  This happens if an earlier leader's clock was ahead of its successor's.
 *
 * The timestamps of concurrent commits can be slightly out of order even without clock skew.  Until
 * we have found one such commit, we therefore count only those before target->time_less_margin.
 */
static void
record_skewed_commit(const Archive *archive, const WalRecordInfo *record)
{
	const RecoveryTarget *target = archive->target;
	ArchiveScanResult *found = archive->found;

	if (target->kind != TARGET_TIME || !record->is_commit || record->time == NULL ||
		strcmp(record->time,
			   found->skewed_commit_lsn[0] != '\0' ? target->time : target->time_less_margin) >= 0)
		return;
	snprintf(found->skewed_commit_lsn, sizeof(found->skewed_commit_lsn), "%X/%X",
			 LSN_FORMAT_ARGS(record->lsn));
	snprintf(found->first_stop_lsn, sizeof(found->first_stop_lsn), "%X/%X",
			 LSN_FORMAT_ARGS(archive->stop_lsn));
}

/*
 * Process one record from pg_waldump: check whether recovery would stop at it, and track the last
 * commit, new tablespaces and the end of the backup.
 */
static void
process_waldump_line(Archive *archive, char *line)
{
	const RecoveryTarget *target = archive->target;
	WalRecordInfo record;
	char	   *description;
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
		snprintf(archive->found->last_commit_time, sizeof(archive->found->last_commit_time), "%s UTC",
				 record.time);
	description = skip_prefix(description, "BACKUP_END ");
	archive->backup_end_seen |= description != NULL &&
		pgq_parse_lsn(description) == archive->backup->backup_start_lsn;
	archive->target_reached = target_stops_after(target, &record);
}

/*
 * Return the number of the segment that pg_waldump's error message refers to, by file name or by
 * LSN, or NO_SEGMENT.
 */
static uint64
segment_from_waldump_error(const Archive *archive, const char *text)
{
	uint64		segment = NO_SEGMENT;
	uint32		high;
	uint32		low;

	for (const char *c = text; *c != '\0'; c += Max(strspn(c, "0123456789ABCDEF"), 1))
	{
		if (strspn(c, "0123456789ABCDEF") == XLOG_FNAME_LEN)
			return archive_segment_number(archive, c);
		if (sscanf(c, "%8X/%8X", &high, &low) == 2)
			segment = ((uint64) high << 32 | low) / archive->segment_size;
	}
	return segment;
}

/*
 * After pg_waldump has failed on a batch that starts at segment "first", return the segment in
 * which the valid WAL ends, or NO_SEGMENT.  Sets archive->records_after_damage.
 */
static uint64
locate_waldump_error(Archive *archive, uint64 first)
{
	char	   *text = file_read_text_if_exists(archive_work_path(archive, WALDUMP_ERROR_FILE));
	const char *position;
	uint64		segment;
	uint32		last_valid[2];

	if (text == NULL)
		return NO_SEGMENT;

	/* Finding no record need not be an error: a single record can span the whole batch. */
	if (strstr(text, "could not find a valid record") != NULL)
	{
		archive->records_after_damage =
			archive_segment_has_later_record(archive, first, first * archive->segment_size);
		return archive->records_after_damage ? first : NO_SEGMENT;
	}
	segment = segment_from_waldump_error(archive, text);
	position = strstr(text, "error in WAL record at ");
	archive->records_after_damage = segment != NO_SEGMENT && position != NULL &&
		sscanf(position, "error in WAL record at %X/%X", &last_valid[0], &last_valid[1]) == 2 &&
		archive_segment_has_later_record(archive, segment,
										 (uint64) last_valid[0] << 32 | last_valid[1]);
	return segment;
}

/* Output callback for pg_waldump; "arg" is the Archive. */
static bool
on_waldump_line(const char *line, void *arg)
{
	char		copy[4096];

	strlcpy(copy, line, sizeof(copy));
	process_waldump_line(arg, copy);
	return true;
}

/*
 * Run pg_waldump on the fetched segments "first" to "last", and process its records.  Returns the
 * segment in which the valid WAL ends prematurely, or NO_SEGMENT.
 */
uint64
run_waldump_on_batch(Archive *archive, uint64 first, uint64 last)
{
	const char *arguments[14] = {"/bin/sh", "-c", "export TZ=UTC; exec \"$@\" 2>\"$0\"",
		archive_work_path(archive, WALDUMP_ERROR_FILE), program("pg_waldump"),
	"-p", psprintf("%s/" WORK_DIRECTORY, archive->directory)};
	int			count = 7;

	/*
	 * Read only transaction, XLOG and tablespace records, unless the target is an LSN in this
	 * batch: recovery can stop at a record of any kind then.
	 */
	if (archive->target->kind != TARGET_LSN ||
		archive->target->lsn / archive->segment_size > last)
	{
		arguments[count++] = "--rmgr=Transaction";
		arguments[count++] = "--rmgr=XLOG";
		arguments[count++] = "--rmgr=Tablespace";
	}
	arguments[count++] = archive_segment_name(archive, 1, first);
	arguments[count++] = archive_segment_name(archive, 1, last);
	return hear_program(arguments, on_waldump_line, archive) ? NO_SEGMENT :
		locate_waldump_error(archive, first);
}

/* Return true if the fetched segments "first" to "last" have a commit at or after the LSN. */
bool
archive_segments_have_commit(const Archive *archive, uint64 first, uint64 last, uint64 lsn)
{
	static const RecoveryTarget none = {.kind = TARGET_NONE,.timeline = ""};
	static Archive branch;
	ArchiveScanResult found = {0};

	branch = (Archive) {.directory = archive->directory, .target = &none, .found = &found,
	.backup = archive->backup, .segment_size = archive->segment_size, .last_record_lsn = lsn - 1};
	(void) run_waldump_on_batch(&branch, first, last);
	branch.found = NULL;
	return found.last_commit_time[0] != '\0';
}
