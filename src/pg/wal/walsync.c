/*
 * walsync.c
 *	  Whether what this standby has written is on its disk.
 *
 * While fsync is off PostgreSQL calls flushed what is only written, and nothing makes up
 * for that when a reload has turned it on again: segments that were completed meanwhile
 * are never synced, and a restart point may have counted on pages that are not on the
 * disk.  So everything is, once, before the next acknowledgement covers it, and before the node
 * stands for election.
 *
 * A file that was opened under another setting can stay one of which nothing is synced, too:
 * with two of the methods what makes a write durable is how the file was opened.  So the
 * walreceiver ends, and the next one opens it anew.
 *
 * What was written before a boot PostgreSQL syncs only after a crash.  A server that was stopped
 * cleanly may have run with fsync off, or may be a copy that somebody has just made.
 *
 * Rules: A4 (no acknowledgement of what a power cut can take), R1 (a failed fsync is not
 * tried again).
 */
#include "postgres.h"

#include "miscadmin.h"
#include "storage/fd.h"
#include "storage/ipc.h"

#include "base/compat.h"
#include "base/files.h"
#include "base/shmem.h"
#include "controlfile.h"
#include "walsync.h"

bool
pgq_walsync_missed(void)
{
	ControlFileData control;
	bool		clean = !pgq_controlfile_read(DataDir, &control) ||
		control.state == DB_SHUTDOWNED || control.state == DB_SHUTDOWNED_IN_RECOVERY;

	return clean || !enableFsync;
}

void
pgq_walsync_watch(void)
{
	if (!enableFsync)
		pg_atomic_write_u32(&pgq_shared->wal_unsynced, 1);
}

bool
pgq_walsync_settled(void)
{
	return pg_atomic_read_u32(&pgq_shared->wal_unsynced) == 0;
}

void
pgq_walsync_make_durable(void)
{
	StringInfoData paths;

	if (!enableFsync || pgq_walsync_settled())
		return;
	initStringInfo(&paths);
	if (!pgq_data_sync(DataDir, &paths))
		ereport(data_sync_elevel(ERROR),
				(errcode(ERRCODE_IO_ERROR),
				 errmsg("quorum: could not sync the data directory to disk"),
				 errdetail("Some written data may not be on disk. See the server log for the "
						   "operation that failed."),
				 errhint("Check the storage of this member.")));
	pg_atomic_write_u32(&pgq_shared->wal_unsynced, 0);
	pgq_shmem_wake_worker();	/* it may stand for election now */
	ereport(LOG,
			(errmsg("quorum: all previously unsynced data are now on disk"),
			 pgq_syncfs_is_enabled() ? errdetail("The file systems of %s were synced.", paths.data) :
			 errdetail("Each file in %s was synced.", paths.data)));
	pfree(paths.data);
}

bool
pgq_walsync_durable(void)
{
	static int	method = -1;	/* in force when this process opened its file */
	static bool off = false;

	if (!enableFsync)
	{
		off = true;
		pg_atomic_write_u32(&pgq_shared->wal_unsynced, 1);
		return false;
	}
	if (method == -1)
		method = pgq_wal_sync_method;
	if (off || method != pgq_wal_sync_method)
	{
		pg_atomic_write_u32(&pgq_shared->wal_unsynced, 1);
		ereport(LOG,
				(errmsg("quorum: restarting the WAL receiver because parameter \"%s\" was changed",
						off ? "fsync" : "wal_sync_method")));
		proc_exit(0);
	}
	pgq_walsync_make_durable();
	return true;
}
