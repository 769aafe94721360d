/*
 * ack_floor.h
 *	  Durable record of how far the local WAL has reached, and how much of it a quorum had.
 */
#ifndef PGQ_ACK_FLOOR_H
#define PGQ_ACK_FLOOR_H

#include "access/xlogdefs.h"

#include "base/shmem.h"
#include "timeline.h"

/* Base backups and pg_rewind skip this name. */
#define PGQ_ACK_FLOOR_FILE	"pg_quorum/pgsql_tmp.ack_floor"

extern const PgqBlock pgq_ack_floor_block;

pg_nodiscard extern bool pgq_ack_floor_read_at_boot(const QuorumHardState *hard,
													QuorumWalPos *floor, QuorumWalPos *confirmed);

/* In the quorum worker. */
extern bool pgq_ack_floor_load(QuorumHardState *hard);
extern void pgq_ack_floor_rebase(const QuorumHardState *hard);
extern void pgq_ack_floor_update(QuorumWalPos floor, QuorumWalPos confirmed, bool is_primary);
extern void pgq_ack_floor_forget_confirmed(void);
extern bool pgq_ack_floor_save(void);
extern QuorumTime pgq_ack_floor_take_sync_time(void);
extern bool pgq_ack_floor_timing_is_wanted(void);
extern bool pgq_ack_floor_time_one_sync(uint64 limit_us, uint64 *time_us);
extern bool pgq_ack_floor_is_on_own_timeline(void);
extern XLogRecPtr pgq_ack_floor_of_primary(XLogRecPtr flush);

/* In any process. */
extern void pgq_ack_floor_note_commit(XLogRecPtr lsn);
extern QuorumWalPos pgq_ack_floor_confirmed(void);
extern bool pgq_ack_floor_leader_lacks_commits(const PgqTimelines *history, QuorumWalPos confirmed,
											   QuorumWalPos end, char *reason);

#endif							/* PGQ_ACK_FLOOR_H */
