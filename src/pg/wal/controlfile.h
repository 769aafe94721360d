/*
 * controlfile.h
 *	  Reads pg_control.
 */
#ifndef PGQ_CONTROLFILE_H
#define PGQ_CONTROLFILE_H

#include "postgres.h"

#include "catalog/pg_control.h"

/*
 * Of this data directory.  False when the checksum is wrong: it is damaged, or was being
 * written; control has what was read all the same.  Throws when there is nothing to read.
 */
extern bool pgq_controlfile_read(const char *datadir, ControlFileData *control);

/* Was its server shut down cleanly, as a primary or as a standby? */
extern bool pgq_controlfile_is_clean_shutdown(const char *datadir);

#endif							/* PGQ_CONTROLFILE_H */
