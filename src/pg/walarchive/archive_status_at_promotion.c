/*
 * archive_status_at_promotion.c
 *	  Rebuild pg_wal/archive_status at promotion, so that the new leader archives what is missing.
 *
 * The archiver sends each file that has a .ready file, oldest first.  A standby's status files are
 * wrong for that purpose, because PostgreSQL marks every streamed segment as done.  The startup
 * process therefore rewrites them before the new leader's archiver starts.
 *
 * Each complete segment of our history that is not known to be archived is marked ready (rule B1).
 * The segment in which a timeline ended is never archived under that timeline's name (rule B3).
 * The old leader may have archived it with additional, unacknowledged WAL, and the archive would
 * reject a different file of the same name.  Its valid part is contained in the next timeline's
 * segment.
 *
 * History files, including the new timeline's, are not marked here.  They are archived once the new
 * leader is serving (see archive_watch/archive_progress_reporter.c).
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

static void update_status_files(const PgqTimelines *history, const PgqArchiveProgress *archived,
								XLogRecPtr from, XLogRecPtr end);
static void update_segment_status(const PgqTimelines *history, const char *name,
								  const PgqArchiveProgress *archived, XLogRecPtr from,
								  XLogRecPtr end);
static XLogRecPtr find_end_of_gap(const PgqTimelines *history, XLogRecPtr from, XLogRecPtr end);

/*
 * Mark the segments that the archive may lack as ready, and all others as done.  If some unarchived
 * WAL is missing locally, record the gap so that it is fetched from other members.  Called in the
 * startup process, right before the new timeline is created.  Raises an error on failure.
 */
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
		from = pgq_archive_get_archived_up_to_lsn(&archived, &history);
		update_status_files(&history, &archived, from, end);
		gap_end = from != InvalidXLogRecPtr ? find_end_of_gap(&history, from, end) : from;
		if (gap_end != from)
		{
			ereport(LOG,
					(errmsg("quorum: WAL from %X/%X to %X/%X is missing on this server, and may "
							"not be in the archive",
							LSN_FORMAT_ARGS(from), LSN_FORMAT_ARGS(gap_end)),
					 errdetail("As the new leader, this server is now responsible for "
							   "archiving. It will request the missing WAL from the other "
							   "members.")));
			if (archived.hole_from == archived.hole_to)
				archived.hole_from = from;
			archived.hole_to = gap_end;
			archived.hole_since = GetCurrentTimestamp();
		}
		archived.lsn = from;
		archived.tli = history.parts[history.count - 1].tli;
		pgq_archive_save_progress_locally(&archived);
	}
	free(history.parts);
	pgq_archive_wake_worker();

	/*
	 * Turn archiving off for the rest of the startup process.  It would otherwise mark the new
	 * history file as ready, and rename the old timeline's last segment to .partial.
	 */
	XLogArchiveMode = ARCHIVE_MODE_OFF;
}

/*
 * Correct the archive status of each segment in pg_wal, and remove the .ready files of history
 * files.
 */
static void
update_status_files(const PgqTimelines *history, const PgqArchiveProgress *archived,
					XLogRecPtr from, XLogRecPtr end)
{
	DIR		   *dir = AllocateDir(XLOGDIR);
	struct dirent *entry;

	while ((entry = ReadDir(dir, XLOGDIR)) != NULL)
	{
		if (IsTLHistoryFileName(entry->d_name) &&
			pgq_archive_get_file_status(entry->d_name) == PGQ_ARCHIVE_STATUS_READY)
			pgq_archive_set_file_status(entry->d_name, PGQ_ARCHIVE_STATUS_NONE);
		else if (IsXLogFileName(entry->d_name))
			update_segment_status(history, entry->d_name, archived, from, end);
	}
	FreeDir(dir);
}

/*
 * Mark one segment as ready if it is a complete segment of our history, and lies at or after "from"
 * or in a known gap of the archive.  Otherwise mark it as done.
 *
 * With archive_mode = always, the local archiver has been running all along, possibly for its own
 * archive.  Its .done files are then trusted, and every other complete segment of our history is
 * marked as ready.
 */
static void
update_segment_status(const PgqTimelines *history, const char *name,
					  const PgqArchiveProgress *archived, XLogRecPtr from, XLogRecPtr end)
{
	char		wanted[MAXFNAMELEN];
	TimeLineID	tli;
	XLogSegNo	segno;
	XLogRecPtr	begin;
	PgqArchiveStatus current = pgq_archive_get_file_status(name);
	PgqArchiveStatus correct = PGQ_ARCHIVE_STATUS_DONE;

	XLogFromFileName(name, &tli, &segno, wal_segment_size);
	begin = segno * wal_segment_size;
	if (begin >= end && current == PGQ_ARCHIVE_STATUS_NONE)
		return;					/* recycled; with a status, recycled_segments.c would not keep it */
	if (pgq_archive_segment_name_if_complete(history, segno, end, wanted) &&
		strcmp(wanted, name) == 0 &&
		(begin >= from || (archived->hole_from <= begin && begin < archived->hole_to) ||
		 XLogArchivingAlways()))
		correct = PGQ_ARCHIVE_STATUS_READY;
	if (XLogArchivingAlways() && current == PGQ_ARCHIVE_STATUS_DONE)
		correct = current;

	/*
	 * A wrong status must fail the promotion.  A missing one need not: the segment is retained, and
	 * archive_progress_reporter.c marks it later.  PostgreSQL's functions only log a failure.
	 */
	if (current == PGQ_ARCHIVE_STATUS_NONE && correct == PGQ_ARCHIVE_STATUS_READY)
		XLogArchiveNotify(name);
	else if (current == PGQ_ARCHIVE_STATUS_NONE)
		XLogArchiveForceDone(name);
	else if (current != correct)
		pgq_archive_set_file_status(name, correct);
}

/*
 * Return the start LSN of the first segment at or after "from" that exists in pg_wal, or that is
 * not complete before "end".
 */
static XLogRecPtr
find_end_of_gap(const PgqTimelines *history, XLogRecPtr from, XLogRecPtr end)
{
	char		name[MAXFNAMELEN];
	XLogSegNo	segno;

	XLByteToSeg(from, segno, wal_segment_size);
	for (; pgq_archive_segment_name_if_complete(history, segno, end, name); segno++)
	{
		char		path[MAXPGPATH];

		snprintf(path, sizeof(path), XLOGDIR "/%s", name);
		if (pgq_file_exists(path))
			break;
	}
	return segno * wal_segment_size;
}

/*
 * Return whether the named WAL file has a .ready file, a .done file, or neither.
 */
PgqArchiveStatus
pgq_archive_get_file_status(const char *name)
{
	char		path[MAXPGPATH];

	/* The archiver renames .ready to .done, so checking in this order cannot miss both. */
	StatusFilePath(path, name, ".ready");
	if (pgq_file_exists(path))
		return PGQ_ARCHIVE_STATUS_READY;
	StatusFilePath(path, name, ".done");
	return pgq_file_exists(path) ? PGQ_ARCHIVE_STATUS_DONE : PGQ_ARCHIVE_STATUS_NONE;
}

/*
 * Set *segno to the oldest segment that has a .ready file, or to PG_UINT64_MAX if there is none.
 * Returns false if the directory cannot be read; *segno then reflects the entries read so far.
 */
bool
pgq_archive_first_ready_segment(XLogSegNo *segno)
{
	DIR		   *directory = opendir(XLOGDIR "/archive_status");
	struct dirent *entry;
	bool		complete;

	*segno = PG_UINT64_MAX;
	if (directory == NULL)
		return false;
	while (errno = 0, (entry = readdir(directory)) != NULL)
	{
		char		name[MAXFNAMELEN];
		TimeLineID	tli;
		XLogSegNo	segment;

		strlcpy(name, entry->d_name, XLOG_FNAME_LEN + 1);
		if (!IsXLogFileName(name) || strcmp(entry->d_name + XLOG_FNAME_LEN, ".ready") != 0)
			continue;
		XLogFromFileName(name, &tli, &segment, wal_segment_size);
		*segno = Min(*segno, segment);
	}
	complete = errno == 0;
	closedir(directory);
	return complete;
}

/*
 * Create or remove the status files of the named WAL file.  Raises an error on failure.
 *
 * The change is not synced, to keep promotions fast.  If it is lost in a crash, the status is
 * rebuilt or the file is archived again.
 */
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
			pgq_file_fail("create file", path);
		close(fd);
	}
	StatusFilePath(path, name, status == PGQ_ARCHIVE_STATUS_READY ? ".done" : ".ready");
	if (unlink(path) != 0 && errno != ENOENT)
		pgq_file_fail("remove file", path);
	if (status == PGQ_ARCHIVE_STATUS_NONE)
	{
		StatusFilePath(path, name, ".done");
		(void) unlink(path);
	}
	if (status == PGQ_ARCHIVE_STATUS_READY)
	{
		XLogArchiveNotify(name);	/* only logs a failure */
		if (pgq_archive_get_file_status(name) == PGQ_ARCHIVE_STATUS_NONE)
			ereport(ERROR,
					(errcode(ERRCODE_IO_ERROR),
					 errmsg("quorum: could not mark file \"%s\" for archiving", name)));
	}
}

/*
 * Store in "name" the file name of segment segno in the given history, using the timeline of the
 * segment's last byte.  Returns false if the segment is incomplete because the WAL ends at wal_end.
 */
bool
pgq_archive_segment_name_if_complete(const PgqTimelines *history, XLogSegNo segno,
									 XLogRecPtr wal_end, char *name)
{
	XLogRecPtr	end = (segno + 1) * wal_segment_size;

	if (end > wal_end)
		return false;
	XLogFileName(name, pgq_timeline_of(history, end), segno, wal_segment_size);
	return true;
}
