/*
 * history_file_rewrite_and_trim.c
 *	  Prepare timeline history files for archiving, and trim old ones.
 *
 * An archive rejects a file that differs from one it already has under that name, and archiving
 * then stalls.  A history file must therefore be identical whichever leader archives it (rule B2).
 * For a leader that is serving, each earlier term is one of two kinds:
 *
 * - The timeline is an ancestor of the leader's.  Its history file is then a prefix of the leader's
 *   own, because writeTimeLineHistory() copies the parent's file and appends a line.
 * - It is not an ancestor.  Then no leader served in that term (rule S6), so its history file was
 *   never archived and never will be.  The archive gets a placeholder, even if pg_wal has a real
 *   file from a leader that died before it served.
 *
 * PostgreSQL never removes history files, and each has a line for every ancestor, so their total
 * size grows quadratically with the number of leader changes.  In versions 15 to 19 they have few
 * readers:
 *
 * - Recovery, walsenders, base backups and pg_rewind read the file of the server's newest timeline.
 * - A walreceiver and pg_receivewal request the files from the timeline at which they start
 *   streaming, for which the server must still have WAL.
 * - A restore reads the files from the archive.
 *
 * An older file must exist (hazard H41), but its contents are never used.  The maintenance worker
 * therefore replaces them by a comment, like the placeholders that a new member has (rule P9).  No
 * information is lost: the newest file starts with the text of every ancestor's file, and a leader
 * regenerates from it any file that the archive lacks.
 */
#include "postgres.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "storage/fd.h"

#include "base/files.h"
#include "wal/timeline.h"
#include "wal/walfiles.h"
#include "walarchive.h"

static char *read_history_file(TimeLineID tli, size_t *length);
static size_t ancestor_history_length(const char *text, TimeLineID tli);

#define TRIMMED_HISTORY_TEXT	"# pg_quorum: the newest history file has these lines, too\n"

/* PostgreSQL never reads a history of timeline 1.  We archive one to have a small file to read. */
#define FIRST_HISTORY_TEXT		"# pg_quorum: timeline 1 has no parent\n"

static TimeLineID oldest_timeline_with_wal(void);
static TimeLineID last_archived_history_tli(void);
static void trim_history_file(const char *name);

/*
 * Ensure that timeline tli's history file in pg_wal has the contents that the leader of timeline
 * leader_tli must archive, rewriting it if necessary.  Returns false if there is no file to
 * archive.  Raises an error if a file cannot be read or written.
 */
bool
pgq_archive_rewrite_history_file_if_needed(TimeLineID tli, TimeLineID leader_tli)
{
	char		path[MAXPGPATH];
	char		placeholder[PGQ_PLACEHOLDER_SIZE];
	PgqTimelines history = {0};
	size_t		length;
	size_t		existing_length = 0;
	char	   *text = read_history_file(leader_tli, &length);
	char	   *existing = tli == leader_tli ? NULL : read_history_file(tli, &existing_length);
	const char *expected = text;
	bool		prepared = text != NULL && pgq_timeline_parse(&history, leader_tli, text, length);

	TLHistoryFilePath(path, tli);
	if (leader_tli == 1)
		prepared = pgq_file_try_replace(path, FIRST_HISTORY_TEXT, strlen(FIRST_HISTORY_TEXT));
	if (prepared && tli != leader_tli)
	{
		if (pgq_timeline_has(&history, tli))
			length = ancestor_history_length(text, tli);
		else
		{
			length = pgq_walfiles_placeholder(tli, placeholder);
			expected = placeholder;
		}

		/*
		 * A length of 0 means that tli is the oldest timeline that the leader's history file lists.
		 * Its own history file may date from before the cluster existed and cannot be
		 * reconstructed, so use the existing file unchanged.
		 */
		if (length == 0)
			prepared = existing != NULL;
		else if ((existing == NULL || existing_length != length ||
				  memcmp(existing, expected, length) != 0) &&
				 !pgq_file_try_replace(path, expected, length))
			pgq_file_fail("write file", path);
	}
	free(history.parts);
	free(text);
	free(existing);
	return prepared;
}

static char *
read_history_file(TimeLineID tli, size_t *length)
{
	char		path[MAXPGPATH];

	TLHistoryFilePath(path, tli);
	return pgq_history_file_read(path, length);
}

/*
 * Return the length of the prefix of "text" that is the history file of ancestor timeline tli.  The
 * prefix ends before the newline that precedes tli's own line.  Returns 0 if that line is the first
 * one or is missing.
 */
static size_t
ancestor_history_length(const char *text, TimeLineID tli)
{
	const char *line = text;

	while (line != NULL && !(isdigit((unsigned char) *line) && strtoul(line, NULL, 10) == tli))
	{
		line = strchr(line, '\n');
		if (line != NULL)
			line++;
	}
	return line != NULL && line > text + 1 ? line - 1 - text : 0;
}

/*
 * Replace the contents of old history files by a comment, if their timeline has no WAL left here
 * and the archive no longer needs them.  May block on disk I/O, so it is called in the maintenance
 * worker.
 */
void
pgq_archive_blank_out_old_history_files(void)
{
	TimeLineID	end = Min(oldest_timeline_with_wal(), last_archived_history_tli());
	DIR		   *directory = AllocateDir(XLOGDIR);
	struct dirent *entry;

	while ((entry = ReadDir(directory, XLOGDIR)) != NULL)
	{
		if (IsTLHistoryFileName(entry->d_name) &&
			strtoul(entry->d_name, NULL, 16) < end &&
			pgq_archive_get_file_status(entry->d_name) != PGQ_ARCHIVE_STATUS_READY)
			trim_history_file(entry->d_name);
	}
	FreeDir(directory);
}

/*
 * Return the timeline of the oldest WAL byte in pg_wal, or 0 if unknown.  That may be older than
 * the timeline in the segment's name, because a timeline's first segment starts with a copy of its
 * parent's WAL.
 */
static TimeLineID
oldest_timeline_with_wal(void)
{
	PgqTimelines history = {0};
	char		oldest[MAXFNAMELEN] = "";
	DIR		   *directory = AllocateDir(XLOGDIR);
	struct dirent *entry;
	TimeLineID	tli;
	XLogSegNo	segno;

	while ((entry = ReadDir(directory, XLOGDIR)) != NULL)
	{
		if (IsXLogFileName(entry->d_name) &&
			(oldest[0] == '\0' || strcmp(entry->d_name, oldest) < 0))
			strlcpy(oldest, entry->d_name, sizeof(oldest));
	}
	FreeDir(directory);
	if (oldest[0] == '\0')
		return 0;

	XLogFromFileName(oldest, &tli, &segno, wal_segment_size);
	if (pgq_timeline_load(&history, tli))
		tli = pgq_timeline_of(&history, segno * wal_segment_size + 1);
	else
		tli = 0;
	free(history.parts);
	return tli;
}

/*
 * Return the timeline up to which history files are archived, or PG_UINT32_MAX if archiving is off.
 * Later files must not be trimmed.
 *
 * Returns 0 if the timeline recorded in the archive progress is not in our history, because all
 * history files will then be archived again (see archive_progress_reporter.c).
 */
static TimeLineID
last_archived_history_tli(void)
{
	PgqTimelines history = {0};
	PgqArchiveProgress archived;
	bool		known;

	if (!XLogArchivingActive())
		return PG_UINT32_MAX;
	pgq_archive_get_progress(&archived);
	known = pgq_timeline_load(&history, pgq_walfiles_newest(true)) &&
		pgq_timeline_has(&history, archived.settled_tli);
	free(history.parts);
	return known ? archived.histories_tli : 0;
}

/*
 * Replace the contents of a history file by a one-line comment.  A crash between the truncation and
 * the write leaves an empty file, which is equivalent.
 */
static void
trim_history_file(const char *name)
{
	char		path[MAXPGPATH];
	struct stat file;
	int			fd;

	snprintf(path, sizeof(path), XLOGDIR "/%s", name);
	if (stat(path, &file) != 0 || file.st_size <= PGQ_PLACEHOLDER_SIZE)
		return;
	fd = BasicOpenFile(path, O_WRONLY | PG_BINARY);
	if (fd < 0 || ftruncate(fd, 0) != 0 ||
		write(fd, TRIMMED_HISTORY_TEXT,
			  strlen(TRIMMED_HISTORY_TEXT)) != (ssize_t) strlen(TRIMMED_HISTORY_TEXT))
		(void) pgq_file_complain("shorten", path);
	if (fd >= 0)
		close(fd);
}
