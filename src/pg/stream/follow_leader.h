/*
 * follow_leader.h
 *	  Choose the server that the walreceiver streams from, and build connection strings for it.
 */
#ifndef PGQ_FOLLOW_LEADER_H
#define PGQ_FOLLOW_LEADER_H

#include "postgres.h"

#include "core/quorum_types.h"

/* ---- follow_leader.c ----------------------------------------------------------- */

extern void pgq_follow_register_error_log_hooks(void);

extern void pgq_follow_stop_stale_stream_or_wake_walrcv(bool upstream_moved);

extern void pgq_follow_ensure_quorum_worker_running(void);

extern bool pgq_follow_choose_upstream(QuorumMember *upstream, QuorumTerm *term);

extern void pgq_follow_await_leader_loss(QuorumTerm term);

extern bool pgq_follow_id_is_leader_or_no_leader(QuorumNodeId id);

extern bool pgq_follow_find_leader(const QuorumView *view, QuorumMember *leader);

extern bool pgq_follow_record_wal_end_unless_fenced(QuorumWalPos claim, QuorumTerm term);

extern const char *pgq_follow_member_name(QuorumNodeId id);
extern const char *pgq_follow_stop_reason(QuorumTerm term);

extern void pgq_follow_set_wal_receiver_process(pid_t pid, Latch *latch);

extern bool pgq_follow_is_missing_wal_error(const char *message);

extern void pgq_follow_fall_back_on_missing_wal(void);

extern void pgq_follow_report_connect_failure(const QuorumMember *upstream, const char *err,
											  uint64 *failing_since);

extern void pgq_follow_publish_rejoin_blocked_reason(QuorumTerm term, const char *reason);

/* ---- member_conninfo.c -------------------------------------------------- */

extern char *pgq_conninfo_for_streaming_as_member(const QuorumMember *leader, bool is_spare,
												  char **error);

extern char *pgq_conninfo_for_wal_fetch(const QuorumMember *member, const char *appname,
										char **error);

extern char *pgq_conninfo_for_proxy(const QuorumMember *member, const char *database,
									const char *appname, const char *options, char **error);
extern char *pgq_conninfo_for_member_sql_session(const QuorumMember *member, const char *database,
												 const char *appname, char **error);

extern char *pgq_conninfo_for_leader_database(const char *appname);

extern char *pgq_conninfo_for_leader_replication(const char *appname);

#endif							/* PGQ_FOLLOW_LEADER_H */
