/*
 * read_level.h
 *	  Consistency level of a read: quorum.read_consistency, and waiting for its confirmation.
 */
#ifndef PGQ_READ_LEVEL_H
#define PGQ_READ_LEVEL_H

#include "postgres.h"

#include "access/xlogdefs.h"

#include "core/quorum_types.h"

/*
 * Define quorum.read_consistency and quorum.read_timeout.  Called from _PG_init() in the
 * postmaster.
 */
extern void pgq_read_level_init(void);

/* GUC quorum.read_timeout, in milliseconds */
extern int	pgq_read_timeout;

/*
 * Return true if this session has quorum.read_consistency = local, which allows reads even on a
 * primary that is not the serving leader.
 */
extern bool pgq_read_level_is_local(void) pg_attribute_hot;

/*
 * Return true if this session's reads must wait for pgq_read_level_confirm(), because a valid
 * leader lease is not enough for its quorum.read_consistency.
 */
extern bool pgq_read_level_waits(void) pg_attribute_hot;

/*
 * Wait until it is certain that the data just read is not stale or subject to rollback; call after
 * the last row was produced.  On the leader, a majority must acknowledge a heartbeat sent after
 * this call.  On a standby, the quorum must have flushed all WAL replayed so far.
 *
 * Returns false if this server is a primary and may_serve() reports that it has lost its
 * leadership.  Raises an error after quorum.read_timeout.
 */
extern bool pgq_read_level_confirm(bool (*may_serve) (void));

/*
 * Return true if any backend has requested a read confirmation since the last call, and clear the
 * request.  Called by the quorum worker, which serves all waiting backends with one round trip.
 */
extern bool pgq_read_level_wanted(void);

/*
 * Publish read confirmations and wake the waiting backends.  Called by the quorum worker.  On the
 * leader, confirmed_at is the send time (CLOCK_BOOTTIME) of the latest heartbeat that a majority
 * acknowledged.  On a standby, "held" is the LSN up to which the quorum has flushed the leader's
 * WAL.
 */
extern void pgq_read_level_publish(QuorumTime confirmed_at, XLogRecPtr held);

#endif							/* PGQ_READ_LEVEL_H */
