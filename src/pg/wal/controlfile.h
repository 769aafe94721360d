/*
 * controlfile.h
 *	  Read pg_control, and advance its minimum recovery point.
 */
#ifndef PGQ_CONTROLFILE_H
#define PGQ_CONTROLFILE_H

#include "postgres.h"

#include "catalog/pg_control.h"

extern bool pgq_controlfile_read(const char *datadir, ControlFileData *control);

extern bool pgq_controlfile_is_clean_shutdown(const char *datadir);

extern bool pgq_controlfile_advance_min_recovery_point(TimeLineID tli, XLogRecPtr lsn);

#endif							/* PGQ_CONTROLFILE_H */
