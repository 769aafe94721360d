/*
 * redo_dbcopy_only_once.c
 *	  Keep a standby from replaying a file-level database copy twice.
 *
 * ALTER DATABASE ... SET TABLESPACE and CREATE DATABASE with STRATEGY file_copy WAL-log that files
 * were copied, but not their contents.  Replay removes the existing copy and copies the source
 * again, although the source may have changed or been removed since.  A primary avoids a second
 * replay by checkpointing before the source can change.  A standby has no such protection: after a
 * crash within the next minutes it could have an empty database, and be elected with it (hazard
 * H252).
 *
 * The startup process therefore waits at that checkpoint record of the leader until a restartpoint
 * has completed.  redo_dbcopy_rewind.c handles copies that arrive through a rewind or base backup.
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

#define POLL_MS				10
#define REQUEST_RETRY_US	UINT64CONST(1000000)	/* the checkpointer does not retry a failed
													 * restartpoint by itself */

static XLogRecPtr last_copy_end_lsn = InvalidXLogRecPtr;	/* end of the last copy record that no
															 * restartpoint covers yet */

static void wait_for_restartpoint(XLogRecPtr redo);

/*
 * If the record is a file-level database copy, remember its LSN so that the next checkpoint record
 * forces a restartpoint.  Called in the startup process after every database record; does nothing
 * outside standby mode.
 */
void
pgq_redo_dbcopy_remember_lsn(XLogReaderState *record)
{
	if (StandbyMode &&
		(XLogRecGetInfo(record) & ~XLR_INFO_MASK) == XLOG_DBASE_CREATE_FILE_COPY)
		last_copy_end_lsn = record->EndRecPtr;
}

/*
 * If the record is the first checkpoint that started after a file-level database copy, force a
 * restartpoint and wait for it.  Called in the startup process after every XLOG record.
 */
void
pgq_redo_dbcopy_force_restartpoint(XLogReaderState *record)
{
	uint8		info = XLogRecGetInfo(record) & ~XLR_INFO_MASK;
	CheckPoint	checkpoint;

	if (XLogRecPtrIsInvalid(last_copy_end_lsn) ||
		(info != XLOG_CHECKPOINT_ONLINE && info != XLOG_CHECKPOINT_SHUTDOWN))
		return;
	memcpy(&checkpoint, XLogRecGetData(record), sizeof(checkpoint));

	/*
	 * Wait for a later checkpoint in two cases.  If this one started before the database copy,
	 * recovery from it would replay the copy again.  If there are invalid pages, no restartpoint is
	 * possible; that happens only before recovery is consistent.
	 */
	if (checkpoint.redo < last_copy_end_lsn || XLogHaveInvalidPages())
		return;
	wait_for_restartpoint(checkpoint.redo);
	last_copy_end_lsn = InvalidXLogRecPtr;
}

/* Request restartpoints until the redo LSN in pg_control has reached "redo". */
static void
wait_for_restartpoint(XLogRecPtr redo)
{
	uint64		requested_at = 0;
	ControlFileData control;

	while (!pgq_controlfile_read(DataDir, &control) || control.checkPointCopy.redo < redo)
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
