/*
 * retention.h
 *	  Mirror the physical slots of external tools, and limit the WAL that slots retain.
 */
#ifndef PGQ_RETENTION_H
#define PGQ_RETENTION_H

#include "postgres.h"

#include "core/quorum_types.h"

/* ---- mirror_external_slots.c -------------------------------------------- */

extern void pgq_launch_slot_mirror_worker_if_needed(const QuorumView *view);

extern PGDLLEXPORT void pgq_external_slots_main(Datum arg);

/* ---- slots_disk_limit.c ------------------------------------------------- */

extern void pgq_invalidate_slots_if_disk_low(const QuorumView *view);

extern PGDLLEXPORT void pgq_slots_release_wal_main(Datum keep_segno);

#endif							/* PGQ_RETENTION_H */
