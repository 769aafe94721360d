/*
 * startup_scan.h
 *	  Find the end of the local WAL after a restart, without replaying it.
 */
#ifndef PGQ_STARTUP_SCAN_H
#define PGQ_STARTUP_SCAN_H

#include "postgres.h"

#include "core/quorum_types.h"

typedef struct PgqScanResult
{
	QuorumWalPos end;			/* end of the last valid record */
	QuorumWalPos needed;		/* Where copied data become consistent, which may be after "end".
								 * Zero if they have been consistent since the copy. */
	bool		later_checkpoint;	/* the WAL has a later checkpoint than pg_control names */
} PgqScanResult;

extern const char *pgq_startup_scan(PgqScanResult *result);
extern void pgq_startup_scan_prepare_recovery(void);

#endif							/* PGQ_STARTUP_SCAN_H */
