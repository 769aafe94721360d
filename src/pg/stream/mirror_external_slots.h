/*
 * mirror_external_slots.h
 *	  Mirror the physical replication slots of external tools on every member.
 */
#ifndef PGQ_MIRROR_EXTERNAL_SLOTS_H
#define PGQ_MIRROR_EXTERNAL_SLOTS_H

#include "postgres.h"

#include "core/quorum_types.h"

extern void pgq_launch_slot_mirror_worker_if_needed(const QuorumView *view);

extern PGDLLEXPORT void pgq_external_slots_main(Datum arg);

#endif							/* PGQ_MIRROR_EXTERNAL_SLOTS_H */
