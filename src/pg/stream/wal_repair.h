/*
 * wal_repair.h
 *	  Replace invalid WAL on a standby with a valid copy from another member or the archive.
 */
#ifndef PGQ_WAL_REPAIR_H
#define PGQ_WAL_REPAIR_H

#include "postgres.h"

#include "access/xlogdefs.h"

#include "core/quorum_types.h"
#include "wal/timeline.h"

extern void pgq_wal_repair_test_next_record(const PgqTimelines *history, XLogRecPtr end);

extern bool pgq_wal_repair_test_record_on_leader(XLogRecPtr lsn);

extern void pgq_wal_repair_init(void);

extern bool pgq_wal_repair_is_pending(void);

extern void pgq_wal_repair_patch_received_wal(QuorumTerm term, XLogRecPtr start, char *wal,
											  int length);

extern void pgq_wal_repair_extend_truncated_segment(TimeLineID tli, XLogRecPtr lsn);

extern void pgq_wal_repair_launch_worker_if_needed(void);

extern PGDLLEXPORT void pgq_wal_repair_main(Datum arg);

#endif							/* PGQ_WAL_REPAIR_H */
