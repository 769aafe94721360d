/*
 * delayed_disk_limit.c
 *	  Suspend the replay delay when the disk is nearly full.
 *
 * When free disk space is low, a delayed standby replays its WAL immediately.  Like any standby
 * that is low on space (slots_disk_limit.c), it then performs a restartpoint at each of the
 * leader's checkpoints, which removes older WAL.  Between two restartpoints, replay may write as
 * much data as it reads WAL, so this starts while there is still space for that.
 *
 * Space can still run out if the leader writes WAL faster than it is removed, or if an undo has
 * stopped replay.  A full disk would crash the server, so the receiver then stops receiving and
 * replay waits for the restartpoint.
 *
 * The quorum worker sets the low_disk_space flag; the other functions run in the startup process.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogutils.h"
#include "catalog/pg_control.h"
#include "postmaster/bgwriter.h"

#include "base/compat.h"
#include "base/files.h"
#include "base/guc.h"
#include "delayed.h"
#include "wal/wal_space_thresholds.h"

#define MB	(1024 * 1024)

/*
 * Set or clear the low_disk_space flag according to the free disk space, and log the change.  The
 * flag is cleared only at 25% above the threshold, to avoid flapping.  Called in the quorum worker.
 */
void
pgq_delayed_update_low_disk_flag(void)
{
	PgqWalSpace space;
	bool		low_space = pg_atomic_read_u32(&pgq_delayed->low_disk_space) != 0;

	pgq_wal_get_free_space_and_thresholds(&space);
	if (low_space && space.free_bytes >= space.low_threshold + space.low_threshold / 4)
	{
		pg_atomic_write_u32(&pgq_delayed->low_disk_space, 0);
		ereport(LOG, (errmsg("quorum: enough disk space is free again, resuming delayed replay")));
	}
	else if (!low_space && space.free_bytes < space.low_threshold)
	{
		pg_atomic_write_u32(&pgq_delayed->low_disk_space, 1);
		RequestCheckpoint(CHECKPOINT_FAST);
		pgq_delayed_wake_replay();
		ereport(WARNING,
				(errmsg("quorum: disk space is low, so this delayed standby replays its WAL without delay"),
				 errdetail("Only %d MB of disk space are free, and delayed replay requires at "
						   "least %d MB. Once this standby has replayed a change, it can no longer "
						   "be used to undo that change.",
						   (int) (space.free_bytes / MB), (int) (space.low_threshold / MB)),
				 errhint("Free disk space, or reduce quorum.replay_delay.")));
	}
}

/* ---- Startup process ---- */

static XLogRecPtr last_checkpoint_redo = InvalidXLogRecPtr;	/* redo LSN of the last replayed
															 * checkpoint record */

/*
 * If the record just replayed is a checkpoint, remember its redo LSN as a possible restartpoint.
 * The record is ignored while there are unresolved references to invalid pages, because PostgreSQL
 * cannot make a restartpoint then.  Called in the startup process.
 */
void
pgq_delayed_note_restartpoint_candidate(XLogReaderState *record)
{
	uint8		info = XLogRecGetInfo(record) & ~XLR_INFO_MASK;

	if (XLogRecGetRmid(record) != RM_XLOG_ID ||
		(info != XLOG_CHECKPOINT_ONLINE && info != XLOG_CHECKPOINT_SHUTDOWN) ||
		XLogHaveInvalidPages())
		return;
	last_checkpoint_redo = ((CheckPoint *) XLogRecGetData(record))->redo;
}

/*
 * Return true if replay must wait for free disk space before applying this record.  Called in the
 * startup process; checks once per megabyte of WAL, and on every call while waiting.
 *
 * If less than twice quorum.min_free_space is free, we need a restartpoint to remove old WAL:
 * - If a checkpoint record has been replayed since the last restartpoint, we request a restartpoint
 *   and wait for it.
 * - Otherwise replay continues in order to reach the next checkpoint record.  It waits only if less
 *   than half of quorum.min_free_space is free.
 */
bool
pgq_delayed_must_wait_for_space(XLogReaderState *record)
{
	static XLogRecPtr checked_lsn = InvalidXLogRecPtr;
	static bool waits = false;
	int64		limit = (int64) pgq_min_free_space * MB;
	int64		space;
	XLogRecPtr	restartpoint_lsn;
	TimeLineID	tli;

	if (!waits && record->ReadRecPtr < checked_lsn + MB)
		return false;
	checked_lsn = record->ReadRecPtr;
	space = pgq_file_room(XLOGDIR);
	waits = space < limit / 2;
	if (space >= limit * 2)
		return false;
	GetOldestRestartPoint(&restartpoint_lsn, &tli);
	if (restartpoint_lsn >= last_checkpoint_redo)
		return waits;
	RequestCheckpoint(CHECKPOINT_FAST);
	return waits = true;
}
