/*
 * commit_wait.h
 *	  Keep signals from interrupting a commit that waits for the quorum.
 */
#ifndef PGQ_COMMIT_WAIT_H
#define PGQ_COMMIT_WAIT_H

#include "postgres.h"

#include "access/xlogdefs.h"

/*
 * Prepare for the wait; call right before the commit record is written.  "prepared" is the GID of
 * the prepared transaction that is being finished, or NULL for the session's own transaction.
 *
 * If "shield" is true, SIGINT and SIGTERM are deferred from now on, so that PostgreSQL's
 * synchronous replication wait cannot be interrupted until the leader lease has expired.  An
 * interrupt that is already pending is processed here, and may raise an error.
 */
extern void pgq_commit_wait_begin(const char *prepared, bool shield) pg_attribute_hot;

/*
 * Wait until enough members have flushed lsn and quorum.site_max_lag is satisfied.  Used when
 * PostgreSQL's synchronous replication wait has ended before that was the case.
 *
 * Never raises an error.  If the lease expires, the term changes or the backend is terminated, the
 * outcome is unknown, and the client's connection is closed without a response.  The wait itself
 * continues until the server restarts.  In a shutdown, it returns if no other library would notice.
 */
extern void pgq_commit_wait_for(XLogRecPtr lsn);

/* End the wait at transaction end, and deliver any deferred signals.  Idempotent. */
extern void pgq_commit_wait_end(void) pg_attribute_hot;

#endif							/* PGQ_COMMIT_WAIT_H */
