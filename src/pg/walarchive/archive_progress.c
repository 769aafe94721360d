/*
 * archive_progress.c
 *	  Track and replicate how far the WAL archive is complete.
 *
 * pg_wal/archive_status is accurate only on the leader: a standby marks every segment that it
 * receives as done.  The leader therefore WAL-logs its archiving progress, and each member keeps
 * the latest value in shared memory, under the spinlock archive_mutex, and in a small file.
 * Standbys retain the WAL after that point, and the next leader archives it (see
 * archive_status_at_promotion.c; rules B1, B2).
 *
 * The record is an XLOG_NOOP with our own payload, so PostgreSQL without this library ignores it.
 *
 * The recorded progress may be outdated, but never overstates what is archived.  At worst a file is
 * archived a second time.
 *
 * This file also estimates when a failing archive will fill the disk.  PostgreSQL keeps each
 * segment until archive_command has succeeded for it.  When the disk is nearly full the leader
 * hands over (rule G3), which can leave a gap in the archive (rule O6).
 */
#include "postgres.h"

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogarchive.h"
#include "access/xlogrecovery.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/latch.h"

#include "base/files.h"
#include "net/replace_file.h"
#include "wal/controlfile.h"
#include "wal/noop_record.h"
#include "wal/old_segments.h"
#include "wal/timeline.h"
#include "wal/wal_space_thresholds.h"
#include "walarchive.h"

#define ARCHIVED_FILE	"pg_quorum/archived"
#define ARCHIVED_FORMAT	"pg_quorum archive 1: %u %X/%X %u %u %X/%X %X/%X " INT64_FORMAT " %X/%X %u" \
						" " ARCHIVED_FORMAT_1_9 " %X/%X %X/%X %X/%X " INT64_FORMAT "\n"

/* OLD DATA: files of release 1.9 have three other fields here.  Reading stops unless they are 0. */
#define ARCHIVED_FORMAT_1_9	"0/0 0 0"

#define NUM_FIELDS_IN_1_2	12	/* number of fields in a file written by release 1.2 */

/*
 * The leader WAL-logs its archiving progress after every checkpoint, even while archiving fails.
 * We assume that it does not report progress at all if the WAL since its last report exceeds both
 * SILENT_SEGMENTS segments and SILENT_CHECKPOINTS times max_wal_size.
 */
#define SILENT_SEGMENTS		8
#define SILENT_CHECKPOINTS	2

/* Payload of the XLOG_NOOP record that carries the archiving progress. */
typedef struct ArchiveRecord
{
	char		magic[PGQ_MAGIC_SIZE];
	PgqArchiveProgress archived;	/* must be last: later releases may append fields */
} ArchiveRecord;

/* Size of the record as written by release 1.2, the shortest that we accept. */
#define RECORD_SIZE_MIN	offsetof(ArchiveRecord, archived.unused)

static void write_progress_file(const PgqArchiveProgress *archived);

/*
 * After the clean shutdown of a leader, advance the progress to the oldest segment in pg_wal.  The
 * archiver outlives the worker that reports its progress, and the shutdown checkpoint removes only
 * archived segments.  The timelines differ if the server has run without archiving since.
 */
static void
count_segments_archived_at_shutdown(PgqArchiveProgress *archived)
{
	XLogSegNo	oldest = pgq_wal_find_oldest_segment();
	ControlFileData control;

	if (oldest == PG_UINT64_MAX || oldest * wal_segment_size <= archived->lsn ||
		!pgq_controlfile_read(DataDir, &control) || control.state != DB_SHUTDOWNED ||
		control.checkPointCopy.ThisTimeLineID != archived->settled_tli)
		return;
	archived->lsn = oldest * wal_segment_size;
	pgq_archive_save_progress_locally(archived);
}

/*
 * Load the archiving progress from its file into shared memory.  Called at boot, before any WAL is
 * replayed.
 */
void
pgq_archive_load_progress(void)
{
	PgqArchiveProgress archived = {0};
	char		text[256];
	uint32		lsn[14] = {0};
	ssize_t		length = pgq_file_read_if_exists(ARCHIVED_FILE, text, sizeof(text));

	/*
	 * The file is not synced, so it may be damaged after a power failure.  The progress is then
	 * unknown.
	 */
	if (length <= 0 || text[length - 1] != '\n' ||
		sscanf(text, ARCHIVED_FORMAT, &archived.tli, &lsn[0], &lsn[1], &archived.histories_tli,
			   &archived.settled_tli, &lsn[2], &lsn[3], &lsn[4], &lsn[5], &archived.hole_since,
			   &lsn[6], &lsn[7], &archived.command_hash, &lsn[8], &lsn[9], &lsn[10], &lsn[11],
			   &lsn[12], &lsn[13], &archived.backup.ended_at) < NUM_FIELDS_IN_1_2)
		return;
	archived.lsn = ((uint64) lsn[0] << 32) | lsn[1];
	archived.hole_from = ((uint64) lsn[2] << 32) | lsn[3];
	archived.hole_to = ((uint64) lsn[4] << 32) | lsn[5];
	archived.record_lsn = ((uint64) lsn[6] << 32) | lsn[7];
	archived.unread_lsn = ((uint64) lsn[8] << 32) | lsn[9];
	archived.read_lsn = ((uint64) lsn[10] << 32) | lsn[11];
	archived.backup.lsn = ((uint64) lsn[12] << 32) | lsn[13];
	SpinLockAcquire(&pgq_shared->archive_mutex);
	pgq_shared->archive_progress = archived;
	SpinLockRelease(&pgq_shared->archive_mutex);
	count_segments_archived_at_shutdown(&archived);
}

/*
 * Copy the archiving progress out of shared memory.
 */
void
pgq_archive_get_progress(PgqArchiveProgress *archived)
{
	SpinLockAcquire(&pgq_shared->archive_mutex);
	*archived = pgq_shared->archive_progress;
	SpinLockRelease(&pgq_shared->archive_mutex);
}

/*
 * Return the result of this member's last test of the archive.
 */
PgqArchiveReadResult
pgq_archive_get_read_result(void)
{
	PgqArchiveReadResult result;

	SpinLockAcquire(&pgq_shared->archive_mutex);
	result = pgq_shared->archive_read_result;
	SpinLockRelease(&pgq_shared->archive_mutex);
	return result;
}

/*
 * Wake the archive worker, if this server has one.
 */
void
pgq_archive_wake_worker(void)
{
	if (pgq_shared->archive_latch != NULL)
		SetLatch(pgq_shared->archive_latch);
}

/*
 * Store the archiving progress in shared memory and in the local file, without WAL-logging it.
 */
void
pgq_archive_save_progress_locally(const PgqArchiveProgress *archived)
{
	SpinLockAcquire(&pgq_shared->archive_mutex);
	pgq_shared->archive_progress = *archived;
	SpinLockRelease(&pgq_shared->archive_mutex);
	write_progress_file(archived);
}

/*
 * Record locally that the history files up to the given timeline are archived.  Used on a standby
 * with archive_mode = always, which archives them itself.
 */
void
pgq_archive_set_history_progress(TimeLineID histories)
{
	PgqArchiveProgress archived;

	SpinLockAcquire(&pgq_shared->archive_mutex);
	pgq_shared->archive_progress.histories_tli = histories;
	archived = pgq_shared->archive_progress;
	SpinLockRelease(&pgq_shared->archive_mutex);
	write_progress_file(&archived);
}

/*
 * WAL-log the archiving progress for all members, flush the record, and store the progress locally.
 * Call on the leader.  The record is marked unimportant, so that it does not trigger
 * archive_timeout on an idle server.
 */
void
pgq_archive_wal_log_progress(const PgqArchiveProgress *archived)
{
	ArchiveRecord record = {.archived = *archived};

	memcpy(record.magic, PGQ_ARCHIVE_MAGIC, sizeof(record.magic));
	record.archived.record_lsn =
		pgq_noop_insert(&record, sizeof(record), NULL, 0, XLOG_MARK_UNIMPORTANT);
	XLogFlush(record.archived.record_lsn);
	pgq_archive_save_progress_locally(&record.archived);
}

/*
 * Return the segment boundary up to which the WAL of the given history is archived, or
 * InvalidXLogRecPtr if the progress refers to a timeline outside that history.
 */
XLogRecPtr
pgq_archive_get_archived_up_to_lsn(const PgqArchiveProgress *archived, const PgqTimelines *history)
{
	const PgqTimelinePart *part = pgq_timeline_find(history, archived->tli);
	XLogRecPtr	lsn = archived->lsn;

	if (part == NULL)
		return InvalidXLogRecPtr;

	/*
	 * WAL after the switch point is not part of this history, and the segment containing that
	 * point must be archived for the next timeline.
	 */
	if (part->end != InvalidXLogRecPtr && lsn > part->end)
		lsn = part->end;
	return lsn - XLogSegmentOffset(lsn, wal_segment_size);
}

/*
 * Return true if this standby has enough free disk space to retain WAL that is not archived yet,
 * and log when it stops retaining it.  A standby stops early, as soon as space is low.  It can
 * afford to, because the leader retains the same WAL until its own disk is nearly full (rule O6).
 */
static bool
has_space_to_retain_wal(const PgqArchiveProgress *archived)
{
	static bool had_space = true;
	PgqWalSpace space;
	bool		has_space;

	pgq_wal_get_free_space_and_thresholds(&space);
	has_space = space.free_bytes >= space.low_threshold;
	if (had_space && !has_space && archived->lsn + wal_segment_size < GetRedoRecPtr())
		ereport(LOG,
				(errmsg("quorum: disk space is low: no longer retaining WAL for the archive"),
				 errdetail("The archive has WAL up to %X/%X. This standby had retained later WAL "
						   "in case the leader fails before archiving it. That WAL can now be "
						   "archived only if the leader still has it.",
						   LSN_FORMAT_ARGS(archived->lsn)),
				 errhint("Free disk space, and check that WAL archiving works on the leader.")));
	had_space = has_space;
	return has_space;
}

/*
 * Return the LSN from which this standby must retain WAL because it is possibly not archived yet,
 * or PG_UINT64_MAX if it need not retain any.
 *
 * Nothing is retained in these cases:
 * - The leader does not report its archiving progress, because it does not archive.  We would never
 *   learn that the WAL can be released.
 * - Disk space is low.  This member must be able to take over from a leader whose disk is full
 *   (rule G3).
 * - archive_mode = always.  PostgreSQL itself then retains what the local archiver has not
 *   archived.
 */
XLogRecPtr
pgq_archive_keep_lsn_for_unarchived_wal(void)
{
	PgqArchiveProgress archived;
	uint64		max_silence_bytes = Max((uint64) SILENT_SEGMENTS * wal_segment_size,
										(uint64) SILENT_CHECKPOINTS * max_wal_size_mb * 1024 *
										1024);

	if (!XLogArchivingActive() || XLogArchivingAlways() || !RecoveryInProgress())
		return PG_UINT64_MAX;
	pgq_archive_get_progress(&archived);
	if (archived.lsn == InvalidXLogRecPtr ||
		GetXLogReplayRecPtr(NULL) > archived.record_lsn + max_silence_bytes ||
		!has_space_to_retain_wal(&archived))
		return PG_UINT64_MAX;
	return archived.lsn;
}

/*
 * Return the start of the segment that contains "from", or of the oldest segment in pg_wal if that
 * is later.  Returns PG_UINT64_MAX if PostgreSQL would invalidate a slot at that position because
 * of max_slot_wal_keep_size.  Reads the directory; call on a standby.
 */
XLogRecPtr
pgq_archive_first_retainable_lsn(XLogRecPtr from)
{
	XLogSegNo	oldest = pgq_oldest_available_segment();
	XLogRecPtr	first = Max(from / wal_segment_size, oldest) * wal_segment_size;

	if (max_slot_wal_keep_size_mb >= 0 &&
		GetXLogReplayRecPtr(NULL) > first + (uint64) max_slot_wal_keep_size_mb * 1024 * 1024)
		return PG_UINT64_MAX;
	return first;
}

/*
 * If this standby has WAL that fills a gap in the archive, return the LSN from which to retain it
 * until the leader has fetched it.  Otherwise return PG_UINT64_MAX.
 *
 * Typically a former leader has such WAL.  No slot protects it: it was kept only for the archiver,
 * which does not run on a standby.
 */
XLogRecPtr
pgq_archive_keep_lsn_for_archive_gap(void)
{
	PgqArchiveProgress archived;
	XLogRecPtr	first;

	if (!XLogArchivingActive() || XLogArchivingAlways() || !RecoveryInProgress())
		return PG_UINT64_MAX;
	pgq_archive_get_progress(&archived);
	if (archived.hole_from >= archived.hole_to || !has_space_to_retain_wal(&archived))
		return PG_UINT64_MAX;
	first = pgq_archive_first_retainable_lsn(archived.hole_from);
	return first / wal_segment_size < archived.hole_to / wal_segment_size ? first : PG_UINT64_MAX;
}

/*
 * With archive_mode = always, control whether the walreceiver marks the files that it receives next
 * as ready for archiving.  Works by changing XLogArchiveMode in this process.
 *
 * The caller enables it only while WAL is being streamed.  Otherwise PostgreSQL would archive
 * history files immediately, and the last segment of a timeline as if it were complete.
 */
void
pgq_archive_set_walreceiver_archive_mode(bool enable)
{
	static bool always = false;

	if (XLogArchivingAlways())
		always = true;
	if (always)
		XLogArchiveMode = enable ? ARCHIVE_MODE_ALWAYS : ARCHIVE_MODE_ON;
}

/*
 * If the record is our archiving progress record, store its contents.  Called in the startup
 * process after the redo of each RM_XLOG_ID record, and must not raise an error.
 */
void
pgq_archive_progress_redo(XLogReaderState *record)
{
	ArchiveRecord payload = {0};

	if (pgq_shared == NULL || !pgq_noop_match(record, PGQ_ARCHIVE_MAGIC, RECORD_SIZE_MIN))
		return;
	memcpy(&payload, XLogRecGetData(record), Min(XLogRecGetDataLen(record), sizeof(payload)));
	payload.archived.record_lsn = record->EndRecPtr;

	/*
	 * This standby archives history files itself, possibly to its own archive, so keep the local
	 * value.
	 */
	if (XLogArchivingAlways())
		payload.archived.histories_tli = pgq_shared->archive_progress.histories_tli;
	pgq_archive_save_progress_locally(&payload.archived);
}

/*
 * Replace the progress file.  It is not synced, because it is rewritten for every segment, and an
 * outdated or missing file is harmless.
 */
static void
write_progress_file(const PgqArchiveProgress *archived)
{
	char		text[256];
	int			length = snprintf(text, sizeof(text), ARCHIVED_FORMAT, archived->tli,
								  LSN_FORMAT_ARGS(archived->lsn), archived->histories_tli,
								  archived->settled_tli, LSN_FORMAT_ARGS(archived->hole_from),
								  LSN_FORMAT_ARGS(archived->hole_to), archived->hole_since,
								  LSN_FORMAT_ARGS(archived->record_lsn), archived->command_hash,
								  LSN_FORMAT_ARGS(archived->unread_lsn),
								  LSN_FORMAT_ARGS(archived->read_lsn),
								  LSN_FORMAT_ARGS(archived->backup.lsn), archived->backup.ended_at);
	char		temp[MAXPGPATH];

	snprintf(temp, sizeof(temp), ARCHIVED_FILE ".%s.tmp", AmStartupProcess() ? "replay" : "watch");

	/* ENOENT means that there is no pg_quorum directory, so this server is not a member. */
	if (!pgq_file_replace_via_temp_file(temp, ARCHIVED_FILE, text, length, false) &&
		errno != ENOENT)
		(void) pgq_file_complain("write file", ARCHIVED_FILE);
}

/*
 * Remove the archive status of the partially filled segment in which a stream ended.  Called in the
 * walreceiver, which marks that segment as done when it leaves a timeline.  If this standby were
 * promoted before more WAL arrives, the end of the segment would then never be archived (rule B3).
 */
void
pgq_archive_clear_last_segment_status(QuorumWalPos end)
{
	char		name[MAXFNAMELEN];

	if (XLogSegmentOffset(end.lsn, wal_segment_size) == 0)
		return;
	XLogFileName(name, end.tli, end.lsn / wal_segment_size, wal_segment_size);
	XLogArchiveCleanup(name);
}

/*
 * Return true if the most recent attempt of this server's archiver failed.
 */
bool
pgq_archive_is_failing(void)
{
	PgStat_ArchiverStats *archiver = pgstat_fetch_stat_archiver();

	return archiver->last_failed_timestamp > archiver->last_archived_timestamp;
}

/*
 * Return true if the archive lags the local WAL by more than PGQ_ARCHIVE_LAG_SEGMENTS.
 */
bool
pgq_archive_is_behind(void)
{
	PgqArchiveProgress archived;
	XLogRecPtr	end = pgq_wal_end_lsn();

	pgq_archive_get_progress(&archived);
	return archived.lsn != InvalidXLogRecPtr &&
		end > archived.lsn + (uint64) PGQ_ARCHIVE_LAG_SEGMENTS * wal_segment_size;
}

/*
 * Estimate the seconds until unarchived WAL fills the disk up to the threshold at which a leader
 * hands over.  Returns PG_INT64_MAX if this server does not archive, if archiving keeps up, or if
 * the WAL rate is unknown.
 */
int64
pgq_archive_secs_until_disk_full(void)
{
	PgqWalSpace space;

	if (!XLogArchivingActive() || (RecoveryInProgress() && !XLogArchivingAlways()) ||
		(!pgq_archive_is_failing() && !pgq_archive_is_behind()))
		return PG_INT64_MAX;
	pgq_wal_get_free_space_and_thresholds(&space);
	return pgq_wal_estimate_secs_to_generate(space.free_bytes - space.handover_threshold);
}
