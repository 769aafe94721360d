/*
 * startup_scan.c
 *	  Find the end of the local WAL after a restart, without replaying it.
 *
 * Replay can take minutes, because it reads data pages at random.  Reading the WAL and verifying
 * its checksums is much faster, and is all that a vote or an acknowledgement needs (rule P13).
 *
 * The result must be exactly the position at which recovery will request a stream.  The scan
 * therefore handles only the ordinary case.  Anything else is left to recovery (rule P4).
 *
 * For rewound or cloned data, the scan also finds how much WAL they need to become consistent.  A
 * rewind usually has not copied all of that (rule W16).
 *
 * That scan runs in the backlog receiver while the startup process replays.  After the crash of a
 * primary, the startup process also scans before it replays, to set minRecoveryPoint (rule W22).
 * The postmaster scans for a member that is to be cloned before its recovery (rule W23).  No
 * process writes WAL during a scan.
 */
#include "postgres.h"

#include "access/timeline.h"
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogreader.h"
#include "access/xlogrecovery.h"
#include "commands/dbcommands_xlog.h"
#include "miscadmin.h"
#include "storage/lwlock.h"

#include "base/files.h"
#include "base/log_event_watch.h"
#include "controlfile.h"
#include "startup_scan.h"
#include "walfiles.h"
#include "walread.h"

/* How far to search for WAL after an invalid record.  ack_floor reveals other losses (rule P15). */
#define SEARCH_BYTES	(UINT64CONST(32) * 1024 * 1024)

typedef struct Scan
{
	PgqWalPages pages;
	XLogRecPtr	last_page;		/* highest page that the reader has requested */
	bool		read_failed;	/* an existing file could not be read, or is truncated */
	XLogRecPtr	backup_start;	/* valid if the data were copied, and are not consistent yet */
	QuorumWalPos backup_end;	/* where they become consistent; zero if that is not known */
	XLogRecPtr	last_checkpoint;	/* start of the last checkpoint record that was read */
	bool		copies_database;	/* a record copies a database file by file */
} Scan;

/* The history of the newest local timeline. */
static PgqTimelines newest_history;

static bool
read_bytes(Scan *scan, XLogRecPtr page, void *buffer, int length)
{
	CHECK_FOR_INTERRUPTS();
	if (pgq_walread_try_page(&scan->pages, page, buffer, length))
		return true;
	if (scan->pages.fd >= 0 || errno != ENOENT)
		scan->read_failed = true;
	return false;
}

/* XLogReader page_read callback. */
static int
read_page(XLogReaderState *reader, XLogRecPtr page, int wanted, XLogRecPtr record, char *buffer)
{
	Scan	   *scan = reader->private_data;

	scan->last_page = Max(scan->last_page, page);
	return read_bytes(scan, page, buffer, XLOG_BLCKSZ) ? XLOG_BLCKSZ : XLREAD_FAIL;
}

/* Note what the record that was just read, which ends at "end", means for copied data. */
static void
note_record_of_copy(XLogReaderState *reader, QuorumWalPos end)
{
	Scan	   *scan = reader->private_data;
	uint8		info = XLogRecGetInfo(reader) & ~XLR_INFO_MASK;

	if (XLogRecGetRmid(reader) == RM_XLOG_ID && info == XLOG_BACKUP_END &&
		memcmp(XLogRecGetData(reader), &scan->backup_start, sizeof(XLogRecPtr)) == 0 &&
		end.lsn > scan->backup_end.lsn)
		scan->backup_end = end;
	else if (XLogRecGetRmid(reader) == RM_DBASE_ID && info == XLOG_DBASE_CREATE_FILE_COPY)
		scan->copies_database = true;
}

/*
 * Advance *end over all valid records.  Its timeline changes only with a record that says so.  The
 * history does not suffice: if a file is missing, we read the parent past its switch point.
 */
static void
read_records(XLogReaderState *reader, const PgqTimelines *history, QuorumWalPos *end)
{
	Scan	   *scan = reader->private_data;
	char	   *error;

	XLogBeginRead(reader, pgq_wal_skip_page_header(end->lsn));
	while (XLogReadRecord(reader, &error) != NULL &&
		   (reader->latestPageTLI == end->tli || pgq_timeline_has(history, reader->latestPageTLI)))
	{
		uint8		info = XLogRecGetInfo(reader) & ~XLR_INFO_MASK;

		if (XLogRecGetRmid(reader) == RM_XLOG_ID && info == XLOG_END_OF_RECOVERY)
			end->tli = ((xl_end_of_recovery *) XLogRecGetData(reader))->ThisTimeLineID;
		else if (XLogRecGetRmid(reader) == RM_XLOG_ID && info == XLOG_CHECKPOINT_SHUTDOWN)
			end->tli = ((CheckPoint *) XLogRecGetData(reader))->ThisTimeLineID;
		if (XLogRecGetRmid(reader) == RM_XLOG_ID &&
			(info == XLOG_CHECKPOINT_SHUTDOWN || info == XLOG_CHECKPOINT_ONLINE))
			scan->last_checkpoint = reader->ReadRecPtr;
		end->lsn = reader->EndRecPtr;
		if (scan->backup_start != InvalidXLogRecPtr)
			note_record_of_copy(reader, *end);
	}
}

static bool
load_newest_history(const ControlFileData *control)
{
	return pgq_timeline_load(&newest_history,
							 findNewestTimeLine(control->checkPointCopy.ThisTimeLineID));
}

/* Set *end to the end of the records that recovery will read.  The caller frees the result. */
static XLogReaderState *
read_from_checkpoint(Scan *scan, const ControlFileData *control, QuorumWalPos *end)
{
	XLogReaderState *reader = pgq_walread_allocate(read_page, scan);

	*end = (QuorumWalPos) {control->checkPointCopy.ThisTimeLineID, control->checkPointCopy.redo};
	scan->pages.part = newest_history.count - 1;
	reader->system_identifier = GetSystemIdentifier();
	read_records(reader, &newest_history, end);
	return reader;
}

/*
 * Return true if a valid record after "end" begins between "from" and the end of that page.  The
 * old records in a recycled segment point back to an earlier position.
 */
static bool
page_has_later_record(XLogReaderState *reader, XLogRecPtr from, XLogRecPtr end)
{
	for (XLogRecPtr lsn = pgq_wal_skip_page_header(from); lsn % XLOG_BLCKSZ != 0;
		 lsn += MAXIMUM_ALIGNOF)
	{
		char	   *error;

		XLogBeginRead(reader, lsn);
		if (XLogReadRecord(reader, &error) != NULL && XLogRecGetPrev(reader) >= end)
			return true;
	}
	return false;
}

/* Return true if more WAL follows the invalid record at "end", which was read up to last_page. */
static bool
has_later_wal(XLogReaderState *reader, QuorumWalPos end, XLogRecPtr last_page)
{
	XLogRecPtr	page = last_page + XLOG_BLCKSZ;

	while (page <= last_page + SEARCH_BYTES)
	{
		XLogPageHeaderData header;

		if (!read_bytes(reader->private_data, page, &header, sizeof(header)))
			page += wal_segment_size - XLogSegmentOffset(page, wal_segment_size);
		else if (header.xlp_pageaddr == page && header.xlp_tli >= end.tli)
			return true;
		else
			page += XLOG_BLCKSZ;
	}
	return page_has_later_record(reader, end.lsn, end.lsn) ||
		(last_page > end.lsn && page_has_later_record(reader, last_page, end.lsn));
}

/* Return why "end", where the reader has stopped, cannot be relied on, or NULL if it can. */
static const char *
check_end(XLogReaderState *reader, QuorumWalPos end, const ControlFileData *control)
{
	Scan	   *scan = reader->private_data;

	/* A restartpoint may then have removed the file that we were about to read. */
	if (IsUnderPostmaster && end.lsn < GetCurrentReplayRecPtr(NULL))
		return "Replay has overtaken the verification.";
	if (!IsUnderPostmaster && end.lsn <= control->checkPoint)
		return "The last checkpoint record is missing or damaged.";
	if (scan->backup_start != InvalidXLogRecPtr && scan->backup_end.tli == 0)
		return "The data were copied, and the WAL ends before the end of that backup.";
	if (scan->copies_database)
		return "The data were copied, and may be unusable because a database was created or moved.";
	if (Max(end.lsn, scan->backup_end.lsn) < control->minRecoveryPoint)
		return "WAL that the data files depend on is missing or damaged.";
	if (end.tli != pgq_walfiles_newest(false))
		return "The WAL ends before the newest timeline.";

	/* The source has continued this WAL, so the stream repeats whatever follows here. */
	if (end.lsn < scan->backup_end.lsn && !scan->read_failed)
		return NULL;

	/* Only the walreceiver can make recovery abandon such a record (rule P5).  A vote need not. */
	if (IsUnderPostmaster && scan->last_page / wal_segment_size > end.lsn / wal_segment_size)
		return "An incomplete record crosses a segment boundary.";
	if (has_later_wal(reader, end, scan->last_page))
		return "An invalid record is followed by more WAL.";
	return scan->read_failed ? "A WAL segment could not be read." : NULL;
}

/* Return true if a recovery has begun on these data, and pg_control describes what they need. */
static bool
has_begun_recovery(const ControlFileData *control)
{
	return (control->state == DB_IN_CRASH_RECOVERY || control->state == DB_IN_ARCHIVE_RECOVERY ||
			control->state == DB_SHUTDOWNED_IN_RECOVERY) && !pgq_file_exists(BACKUP_LABEL_FILE);
}

/*
 * Verify the WAL from the last restartpoint on, and fill in *result.  Returns NULL on success.
 * Otherwise returns the reason why only recovery can find the end of the WAL.
 *
 * Redo must have begun.  Before that, PostgreSQL has not copied a backup label into pg_control, nor
 * checked that the checkpoint and minRecoveryPoint are in the history of its target timeline.  In
 * the postmaster, that must have happened at an earlier start.
 */
const char *
pgq_startup_scan(PgqScanResult *result)
{
	QuorumWalPos *end = &result->end;
	Scan		scan = {.pages = {&newest_history, 0, -1, 0, NULL}};
	ControlFileData control;
	XLogReaderState *reader;
	const char *doubt;
	bool		is_valid;

	/* Replay updates the file all the time. */
	if (IsUnderPostmaster)
		LWLockAcquire(ControlFileLock, LW_SHARED);
	is_valid = pgq_controlfile_read(DataDir, &control);
	if (IsUnderPostmaster)
		LWLockRelease(ControlFileLock);
	if (!is_valid)
		return "The control file could not be read.";
	if (!IsUnderPostmaster && !has_begun_recovery(&control))
		return "Recovery has not begun on these data.";

	/* A rewind counts as a backup of a standby.  That of a primary ends with a record instead. */
	scan.backup_start = control.backupStartPoint;
	if (control.backupEndPoint != InvalidXLogRecPtr)
		scan.backup_end = (QuorumWalPos) {control.minRecoveryPointTLI, control.minRecoveryPoint};
	if (!load_newest_history(&control))
		return "The timeline history could not be read.";

	reader = read_from_checkpoint(&scan, &control, end);
	doubt = check_end(reader, *end, &control);
	result->needed = scan.backup_end;
	result->later_checkpoint = scan.last_checkpoint > control.checkPoint;
	XLogReaderFree(reader);
	pgq_walread_close(&scan.pages);
	return doubt;
}

/*
 * Set minRecoveryPoint to the end of the WAL, as crash recovery does when it gets there.
 * PostgreSQL then enters archive recovery directly.  It writes pg_control only after it has synced
 * the WAL.  If the end is in doubt, it performs crash recovery.
 *
 * Called in the startup process.  The shared lock keeps a timed restartpoint from seeing the old
 * value, without blocking the quorum worker.  No other process uses the value yet.
 */
static void
set_min_recovery_point(const char *message)
{
	ControlFileData *control = pgq_controlfile_in_shmem();
	Scan		scan = {.pages = {&newest_history, 0, -1, 0, NULL}};
	QuorumWalPos end;
	const PgqTimelinePart *part;

	if (control == NULL)
		return;
	LWLockAcquire(ControlFileLock, LW_SHARED);
	XLogReaderFree(read_from_checkpoint(&scan, control, &end));
	pgq_walread_close(&scan.pages);
	part = pgq_timeline_find(&newest_history, end.tli);
	if (!scan.read_failed && end.lsn > control->checkPoint && part != NULL &&
		(part->end == InvalidXLogRecPtr || end.lsn <= part->end))
		(void) pgq_controlfile_advance_min_recovery_point(control, end);
	LWLockRelease(ControlFileLock);
}

/* Return true after the crash of a primary, also if its crash recovery was interrupted. */
static bool
is_of_crashed_primary(const ControlFileData *control)
{
	if (control->state == DB_SHUTDOWNED || control->backupEndRequired ||
		pgq_file_exists(BACKUP_LABEL_FILE))
		return false;
	return control->state == DB_IN_PRODUCTION || control->state == DB_SHUTDOWNING ||
		control->minRecoveryPoint == InvalidXLogRecPtr;
}

/*
 * If the data files are those of a crashed primary, arrange that recovery knows from its start how
 * much WAL they need (rule W22).  Called in the postmaster of a member before each recovery.
 *
 * Up to PostgreSQL 18.7 and 19.0, a checkpointer or background writer that works during crash
 * recovery never advances minRecoveryPoint afterwards.  A second crash or a backup of the standby
 * would become consistent too early.  So would a primary that crashed before its first checkpoint,
 * because it still has the value of its promotion.
 */
void
pgq_startup_scan_prepare_recovery(void)
{
	ControlFileData control;
	bool		is_needed = pgq_controlfile_read(DataDir, &control) &&
		is_of_crashed_primary(&control) && load_newest_history(&control);

	pgq_log_watch_register(PGQ_LOG_EVENT_INTERRUPTED, is_needed ? set_min_recovery_point : NULL);
}
