/*
 * follow.h
 *	  Decides whose stream this node's walreceiver may follow.
 */
#ifndef PGQ_FOLLOW_H
#define PGQ_FOLLOW_H

#include "postgres.h"

#include "core/quorum_types.h"

/* ---- follow.c ----------------------------------------------------------- */

/* From _PG_init, postmaster only. */
extern void pgq_follow_init(void);

/*
 * From the worker, after the fence or the accepted leader changed: end a stream that
 * must not go on, wake one that waits for a leader.
 */
extern void pgq_follow_notify_walreceiver(void);

/* From the walreceiver: without a worker nobody tells whom to follow; see that it runs. */
extern void pgq_follow_ensure_worker_running(void);

/*
 * From the walreceiver: point the stream report at the accepted leader, or at the member that
 * passes its WAL on to this site.  False when there is no leader, when it is this node, or when our
 * log does not fit that term's.
 */
extern bool pgq_follow_choose_upstream(QuorumMember *upstream, QuorumTerm *term);

/* Is that the leader?  True also when there is none: then nobody passes its WAL on. */
extern bool pgq_follow_is_leader(QuorumNodeId id);

/* The leader that the view names, if it has data and may be followed. */
extern bool pgq_follow_find_leader(const QuorumView *view, QuorumMember *leader);

/*
 * What is about to be written ends here, by a stream of that term; timeline 0 = it does not count.
 * False: a newer term was promised, nothing may be written.
 */
extern bool pgq_follow_claim_wal_position(QuorumWalPos claim, QuorumTerm term);

/* Why a stream of that term must end; NULL = it may go on. */
extern const char *pgq_follow_stop_reason(QuorumTerm term);

/* This process has no stream yet; (0, NULL): it ends.  What was promised stays (log_end). */
extern void pgq_follow_register_receiver(pid_t pid, Latch *latch);

/* Does a leader complain about a segment that it has removed? */
extern bool pgq_follow_is_missing_wal_error(const char *message);

/* The stream of this process lacks it: this member needs a clone. */
extern void pgq_follow_report_missing_wal(void);

/* The first line of why a connection failed. */
extern void pgq_follow_report_connect_failure(const QuorumMember *upstream, const char *err, uint64 *failing_since);

/* From the worker: why nothing is done about a log that does not fit that of this term's leader. */
extern void pgq_follow_report_rejoin_blocked(QuorumTerm term, const char *reason);

/* ---- follow_conninfo.c -------------------------------------------------- */

/* palloc'd connection string for the stream of a leader; NULL and a palloc'd reason. */
extern char *pgq_follow_stream_conninfo(const QuorumMember *leader, char **error);

/* The same for WAL that is only copied, from any member with data: it counts for nobody. */
extern char *pgq_follow_fetch_conninfo(const QuorumMember *member, char **error);

/* A session in a database of that member, as its clients have; NULL and why. */
extern char *pgq_follow_session_conninfo(const QuorumMember *member, const char *database,
										 const char *appname, char **error);

/*
 * In a process that copies logical slots (17): how to reach the accepted leader, NULL when
 * there is none.
 */
extern char *pgq_follow_leader_db_conninfo(const char *appname);

/* Likewise, in a process that asks the leader something of the replication protocol. */
extern char *pgq_follow_leader_repl_conninfo(const char *appname);

#endif							/* PGQ_FOLLOW_H */
