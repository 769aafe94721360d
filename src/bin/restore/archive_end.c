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
#define BATCH			8		/* segments that are read at once */
#define BEHIND			16		/* segments behind a missing one that are all looked for … */
#define BEHIND_MAX		4096	/* … and some of those up to this one */
#define ROOM_SEGMENTS	8		/* that a disk has to have left */
#define NO_SEGMENT		PG_UINT64_MAX
#define DUMP_ERRORS		"errors"	/* in the work directory */

/* ---- what is in them ----------------------------------------------------------------------- */

/* What is behind a word; NULL when the text does not begin with it. */
static char *
behind(char *text, const char *word)
{
	return strncmp(text, word, strlen(word)) == 0 ? text + strlen(word) : NULL;
}

/* A line of pg_waldump; false when it is none of a record.  What it points to is in the line. */
static bool
parse_record(char *line, Record *record, char **what)
{
	char	   *number = strstr(line, ", tx: ");
	char	   *lsn = strstr(line, ", lsn: ");
	char	   *time;
	uint32		at[2];

	*what = strstr(line, ", desc: ");
	*record = (Record) {0};
	if (number == NULL || lsn == NULL || *what == NULL ||
		sscanf(lsn, ", lsn: %X/%X", &at[0], &at[1]) != 2)
		return false;
	*what += strlen(", desc: ");
	record->lsn = (uint64) at[0] << 32 | at[1];
	record->xid = (uint32) strtoul(number + strlen(", tx: "), NULL, 10);
	record->restore_point = behind(*what, "RESTORE_POINT ");
	record->commits = strncmp(*what, "COMMIT", 6) == 0;
	if ((time = behind(*what, "COMMIT ")) == NULL && (time = behind(*what, "ABORT ")) == NULL &&
		((time = behind(*what, "COMMIT_PREPARED ")) != NULL ||
		 (time = behind(*what, "ABORT_PREPARED ")) != NULL))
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
read_tablespace(Found *found, const char *what)
{
	const char *path = strchr(what, '"');

	if (strncmp(what, "CREATE ", 7) != 0 || path == NULL || path[1] != '/' ||
		found->made_count == MADE_MAX)
		return;
	found->made[found->made_count++] = (Made)
	{
		.oid = (uint32) strtoul(what + 7, NULL, 10),
			.path = pnstrdup(path + 1, strlen(path) - 2)
	};
}

/* Of WAL that was read up to there. */
static bool
is_consistent(const Archive *archive, uint64 lsn)
{
	return archive->complete && lsn >= archive->backup->needs;
}

/* The clock of an earlier leader was ahead: commits of a later one come behind the target. */
static void
note_earlier(const Archive *archive, const Record *record)
{
	const Target *target = archive->target;
	Found	   *found = archive->found;

	if (target->kind != TARGET_TIME || !record->commits || record->time == NULL ||
		strcmp(record->time, found->earlier[0] != '\0' ? target->time : target->surely_before) >= 0)
		return;
	snprintf(found->earlier, sizeof(found->earlier), "%X/%X", LSN_FORMAT_ARGS(record->lsn));
	snprintf(found->first, sizeof(found->first), "%X/%X", LSN_FORMAT_ARGS(archive->over_at));
}

static void
read_record(Archive *archive, char *line)
{
	const Target *target = archive->target;
	Record		record;
	char	   *what;
	uint32		start[2];
	bool		before;

	if (!parse_record(line, &record, &what) || record.lsn <= archive->last)
		return;
	archive->last = record.lsn;
	if (archive->ended)
	{
		note_earlier(archive, &record);
		return;
	}
	if (!archive->over)
		archive->over_at = record.lsn;
	before = target->kind == TARGET_IMMEDIATE ? is_consistent(archive, record.lsn) :
		target_stops_before(target, &record);
	if (archive->over || before)
	{
		archive->over = archive->ended = true;
		archive->found->consistent = is_consistent(archive, record.lsn);
		return;
	}
	if (strncmp(line, "rmgr: Tablespace", 16) == 0)
		read_tablespace(archive->found, what);
	if (record.commits && record.time != NULL)
		snprintf(archive->found->commit, sizeof(archive->found->commit), "%s UTC", record.time);
	what = behind(what, "BACKUP_END ");
	archive->complete |= what != NULL && sscanf(what, "%X/%X", &start[0], &start[1]) == 2 &&
		((uint64) start[0] << 32 | start[1]) == archive->backup->ends_from;
	archive->over = target_stops_after(target, &record);
}

/* The segment of which pg_waldump complains, by its name or by a place in it. */
static uint64
failed_segment(const Archive *archive)
{
	char	   *text = file_read(archive_work_path(archive, DUMP_ERRORS));
	uint64		segment = NO_SEGMENT;
	uint32		high;
	uint32		low;

	/* a record may be longer than all that was read */
	if (text == NULL || strstr(text, "could not find a valid record") != NULL)
		return NO_SEGMENT;
	for (char *c = text; *c != '\0'; c += Max(strspn(c, "0123456789ABCDEF"), 1))
	{
		if (strspn(c, "0123456789ABCDEF") == XLOG_FNAME_LEN)
			return archive_segment_of(archive, c);
		if (sscanf(c, "%8X/%8X", &high, &low) == 2)
			segment = ((uint64) high << 32 | low) / archive->segment_size;
	}
	return segment;
}

/* Returns the segment in which the WAL ends before the last one does, or NO_SEGMENT. */
static uint64
read_batch(Archive *archive, uint64 first, uint64 last)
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
	appendShellString(command, archive_work_path(archive, DUMP_ERRORS));
	output = popen(command->data, "r");
	while (output != NULL && fgets(line, sizeof(line), output) != NULL)
	{
		line[strcspn(line, "\n")] = '\0';
		read_record(archive, line);
	}
	destroyPQExpBuffer(command);
	return output != NULL && pclose(output) != 0 ? failed_segment(archive) : NO_SEGMENT;
}

/*
 * Is there WAL behind it?  Then it is missing, or damaged; else the archive simply ends.  That a
 * later timeline begins behind it says so, too.
 */
static void
look_behind(Archive *archive, uint64 segment, bool damaged)
{
	Found	   *found = archive->found;
	uint64		begins = archive->parts[archive->part_count - 1].begin / archive->segment_size;
	int			part = archive->part_count - 1;
	int			last = archive->part;

	if (archive->is_short)
		found->missing_count = 1;
	else if (begins > segment)
		found->missing_count = damaged ? 1 : (int) Min(begins - segment, INT_MAX);
	for (int i = 1; i <= BEHIND_MAX && found->missing_count == 0 && !archive->broken &&
		 !interrupted(); i += i < BEHIND ? 1 : i / 2)
	{
		if (archive_fetch_segment(archive, segment + i))
			found->missing_count = i;
	}
	archive->part = last;
	if (found->missing_count == 0)
	{
		(void) archive_answers(archive);
		return;
	}
	if (damaged)
		last = 0;				/* later timelines may have been read */
	while (part > last && archive->parts[part].begin / archive->segment_size > segment)
		part--;
	found->damaged = damaged;
	strlcpy(found->missing, archive_segment_name(archive, archive->parts[part].timeline, segment),
			sizeof(found->missing));
}

/* Behind the target; true while there may be more commits from before it. */
static bool
read_later(Archive *archive, uint64 first)
{
	char	   *before = pg_strdup(archive->found->earlier);
	uint64		segment = first;
	bool		goes_on;

	while (segment - first < BATCH && !interrupted() && archive_fetch_segment(archive, segment))
		segment++;
	if (segment > first)
		(void) read_batch(archive, first, segment - 1);
	for (uint64 read = first; read < segment; read++)
		(void) unlink(archive_work_path(archive, archive_segment_name(archive, 1, read)));
	goes_on = segment - first == BATCH && strcmp(before, archive->found->earlier) != 0;
	free(before);
	return goes_on;
}

/*
 * For a clock that was ahead: the first commits of the next leader show it, wherever that begins.
 * It is no matter whether there is so much.
 */
static void
read_beyond(Archive *archive, uint64 first)
{
	int			part = archive->part;
	uint64		next = part + 1 < archive->part_count ?
		archive->parts[part + 1].begin / archive->segment_size : 0;

	while (read_later(archive, first))
		first += BATCH;
	if (archive->found->earlier[0] == '\0' && next >= first + BATCH)
	{
		while (read_later(archive, next))
			next += BATCH;
	}
	archive->part = part;
}

static void
read_segments(Archive *archive, uint64 first)
{
	uint64		segment = first;
	uint64		stops = NO_SEGMENT;
	bool		there = true;

	while (there && stops == NO_SEGMENT && !archive->over && !interrupted())
	{
		there = archive_fetch_segment(archive, segment) || archive_has_come(archive, segment);
		if (there)
			segment++;
		if (segment > first && (!there || segment - first >= BATCH))
		{
			/* a record that crosses into the next batch begins in the last segment */
			stops = read_batch(archive, first, segment - 1);
			for (; first + 1 < segment; first++)
				(void) unlink(archive_work_path(archive, archive_segment_name(archive, 1, first)));
		}
	}
	if (stops != NO_SEGMENT)
		segment = stops + 1;
	archive->found->end = segment * archive->segment_size;
	if (archive->over && archive->target->kind == TARGET_TIME)
		read_beyond(archive, segment);
	if (archive->over || archive->broken || archive->found->silent)
		return;
	if (stops != NO_SEGMENT)
		look_behind(archive, stops, true);
	else if (!there)
		look_behind(archive, segment, archive->spoiled);
}

/* -------------------------------------------------------------------------------------- */

/*
 * The timeline that has the record at which recovery ends.  Its last segment may be in the archive
 * as that of the next timeline only: who died in it has not archived it.
 */
static uint32
timeline_of_end(Archive *archive)
{
	int			part = archive->part;

	while (archive->over && part > 0 && archive->parts[part].begin > archive->over_at)
		part--;
	while (part < archive->part &&
		   !archive_fetch(archive, archive_segment_name(archive, archive->parts[part].timeline,
										archive->over_at / archive->segment_size), "end"))
		part++;
	return archive->parts[part].timeline;
}

/* False with a message when the archive does not lead on from the backup. */
static bool
open_archive(Archive *archive)
{
	const Backup *backup = archive->backup;
	uint64		first = backup->start / backup->segment_size;
	char	   *work = psprintf("%s/" WORK_DIRECTORY, archive->directory);

	memset(archive->found, 0, sizeof(*archive->found));
	archive->segment_size = backup->segment_size;
	archive->complete = !backup->has_end;
	(void) mkdir(psprintf("%s/pg_wal", archive->directory), S_IRWXU);
	if (mkdir(work, S_IRWXU) != 0 && errno != EEXIST)
		pg_fatal("could not create directory \"%s\": %m", work);
	strlcpy(archive->start, archive_segment_name(archive, backup->timeline, first),
			sizeof(archive->start));
	return archive_read_timelines(archive);
}

static void
close_archive(const Archive *archive)
{
	char	   *work = psprintf("%s/" WORK_DIRECTORY, archive->directory);
	const char *clean[] = {"/bin/rm", "-rf", work, NULL};

	(void) run_program(clean, NULL, NULL);
	(void) unlink(psprintf("%s/" RESTORED_FILE, archive->directory));
}

bool
archive_read(const char *directory, const char *restore_command, const Backup *backup,
			 const Target *target, Found *found)
{
	static Archive archive;
	uint64		first = backup->start / backup->segment_size;
	bool		known;

	archive = (Archive) {.directory = directory, .command = restore_command, .target = target,
	.found = found, .backup = backup};
	known = open_archive(&archive);
	if (known)
	{
		read_segments(&archive, first);
		found->timeline = timeline_of_end(&archive);
	}
	close_archive(&archive);
	found->segments = (int) (found->end / archive.segment_size - first);
	if (!archive.ended)
		found->consistent = is_consistent(&archive, found->end);
	found->reached = archive.over || target->kind == TARGET_NONE ||
		(target->kind == TARGET_IMMEDIATE && found->consistent);
	return known && !archive.broken && !interrupted();
}

/* ---- the end of it, which recovery has met -------------------------------------------------- */

/* Only the segments right before it are read: they have the newest commit. */
bool
archive_read_end(const char *directory, const char *restore_command, const Backup *backup,
				 const Target *target, const char *name, bool read, Found *found)
{
	static Archive archive;
	uint64		first = backup->start / backup->segment_size;
	uint64		segment = first;
	bool		known;

	archive = (Archive) {.directory = directory, .command = restore_command, .target = target,
	.found = found, .backup = backup};
	known = open_archive(&archive);
	if (name != NULL)
		segment = Max(archive_segment_of(&archive, name), first);
	if (known && segment > first)
		(void) archive_fetch_segment(&archive, segment - 1);	/* which timeline recovery is on */
	found->there = known && !read && archive_fetch_segment(&archive, segment);
	if (known && !found->there && !archive.broken)
	{
		archive.part = 0;
		read_segments(&archive, segment - Min(segment - first, BATCH));
		found->timeline = archive.parts[archive.part].timeline;
		found->consistent = is_consistent(&archive, found->end);
		found->reached = true;
		found->there = !read && found->end > segment * archive.segment_size;	/* meanwhile */

		/* Recovery has got another file than the archive has now. */
		found->unread = read && name != NULL && found->missing_count == 0 &&
			archive.last / archive.segment_size > segment;
		if (found->unread)
		{
			found->missing_count = 1;
			strlcpy(found->missing, name, sizeof(found->missing));
		}
	}
	close_archive(&archive);
	return known && !archive.broken && !interrupted();
}

/* ---- all of it, for a server that reads ahead ----------------------------------------------- */

/* Under its own name, into pg_wal. */
static bool
keep(Archive *archive, const char *name, const char *as)
{
	char	   *from = psprintf("%s/" WORK_DIRECTORY "/%s", archive->directory, as);
	char	   *to = psprintf("%s/pg_wal/%s", archive->directory, name);

	if (rename(from, to) == 0)
		return true;
	pg_log_error("could not rename file \"%s\" to \"%s\": %m", from, to);
	archive->broken = true;
	return false;
}

/* A restore_command that fails on a full disk says that the archive ends there. */
static bool
has_room(Archive *archive)
{
	struct statvfs disk;

	if (statvfs(psprintf("%s/pg_wal", archive->directory), &disk) != 0 ||
		(uint64) disk.f_bavail * disk.f_frsize >= ROOM_SEGMENTS * archive->segment_size)
		return true;
	pg_log_error("the disk of \"%s\" is too small for the WAL since the backup", archive->directory);
	pg_log_error_hint("Restore a later backup, or one to a larger disk.");
	archive->broken = true;
	return false;
}

static void
keep_segments(Archive *archive, uint64 segment)
{
	while (!interrupted() && has_room(archive) &&
		   (archive_fetch_segment(archive, segment) || archive_has_come(archive, segment)) &&
		   keep(archive, archive_segment_name(archive, archive->parts[archive->part].timeline,
											  segment),
				archive_segment_name(archive, 1, segment)))
	{
		archive->found->segments++;
		archive->found->end = ++segment * archive->segment_size;
	}
	if (!archive->broken && !interrupted())
		look_behind(archive, segment, archive->spoiled);
}

bool
archive_keep(const char *directory, const char *restore_command, const Backup *backup, Found *found)
{
	static const Target none = {.timeline = ""};
	static Archive archive;
	bool		known;

	archive = (Archive) {.directory = directory, .command = restore_command, .target = &none,
	.found = found, .backup = backup};
	known = open_archive(&archive);
	for (int i = 0; known && i < archive.part_count; i++)
	{
		char	   *name = psprintf("%08X.history", archive.parts[i].timeline);

		if (archive_fetch(&archive, name, name))
			known = keep(&archive, name, name);
	}
	if (known)
		keep_segments(&archive, backup->start / backup->segment_size);
	close_archive(&archive);
	return known && !archive.broken && !interrupted();
}
