/*
 * wal_write_block.h
 *	  Keeps the log of this server from growing while its term is handed over.
 */
#ifndef PGQ_WAL_WRITE_BLOCK_H
#define PGQ_WAL_WRITE_BLOCK_H

#include "postgres.h"

#include "access/xlogdefs.h"

/* False when the log did not come to rest: to be tried again. */
extern bool pgq_wal_block_writes(void);
extern void pgq_wal_unblock_writes(void);
extern bool pgq_wal_writes_are_blocked(void);

/*
 * In a walsender that wants to send what is not flushed.  When it may, it does so at once and says
 * how far it has gone.
 */
extern bool pgq_wal_try_begin_early_send(void);
extern void pgq_wal_end_early_send(XLogRecPtr end);

#endif							/* PGQ_WAL_WRITE_BLOCK_H */
