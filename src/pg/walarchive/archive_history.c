/*
 * archive_history.c
 *	  History files as the archive gets them: the same from every leader.
 *
 * An archive refuses another file of the same name, and its archiver then stands still.  So what a
 * history file says must not depend on who sends it.  For a leader that serves there are two kinds
 * of earlier terms:
 *
 * - its log goes through the term.  The history file of that timeline is then how its own begins:
 *   PostgreSQL copies the parent's file and adds a line (writeTimeLineHistory() in timeline.c).
 * - its log does not.  Nobody has served in that term (S6), so nobody has archived a history file
 *   of it, and nobody will: the archive gets a placeholder.  What is here may be the file that a
 *   leader made which died before it served.
 *
 * Rules: B2.
 *
 * Shortens the history files of timelines of which no WAL is left here.
 *
 * PostgreSQL writes a history file for each timeline, with a line for every timeline before it, and
 * removes none: all of them together grow with the square of the changes of the leader.  What is in
 * them has few readers (15 to 19):
 *
 * - recovery, WAL senders, backups and pg_rewind read the file of the newest timeline of a server
 * - a standby and pg_receivewal ask for the files from the timeline on at which they begin to
 *   stream (walreceiver.c, receivelog.c).  The server must have WAL from there on
 * - a restore reads them in the archive
 *
 * So an old file has to exist (H41), and nobody reads what it says.  It becomes a comment, as a new
 * member has in its place anyway.  Nothing is lost: the newest file begins with the text of every
 * older one, and from that a leader makes those that an archive still lacks (archive_history.c).
 *
 * Rules: P9.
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

static TimeLineID oldest_timeline_with_wal(void);
static TimeLineID last_archived_history_tli(void);
static void trim_history_file(const char *name);

bool
pgq_archive_prepare_history_file(TimeLineID tli, TimeLineID leader_tli)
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
	if (prepared && tli != leader_tli)
	{
		if (pgq_timeline_has(&history, tli))
			length = ancestor_history_length(text, tli);
		else
		{
			length = pgq_walfiles_placeholder(tli, placeholder);
			expected = placeholder;
		}

		/* the oldest timeline that is known may have a history from before the cluster */
		if (length == 0)
			prepared = existing != NULL;
		else if (existing == NULL || existing_length != length || memcmp(existing, expected, length) != 0)
			prepared = pgq_file_replace(path, expected, length);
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

/* What was there before the line of tli was added, with a newline in front; 0 = it is the first. */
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

void
pgq_archive_trim_old_history_files(void)
{
	TimeLineID	end = Min(oldest_timeline_with_wal(), last_archived_history_tli());
	DIR		   *directory = AllocateDir(XLOGDIR);
	struct dirent *entry;

	while ((entry = ReadDirExtended(directory, XLOGDIR, LOG)) != NULL)
	{
		if (IsTLHistoryFileName(entry->d_name) &&
			strtoul(entry->d_name, NULL, 16) < end &&
			pgq_archive_get_file_status(entry->d_name) != PGQ_ARCHIVE_STATUS_READY)
			trim_history_file(entry->d_name);
	}
	FreeDir(directory);
}

/*
 * The timeline of the first byte that this server could send.  The first segment of a timeline
 * begins with a copy of the one before.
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

	while ((entry = ReadDirExtended(directory, XLOGDIR, LOG)) != NULL)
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
 * What the archive may still get is left alone.  It gets all of them anew when the cluster goes on
 * from a timeline that does not have the last one in its history (archive_watch.c).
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

/* A crash between the two leaves an empty file, which says the same. */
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
		write(fd, TRIMMED_HISTORY_TEXT, strlen(TRIMMED_HISTORY_TEXT)) != (ssize_t) strlen(TRIMMED_HISTORY_TEXT))
		(void) pgq_file_complain("shorten", path);
	if (fd >= 0)
		close(fd);
}
