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

#include "timeline.h"

/*
 * Remove the first segment file of each timeline from pg_wal if its leading part, the copy of the
 * parent timeline's WAL, is incomplete.  Recovery would read that file instead of the parent's, and
 * miss WAL (rule P6).
 *
 * "redo" is where recovery starts.  Must not be called while a process is writing WAL.  Never
 * raises an error; failures are logged.
 */
extern void pgq_walcopy_clean(XLogRecPtr redo);

/*
 * Before a promotion, complete or create the first segment file of each timeline that begins
 * exactly at the end of the local WAL, as the newest one does.
 *
 * No record of such a timeline has arrived.  But its first segment also holds the end of the parent
 * timeline, and the promotion and the standbys read that WAL from there (rule P6).  On failure,
 * logs the error and returns false.
 */
extern bool pgq_walcopy_finish(XLogRecPtr redo);

/*
 * Durably create timeline "to"'s file for the segment that contains "end", with the contents of
 * timeline "from"'s file up to "end" and zeroes after that.  On failure, logs the error and returns
 * false.
 */
extern bool pgq_walcopy_make(TimeLineID from, TimeLineID to, XLogRecPtr end);

extern void pgq_walcopy_prepare(TimeLineID from, XLogRecPtr end);

extern void pgq_walcopy_discard(void);

extern bool pgq_walcopy_begin_timeline(const PgqTimelines *history, TimeLineID from, TimeLineID to,
									   XLogRecPtr end);

#endif							/* PGQ_WALCOPY_H */
