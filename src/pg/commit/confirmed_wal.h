/*
 * confirmed_wal.h
 *	  How much of this server's WAL no failover can discard.
 */
#ifndef PGQ_CONFIRMED_WAL_H
#define PGQ_CONFIRMED_WAL_H

#include "base/shmem.h"

extern const PgqBlock pgq_confirmed_wal_block;

extern void pgq_confirmed_wal_publish(const QuorumView *view);
extern void pgq_confirmed_wal_remember_current(void);
extern XLogRecPtr pgq_confirmed_wal_current_lsn(void);
extern QuorumWalPos pgq_confirmed_wal_position(void);
extern bool pgq_confirmed_wal_sleep(uint64 since, uint64 timeout_us, long min_sleep_ms);

#endif							/* PGQ_CONFIRMED_WAL_H */
