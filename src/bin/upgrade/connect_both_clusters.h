/*
 * connect_both_clusters.h
 *	  Connections to the old and the new cluster of a major upgrade.
 */
#ifndef PGQ_CONNECT_BOTH_CLUSTERS_H
#define PGQ_CONNECT_BOTH_CLUSTERS_H

#include "upgrade.h"

typedef struct Cluster
{
	char	   *conninfo;		/* connection string for its leader */
	PGconn	   *leader;			/* session on the leader, in the extension's database */
	Survey	   *survey;
	int			version;		/* major version of PostgreSQL */
	bool		is_standby_cluster;	/* true if it rejects clients' writes */
	int64		turn;			/* highest cutover number that this cluster has stored; each cutover
								 * uses a higher one */
} Cluster;

/* Both clusters of a major upgrade, with a session on each leader. */
typedef struct ClusterPair
{
	const UpgradeState *upgrade;
	Cluster		old;
	Cluster		new;
} ClusterPair;

/* connect_both_clusters.c */
extern bool cluster_pair_connect(const UpgradeState *upgrade, ClusterPair *pair);

extern PGconn *cluster_connect_database(const Cluster *cluster, const char *database);

extern bool cluster_change_state(PGconn *leader, const char *sql);
extern bool cluster_revert_demotion(PGconn *leader, int64 turn);

extern void cluster_pair_print_client_conninfo(const ClusterPair *pair);

/* cluster_config_diff.c */
extern char *settings_snapshot_take(PGconn *conn);
extern void report_differing_settings(const char *old_snapshot, int old_version, PGconn *new,
									  int new_version);
extern void report_cluster_config_differences(const ClusterPair *pair, bool to_new);
extern bool check_same_databases_and_rules(PGconn *from, PGconn *to, bool has_moved);

extern char *cluster_subscription_conninfo(const ClusterPair *pair, const Cluster *cluster,
										   const char *database);

/* sync_sequences.c */
extern bool sync_sequences(PGconn *from, PGconn *to, bool source_is_authoritative);

extern bool advance_sequences_past_rows(PGconn *conn);

/*
 * Callback of split_databases_across_processes().  It processes the databases with the indexes
 * first, first + step, and so on, and returns false on failure.  It may run in a forked child, so
 * it must open its own connections.
 */
typedef bool (*ParallelJobFunc) (int first, int step, const void *job);
extern bool split_databases_across_processes(int databases, ParallelJobFunc run, const void *job);

/* check_user_slots.c */
extern bool check_no_user_logical_slots(const Cluster *old, int version);

#endif							/* PGQ_CONNECT_BOTH_CLUSTERS_H */
