/*
 * forced_cutover.c
 *	  "pg_quorum upgrade --lost": make the remaining cluster writable after the other one is lost.
 *
 * Only the user can know that the servers which accepted writes are permanently lost, so the
 * command asks for confirmation.  Clients are waiting, so sequences and triggers are repaired only
 * as far as that is quick.  SQL statements for the rest are printed.
 *
 * After an interruption, the user either repeats the command, or runs --back if the lost servers
 * have returned.
 */
#include "cutover.h"

#define PORT_PROBE_TIMEOUT_MS		3000
#define CUTOVER_STATE_TIMEOUT_MS	10000	/* for a just-started server to load its state */
#define APPLY_WORKER_GRACE_MS		10000	/* before apply workers are terminated */

/* ---- verifying that the other cluster is down ---- */

/*
 * Collect the addresses of all servers that might still accept writes: the hosts in the upgrade
 * subscription's connection string, and the members of this cluster that are unreachable.
 */
static void
collect_lost_server_endpoints(const UpgradeState *upgrade, Endpoints *servers)
{
	char	   *source = sql_get_value(upgrade->env.leader, "SELECT s.subconninfo " FROM_UPGRADE_SUBSCRIPTIONS " LIMIT 1");
	const char *hosts = conninfo_get_option(source, "host");

	if (hosts != NULL)
		endpoints_add(servers, hosts, conninfo_get_option(source, "port"));
	for (int i = 0; i < upgrade->survey->count; i++)
	{
		const Member *member = &upgrade->survey->members[i];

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
						  "--lost declares that all servers of the cluster that accepted writes are permanently "
						  "down. If clients still write to the responding server, switch them back with --back "
						  "instead. If they do not, stop that server, and run the command again.",
						  server->port, server->host);
	}
	return true;
}

static bool
confirm_forced_cutover(const UpgradeState *upgrade, const Endpoints *servers)
{
	const char *leader = upgrade->survey->leader->name;

	printf("Clients will write to PostgreSQL %d again, whose leader is \"%s\". Commits that only "
		   "the lost servers have\nwill be lost. These servers must never start again, or two "
		   "clusters would accept writes (split brain).\n",
		   PQserverVersion(upgrade->env.leader) / 10000, leader);
	if (upgrade_role_exists(upgrade))
		printf("Only the lost servers have the changes that are copied at a cutover: those to large objects,\n"
			   "unlogged tables, materialized views, new databases, templates, settings and their own\n"
			   "pg_hba.conf. This cluster has the older contents.\n");
	for (int i = 0; i < servers->count; i++)
		printf("%s%s", i == 0 ? "These servers do not respond: " : ", ", endpoint_name(&servers->list[i]));
	printf(servers->count > 0 ? ".\nMembers that joined the lost cluster after the cutover are not listed.\n" : "");
	return is_same_value(ask_text("To continue, type the name of the leader: ", true), leader) ||
		refuse("not confirmed, nothing was changed", NULL);
}

/* ---- stopping replication and promoting ---- */

/*
 * Disable the upgrade's subscription, and mark it with a COMMENT as disabled by "upgrade --lost".
 * If the publishing cluster returns after all, the mark tells cutover.c that this subscription
 * might not have received all changes.  We do not drop the subscription before --remove, because
 * its connection string is our record of the other cluster's addresses.
 */
static bool
disable_and_mark_subscription(PGconn *conn)
{
	return sql_exec_statements_from_query(conn, "SELECT 'COMMENT ON SUBSCRIPTION " UPGRADE_NAME " IS ''" DISABLED_BY_LOST_COMMENT "''' "
										  FROM_CURRENT_DB_SUBSCRIPTION " AND s.subenabled", 0, NULL, conn) &&
		sql_exec(conn, "ALTER SUBSCRIPTION " UPGRADE_NAME " DISABLE");
}

/* Run the step in each database that has the upgrade's subscription.  Stops at a failure. */
static bool
for_each_subscribed_database(const UpgradeState *upgrade, bool (*step) (PGconn *conn))
{
	return for_each_listed_database(upgrade, upgrade->env.leader,
									"SELECT d.datname " FROM_UPGRADE_SUBSCRIPTIONS " AND d.datallowconn ORDER BY d.oid",
									old_cluster_connect, step);
}

/*
 * Wait for the apply workers of the disabled subscriptions to exit.  Returns false if some remain.
 *
 * Workers get APPLY_WORKER_GRACE_MS to apply what they have received.  A worker that is still
 * connecting is terminated at once: it has nothing to apply, and would not notice the disabled
 * subscription until it has connected.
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
	} while (remaining != NULL && monotonic_ms() < deadline + APPLY_WORKER_GRACE_MS &&
			 !interrupted());
	return false;
}

/* Calls of repeat_privilege_change() from all databases.  Each begins with its command's time. */
static char **privilege_changes;
static int	privilege_change_count;

static bool
collect_privilege_changes(PGconn *conn)
{
	char	   *installed;
	PGresult   *rows;

	if (!sql_get_optional_value(conn, "SELECT to_regclass('" UPGRADE_NAME ".commands')", &installed))
		return false;
	if (installed == NULL)
		return true;
	rows = sql_get_rows(conn, "SELECT format('/*%20s*/ SELECT pg_temp.repeat_privilege_change(%L, %L, %L)',"
						" id, role, settings, command) FROM " UPGRADE_NAME ".commands"
						" WHERE command ~* '\\m(grant|revoke|drop)\\M'");
	for (int i = 0; i < PQntuples(rows); i++)
	{
		privilege_changes = pg_realloc(privilege_changes,
									   (privilege_change_count + 1) * sizeof(char *));
		privilege_changes[privilege_change_count++] = PQgetvalue(rows, i, 0);
	}
	return rows != NULL;
}

/*
 * Execute the revocations that replication has only stored (src/features/upgrade/ddl.h), in order
 * with the grants.  Clients are waiting, so a failure of one is only reported.
 */
static bool
repeat_privilege_changes(const UpgradeState *upgrade)
{
	PGconn	   *conn = old_cluster_connect(upgrade, PQdb(upgrade->env.leader));
	bool		done = conn != NULL &&
		for_each_subscribed_database(upgrade, collect_privilege_changes);

	if (done && privilege_change_count > 0)
	{
		qsort(privilege_changes, privilege_change_count, sizeof(char *), pg_qsort_strcmp);
		done = sql_exec(conn, CREATE_TEMP_FUNCTION("repeat_privilege_change", "text, text[], text", "void"));
	}
	for (int i = 0; done && i < privilege_change_count; i++)
	{
		if (!sql_exec(conn, privilege_changes[i]))
			pg_log_error_detail("A change of privileges was not repeated: %s", privilege_changes[i]);
		done = PQstatus(conn) == CONNECTION_OK && !interrupted();
	}
	PQfinish(conn);
	return done;
}

static bool
fix_sequences_and_triggers(PGconn *conn)
{
	return advance_sequences_past_rows(conn) && triggers_enable_suspended(conn);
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
									  " WHERE NOT s.subenabled AND s.subname <> '" UPGRADE_NAME "'");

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
 * Implement "upgrade --lost", for when all servers of the cluster that accepted writes are
 * permanently gone.  Stop replication from that cluster, repair privileges, sequences and triggers,
 * and make the remaining cluster accept writes.
 *
 * Returns false if the remaining cluster accepts writes already, if a supposedly lost server is
 * reachable, if the user does not confirm, or if a step fails.
 */
bool
force_cutover_from_lost_cluster(UpgradeState *upgrade)
{
	PGconn	   *leader = upgrade->env.leader;
	int			version = PQserverVersion(leader) / 10000;
	char	   *turn = sql_get_value(leader, "SELECT turn + 1 FROM quorum.get_turn() WHERE standby_cluster");
	Endpoints	servers = {0};
	PGconn	   *new_session;

	if (turn == NULL)
		return refuse("cannot use --lost, because PostgreSQL %d already accepts writes",
					  "During an upgrade, one cluster accepts writes and the other is read-only. Use --lost only "
					  "on the read-only cluster, to make it writable after the writable cluster is permanently "
					  "lost.", version);
	collect_lost_server_endpoints(upgrade, &servers);
	if (!check_servers_are_down(&servers) || !confirm_forced_cutover(upgrade, &servers))
		return false;
	upgrade->write_in_standby = true;
	if (!for_each_subscribed_database(upgrade, disable_and_mark_subscription) ||
		!stop_apply_workers(leader) ||
		!for_each_subscribed_database(upgrade, fix_sequences_and_triggers) ||
		!repeat_privilege_changes(upgrade) ||
		!cluster_change_state(leader, "SELECT quorum.resume()") ||
		!cluster_change_state(leader, psprintf("SELECT quorum.promote_cluster(%s)", turn)))
	{
		pg_log_error_hint("Run the command with --lost again to continue. If the servers that you declared lost "
						  "are running again, use --back instead to switch clients to PostgreSQL %d.", version);
		return false;
	}
	printf("PostgreSQL %d accepts writes again\n", version);

	/* The promotion terminates the sessions that began read-only, so continue in a new one. */
	new_session = old_cluster_connect(upgrade, PQdb(leader));
	if (new_session != NULL)
		upgrade->env.leader = new_session;

	/*
	 * Record that later runs must not start the other cluster's server.  We do this last: until the
	 * promotion above, that cluster could still have come back and served the clients.
	 */
	(void) mark_other_cluster_abandoned(upgrade);
	warn_about_disabled_subscriptions(upgrade->env.leader);
	if (upgrade_role_exists(upgrade))
		printf("to remove the replication slots, publications and role of the upgrade, run: %s\n",
			   format_upgrade_remove_command_hint(upgrade));
	return true;
}

/* ---- detecting a diverged copy ---- */

/*
 * Check that the just-started new server does not accept writes while the old cluster does.  Both
 * would be writable if "upgrade --lost" had promoted the new cluster and the old servers had
 * returned afterwards.
 *
 * Returns true if the new server can keep running.  Otherwise, or if its state cannot be
 * determined, stops it, logs an error and returns false.  quorum.get_turn() is polled, because it
 * returns NULL until the member has loaded its state.
 */
bool
stop_new_server_if_both_writable(const UpgradeState *upgrade)
{
	PGconn	   *conn = new_server_connect(upgrade, upgrade->database);
	Retry		retry = retry_for(CUTOVER_STATE_TIMEOUT_MS, 50);
	bool		is_member = exists_in_directory(upgrade->new_server.directory, "pg_quorum/members");
	char	   *writes = is_member ? NULL : pg_strdup("f");

	while (conn != NULL && writes == NULL && retry_next(&retry))
		writes = sql_get_value(conn, "SELECT turn > 0 AND NOT standby_cluster FROM quorum.get_turn()");
	PQfinish(conn);
	if (writes != NULL && !is_true(writes))
		return true;
	(void) server_stop(&upgrade->new_server);
	if (writes == NULL)
		return refuse("could not determine whether clients have written to the upgraded copy",
					  "As a precaution, the command has stopped the server of the upgraded copy. "
					  "Otherwise the old and the new cluster could both accept writes. See the log of "
					  "that server.");
	return mark_other_cluster_abandoned(upgrade) &&
		refuse("the old cluster accepts writes, but clients have also written to the upgraded copy in \"%s\"",
			   psprintf("The command has stopped the copy. Do not start it again, or both clusters would accept "
						"writes. The copy may have rows that the old cluster lacks. If you need them, keep its "
						"directory until you have recovered them. Then remove the copy with \"%s\".",
						format_upgrade_remove_command_hint(upgrade)),
			   upgrade->new_server.directory);
}
