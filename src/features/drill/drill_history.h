/*
 * drill_history.h
 *	  Record a drill in the history of each member.
 */
#ifndef PGQ_DRILL_HISTORY_H
#define PGQ_DRILL_HISTORY_H

#include "postgres.h"

#include "access/xlogreader.h"

extern void pgq_drill_history_record(const char *fault);
extern void pgq_drill_history_redo(XLogReaderState *record);

#endif							/* PGQ_DRILL_HISTORY_H */
