/*
 * cluster_pair.c
 *	  Sessions in two clusters of different releases that have the same databases.
 */
#include "cluster_pair.h"

#include "bin/cluster/leader.h"

/* What it says of turns. */
static bool
read_cutover_state(Cluster *cluster)
{
	PGresult   *row = sql_get_rows(cluster->leader, "SELECT standby_cluster, turn FROM quorum.get_turn()");

	if (row == NULL || PQntuples(row) == 0)
	{
		pg_log_error_hint("Both clusters need pg_quorum 1.2, and ALTER EXTENSION pg_quorum UPDATE.");
		PQclear(row);
		return false;
	}
	cluster->is_standby_cluster = is_true(result_field(row, 0, "standby_cluster"));
	cluster->turn = atoll(result_field(row, 0, "turn"));
	PQclear(row);
	return true;
}

PGconn *
cluster_connect_database(const Cluster *cluster, const char *database)
{
	return connect_superuser_by_conninfo(cluster->conninfo, database, cluster->version);
}

/*
 * A session that may write in any case is not sent away when the clients come.  This one also
 * writes to tables of the extension, whose triggers have to work (physical_copy.c).
 */
static bool
reconnect_with_write_access(Cluster *cluster)
{
	char	   *database = pg_strdup(PQdb(cluster->leader));

	PQfinish(cluster->leader);
	cluster->leader = cluster_connect_database(cluster, database);
	return cluster->leader != NULL && sql_exec(cluster->leader, "SET session_replication_role = origin");
}

static bool
connect_cluster(const CommonOptions *common, Cluster *cluster)
{
	CommonOptions		lookup = *common;
	int			code;

	cluster->conninfo = leader_admin_conninfo(common, &code);
	if (cluster->conninfo == NULL)
		return false;
	cluster->leader = leader_connect(common, &code);
	if (cluster->leader == NULL)
		return false;
	lookup.username = NULL;		/* members look at each other as themselves */
	cluster->survey = survey_collect(&lookup);
	if (!read_cutover_state(cluster))
		return false;
	return reconnect_with_write_access(cluster);
}

bool
cluster_pair_connect(const UpgradeState *upgrade, ClusterPair *pair)
{
	CommonOptions		common = upgrade->common;

	*pair = (ClusterPair) {.upgrade = upgrade};
	common.directory = upgrade->new_server.directory;
	common.host = common.port = NULL;
	common.username = pg_strdup(upgrade->bootstrap_superuser);
	common.dbname = pg_strdup(PQdb(upgrade->env.leader));
	pair->old.version = PQserverVersion(upgrade->env.leader) / 10000;
	pair->new.version = upgrade->env.new_version;
	return connect_cluster(&upgrade->common, &pair->old) && switchover_to_slot_owner(&common, pair->old.version) &&
		connect_cluster(&common, &pair->new) &&
		(pair->old.is_standby_cluster || pair->new.is_standby_cluster ||
		 refuse("both PostgreSQL %d and PostgreSQL %d accept writes",
				"Stop the servers of one of them at once, and remove its data before you type this again. Rows that clients "
				"have written there are in no other cluster.",
				pair->old.version, pair->new.version));
}

bool
cluster_revert_demotion(PGconn *leader, int64 turn)
{
	char	   *standby;

	(void) sql_exec(leader, psprintf("SELECT quorum.demote_cluster(" INT64_FORMAT ")", turn));
	standby = sql_get_value(leader, "SELECT standby_cluster FROM quorum.get_turn()");
	if (standby != NULL && !is_true(standby))
		return true;			/* it had refused to */
	return sql_exec(leader, psprintf("SELECT quorum.promote_cluster(" INT64_FORMAT ")", turn + 1));
}

char *
cluster_subscription_conninfo(const ClusterPair *pair, const Cluster *cluster, const char *database)
{
	UpgradeState		other = *pair->upgrade;

	other.survey = cluster->survey;
	return psprintf("%s password=%s", upgrade_role_leader_conninfo(&other, database, NULL), upgrade_role_read_password(&other));
}

void
cluster_pair_print_client_conninfo(const ClusterPair *pair)
{
	PQExpBuffer hosts = createPQExpBuffer();
	PQExpBuffer ports = createPQExpBuffer();

	append_member_hosts_and_ports(hosts, ports, pair->old.survey);
	append_member_hosts_and_ports(hosts, ports, pair->new.survey);
	printf("before the change, applications need the servers of both releases:\n"
		   "  host=%s port=%s target_session_attrs=read-write\n", hosts->data, ports->data);
	destroyPQExpBuffer(hosts);
	destroyPQExpBuffer(ports);
}
