/*
 * controlfile.c
 *	  Reads pg_control.
 */
#include "postgres.h"

#include "common/controldata_utils.h"

#include "controlfile.h"

bool
pgq_controlfile_read(const char *datadir, ControlFileData *control)
{
	bool		crc_ok;
	ControlFileData *found = get_controlfile(datadir, &crc_ok);

	*control = *found;
	pfree(found);
	return crc_ok;
}

bool
pgq_controlfile_is_clean_shutdown(const char *datadir)
{
	ControlFileData control;

	return pgq_controlfile_read(datadir, &control) &&
		(control.state == DB_SHUTDOWNED || control.state == DB_SHUTDOWNED_IN_RECOVERY);
}
