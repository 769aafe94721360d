/*
 * commit_level.h
 *	  Durability level of a commit: quorum.commit and quorum.max_lag.
 */
#ifndef PGQ_COMMIT_LEVEL_H
#define PGQ_COMMIT_LEVEL_H

#include "postgres.h"

#include "access/xlogdefs.h"

/* Define quorum.commit and quorum.max_lag.  Called from _PG_init() in the postmaster. */
extern void pgq_commit_level_init(void);

/*
 * Return true if this session uses quorum.commit = async.  Its commits do not wait until the quorum
 * has flushed them, only until the quorum lags by no more than quorum.max_lag.
 */
extern bool pgq_commit_level_is_async(void) pg_attribute_hot;

/*
 * Return the LSN that the quorum must have flushed before an asynchronous commit that ends at lsn
 * is acknowledged.  That is lsn minus quorum.max_lag.
 */
extern XLogRecPtr pgq_commit_level_floor(XLogRecPtr lsn);

#endif							/* PGQ_COMMIT_LEVEL_H */
