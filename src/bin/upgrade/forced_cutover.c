/*
 * forced_cutover.c
 *	  The servers that clients wrote to are lost for good: the cluster that is left accepts writes.
 *
 * Whether they are only a user can know.  Clients wait: so what replication does not bring is put
 * in order as far as that is quick, and the rest is printed, as statements for later.  A run that
 * was cut short is repeated whole, or --back goes on when the servers have returned.
 */
#include "cutover.h"

#define PORT_PROBE_TIMEOUT_MS		3000
#define CUTOVER_STATE_TIMEOUT_MS		10000	/* a member reads its files when it has started */
#define APPLY_WORKER_GRACE_MS		10000	/* its source is lost, so it has little to do */

/* ---- are they lost? ----------------------------------------------------------------------- */

/* Where this cluster has its rows from, and where members were that are none now. */
static void
collect_lost_server_endpoints(const UpgradeState *upgrade, Endpoints *servers)
{
	char	   *source = sql_get_value(upgrade->env.leader, "SELECT s.subconninfo " FROM_UPGRADE_SUBSCRIPTIONS " LIMIT 1");
	PQconninfoOption *options = source != NULL ? PQconninfoParse(source, NULL) : NULL;
	const char *hosts = NULL;
	const char *ports = NULL;

	for (PQconninfoOption *o = options; o != NULL && o->keyword != NULL; o++)
	{
		if (strcmp(o->keyword, "host") == 0)
			hosts = o->val;
		else if (strcmp(o->keyword, "port") == 0)
			ports = o->val;
	}
	if (hosts != NULL)
		endpoints_add(servers, hosts, ports);
	PQconninfoFree(options);
	for (int i = 0; i < upgrade->survey->count; i++)
	{
		const Member *member = &upgrade->survey->members[i];

		if (!member->reachable && member->pg_port != NULL)
			endpoints_add(servers, member->host, member->pg_port);
	}
}

/*
 * One server that runs is enough: it may have every commit, and accept writes as soon as another
 * one returns.  One that hangs may go on, so it is only asked whether it listens.
 */
static bool
check_servers_are_down(const Endpoints *servers)
{
	for (int i = 0; i < servers->count; i++)
	{
		const Endpoint *server = &servers->list[i];

		if (port_refuses(server->host, server->port != NULL ? atoi(server->port) : DEF_PGPORT,
						 PORT_PROBE_TIMEOUT_MS) == NULL)
			return refuse("a server answers on port %s of \"%s\", and is no member of this cluster now",
						  "If clients write there, nothing is lost: lead them back with --back. Else stop it first.",
						  server->port, server->host);
	}
	return true;
}

static bool
confirm_forced_cutover(const UpgradeState *upgrade, const Endpoints *servers)
{
	const char *leader = upgrade->survey->leader->name;
	char	   *response;

	printf("Clients would write to PostgreSQL %d again, which \"%s\" leads. Commits that only the lost servers have\n"
		   "are lost. These servers must never start again: there would be two clusters that accept writes.\n",
		   PQserverVersion(upgrade->env.leader) / 10000, leader);
	for (int i = 0; i < servers->count; i++)
		printf("%s%s", i == 0 ? "These do not answer: " : ", ", endpoint_name(&servers->list[i]));
	printf(servers->count > 0 ? ".\nMembers that joined them after the change are not known here.\n" : "");
	response = ask_text("To continue, type the name of the leader: ", true);
	return (response != NULL && strcmp(response, leader) == 0) ||
		refuse("not confirmed, nothing was changed", NULL);
}

/* ---- what replication does not bring --------------------------------------------------------- */

/* Only where the other cluster was followed. */
static bool
for_each_subscribed_database(const UpgradeState *upgrade, bool (*step) (PGconn *conn))
{
	PGresult   *rows = sql_get_rows(upgrade->env.leader, "SELECT d.datname " FROM_UPGRADE_SUBSCRIPTIONS " AND d.datallowconn ORDER BY d.oid");
	bool		done = rows != NULL;

	for (int i = 0; done && i < PQntuples(rows); i++)
	{
		PGconn	   *conn = old_cluster_connect(upgrade, PQgetvalue(rows, i, 0));

		done = conn != NULL && step(conn) && !interrupted();
		PQfinish(conn);
	}
	PQclear(rows);
	return done;
}

/*
 * The subscription stays until the copy is removed: it says where the other cluster is.  If that
 * was not lost after all, the note says that rows may be missing here (cutover.c).
 */
static bool
disable_and_mark_subscription(PGconn *conn)
{
	return sql_exec_generated(conn, "SELECT 'COMMENT ON SUBSCRIPTION " UPGRADE_NAME " IS ''" DISABLED_BY_LOST_COMMENT "''' "
							FROM_CURRENT_DB_SUBSCRIPTION " AND s.subenabled", 0, NULL, conn) &&
		sql_exec(conn, "ALTER SUBSCRIPTION " UPGRADE_NAME " DISABLE");
}

/*
 * What has arrived is still written; then no row comes.  A worker that looks for its source has
 * nothing to write, and would not hear of the end before it has found it.
 */
static bool
stop_apply_workers(PGconn *leader)
{
	int64		deadline = monotonic_ms() + APPLY_WORKER_GRACE_MS;
	char	   *remaining;

	do
	{
		remaining = sql_get_value(leader, psprintf("SELECT pg_catalog.count(CASE WHEN a.wait_event ~* 'receiver_?connect' OR %s"
											  " THEN pg_catalog.pg_terminate_backend(a.pid) ELSE true END)"
											  " FROM pg_catalog.pg_stat_subscription w JOIN pg_catalog.pg_stat_activity a"
											  " ON a.pid = w.pid WHERE w.subid IN (SELECT s.oid " FROM_UPGRADE_SUBSCRIPTIONS ")",
											  monotonic_ms() < deadline ? "false" : "true"));
		if (remaining != NULL && strcmp(remaining, "0") == 0)
			return true;
		pg_usleep(50 * 1000);
	} while (remaining != NULL && monotonic_ms() < deadline + APPLY_WORKER_GRACE_MS && !interrupted());
	return false;
}

static bool
fix_sequences_and_triggers(PGconn *conn)
{
	return advance_sequences_past_rows(conn) && triggers_enable_suspended(conn);
}

bool
forced_cutover_run(UpgradeState *upgrade)
{
	PGconn	   *leader = upgrade->env.leader;
	int			version = PQserverVersion(leader) / 10000;
	char	   *turn = sql_get_value(leader, "SELECT turn + 1 FROM quorum.get_turn() WHERE standby_cluster");
	Endpoints	servers = {0};

	if (turn == NULL)
		return refuse("PostgreSQL %d accepts writes already", NULL, version);
	collect_lost_server_endpoints(upgrade, &servers);
	if (!check_servers_are_down(&servers) || !confirm_forced_cutover(upgrade, &servers))
		return false;
	upgrade->write_in_standby = true;
	if (!for_each_subscribed_database(upgrade, disable_and_mark_subscription) || !stop_apply_workers(leader) || !for_each_subscribed_database(upgrade, fix_sequences_and_triggers) ||
		!sql_exec(leader, "SELECT quorum.resume()") ||
		!sql_exec(leader, psprintf("SELECT quorum.promote_cluster(%s)", turn)))
	{
		pg_log_error_hint("Run the command again to go on. If the other servers are back, lead clients here with --back.");
		return false;
	}
	printf("PostgreSQL %d accepts writes again\n", version);
	/* The next upgrade does not start its server then.  Until here clients may still go there. */
	(void) mark_copy_abandoned(upgrade);
	if (upgrade_role_exists(upgrade))
		printf("to remove what it has kept for the other release: %s\n", build_remove_command(upgrade));
	return true;
}

/* ---- the other way round ------------------------------------------------------------------ */

/*
 * Clients write to the old cluster.  They may have written to the copy, too, while all servers of
 * the old one were lost, which are back.  A member knows that when it has read its own files.
 */
bool
stop_copy_if_diverged(const UpgradeState *upgrade)
{
	char	   *host;
	char	   *port;
	PGconn	   *conn = server_address(upgrade->new_server.directory, &host, &port) ?
		connect_superuser_local(host, port, upgrade->bootstrap_superuser, upgrade->database, upgrade->env.new_version) : NULL;
	int64		deadline = monotonic_ms() + CUTOVER_STATE_TIMEOUT_MS;
	bool		is_member = exists_in_directory(upgrade->new_server.directory, "pg_quorum/members");
	char	   *writes = is_member ? NULL : pg_strdup("f");

	while (conn != NULL && writes == NULL && monotonic_ms() < deadline && !interrupted())
	{
		writes = sql_get_value(conn, "SELECT turn > 0 AND NOT standby_cluster FROM quorum.get_turn()");
		if (writes == NULL)
			pg_usleep(50 * 1000);
	}
	PQfinish(conn);
	if (writes != NULL && !is_true(writes))
		return true;
	(void) server_stop(&upgrade->new_server);
	if (writes == NULL)
		return refuse("the copy does not say whether clients have written to it", NULL);
	return mark_copy_abandoned(upgrade) &&
		refuse("clients have written to the copy in \"%s\", and write to this cluster now",
			   psprintf("Its server was stopped again, and must not start. If you need none of its rows, type \"%s\".",
						build_remove_command(upgrade)), upgrade->new_server.directory);
}
