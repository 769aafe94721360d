/*
 * redo_backports.c
 *	  Apply fixes of PostgreSQL's redo functions that supported minor releases lack.
 *
 * Members crash as standbys, are copied as standbys, and are promoted, far more often than plain
 * servers.  On a release that has a fix, ours only repeats it.  Delete each one when
 * PGQ_OLDEST_VERSION has it; docs/internals/postgres-fixes.md names the commits.
 *
 * Runs in the startup process.
 */
#include "postgres.h"

#include "access/clog.h"
#include "access/commit_ts.h"
#include "access/multixact.h"
#include "access/twophase.h"
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogutils.h"
#include "catalog/pg_control.h"
#include "commands/dbcommands_xlog.h"
#include "commands/tablespace.h"
#include "storage/bufmgr.h"
#include "utils/relmapper.h"

#include "base/compat.h"
#include "redo.h"

static void (*original_redo[RM_N_BUILTIN_IDS]) (XLogReaderState *record);

/* Return true if the record causes a change on disk that does not pass through shared buffers. */
static bool
changes_files_directly(XLogReaderState *record)
{
	uint8		info = XLogRecGetInfo(record) & ~XLR_INFO_MASK;

	switch (XLogRecGetRmid(record))
	{
		case RM_XLOG_ID:
			/* The restartpoint will write the files of prepared transactions. */
			return max_prepared_xacts > 0 &&
				(info == XLOG_CHECKPOINT_ONLINE || info == XLOG_CHECKPOINT_SHUTDOWN);
		case RM_CLOG_ID:
			return info == CLOG_TRUNCATE;
		case RM_COMMIT_TS_ID:
			return info == COMMIT_TS_TRUNCATE;
		case RM_MULTIXACT_ID:
			return info == XLOG_MULTIXACT_TRUNCATE_ID;
		case RM_RELMAP_ID:
			return info == XLOG_RELMAP_UPDATE;
		case RM_DBASE_ID:
			return info == XLOG_DBASE_DROP;
		case RM_TBLSPC_ID:
			return info == XLOG_TBLSPC_DROP;
		default:
			return false;
	}
}

/* Write the init fork of an unlogged sequence, because a promotion copies it from disk. */
static void
write_init_fork(XLogReaderState *record)
{
	PgqRelFileLocator locator;
	ForkNumber	fork;
	BlockNumber block;
	Buffer		buffer;

	XLogRecGetBlockTag(record, 0, &locator, &fork, &block);
	if (fork != INIT_FORKNUM)
		return;
	buffer = XLogReadBufferExtended(locator, fork, block, RBM_NORMAL, InvalidBuffer);
	LockBuffer(buffer, BUFFER_LOCK_EXCLUSIVE);
	FlushOneBuffer(buffer);
	UnlockReleaseBuffer(buffer);
}

static void
redo_with_fixes(XLogReaderState *record)
{
	/* Otherwise a crashed standby, or a backup, could become consistent before the record. */
	if (changes_files_directly(record))
		XLogFlush(record->EndRecPtr);	/* advances minRecoveryPoint */
	original_redo[XLogRecGetRmid(record)] (record);
	if (XLogRecGetRmid(record) == RM_SEQ_ID)
		write_init_fork(record);
}

/* Wrap the redo functions.  Called from _PG_init(), so that the fixes are inside all hooks. */
void
pgq_redo_backports_install(void)
{
	static const RmgrId fixed[] = {
		RM_XLOG_ID, RM_CLOG_ID, RM_COMMIT_TS_ID, RM_MULTIXACT_ID, RM_RELMAP_ID, RM_DBASE_ID,
		RM_TBLSPC_ID, RM_SEQ_ID
	};

	for (size_t i = 0; i < lengthof(fixed); i++)
	{
		original_redo[fixed[i]] = RmgrTable[fixed[i]].rm_redo;
		RmgrTable[fixed[i]].rm_redo = redo_with_fixes;
	}
}
