/*
 * controlfile.c
 *	  Reads pg_control.
 */
#include "postgres.h"

#include "common/controldata_utils.h"

#include "controlfile.h"

bool
pgq_control_read(const char *data, ControlFileData *control)
{
	bool		whole;
	ControlFileData *found = get_controlfile(data, &whole);

	*control = *found;
	pfree(found);
	return whole;
}

bool
pgq_control_shut_down(const char *data)
{
	ControlFileData control;

	return pgq_control_read(data, &control) &&
		(control.state == DB_SHUTDOWNED || control.state == DB_SHUTDOWNED_IN_RECOVERY);
}
