/*
 * archive_status.c
 *	  Tells the archiver of a new leader what the archive lacks.
 *
 * The archiver sends each file that pg_wal/archive_status marks as ready, the oldest first.  What
 * the marks of a standby say is not true: PostgreSQL has marked as done whatever was streamed.  So
 * they are made anew before the archiver of a new leader begins.
 *
 * Whole segments of this node's log that the cluster is not known to have archived are sent.  A
 * segment in which a timeline ended is not sent under its name: the leader of that timeline may
 * have sent it whole, with WAL that was never acknowledged, and an archive refuses another file of
 * the same name.  What counts of it is in the segment of the next timeline.
 *
 * No history file is marked here, not even that of the new timeline: these wait until the new
 * leader serves (worker/archive_watch.c).
 *
 * Rules: B1, B3.
 */
#include "postgres.h"

#include <dirent.h>
#include <fcntl.h>
#include <unistd.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogarchive.h"
#include "access/xlogrecovery.h"
#include "storage/fd.h"
#include "utils/timestamp.h"

#include "base/files.h"
#include "wal/timeline.h"
#include "wal/walfiles.h"
#include "walarchive.h"

static void update_status_files(const PgqTimelines *history, const PgqArchiveProgress *archived, XLogRecPtr from,
					   XLogRecPtr end);
static void update_segment_status(const PgqTimelines *history, const char *name, const PgqArchiveProgress *archived,
					  XLogRecPtr from, XLogRecPtr end);
static XLogRecPtr find_end_of_gap(const PgqTimelines *history, XLogRecPtr from, XLogRecPtr end);

void
pgq_archive_rebuild_status_files(void)
{
	PgqTimelines history = {0};
	PgqArchiveProgress archived;
	XLogRecPtr	end = GetXLogReplayRecPtr(NULL);
	XLogRecPtr	from;
	XLogRecPtr	gap_end;

	if (!XLogArchivingActive())
		return;
	pgq_archive_get_progress(&archived);
	if (pgq_timeline_load(&history, pgq_walfiles_newest(true)))
	{
		from = pgq_archive_complete_upto(&archived, &history);
		update_status_files(&history, &archived, from, end);
		gap_end = from != InvalidXLogRecPtr ? find_end_of_gap(&history, from, end) : from;
		if (gap_end != from)
		{
			ereport(LOG,
					(errmsg("quorum: WAL from %X/%X to %X/%X is not known to be in the archive, and not here",
							LSN_FORMAT_ARGS(from), LSN_FORMAT_ARGS(gap_end)),
					 errdetail("It is asked for from the other members.")));
			if (archived.hole_from == archived.hole_to)
				archived.hole_from = from;
			archived.hole_to = gap_end;
			archived.hole_since = GetCurrentTimestamp();
		}
		archived.lsn = from;
		archived.tli = history.parts[history.count - 1].tli;
		pgq_archive_set_progress(&archived);
	}
	free(history.parts);

	/*
	 * For the rest of this process: it would mark the history file of the new timeline, and give
	 * the last segment of the old one another name.
	 */
	XLogArchiveMode = ARCHIVE_MODE_OFF;
}

static void
update_status_files(const PgqTimelines *history, const PgqArchiveProgress *archived, XLogRecPtr from,
		   XLogRecPtr end)
{
	DIR		   *dir = opendir(XLOGDIR);
	struct dirent *entry;

	if (dir == NULL)
	{
		(void) pgq_file_complain("open directory", XLOGDIR);
		return;
	}
	while ((entry = readdir(dir)) != NULL)
	{
		if (IsTLHistoryFileName(entry->d_name) &&
			pgq_archive_get_file_status(entry->d_name) == PGQ_ARCHIVE_STATUS_READY)
			pgq_archive_set_file_status(entry->d_name, PGQ_ARCHIVE_STATUS_NONE);
		else if (IsXLogFileName(entry->d_name))
			update_segment_status(history, entry->d_name, archived, from, end);
	}
	closedir(dir);
}

/*
 * The archive may lack what is in a hole, though it has later WAL.
 *
 * With archive_mode = always this node's own archiver has worked all the time, maybe for an archive
 * of its own: its marks are true.
 */
static void
update_segment_status(const PgqTimelines *history, const char *name, const PgqArchiveProgress *archived,
		  XLogRecPtr from, XLogRecPtr end)
{
	char		wanted[MAXFNAMELEN];
	TimeLineID	tli;
	XLogSegNo	segno;
	XLogRecPtr	begin;
	PgqArchiveStatus current = pgq_archive_get_file_status(name);
	PgqArchiveStatus correct = PGQ_ARCHIVE_STATUS_DONE;

	XLogFromFileName(name, &tli, &segno, wal_segment_size);
	begin = segno * wal_segment_size;
	if (pgq_archive_segment_name(history, segno, end, wanted) && strcmp(wanted, name) == 0 &&
		(begin >= from || (archived->hole_from <= begin && begin < archived->hole_to) ||
		 XLogArchivingAlways()))
		correct = PGQ_ARCHIVE_STATUS_READY;
	if (XLogArchivingAlways() && current == PGQ_ARCHIVE_STATUS_DONE)
		correct = current;
	if (current != correct)
		pgq_archive_set_file_status(name, correct);
}

/* Up to where the segments from there on are missing. */
static XLogRecPtr
find_end_of_gap(const PgqTimelines *history, XLogRecPtr from, XLogRecPtr end)
{
	char		name[MAXFNAMELEN];
	XLogSegNo	segno;

	XLByteToSeg(from, segno, wal_segment_size);
	for (; pgq_archive_segment_name(history, segno, end, name); segno++)
	{
		char		path[MAXPGPATH];

		snprintf(path, sizeof(path), XLOGDIR "/%s", name);
		if (access(path, F_OK) == 0)
			break;
	}
	return segno * wal_segment_size;
}

PgqArchiveStatus
pgq_archive_get_file_status(const char *name)
{
	char		path[MAXPGPATH];

	/* the archiver makes a file that is ready a done one: in this order none of them is missed */
	StatusFilePath(path, name, ".ready");
	if (access(path, F_OK) == 0)
		return PGQ_ARCHIVE_STATUS_READY;
	StatusFilePath(path, name, ".done");
	return access(path, F_OK) == 0 ? PGQ_ARCHIVE_STATUS_DONE : PGQ_ARCHIVE_STATUS_NONE;
}

XLogSegNo
pgq_archive_first_ready_segment(void)
{
	DIR		   *directory = opendir(XLOGDIR "/archive_status");
	struct dirent *entry;
	XLogSegNo	first = PG_UINT64_MAX;

	while (directory != NULL && (entry = readdir(directory)) != NULL)
	{
		char		name[MAXFNAMELEN];
		TimeLineID	tli;
		XLogSegNo	segment;

		strlcpy(name, entry->d_name, XLOG_FNAME_LEN + 1);
		if (!IsXLogFileName(name) || strcmp(entry->d_name + XLOG_FNAME_LEN, ".ready") != 0)
			continue;
		XLogFromFileName(name, &tli, &segment, wal_segment_size);
		first = Min(first, segment);
	}
	if (directory != NULL)
		closedir(directory);
	return first;
}

/* Not durable, as it is at a promotion: what is lost is made again, or sent once more. */
void
pgq_archive_set_file_status(const char *name, PgqArchiveStatus status)
{
	char		path[MAXPGPATH];
	int			fd;

	if (status == PGQ_ARCHIVE_STATUS_DONE)
	{
		StatusFilePath(path, name, ".done");
		fd = BasicOpenFile(path, O_WRONLY | O_CREAT | PG_BINARY);
		if (fd < 0)
			(void) pgq_file_complain("create file", path);
		else
			close(fd);
	}
	StatusFilePath(path, name, status == PGQ_ARCHIVE_STATUS_READY ? ".done" : ".ready");
	if (unlink(path) != 0 && errno != ENOENT)
		(void) pgq_file_complain("remove file", path);
	if (status == PGQ_ARCHIVE_STATUS_NONE)
	{
		StatusFilePath(path, name, ".done");
		(void) unlink(path);
	}
	if (status == PGQ_ARCHIVE_STATUS_READY)
		XLogArchiveNotify(name);
}

bool
pgq_archive_segment_name(const PgqTimelines *history, XLogSegNo segno, XLogRecPtr wal_end, char *name)
{
	XLogRecPtr	end = (segno + 1) * wal_segment_size;

	if (end > wal_end)
		return false;
	XLogFileName(name, pgq_timeline_of(history, end), segno, wal_segment_size);
	return true;
}
