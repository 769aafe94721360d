/*
 * block_wal_writes.h
 *	  Block WAL writes during a handover.
 */
#ifndef PGQ_BLOCK_WAL_WRITES_H
#define PGQ_BLOCK_WAL_WRITES_H

#include "postgres.h"

#include "access/xlogdefs.h"

extern bool pgq_wal_try_flush_and_block_writes(void);
extern void pgq_wal_unblock_writes(void);
extern bool pgq_wal_writes_are_blocked(void);

extern bool pgq_wal_try_begin_early_send(void);
extern void pgq_wal_end_early_send(XLogRecPtr end);

#endif							/* PGQ_BLOCK_WAL_WRITES_H */
