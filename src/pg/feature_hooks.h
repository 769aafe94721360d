/*
 * feature_hooks.h
 *	  The doors: whatever the middle of the server's part asks of a guest.
 *
 * A failover needs the middle only.  A guest is a feature with a folder of its own, which can go
 * with that folder and its lines in feature_hooks.c, hooks.c and pg_quorum.c.
 */
#ifndef PGQ_FEATURE_HOOKS_H
#define PGQ_FEATURE_HOOKS_H

#include "postgres.h"

#include "nodes/pg_list.h"

#include "check/check.h"
#include "core/quorum_types.h"

/* From the worker of a member, once a second. */
extern void pgq_features_tick(const QuorumView *view);

/* From the worker of a leader that hands over, right before its log is held: it may still write. */
extern void pgq_features_before_handover(void);

/* From the startup process of a member that is about to be promoted. */
extern void pgq_features_before_promote(void);

/* QuorumFacts.warm */
extern uint8 pgq_features_prewarm_level(void);

/*
 * In a backend, before a planned change: clients are still served.  successor: empty = the member
 * that would win; give_up_at: when the change would be given up.
 */
extern void pgq_features_prepare_switchover(const char *successor, uint64 deadline);

/* From the worker of any server, once a second: see that its HTTP port answers. */
extern void pgq_features_ensure_http_server(void);

/* Before that record is written: an error when a member could not do with what it says. */
extern void pgq_features_validate_broadcast(const char *payload);

/*
 * From the record that all members hear (broadcast/record.c).  text: all that it says; NULL in
 * the postmaster, also behind a crash: nothing new, and what was on trial has ended.  before: what
 * the one before it said on the member source, for a server that was copied from there.  Never
 * throws; what this server cannot use is logged and left out.
 */
extern void pgq_features_apply_broadcast(const char *payload, const char *previous_payload, const char *source);

/* In the transaction in which a restored copy has founded a cluster. */
extern void pgq_features_after_bootstrap(void);

/* In the postmaster, when there is new shared memory: what was said last. */
extern void pgq_features_load_broadcast(const List *items);

/* From quorum.check(): what the guests find out about this topic. */
extern void pgq_features_run_checks(const char *topic, PgqReportFinding report, const QuorumView *view);

/* Into a buffer of QUORUM_REASON_SIZE: how a late member replays its WAL. */
extern void pgq_features_describe_delay(char *buffer);

#endif							/* PGQ_FEATURE_HOOKS_H */
