/*
 * old_cluster.c
 *	  Make the old cluster of a major upgrade accept writes again.
 *
 * The upgrade demotes the old cluster, so that it rejects writes under any leader.  A rollback
 * reverts that, and so does "pg_quorum upgrade --lost" after the upgraded servers are lost.  Only
 * the user can know that they are lost permanently, so that command asks for confirmation.
 */
#include "upgrade.h"

#define BUSY_LEADER_WAIT_MS		10000
#define PORT_PROBE_TIMEOUT_MS	3000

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
 * read-only.  "turn" is the sequence number of that demotion.  Returns false after logging an error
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

/* ---- upgrade --lost ---- */

/*
 * Collect the addresses at which an upgraded server might run: those of the members that are
 * unreachable.
 */
static void
collect_lost_server_endpoints(const Survey *survey, Endpoints *servers)
{
	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];

		if (!member->reachable && member->pg_port != NULL)
			endpoints_add(servers, member->host, member->pg_port);
	}
}

/*
 * Return false after logging an error if any of the supposedly lost servers accepts a TCP
 * connection.
 *
 * Even one running server is too many: it might have all commits, and could accept writes as soon
 * as a second one returns.  We test only the port and not whether queries work, because a hung
 * server could resume later.
 */
static bool
check_servers_are_down(const Endpoints *servers)
{
	for (int i = 0; i < servers->count; i++)
	{
		const Endpoint *server = &servers->list[i];

		if (port_refuses(server->host, server->port != NULL ? atoi(server->port) : DEF_PGPORT,
						 PORT_PROBE_TIMEOUT_MS) == NULL)
			return refuse("cannot use --lost: a server responds on port %s of \"%s\", so its "
						  "cluster may not be lost",
						  "--lost declares that all upgraded servers are permanently down. If no client "
						  "writes to the responding server, stop it, and run the command again.",
						  server->port, server->host);
	}
	return true;
}

static bool
confirm_loss(const UpgradeState *upgrade, const Endpoints *servers)
{
	const char *leader = upgrade->survey->leader->name;

	printf("Clients will write to PostgreSQL %d again, whose leader is \"%s\". Commits that only "
		   "the lost servers have\nwill be lost. These servers must never start again, or two "
		   "clusters would accept writes (split brain).\n",
		   PQserverVersion(upgrade->env.leader) / 10000, leader);
	for (int i = 0; i < servers->count; i++)
		printf("%s%s", i == 0 ? "These servers do not respond: " : ", ", endpoint_name(&servers->list[i]));
	printf(servers->count > 0 ? ".\nMembers that joined the lost cluster at other addresses are not listed.\n" : "");
	return is_same_value(ask_text("To continue, type the name of the leader: ", true), leader) ||
		refuse("not confirmed, nothing was changed", NULL);
}

/*
 * Warn of users' subscriptions that are disabled.  We do not enable them, because the lost cluster
 * may have consumed changes that the publisher will not send again.
 */
static void
warn_about_disabled_subscriptions(PGconn *leader)
{
	char	   *names = sql_get_value(leader, "SELECT pg_catalog.string_agg(pg_catalog.format('%I in %I', s.subname, d.datname), ', ')"
									  " FROM pg_catalog.pg_subscription s JOIN pg_catalog.pg_database d ON d.oid = s.subdbid"
									  " WHERE NOT s.subenabled");

	if (names == NULL)
		return;
	pg_log_warning("these subscriptions are disabled: %s", names);
	pg_log_warning_detail("An upgrade keeps your subscriptions disabled in its read-only cluster. --lost makes "
						  "that cluster writable, but does not enable them.");
	pg_log_warning_hint("Enable them with ALTER SUBSCRIPTION. You may have to copy the subscribed tables again, "
						"because a publisher does not resend changes that it has already sent to the cluster that "
						"you declared lost.");
}

/*
 * Implement "upgrade --lost": make the old cluster accept writes, because all upgraded servers are
 * permanently gone.
 *
 * Returns false if the old cluster accepts writes already, if a supposedly lost server is
 * reachable, if the user does not confirm, or if a step fails.
 */
bool
old_cluster_promote_after_loss(const UpgradeState *upgrade)
{
	PGconn	   *leader = upgrade->env.leader;
	int			version = PQserverVersion(leader) / 10000;
	char	   *turn = sql_get_value(leader, "SELECT turn + 1 FROM quorum.get_turn() WHERE standby_cluster");
	Endpoints	servers = {0};

	if (turn == NULL)
		return refuse("cannot use --lost, because PostgreSQL %d already accepts writes",
					  "Use --lost only on a cluster that an upgrade has made read-only, after the upgraded "
					  "servers are permanently lost.", version);
	collect_lost_server_endpoints(upgrade->survey, &servers);
	if (!check_servers_are_down(&servers) || !confirm_loss(upgrade, &servers))
		return false;
	warn_about_disabled_subscriptions(leader);
	if (!cluster_change_state(leader, "SELECT quorum.resume()") ||
		!cluster_change_state(leader, psprintf("SELECT quorum.promote_cluster(%s)", turn)))
	{
		pg_log_error_hint("Run the command with --lost again to continue.");
		return false;
	}
	printf("PostgreSQL %d accepts writes again\n", version);
	return true;
}
