/*
 * cluster_pair.c
 *	  Sessions in two clusters of different releases that have the same databases.
 */
#include "cluster_pair.h"

#include "bin/cluster/leader.h"

/* What it says of turns. */
static bool
look(Side *side)
{
	PGresult   *row = sql_get_rows(side->leader, "SELECT standby_cluster, turn FROM quorum.get_turn()");

	if (row == NULL || PQntuples(row) == 0)
	{
		pg_log_error_hint("Both clusters need pg_quorum 1.2, and ALTER EXTENSION pg_quorum UPDATE.");
		PQclear(row);
		return false;
	}
	side->standby = is_true(result_field(row, 0, "standby_cluster"));
	side->turn = atoll(result_field(row, 0, "turn"));
	PQclear(row);
	return true;
}

PGconn *
side_session(const Side *side, const char *database)
{
	return session_to(side->conninfo, database, side->release);
}

/*
 * A session that may write in any case is not sent away when the clients come.  This one also
 * writes to tables of the extension, whose triggers have to work (physical_copy.c).
 */
static bool
reopen(Side *side)
{
	char	   *database = pg_strdup(PQdb(side->leader));

	PQfinish(side->leader);
	side->leader = side_session(side, database);
	return side->leader != NULL && sql_exec(side->leader, "SET session_replication_role = origin");
}

static bool
open_side(const CommonOptions *common, Side *side)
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
	if (!look(side))
		return false;
	return reopen(side);
}

bool
sides_open(const Prepare *prepare, Sides *sides)
{
	CommonOptions		common = prepare->common;

	*sides = (Sides) {.prepare = prepare};
	common.directory = prepare->server.directory;
	common.host = common.port = NULL;
	common.username = pg_strdup(prepare->owner);
	common.dbname = pg_strdup(PQdb(prepare->major.leader));
	sides->old.release = PQserverVersion(prepare->major.leader) / 10000;
	sides->new.release = prepare->major.release;
	return open_side(&prepare->common, &sides->old) && slots_lead(&common, sides->old.release) &&
		open_side(&common, &sides->new) &&
		(sides->old.standby || sides->new.standby ||
		 refuse("both PostgreSQL %d and PostgreSQL %d accept writes",
				"Stop the servers of one of them at once, and remove its data before you type this again. Rows that clients "
				"have written there are in no other cluster.",
				sides->old.release, sides->new.release));
}

bool
side_take_back(PGconn *leader, int64 turn)
{
	char	   *standby;

	(void) sql_exec(leader, psprintf("SELECT quorum.demote_cluster(" INT64_FORMAT ")", turn));
	standby = sql_get_value(leader, "SELECT standby_cluster FROM quorum.get_turn()");
	if (standby != NULL && !is_true(standby))
		return true;			/* it had refused to */
	return sql_exec(leader, psprintf("SELECT quorum.promote_cluster(" INT64_FORMAT ")", turn + 1));
}

char *
side_conninfo(const Sides *sides, const Side *side, const char *database)
{
	Prepare		other = *sides->prepare;

	other.survey = side->survey;
	return psprintf("%s password=%s", access_conninfo(&other, database, NULL), access_password(&other));
}

void
sides_show_clients(const Sides *sides)
{
	PQExpBuffer hosts = createPQExpBuffer();
	PQExpBuffer ports = createPQExpBuffer();

	access_servers(hosts, ports, sides->old.survey);
	access_servers(hosts, ports, sides->new.survey);
	printf("before the change, applications need the servers of both releases:\n"
		   "  host=%s port=%s target_session_attrs=read-write\n", hosts->data, ports->data);
	destroyPQExpBuffer(hosts);
	destroyPQExpBuffer(ports);
}
