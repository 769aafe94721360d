/*
 * segment_boundary.c
 *	  End the old leader's timeline at a WAL segment boundary in a switchover.
 *
 * If a timeline begins within a segment, the promotion copies that segment, which takes longer than
 * all other steps of a switchover together.  At a boundary it only opens an existing file.
 *
 * A WAL switch alone would gain nothing, because it writes and replicates the rest of the segment.
 * So quorum.switchover() first fills most of the segment with XLOG_NOOP records, while clients are
 * still served.  The quorum worker switches after the drain, if little of the segment is left (rule
 * T12).  Otherwise the timeline ends within a segment, as it does in a failover.
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xloginsert.h"
#include "access/xlogrecovery.h"
#include "catalog/pg_control.h"
#include "miscadmin.h"
#include "replication/walsender.h"
#include "replication/walsender_private.h"
#include "storage/fd.h"

#include "base/shmem.h"
#include "history_files_and_placeholders.h"
#include "segment_boundary.h"
#include "wal_space_thresholds.h"

/*
 * The most that a switch may skip.  Replicating much more would cost as much as the copy.
 * The fixed limit is for large segments: the quorum worker cannot renew its lease while it writes.
 */
#define SWITCH_MAX_BYTES	Min(wal_segment_size / 16, 4 * 1024 * 1024)

/* The padding leaves this much space, plus what the clients write in the usual time of a drain. */
#define RESERVE_MIN_BYTES	(64 * 1024)
#define DRAIN_US			25000

/* A commit waits for at most one record of padding. */
#define RECORD_MAX_BYTES	(512 * 1024)

#define NEW_SEGMENT_FILE	PGQ_WALFILES_TEMP ".boundary"

/* The payload of a padding record is this string, followed by zeros. */
#define MAGIC				"pg_quorum padding"

#define PADDING_LIMIT_US	INT64CONST(500000)
#define POLL_US				500L

/*
 * Return true if a switchover should end at a boundary.  With archiving it must not: the old leader
 * would start to archive the completed segment, and its restart would interrupt archive_command.
 */
static bool
is_boundary_wanted(void)
{
	return !RecoveryInProgress() && !XLogArchivingActive();
}

static int
bytes_left_in_segment(void)
{
	return wal_segment_size - XLogSegmentOffset(GetXLogInsertRecPtr(), wal_segment_size);
}

/* Return true if all connected standbys that count for commits have flushed the WAL up to lsn. */
static bool
standbys_have_flushed(XLogRecPtr lsn)
{
	bool		flushed = true;

	for (int i = 0; i < max_wal_senders && flushed; i++)
	{
		WalSnd	   *walsnd = &WalSndCtl->walsnds[i];

		SpinLockAcquire(&walsnd->mutex);
		flushed = walsnd->pid == 0 || walsnd->sync_standby_priority == 0 || walsnd->flush >= lsn;
		SpinLockRelease(&walsnd->mutex);
	}
	return flushed;
}

/* Write "length" bytes of padding, and wait until the standbys have them or the deadline passes. */
static void
write_padding(int length, uint64 deadline)
{
	char	   *payload = palloc0(length);
	XLogRecPtr	end;

	strlcpy(payload, MAGIC, length);
	XLogBeginInsert();
	XLogRegisterData(payload, length);
	XLogSetRecordFlags(XLOG_MARK_UNIMPORTANT);
	end = XLogInsert(RM_XLOG_ID, XLOG_NOOP);
	pfree(payload);
	XLogFlush(end);
	pgq_wal_rate_ignore(length);
	while (!standbys_have_flushed(end) && pgq_now_mono() < deadline)
	{
		CHECK_FOR_INTERRUPTS();
		pg_usleep(POLL_US);
	}
}

/*
 * Pad the current segment until it is nearly full.  Called in the backend that runs
 * quorum.switchover(), which has time_left_us until its timeout.
 *
 * Each record must reach the standbys before the next one is written, so that the padding does not
 * delay the handover.  If the network or a standby is too slow for that, we give up.
 */
void
pgq_segment_boundary_approach(int64 time_left_us)
{
	uint64		started_at = pgq_now_mono();
	uint64		deadline = started_at + Min(PADDING_LIMIT_US, time_left_us / 4);
	XLogRecPtr	end_without_clients;

	if (!is_boundary_wanted())
		return;
	end_without_clients = GetXLogInsertRecPtr();
	for (uint64 now = started_at; now < deadline; now = pgq_now_mono())
	{
		uint64		client_bytes = GetXLogInsertRecPtr() - end_without_clients;
		uint64		reserve = RESERVE_MIN_BYTES + client_bytes * DRAIN_US / (now - started_at + 1);
		int			excess = bytes_left_in_segment();

		excess -= (int) Min(reserve, (uint64) SWITCH_MAX_BYTES);
		if (excess > 0)
			write_padding(Min(excess, RECORD_MAX_BYTES), deadline);
		if (excess <= RECORD_MAX_BYTES)
			break;
		end_without_clients += RECORD_MAX_BYTES;
	}
}

/*
 * Keep padding out of this standby's WAL rate, which would raise its free space thresholds.
 * Called in the startup process for each RM_XLOG_ID record.
 */
void
pgq_segment_boundary_redo(XLogReaderState *record)
{
	if ((XLogRecGetInfo(record) & ~XLR_INFO_MASK) == XLOG_NOOP &&
		XLogRecGetDataLen(record) >= sizeof(MAGIC) &&
		memcmp(XLogRecGetData(record), MAGIC, sizeof(MAGIC)) == 0)
		pgq_wal_rate_ignore(XLogRecGetDataLen(record));
}

/*
 * Switch to the next segment if the current one is nearly full.  Called in the quorum worker, right
 * before it blocks WAL writes for a handover.
 */
void
pgq_segment_boundary_switch_if_near(void)
{
	if (is_boundary_wanted() && bytes_left_in_segment() <= SWITCH_MAX_BYTES)
		(void) RequestXLogSwitch(true);
}

/*
 * If timeline new_tli begins at a segment boundary and has no recycled segment there, allocate one.
 * PostgreSQL would fill it with zeros, which takes as long as a copy; it still does if this fails.
 *
 * Called in the startup process before a promotion.  The name becomes durable together with the
 * history file.
 */
void
pgq_segment_boundary_allocate_first_segment(TimeLineID new_tli)
{
	XLogRecPtr	end = GetXLogReplayRecPtr(NULL);
	char		path[MAXPGPATH];
	int			fd;

	XLogFilePath(path, new_tli, end / wal_segment_size, wal_segment_size);
	if (XLogSegmentOffset(end, wal_segment_size) != 0 || access(path, F_OK) == 0)
		return;
	(void) unlink(NEW_SEGMENT_FILE);
	fd = BasicOpenFile(NEW_SEGMENT_FILE, O_RDWR | O_CREAT | O_EXCL | PG_BINARY);
	if (fd < 0)
		return;
	if (posix_fallocate(fd, 0, wal_segment_size) != 0 || pg_fsync(fd) != 0 ||
		rename(NEW_SEGMENT_FILE, path) != 0)
		(void) unlink(NEW_SEGMENT_FILE);
	close(fd);
}
