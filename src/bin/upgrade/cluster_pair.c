/*
 * cluster_pair.c
 *	  Sessions in two clusters of different releases that have the same databases.
 */
#include "cluster_pair.h"

#include "bin/cluster/leader.h"

/* What it says of turns. */
static bool
read_cutover_state(Cluster *side)
{
	PGresult   *row = sql_get_rows(side->leader, "SELECT standby_cluster, turn FROM quorum.get_turn()");

	if (row == NULL || PQntuples(row) == 0)
	{
		pg_log_error_hint("Both clusters need pg_quorum 1.2, and ALTER EXTENSION pg_quorum UPDATE.");
		PQclear(row);
		return false;
	}
	side->is_standby_cluster = is_true(result_field(row, 0, "standby_cluster"));
	side->turn = atoll(result_field(row, 0, "turn"));
	PQclear(row);
	return true;
}

PGconn *
cluster_connect_database(const Cluster *side, const char *database)
{
	return connect_superuser_by_conninfo(side->conninfo, database, side->version);
}

/*
 * A session that may write in any case is not sent away when the clients come.  This one also
 * writes to tables of the extension, whose triggers have to work (physical_copy.c).
 */
static bool
reconnect_with_write_access(Cluster *side)
{
	char	   *database = pg_strdup(PQdb(side->leader));

	PQfinish(side->leader);
	side->leader = cluster_connect_database(side, database);
	return side->leader != NULL && sql_exec(side->leader, "SET session_replication_role = origin");
}

static bool
connect_cluster(const CommonOptions *common, Cluster *side)
{
	CommonOptions		lookup = *common;
	int			code;

	side->conninfo = leader_admin_conninfo(common, &code);
	if (side->conninfo == NULL)
		return false;
	side->leader = leader_connect(common, &code);
	if (side->leader == NULL)
		return false;
	lookup.username = NULL;		/* members look at each other as themselves */
	side->survey = survey_collect(&lookup);
	if (!read_cutover_state(side))
		return false;
	return reconnect_with_write_access(side);
}

bool
cluster_pair_connect(const UpgradeState *prepare, ClusterPair *sides)
{
	CommonOptions		common = prepare->common;

	*sides = (ClusterPair) {.upgrade = prepare};
	common.directory = prepare->new_server.directory;
	common.host = common.port = NULL;
	common.username = pg_strdup(prepare->bootstrap_superuser);
	common.dbname = pg_strdup(PQdb(prepare->env.leader));
	sides->old.version = PQserverVersion(prepare->env.leader) / 10000;
	sides->new.version = prepare->env.new_version;
	return connect_cluster(&prepare->common, &sides->old) && switchover_to_slot_owner(&common, sides->old.version) &&
		connect_cluster(&common, &sides->new) &&
		(sides->old.is_standby_cluster || sides->new.is_standby_cluster ||
		 refuse("both PostgreSQL %d and PostgreSQL %d accept writes",
				"Stop the servers of one of them at once, and remove its data before you type this again. Rows that clients "
				"have written there are in no other cluster.",
				sides->old.version, sides->new.version));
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
cluster_subscription_conninfo(const ClusterPair *sides, const Cluster *side, const char *database)
{
	UpgradeState		other = *sides->upgrade;

	other.survey = side->survey;
	return psprintf("%s password=%s", upgrade_role_leader_conninfo(&other, database, NULL), upgrade_role_read_password(&other));
}

void
cluster_pair_print_client_conninfo(const ClusterPair *sides)
{
	PQExpBuffer hosts = createPQExpBuffer();
	PQExpBuffer ports = createPQExpBuffer();

	append_member_hosts_and_ports(hosts, ports, sides->old.survey);
	append_member_hosts_and_ports(hosts, ports, sides->new.survey);
	printf("before the change, applications need the servers of both releases:\n"
		   "  host=%s port=%s target_session_attrs=read-write\n", hosts->data, ports->data);
	destroyPQExpBuffer(hosts);
	destroyPQExpBuffer(ports);
}
