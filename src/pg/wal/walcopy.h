/*
 * walcopy.h
 *	  Repair the first segment of a timeline, which starts with a copy of the parent timeline's
 *	  WAL.
 *
 * Recovery reads each segment from the newest timeline that has it, so an incomplete copy hides WAL
 * that exists in the parent timeline's file.
 */
#ifndef PGQ_WALCOPY_H
#define PGQ_WALCOPY_H

#include "postgres.h"

#include "access/xlogdefs.h"

/*
 * Remove from pg_wal each timeline's first segment whose copy of the parent timeline is incomplete
 * and would hide WAL from recovery (rule P6).  "redo" is where recovery starts.  No process may be
 * writing WAL.  Never raises an error; failures are logged.
 */
extern void pgq_walcopy_clean(XLogRecPtr redo);

/*
 * Before a promotion, complete or create the first segment of each timeline that begins exactly
 * where the newest timeline does, at the end of the local WAL.  No record of those timelines has
 * arrived, but the promotion and the standbys read the end of the parent timeline from these files
 * (rule P6).  On failure, logs the error and returns false.
 */
extern bool pgq_walcopy_finish(XLogRecPtr redo);

/*
 * Durably create timeline "to"'s file for the segment that contains "end", with the contents of
 * timeline "from"'s file up to "end" and zeroes after that.  On failure, logs the error and returns
 * false.
 */
extern bool pgq_walcopy_make(TimeLineID from, TimeLineID to, XLogRecPtr end);

#endif							/* PGQ_WALCOPY_H */
