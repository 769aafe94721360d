/*
 * cutover.h
 *	  Cutover: switch clients' writes between the old and the new cluster.
 */
#ifndef PGQ_CUTOVER_H
#define PGQ_CUTOVER_H

#include "connect_both_clusters.h"

/*
 * SQL FROM and WHERE clauses for the upgrade's subscriptions (alias s) in all databases (alias d).
 * The owner must be a superuser: from PostgreSQL 16 on, other roles can create a subscription with
 * the same name.
 */
#define FROM_UPGRADE_SUBSCRIPTIONS \
"FROM pg_catalog.pg_subscription s JOIN pg_catalog.pg_database d ON d.oid = s.subdbid" \
" JOIN pg_catalog.pg_roles o ON o.oid = s.subowner WHERE s.subname = '" UPGRADE_NAME "' AND o.rolsuper"

/* SQL FROM and WHERE clauses for the upgrade's subscription in the current database. */
#define FROM_CURRENT_DB_SUBSCRIPTION FROM_UPGRADE_SUBSCRIPTIONS " AND d.datname = pg_catalog.current_database()"

/*
 * Text of the COMMENT that "pg_quorum upgrade --lost" puts on a subscription when it disables it.
 * Such a subscription might be missing some of the publisher's changes.
 */
#define DISABLED_BY_LOST_COMMENT "disabled by --lost"

/* Direction and number of one cutover. */
typedef struct Cutover
{
	const ClusterPair *pair;
	Cluster	   *from;			/* cluster that accepts writes before the cutover */
	Cluster	   *to;
	int64		turn;			/* sequence number of this cutover; higher than any that either
								 * cluster has seen */
} Cutover;

/* cutover.c */
extern bool cutover_switch_writes_to_cluster(ClusterPair *pair, bool to_new_cluster);

extern bool drop_upgrade_subscription(PGconn *conn);

/* sync_unreplicated.c */
extern bool sync_unreplicated_rows(const Cutover *cutover, PGconn *from, PGconn *to,
								   bool is_replicated, bool is_paused);
extern bool sync_unreplicated_databases(const Cutover *cutover, PGconn *from, PGconn *to,
										bool is_paused);

/* forced_cutover.c */
extern bool force_cutover_from_lost_cluster(UpgradeState *upgrade);

/* cutover.c */
extern bool cutover_finalize_and_drop_replication(ClusterPair *pair);

#endif							/* PGQ_CUTOVER_H */
