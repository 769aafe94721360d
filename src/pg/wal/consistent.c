/*
 * consistent.c
 *	  Whether a server could start with the data of this node as they are.
 *
 * Data that were rewound or copied may hold pages of which the WAL comes later.  Until recovery
 * has read it the node must not count as a holder of anything: it could not lead with it.
 *
 * Not here: whether a rewind has helped (rejoin_request_and_confirm.c), whether what was written is
 * on the disk (walsync.c).
 *
 * Rules: W4.
 */
#include "postgres.h"

#include "access/xlogdefs.h"
#include "access/xlogrecovery.h"
#include "miscadmin.h"

#include "consistent.h"
#include "controlfile.h"

/*
 * Not only of data that this node has rewound or copied by itself: whoever made a copy by hand
 * may have left out its last WAL.  The record that is being applied counts: its WAL is here, and
 * minRecoveryPoint may be its end.  A torn read of the control file says no, and the next reply
 * asks again.
 *
 * Before recovery begins the control file of a copy is that of the server it was made of: what the
 * copy needs is written there once its first checkpoint is found, for which a stream may be needed.
 */
bool
pgq_data_consistent(void)
{
	static bool consistent = false;
	XLogRecPtr	replayed = GetCurrentReplayRecPtr(NULL);	/* before the control file */
	ControlFileData control;

	if (consistent)
		return true;
	consistent = !XLogRecPtrIsInvalid(replayed) && pgq_controlfile_read(DataDir, &control) &&
		XLogRecPtrIsInvalid(control.backupStartPoint) &&
		control.minRecoveryPoint <= replayed;
	return consistent;
}

/*
 * PostgreSQL compares this with the end of the record that changes the timeline, so what is missing
 * behind a fork, and is no longer than that record, would be taken for read.
 */
QuorumWalPos
pgq_data_needed_log(void)
{
	QuorumWalPos needed = {0, InvalidXLogRecPtr};
	ControlFileData control;

	if (!pgq_controlfile_read(DataDir, &control))
		ereport(ERROR,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("could not read a consistent copy of \"pg_control\""),
				 errdetail("The checksum of the file is wrong, because the file is damaged or "
						   "was being written.")));
	needed.tli = control.minRecoveryPointTLI;
	needed.lsn = control.minRecoveryPoint;
	return needed;
}
