/*
 * cluster_pair.h
 *	  Two clusters of different releases that have the same databases, and sessions in both.
 */
#ifndef PGQ_CLUSTER_PAIR_H
#define PGQ_CLUSTER_PAIR_H

#include "prepare.h"

typedef struct Cluster
{
	char	   *conninfo;		/* leads to its leader */
	PGconn	   *leader;			/* in the database of the extension */
	Survey	   *survey;
	int			version;
	bool		is_standby_cluster;		/* clients write to the other one */
	int64		turn;			/* the latest that it knows */
} Cluster;

typedef struct ClusterPair
{
	const UpgradeState *upgrade;
	Cluster		old;
	Cluster		new;
} ClusterPair;

/* False with a message when one of them has no leader. */
extern bool cluster_pair_connect(const UpgradeState *upgrade, ClusterPair *pair);

/* A session in a database that may write, also where clients may not. */
extern PGconn *cluster_connect_database(const Cluster *cluster, const char *database);

/*
 * A cluster that was asked to give the turn away accepts writes again.  Without an answer it may
 * still be about to: so it is asked once more, and then takes the next turn.
 */
extern bool cluster_revert_demotion(PGconn *leader, int64 turn);

/* Which connection string leads clients to whichever of the two accepts writes. */
extern void cluster_pair_print_client_conninfo(const ClusterPair *pair);

/* settings_diff.c: what clients would miss in `to`, where they are to go. */
extern void report_cluster_differences(const Cluster *from, const Cluster *to);

/* For a subscription of the other cluster; it holds the password. */
extern char *cluster_subscription_conninfo(const ClusterPair *pair, const Cluster *cluster, const char *database);

/*
 * sequences.c: in the databases of these sessions.  certain: clients wrote to `from` when this run
 * began, so no number of `to` counts.
 */
extern bool sync_sequences(PGconn *from, PGconn *to, bool source_is_authoritative);

/* Behind the rows that have come from a cluster that is lost; prints statements for the rest. */
extern bool advance_sequences_past_rows(PGconn *conn);

/*
 * parallel.c: each process has the databases first, first + step, …  False when one has failed.
 * Sessions of this process are not for `run`.
 */
typedef bool (*ParallelJobFunc) (int first, int step, const void *job);
extern bool run_job_in_parallel(int databases, ParallelJobFunc run, const void *job);

/* slot_consumers.c: false with a message when users' own slots are left in the old cluster. */
extern bool check_no_user_logical_slots(const Cluster *old, int version);

#endif							/* PGQ_CLUSTER_PAIR_H */
