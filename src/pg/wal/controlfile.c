/*
 * controlfile.c
 *	  Read pg_control, and advance its minimum recovery point.
 *
 * The functions that read the file do not take ControlFileLock, so they work in any process,
 * including the postmaster, and for any data directory.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "common/controldata_utils.h"
#include "storage/shmem.h"

#include "controlfile.h"

/*
 * Read pg_control of the given data directory into *control.  Returns false if the CRC is wrong,
 * because the file is damaged or was being written; *control is filled in even then.  Raises an
 * error if the file cannot be read.
 */
bool
pgq_controlfile_read(const char *datadir, ControlFileData *control)
{
	bool		crc_ok;
	ControlFileData *found = get_controlfile(datadir, &crc_ok);

	*control = *found;
	pfree(found);
	return crc_ok;
}

/*
 * Return true if pg_control shows that the server was shut down cleanly, as a primary or as a
 * standby.
 */
bool
pgq_controlfile_is_clean_shutdown(const char *datadir)
{
	ControlFileData control;

	return pgq_controlfile_read(datadir, &control) &&
		(control.state == DB_SHUTDOWNED || control.state == DB_SHUTDOWNED_IN_RECOVERY);
}

/* Return the server's copy of pg_control in shared memory, or NULL if it is not found. */
ControlFileData *
pgq_controlfile_in_shmem(void)
{
	bool		found;
	ControlFileData *control = ShmemInitStruct("Control File", sizeof(ControlFileData), &found);

	return found && control->system_identifier == GetSystemIdentifier() ? control : NULL;
}

/* Advance minRecoveryPoint in *control to the end of a record.  Returns true if it has changed. */
bool
pgq_controlfile_advance_min_recovery_point(ControlFileData *control, QuorumWalPos end)
{
	if (control->minRecoveryPoint >= end.lsn)
		return false;
	control->minRecoveryPoint = end.lsn;
	control->minRecoveryPointTLI = end.tli;
	return true;
}
