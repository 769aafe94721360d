/*
 * feature_hooks.h
 *	  Calls from the failover code into optional features.
 *
 * Failover does not depend on the features in src/features.  A feature can be removed by deleting
 * its folder and its lines in feature_hooks.c, hooks.c and pg_quorum.c.
 */
#ifndef PGQ_FEATURE_HOOKS_H
#define PGQ_FEATURE_HOOKS_H

#include "postgres.h"

#include "nodes/pg_list.h"

#include "check/check.h"
#include "core/quorum_types.h"
#include "net/transport.h"

extern void pgq_features_tick(const QuorumView *view);

extern void pgq_features_publish_view(const QuorumView *view);
extern void pgq_features_publish_cluster_id(const uint8 *cluster_id);

extern void pgq_features_write_wal_before_handover(void);

extern void pgq_features_before_promote(void);

extern uint8 pgq_features_prewarm_level(void);

extern bool pgq_features_restart_is_pending(void);

extern void pgq_features_prepare_switchover(const char *successor, uint64 deadline);

extern void pgq_features_ensure_http_server(void);

extern void pgq_features_on_finding(const char *message, const char *format);

extern void pgq_features_validate_broadcast(const char *payload);

extern void pgq_features_apply_broadcast(const char *payload, const char *previous_payload,
										 const char *source);

extern void pgq_features_deliver_secret(const QuorumView *view);
extern bool pgq_features_store_delivered_secret(const char *line);
extern void pgq_features_on_secret_receipt(QuorumNodeId from, const PgqReceipt *receipt);

extern void pgq_features_after_bootstrap(void);

extern void pgq_features_init_shmem_from_broadcast(const List *items);

extern void pgq_features_run_checks(const char *topic, PgqReportFinding report,
									const QuorumView *view);

extern void pgq_features_describe_delayed_replay(QuorumReason *reason);
extern int64 pgq_features_delayed_data_age_us(void);

extern bool pgq_features_rolling_restart_is_active(void);
extern bool pgq_features_member_is_restarting(const char *name);

#endif							/* PGQ_FEATURE_HOOKS_H */
