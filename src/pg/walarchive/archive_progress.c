/*
 * archive_progress.c
 *	  Keeps what the cluster knows of its WAL archive: how far it is complete.
 *
 * PostgreSQL notes in pg_wal/archive_status what its archiver has done.  That is true on the leader
 * only: a standby notes whatever it receives as done.  So the leader says in its log how far the
 * archive has come, and each member keeps that in shared memory and in a small file.  The next
 * leader sends what is behind it (archive_status.c).
 *
 * The record is an XLOG_NOOP with a few bytes of ours: PostgreSQL without this library, and this
 * library of version 1.0, replay it as what it is called.
 *
 * What is known may be old, and is never too much: a file that the archive has already is sent
 * once more then.
 *
 * Rules: B1, B2.
 *
 * How long the disk of a leader has room for the WAL that its archive does not take.
 *
 * PostgreSQL keeps each segment until archive_command has succeeded for it.  When the disk is
 * nearly full the leader hands its term over (G3), and then the archive lacks WAL.
 *
 * Rules: O6.
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogarchive.h"
#include "access/xloginsert.h"
#include "access/xlogrecovery.h"
#include "catalog/pg_control.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/fd.h"

#include "base/files.h"
#include "base/guc.h"
#include "wal/old_segments.h"
#include "wal/timeline.h"
#include "wal/wal_space.h"
#include "walarchive.h"

#define ARCHIVED_FILE	"pg_quorum/archived"
#define ARCHIVED_FORMAT	"pg_quorum archive 1: %u %X/%X %u %u %X/%X %X/%X " INT64_FORMAT " %X/%X %u" \
						" %X/%X " INT64_FORMAT " %u\n"

#define NUM_FIELDS_IN_1_2	12			/* fields that release 1.2 writes */

#define RECORD_MAGIC	"pgqarch1"

/*
 * A leader says it anew after every checkpoint, and says nothing else while the archive fails.  One
 * that has been silent for so many segments, and for what it writes between so many checkpoints,
 * never says it.
 */
#define SILENT_SEGMENTS	8
#define SILENT_CHECKPOINTS	2

typedef struct ArchiveRecord
{
	char		magic[8];
	PgqArchiveProgress archived;		/* a later version may add fields behind it */
} ArchiveRecord;

/* Of release 1.2. */
#define RECORD_SIZE_MIN	offsetof(ArchiveRecord, archived.moved_lsn)

static void write_progress_file(const PgqArchiveProgress *archived);

void
pgq_archive_load_progress(void)
{
	PgqArchiveProgress archived = {0};
	char		text[256];
	uint32		lsn[10] = {0};
	ssize_t		length = pgq_file_read(ARCHIVED_FILE, text, sizeof(text));

	/* a power cut may have left anything: then nothing is known */
	if (length <= 0 || text[length - 1] != '\n' ||
		sscanf(text, ARCHIVED_FORMAT, &archived.tli, &lsn[0], &lsn[1], &archived.histories_tli,
			   &archived.settled_tli, &lsn[2], &lsn[3], &lsn[4], &lsn[5], &archived.hole_since,
			   &lsn[6], &lsn[7], &archived.command_hash, &lsn[8], &lsn[9], &archived.moved_since,
			   &archived.prev_command_hash) < NUM_FIELDS_IN_1_2)
		return;
	archived.lsn = ((uint64) lsn[0] << 32) | lsn[1];
	archived.hole_from = ((uint64) lsn[2] << 32) | lsn[3];
	archived.hole_to = ((uint64) lsn[4] << 32) | lsn[5];
	archived.record_lsn = ((uint64) lsn[6] << 32) | lsn[7];
	archived.moved_lsn = ((uint64) lsn[8] << 32) | lsn[9];
	SpinLockAcquire(&pgq_shared->archive_mutex);
	pgq_shared->archive_progress = archived;
	SpinLockRelease(&pgq_shared->archive_mutex);
}

void
pgq_archive_get_progress(PgqArchiveProgress *archived)
{
	SpinLockAcquire(&pgq_shared->archive_mutex);
	*archived = pgq_shared->archive_progress;
	SpinLockRelease(&pgq_shared->archive_mutex);
}

void
pgq_archive_set_progress(const PgqArchiveProgress *archived)
{
	SpinLockAcquire(&pgq_shared->archive_mutex);
	pgq_shared->archive_progress = *archived;
	SpinLockRelease(&pgq_shared->archive_mutex);
	write_progress_file(archived);
}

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

/* Unimportant: a server that does nothing else need not switch to a new segment for it. */
void
pgq_archive_wal_log_progress(const PgqArchiveProgress *archived)
{
	ArchiveRecord record = {.archived = *archived};

	memcpy(record.magic, RECORD_MAGIC, sizeof(record.magic));
	XLogBeginInsert();
	XLogRegisterData((char *) &record, sizeof(record));
	XLogSetRecordFlags(XLOG_MARK_UNIMPORTANT);
	record.archived.record_lsn = XLogInsert(RM_XLOG_ID, XLOG_NOOP);
	XLogFlush(record.archived.record_lsn);
	pgq_archive_set_progress(&record.archived);
}

XLogRecPtr
pgq_archive_complete_upto(const PgqArchiveProgress *archived, const PgqTimelines *history)
{
	for (int i = 0; i < history->count; i++)
	{
		const PgqTimelinePart *part = &history->parts[i];
		XLogRecPtr	lsn = archived->lsn;

		if (part->tli != archived->tli)
			continue;

		/* the segment in which that leader's log was left is another one on the next timeline */
		if (part->end != InvalidXLogRecPtr && lsn > part->end)
			lsn = part->end;
		return lsn - XLogSegmentOffset(lsn, wal_segment_size);
	}
	return InvalidXLogRecPtr;
}

/* O6: the leader keeps it until its own disk is nearly full. */
static bool
has_space_to_retain_wal(const PgqArchiveProgress *archived)
{
	static bool had_space = true;
	PgqWalSpace		space;
	bool		has_space;

	pgq_wal_space_get(&space);
	has_space = space.free_bytes >= space.low_threshold;
	if (had_space && !has_space && archived->lsn + wal_segment_size < GetRedoRecPtr())
		ereport(LOG,
				(errmsg("quorum: the disk is short of room: keeps no more WAL for the archive"),
				 errdetail("The archive has WAL up to %X/%X. It gets the rest only if the leader has that.",
						   LSN_FORMAT_ARGS(archived->lsn))));
	had_space = has_space;
	return has_space;
}

/*
 * Not when the leader is of version 1.0, or archives nothing: it would never say that the WAL may
 * go.  Nor when there is little room: a member must be able to take over from a leader whose disk
 * is full (G3).  With archive_mode = always PostgreSQL keeps what its own archiver has not sent.
 */
XLogRecPtr
pgq_archive_keep_lsn(void)
{
	PgqArchiveProgress archived;
	uint64		max_silence_bytes = Max((uint64) SILENT_SEGMENTS * wal_segment_size,
							 (uint64) SILENT_CHECKPOINTS * max_wal_size_mb * 1024 * 1024);

	if (!XLogArchivingActive() || XLogArchivingAlways() || !RecoveryInProgress())
		return PG_UINT64_MAX;
	pgq_archive_get_progress(&archived);
	if (archived.lsn == InvalidXLogRecPtr ||
		GetXLogReplayRecPtr(NULL) > archived.record_lsn + max_silence_bytes || !has_space_to_retain_wal(&archived))
		return PG_UINT64_MAX;
	return archived.lsn;
}

/*
 * An old leader has that WAL, which no slot has kept for anybody: it waited for the archiver, and
 * that does not count on a standby.
 */
XLogRecPtr
pgq_archive_gap_keep_lsn(void)
{
	PgqArchiveProgress archived;
	XLogSegNo	first;
	XLogSegNo	hole_end;

	if (!XLogArchivingActive() || XLogArchivingAlways() || !RecoveryInProgress())
		return PG_UINT64_MAX;
	pgq_archive_get_progress(&archived);
	if (archived.hole_from >= archived.hole_to || !has_space_to_retain_wal(&archived))
		return PG_UINT64_MAX;
	XLByteToSeg(archived.hole_from, first, wal_segment_size);
	XLByteToSeg(archived.hole_to, hole_end, wal_segment_size);
	first = Max(first, pgq_wal_find_oldest_segment());

	/* PostgreSQL gives up a slot that keeps more. */
	if (first >= hole_end ||
		(max_slot_wal_keep_size_mb >= 0 && GetXLogReplayRecPtr(NULL) >
		 first * wal_segment_size + (uint64) max_slot_wal_keep_size_mb * 1024 * 1024))
		return PG_UINT64_MAX;
	return first * wal_segment_size;
}

void
pgq_archive_set_receiver_archiving(bool enable)
{
	static bool always = false;

	if (XLogArchivingAlways())
		always = true;
	if (always)
		XLogArchiveMode = enable ? ARCHIVE_MODE_ALWAYS : ARCHIVE_MODE_ON;
}

/* In the startup process; no ERROR. */
void
pgq_archive_progress_redo(XLogReaderState *record)
{
	ArchiveRecord payload = {0};

	if ((XLogRecGetInfo(record) & ~XLR_INFO_MASK) != XLOG_NOOP || pgq_shared == NULL ||
		XLogRecGetDataLen(record) < RECORD_SIZE_MIN)
		return;
	memcpy(&payload, XLogRecGetData(record), Min(XLogRecGetDataLen(record), sizeof(payload)));
	if (memcmp(payload.magic, RECORD_MAGIC, sizeof(payload.magic)) != 0)
		return;
	payload.archived.record_lsn = record->EndRecPtr;

	/* this node sends them itself, maybe to an archive of its own */
	if (XLogArchivingAlways())
		payload.archived.histories_tli = pgq_shared->archive_progress.histories_tli;
	pgq_archive_set_progress(&payload.archived);
}

/* Not durable: it is written once a segment, and an older one, or none, does no harm. */
static void
write_progress_file(const PgqArchiveProgress *archived)
{
	char		text[256];
	int			length = snprintf(text, sizeof(text), ARCHIVED_FORMAT, archived->tli,
								  LSN_FORMAT_ARGS(archived->lsn), archived->histories_tli,
								  archived->settled_tli, LSN_FORMAT_ARGS(archived->hole_from),
								  LSN_FORMAT_ARGS(archived->hole_to), archived->hole_since,
								  LSN_FORMAT_ARGS(archived->record_lsn), archived->command_hash,
								  LSN_FORMAT_ARGS(archived->moved_lsn), archived->moved_since,
								  archived->prev_command_hash);
	char		temp[MAXPGPATH];
	int			fd;
	bool		written;

	snprintf(temp, sizeof(temp), ARCHIVED_FILE ".%s.tmp", AmStartupProcess() ? "replay" : "watch");
	fd = BasicOpenFile(temp, O_WRONLY | O_CREAT | O_TRUNC | PG_BINARY);

	if (fd < 0 && errno == ENOENT)
		return;					/* no member of a cluster */
	written = fd >= 0 && write(fd, text, length) == length;
	if (fd >= 0 && close(fd) != 0)
		written = false;
	if (!written || rename(temp, ARCHIVED_FILE) != 0)
		(void) pgq_file_complain("write file", ARCHIVED_FILE);
}

void
pgq_archive_clear_last_segment_status(QuorumWalPos end)
{
	char		name[MAXFNAMELEN];
	XLogSegNo	segment;

	if (XLogSegmentOffset(end.lsn, wal_segment_size) == 0)
		return;
	XLByteToSeg(end.lsn, segment, wal_segment_size);
	XLogFileName(name, end.tli, segment, wal_segment_size);
	XLogArchiveCleanup(name);
}

bool
pgq_archive_is_failing(void)
{
	PgStat_ArchiverStats *archiver = pgstat_fetch_stat_archiver();

	return archiver->last_failed_timestamp > archiver->last_archived_timestamp;
}

bool
pgq_archive_is_behind(void)
{
	PgqArchiveProgress archived;
	XLogRecPtr	end = pgq_wal_end_lsn();

	pgq_archive_get_progress(&archived);
	return archived.lsn != InvalidXLogRecPtr &&
		end > archived.lsn + (uint64) PGQ_ARCHIVE_LAG_SEGMENTS * wal_segment_size;
}

int64
pgq_archive_secs_until_disk_full(void)
{
	PgqWalSpace		space;

	if (!XLogArchivingActive() || (RecoveryInProgress() && !XLogArchivingAlways()) ||
		(!pgq_archive_is_failing() && !pgq_archive_is_behind()))
		return PG_INT64_MAX;
	pgq_wal_space_get(&space);
	return pgq_wal_secs_to_write(space.free_bytes - space.handover_threshold);
}
