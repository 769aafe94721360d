/*
 * cutover.h
 *	  Clients go from one of two clusters to the other.
 */
#ifndef PGQ_CUTOVER_H
#define PGQ_CUTOVER_H

#include "cluster_pair.h"

/* Of this command, in all databases: s, in d.  From 16 on strangers may have one of that name. */
#define FROM_UPGRADE_SUBSCRIPTIONS \
"FROM pg_catalog.pg_subscription s JOIN pg_catalog.pg_database d ON d.oid = s.subdbid" \
" JOIN pg_catalog.pg_roles o ON o.oid = s.subowner WHERE s.subname = '" UPGRADE_NAME "' AND o.rolsuper"

/* That of the database of a session. */
#define FROM_CURRENT_DB_SUBSCRIPTION FROM_UPGRADE_SUBSCRIPTIONS " AND d.datname = pg_catalog.current_database()"

/* The comment on a subscription that --lost has disabled, perhaps before it had everything. */
#define DISABLED_BY_LOST_COMMENT "disabled by --lost"

/* To the new release, or back to the old one; false with a message. */
extern bool cutover_run(ClusterPair *pair, bool to_new_cluster);

/* Drops the subscription of this database, without its slot. */
extern bool drop_upgrade_subscription(PGconn *conn);

/* forced_cutover.c: clients write to this cluster again, without the other one. */
extern bool forced_cutover_run(UpgradeState *upgrade);

/* The way back ends; the old cluster is left without a purpose. */
extern bool cutover_finalize_upgrade(ClusterPair *pair);

#endif							/* PGQ_CUTOVER_H */
