/*
 * logend.h
 *	  Verify at promotion that recovery has replayed all acknowledged WAL.
 */
#ifndef PGQ_LOGEND_H
#define PGQ_LOGEND_H

#include "postgres.h"

#include "access/xlogdefs.h"

/*
 * Return true if recovery has replayed all WAL that this member has acknowledged since boot, except
 * for a final incomplete record (rule R13).  Otherwise log the discrepancy and return false.
 *
 * Called in the startup process at the end of recovery.  Raises an error only if out of memory,
 * which also aborts the promotion.
 */
extern bool pgq_logend_reached(void);

/*
 * Read the WAL from "from", the end of a record, up to "end".  If it ends with an incomplete
 * record, return the end of the record before that one.  Otherwise, or if the WAL is invalid,
 * return InvalidXLogRecPtr.  Both positions must be in the history of timeline "tli".
 */
extern XLogRecPtr pgq_logend_find_incomplete(TimeLineID tli, XLogRecPtr from, XLogRecPtr end);

/*
 * After pgq_logend_reached() has returned false, have the quorum worker persist that acknowledged
 * WAL was lost, so that the member does not stand for election after the restart (rule S8).
 * Returns false if that is not durable within a minute.
 */
extern bool pgq_logend_keep(void);

#endif							/* PGQ_LOGEND_H */
