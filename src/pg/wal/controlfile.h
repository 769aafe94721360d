/*
 * controlfile.h
 *	  Read pg_control, and advance its minimum recovery point.
 */
#ifndef PGQ_CONTROLFILE_H
#define PGQ_CONTROLFILE_H

#include "postgres.h"

#include "catalog/pg_control.h"

#include "core/quorum_types.h"

extern bool pgq_controlfile_read(const char *datadir, ControlFileData *control);

extern bool pgq_controlfile_is_clean_shutdown(const char *datadir);

extern ControlFileData *pgq_controlfile_in_shmem(void);

extern bool pgq_controlfile_advance_min_recovery_point(ControlFileData *control, QuorumWalPos end);

#endif							/* PGQ_CONTROLFILE_H */
