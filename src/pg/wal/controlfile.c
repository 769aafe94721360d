/*
 * controlfile.c
 *	  Read pg_control.
 *
 * These functions read the file without taking ControlFileLock, so they work in any process,
 * including the postmaster, and for any data directory.
 */
#include "postgres.h"

#include "common/controldata_utils.h"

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
