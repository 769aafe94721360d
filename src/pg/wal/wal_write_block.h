/*
 * wal_write_block.h
 *	  Keeps the log of this server from growing while its term is handed over.
 */
#ifndef PGQ_WAL_WRITE_BLOCK_H
#define PGQ_WAL_WRITE_BLOCK_H

#include "postgres.h"

#include "access/xlogdefs.h"

/* False when the log did not come to rest: to be tried again. */
extern bool pgq_walhold_take(void);
extern void pgq_walhold_release(void);
extern bool pgq_walhold_held(void);

/*
 * In a walsender that wants to send what is not flushed.  When it may, it does so at once and says
 * how far it has gone.
 */
extern bool pgq_walhold_may_leave(void);
extern void pgq_walhold_has_left(XLogRecPtr end);

#endif							/* PGQ_WAL_WRITE_BLOCK_H */
