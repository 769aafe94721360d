/*
 * external_slots.h
 *	  Keeps the slots of others, such as those of backup tools, on every member.
 */
#ifndef PGQ_EXTERNAL_SLOTS_H
#define PGQ_EXTERNAL_SLOTS_H

#include "postgres.h"

#include "access/xlogdefs.h"

#include "core/quorum_types.h"

/* From the worker, now and then: see that the process runs when there is something to keep. */
extern void pgq_external_slots_tick(const QuorumView *view);

extern PGDLLEXPORT void pgq_kept_slots_main(Datum arg);

/* The oldest segment that is in pg_wal. */
extern XLogSegNo pgq_oldest_available_segment(void);

#endif							/* PGQ_EXTERNAL_SLOTS_H */
