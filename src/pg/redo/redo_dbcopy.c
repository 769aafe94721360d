/*
 * redo_dbcopy.c
 *	  A follower does not copy a database a second time.
 *
 * ALTER DATABASE ... SET TABLESPACE, and CREATE DATABASE with the strategy file_copy, log that
 * files were copied, and not what was in them.  Whoever replays that removes the copy that is
 * there, and makes another one of the source as it is now: changed since, or gone.  So a primary
 * makes a checkpoint before anybody may change the source, and never replays such a record again.
 * PostgreSQL does nothing of the kind on a standby: one that crashed within minutes had an empty
 * database, and could be elected with it.
 *
 * Here replay waits at that checkpoint of the leader for one of this node.
 *
 * Not here: data that came from the leader with such a copy in them (redo/redo_dbcopy_rewind.c).
 *
 * Rules: H252.
 */
#include "postgres.h"

#include "access/xlog_internal.h"
#include "access/xlogrecovery.h"
#include "access/xlogutils.h"
#include "commands/dbcommands_xlog.h"
#include "miscadmin.h"
#include "postmaster/bgwriter.h"
#include "postmaster/startup.h"
#include "storage/latch.h"
#include "utils/wait_event.h"

#include "base/compat.h"
#include "base/shmem.h"
#include "redo.h"
#include "wal/controlfile.h"

#define POLL_MS		10
#define REQUEST_RETRY_US	UINT64CONST(1000000)	/* one that failed is not tried again by itself */

static XLogRecPtr last_copy_end_lsn = InvalidXLogRecPtr;	/* the last copy ends here; no checkpoint since */

static void wait_for_restartpoint(XLogRecPtr redo);

void
pgq_redo_dbcopy_remember_lsn(XLogReaderState *record)
{
	if (StandbyMode &&
		(XLogRecGetInfo(record) & ~XLR_INFO_MASK) == XLOG_DBASE_CREATE_FILE_COPY)
		last_copy_end_lsn = record->EndRecPtr;
}

/* One that had begun before the copy does not count. */
void
pgq_redo_dbcopy_force_restartpoint(XLogReaderState *record)
{
	uint8		info = XLogRecGetInfo(record) & ~XLR_INFO_MASK;
	CheckPoint	checkpoint;

	if (XLogRecPtrIsInvalid(last_copy_end_lsn) ||
		(info != XLOG_CHECKPOINT_ONLINE && info != XLOG_CHECKPOINT_SHUTDOWN))
		return;
	memcpy(&checkpoint, XLogRecGetData(record), sizeof(checkpoint));

	/* with pages missing, which only data have that are not consistent, there can be none */
	if (checkpoint.redo < last_copy_end_lsn || XLogHaveInvalidPages())
		return;
	wait_for_restartpoint(checkpoint.redo);
	last_copy_end_lsn = InvalidXLogRecPtr;
}

static void
wait_for_restartpoint(XLogRecPtr redo)
{
	uint64		requested_at = 0;
	ControlFileData control;

	while (!pgq_control_read(DataDir, &control) || control.checkPointCopy.redo < redo)
	{
		uint64		now = pgq_now_mono();

		if (requested_at == 0 || now - requested_at > REQUEST_RETRY_US)
		{
			RequestCheckpoint(CHECKPOINT_FAST | CHECKPOINT_FORCE);
			requested_at = now;
		}
		(void) WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, POLL_MS,
						 PG_WAIT_EXTENSION);
		ResetLatch(MyLatch);
		ProcessStartupProcInterrupts();
	}
}
