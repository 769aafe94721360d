/*
 * delayed_disk_limit.c
 *	  A late member whose disk is short of room for the WAL of its delay.
 *
 * It replays its WAL at once, and like each standby that is short of room makes a restartpoint of
 * each checkpoint of the leader (slots_disk_limit.c), which removes the WAL before it.  Between
 * two of them replay may write as much data as it reads WAL, so it begins while there is room for
 * that.
 *
 * The leader may write faster than WAL is removed, or an undo may have stopped replay.  A full disk
 * would end this server, so it receives no more then, and replay waits for the restartpoint.
 */
#include "postgres.h"

#include <unistd.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogutils.h"
#include "catalog/pg_control.h"
#include "postmaster/bgwriter.h"

#include "base/compat.h"
#include "base/files.h"
#include "base/guc.h"
#include "delayed.h"
#include "wal/wal_space.h"

#define MB	(1024 * 1024)

/* In the worker. */
void
pgq_delayed_check_disk_space(void)
{
	PgqWalSpace		space;
	bool		low_space = pg_atomic_read_u32(&pgq_delayed->low_disk_space) != 0;

	pgq_wal_space_get(&space);
	if (low_space && space.free_bytes >= space.low_threshold + space.low_threshold / 4)
	{
		pg_atomic_write_u32(&pgq_delayed->low_disk_space, 0);
		ereport(LOG, (errmsg("quorum: there is enough room again: WAL is replayed late")));
	}
	else if (!low_space && space.free_bytes < space.low_threshold)
	{
		pg_atomic_write_u32(&pgq_delayed->low_disk_space, 1);
		RequestCheckpoint(CHECKPOINT_FAST);
		pgq_delayed_wake_replay();
		ereport(WARNING,
				(errmsg("quorum: the disk is short of room: this late member replays its WAL at once"),
				 errdetail("%d MB are left. It begins below %d MB.",
						   (int) (space.free_bytes / MB), (int) (space.low_threshold / MB)),
				 errhint("Make room, or set a smaller quorum.replay_delay.")));
	}
}

/* ---- in the startup process ----------------------------------------------------------------- */

static XLogRecPtr last_checkpoint_redo = InvalidXLogRecPtr;	/* where replay would begin with it */

/* No restartpoint can be made while pages are missing that recovery has to do without. */
void
pgq_delayed_remember_checkpoint(XLogReaderState *record)
{
	uint8		info = XLogRecGetInfo(record) & ~XLR_INFO_MASK;

	if (XLogRecGetRmid(record) != RM_XLOG_ID ||
		(info != XLOG_CHECKPOINT_ONLINE && info != XLOG_CHECKPOINT_SHUTDOWN) ||
		XLogHaveInvalidPages())
		return;
	last_checkpoint_redo = ((CheckPoint *) XLogRecGetData(record))->redo;
}

/*
 * Is a restartpoint about to make room?  If none can, replay goes on, since the next checkpoint may
 * be near; but it stops before the disk is full.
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
