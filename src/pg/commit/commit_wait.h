/*
 * commit_wait.h
 *	  In a backend whose commit waits for the quorum: who may end the wait, and how.
 */
#ifndef PGQ_COMMIT_WAIT_H
#define PGQ_COMMIT_WAIT_H

#include "postgres.h"

#include "access/xlogdefs.h"

/*
 * Right before the commit record, for this transaction or the prepared one of that name.  With
 * shield nothing ends PostgreSQL's own wait any more but the end of the lease.  What came just
 * before is obeyed in here, as an error.
 */
extern void pgq_commit_wait_begin(const char *prepared, bool shield) pg_attribute_hot;

/*
 * PostgreSQL's wait is over, but the ledger does not agree: wait for the members themselves.
 * Returns when they have `lsn`, or when the client has lost its connection without an answer.
 */
extern void pgq_commit_wait_for(XLogRecPtr lsn);

/* The transaction is over: signals that were held back arrive in here.  Idempotent. */
extern void pgq_commit_wait_end(void) pg_attribute_hot;

#endif							/* PGQ_COMMIT_WAIT_H */
