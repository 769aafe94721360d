/*
 * walsync.h
 *	  Ensure that a standby acknowledges only WAL that is durable, even if fsync was off for a
 *	  while.
 */
#ifndef PGQ_WALSYNC_H
#define PGQ_WALSYNC_H

#include "postgres.h"

/*
 * Return true if the data directory may contain unsynced writes that PostgreSQL will not sync at
 * startup.  That is the case after a clean shutdown, or with fsync off.  Called by the postmaster
 * at boot.
 */
extern bool pgq_walsync_missed(void);

/*
 * If fsync is off, record that there may be unsynced writes.  The quorum worker calls this
 * regularly, because the setting can change while no walreceiver is running.
 */
extern void pgq_walsync_watch(void);

/* Return true if no unsynced writes have been recorded since the data directory was last synced. */
extern bool pgq_walsync_settled(void);

/*
 * Sync the data directory if there may be unsynced writes and fsync is on.  Called by the
 * walreceiver before it reports that the local WAL has been read, and while it waits for a leader.
 */
extern void pgq_walsync_make_durable(void);

/*
 * Return true if the flushed WAL is really durable and may be acknowledged, syncing first if
 * necessary.  Exits the process if fsync or wal_sync_method has changed since the WAL file was
 * opened.  Called by the walreceiver before each acknowledgment.
 */
extern bool pgq_walsync_durable(void);

#endif							/* PGQ_WALSYNC_H */
