/*
 * standby_cluster.h
 *	  In a standby cluster only what comes from the other cluster commits.
 */
#ifndef PGQ_STANDBY_CLUSTER_H
#define PGQ_STANDBY_CLUSTER_H

#include "postgres.h"

#include "core/quorum_types.h"

extern void pgq_standby_cluster_init(void);

/* May this transaction not commit, as clients write to another cluster? */
extern bool pgq_standby_cluster_forbids_commit(void) pg_attribute_hot;

/* An error, or the end of this session, that says so. */
extern void pgq_standby_cluster_reject_commit(void);

/* Does this session write in a standby cluster, too (quorum.write_in_standby)? */
extern bool pgq_standby_cluster_has_write_override(void);

/* Does the client have to connect elsewhere to write? */
extern bool pgq_is_standby_cluster(void);

/*
 * Waits until no transaction of a client can commit any more; sessions that cannot do so end.
 * False when some are left after that time.
 */
extern bool pgq_standby_cluster_drain_writers(int64 timeout_us);

/* New sessions wait for some seconds: this cluster is about to take the writes of clients. */
extern void pgq_standby_cluster_pause_new_sessions(void);

/* New sessions need not wait any more: the other cluster serves, or will not. */
extern void pgq_standby_cluster_resume_new_sessions(void);

/*
 * A session of a client begins: it learns that it cannot write here.  Whoever is needed does not
 * wait.
 */
extern void pgq_standby_cluster_on_session_start(bool (*is_exempt_from_wait) (void));

/* The rest of these is for the worker. */

/* The restriction alone, before anything that rests on it. */
extern void pgq_standby_cluster_disable_commits(void);
extern void pgq_standby_cluster_publish(const QuorumView *view);

#endif							/* PGQ_STANDBY_CLUSTER_H */
