/*
 * pages_ahead.h
 *	  Keep a leader whose pages may be ahead of its WAL from writing WAL for them.
 */
#ifndef PGQ_PAGES_AHEAD_H
#define PGQ_PAGES_AHEAD_H

#include "postgres.h"

#include "access/xlogreader.h"
#include "nodes/plannodes.h"

#include "core/quorum_types.h"

extern bool pgq_pages_ahead_awaits_repair(void);
extern bool pgq_pages_ahead_blocks_clients(void);

extern void pgq_pages_ahead_check_process(void);
extern void pgq_pages_ahead_check_statement(PlannedStmt *read);

extern void pgq_pages_ahead_update(const QuorumView *view);
extern void pgq_pages_ahead_redo(XLogReaderState *record);

#endif							/* PGQ_PAGES_AHEAD_H */
