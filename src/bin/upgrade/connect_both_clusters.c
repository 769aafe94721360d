/*
 * connect_both_clusters.c
 *	  Connect to the leaders of the old and the new cluster of a major upgrade.
 *
 * "pg_quorum upgrade" needs both connections to synchronize global objects and for the cutover.
 */
#include "connect_both_clusters.h"

#include "bin/cluster/leader_connection.h"

#define BUSY_LEADER_WAIT_MS	10000

/*
 * Read whether the cluster rejects clients' writes, and the sequence number of the last cutover
 * that it has recorded (called "turn" in SQL).
 */
static bool
read_cutover_state(Cluster *cluster)
{
	PGresult   *row = sql_get_rows(cluster->leader, "SELECT standby_cluster, turn FROM quorum.get_turn()");

	if (row == NULL || PQntuples(row) == 0)
	{
		pg_log_error_hint("Both clusters need pg_quorum 1.2 or later. Install it, and run ALTER "
						  "EXTENSION pg_quorum UPDATE.");
		PQclear(row);
		return false;
	}
	cluster->is_standby_cluster = is_true(result_field(row, 0, "standby_cluster"));
	cluster->turn = atoll(result_field(row, 0, "turn"));
	PQclear(row);
	return true;
}

/*
 * Open a superuser session in a database on the cluster's leader.  The session can write even if
 * the cluster rejects clients' writes.  Returns NULL after logging a message on failure.
 */
PGconn *
cluster_connect_database(const Cluster *cluster, const char *database)
{
	return connect_superuser_by_conninfo(cluster->conninfo, database, cluster->version);
}

/*
 * Replace cluster->leader with a session that has quorum.write_in_standby set.  Unlike ordinary
 * sessions, it is not disconnected during a cutover.
 *
 * The session must also be able to modify the extension's tables.  Those have replica triggers that
 * discard all changes (see copy_and_recover_to_slot_lsn.c), so we set session_replication_role =
 * origin to keep the triggers from firing.
 */
static bool
reconnect_with_write_access(Cluster *cluster)
{
	char	   *database = pg_strdup(PQdb(cluster->leader));

	PQfinish(cluster->leader);
	cluster->leader = cluster_connect_database(cluster, database);
	return cluster->leader != NULL && sql_exec(cluster->leader, "SET session_replication_role = origin");
}

/* Connect to a cluster's leader, survey its members and read its cutover state. */
static bool
connect_cluster(const CommonOptions *common, Cluster *cluster)
{
	CommonOptions lookup = *common;
	int			code;

	cluster->conninfo = leader_admin_conninfo(common, &code);
	if (cluster->conninfo == NULL)
		return false;
	cluster->leader = leader_connect_for_admin_functions(common, &code);
	if (cluster->leader == NULL)
		return false;
	lookup.username = NULL;		/* survey the members with the replication role */
	cluster->survey = survey_collect(&lookup);
	if (!read_cutover_state(cluster))
		return false;
	return reconnect_with_write_access(cluster);
}

/*
 * Connect to the leaders of the old and the new cluster, and fill in *pair.  Returns false after
 * logging an error if a cluster has no leader, or if both clusters accept writes.
 */
bool
cluster_pair_connect(const UpgradeState *upgrade, ClusterPair *pair)
{
	CommonOptions common = upgrade->common;

	*pair = (ClusterPair) {.upgrade = upgrade};
	common.directory = upgrade->new_server.directory;
	common.host = common.port = NULL;
	common.username = pg_strdup(upgrade->bootstrap_superuser);
	common.dbname = pg_strdup(PQdb(upgrade->env.leader));
	pair->old.version = PQserverVersion(upgrade->env.leader) / 10000;
	pair->new.version = upgrade->env.new_version;
	return connect_cluster(&upgrade->common, &pair->old) &&
		connect_cluster(&common, &pair->new) &&
		(pair->old.is_standby_cluster || pair->new.is_standby_cluster ||
		 refuse("both the PostgreSQL %d cluster and the PostgreSQL %d cluster accept writes (split brain)",
				"Stop the servers of one cluster immediately, and remove its data before you run "
				"the command again. Rows that clients have written to that cluster do not exist in "
				"the other one.",
				pair->old.version, pair->new.version));
}

/*
 * Call a function that changes the state of a cluster, such as quorum.demote_cluster().  Logs an
 * error and returns false on failure.
 */
bool
cluster_change_state(PGconn *leader, const char *sql)
{
	return result_check_and_clear(query_retry_if_busy(leader, sql, 0, NULL, BUSY_LEADER_WAIT_MS,
													  STATEMENT_TIMEOUT_MS, NULL));
}

/*
 * Make a cluster accept writes again after quorum.demote_cluster(turn) was called to make it
 * read-only.  "turn" is the sequence number of that cutover.  Returns false after logging an error
 * on failure.
 *
 * If the earlier call got no response, it could still take effect later.  To settle its outcome, we
 * repeat the demotion first, and then promote the cluster with turn + 1.
 */
bool
cluster_revert_demotion(PGconn *leader, int64 turn)
{
	char	   *standby;

	(void) cluster_change_state(leader,
								psprintf("SELECT quorum.demote_cluster(" INT64_FORMAT ")", turn));
	standby = sql_get_value(leader, "SELECT standby_cluster FROM quorum.get_turn()");
	if (standby != NULL && !is_true(standby))
		return true;			/* the cluster refused the demotion */
	return cluster_change_state(leader,
								psprintf("SELECT quorum.promote_cluster(" INT64_FORMAT ")", turn + 1));
}

/*
 * Build the connection string with which the other cluster subscribes to a database of "cluster".
 */
char *
cluster_subscription_conninfo(const ClusterPair *pair, const Cluster *cluster, const char *database)
{
	UpgradeState other = *pair->upgrade;

	other.survey = cluster->survey;
	other.env.old_server.directory = NULL;	/* keep the root certificate of that survey */
	return upgrade_role_leader_conninfo(&other, database);
}

/*
 * Print a connection string that lists the servers of both clusters, so that applications reach
 * whichever cluster accepts writes.
 */
void
cluster_pair_print_client_conninfo(const ClusterPair *pair)
{
	PQExpBuffer hosts = createPQExpBuffer();
	PQExpBuffer ports = createPQExpBuffer();

	append_member_hosts_and_ports(hosts, ports, pair->old.survey);
	append_member_hosts_and_ports(hosts, ports, pair->new.survey);
	printf("before the cutover, the connection strings of applications must list the servers of "
		   "both releases:\n  host=%s port=%s target_session_attrs=read-write\n", hosts->data, ports->data);
	destroyPQExpBuffer(hosts);
	destroyPQExpBuffer(ports);
}
