/*
 * leave_cluster.c
 *	  Change the membership before a member becomes a plain PostgreSQL server.
 *
 * The leader removes all other members.  A standby removes itself, after it has got a replication
 * slot of its own on the primary.  Both use ordinary membership changes, so the members that remain
 * or were removed can never form a majority for a second primary.
 *
 * A standby connects to the primary with quorum.conninfo, as its walreceiver will.  That also works
 * for a member that was down while it was removed, and whose primary no longer has the library.
 */
#include "uninstall.h"

#include "bin/cluster/leader_connection.h"
#include "bin/member/inherit_attributes.h"
#include "shared/conninfo_builder.h"
#include "bin/cluster/admin_function_call.h"
#include "shared/libpq_env.h"

#define REMOVE_SECONDS	60

/*
 * Lists the members in a safe order of removal.  Unreachable members and witnesses go first, so
 * that the rest always has a majority.
 */
static const char members_sql[] =
"SELECT node_id, name, kind, is_self, reachable OR is_self AS reachable,"
" timeline = (SELECT timeline FROM quorum.members WHERE is_self) AS on_timeline"
" FROM quorum.members ORDER BY 5, kind <> 'witness', node_id";

static const char system_identifier_sql[] = "SELECT system_identifier FROM pg_control_system()";

static bool
has_kind(const PGresult *members, int row, const char *kind)
{
	return strcmp(result_field(members, row, "kind"), kind) == 0;
}

static bool
is_reachable(const PGresult *members, int row)
{
	return is_true(result_field(members, row, "reachable"));
}

static void
plan_removal(Uninstall *uninstall, const PGresult *members, int row, const char *remark)
{
	const char *name = result_field(members, row, "name");

	simple_string_list_append(&uninstall->removals, name);
	printf("  remove \"%s\" from the cluster%s\n", name,
		   has_kind(members, row, "witness") ? " (a witness: stop it afterwards, and delete its directory)" :
		   !is_reachable(members, row) ? " (it is unreachable)" : remark);
}

/* ---- on the leader ---- */

static bool
plan_on_leader(Uninstall *uninstall)
{
	const char *follows = query_is_standby_cluster(uninstall->primary);
	PGresult   *members = follows != NULL ? sql_get_rows(uninstall->primary, members_sql) : NULL;

	if (members == NULL)
		return false;
	if (is_true(follows))
		return refuse("cannot uninstall during a major upgrade, while this cluster is read-only", "Finish or revert the upgrade first.");
	for (int i = 0; i < PQntuples(members); i++)
	{
		if (is_true(result_field(members, i, "is_self")))
			continue;
		if (!is_reachable(members, i) || has_kind(members, i, "witness") || uninstall->remove_standbys)
			plan_removal(uninstall, members, i, " (it stops receiving WAL)");
		else if (uninstall->dry_run)
		{
			printf("  first uninstall pg_quorum on \"%s\", or use --remove-standbys\n",
				   result_field(members, i, "name"));
			uninstall->keep_role = true;
		}
		else
			return refuse("standby \"%s\" is still a member",
						  "Run this command on each standby first. If you do not need the standbys, use --remove-standbys.",
						  result_field(members, i, "name"));
	}
	return true;
}

/* ---- on a standby ---- */

/* Connect to primary_host with quorum.conninfo.  The caller must check the status. */
static PGconn *
connect_as_member(const Uninstall *uninstall, const char *database)
{
	PgqConninfo builder;
	PGconn	   *conn;

	pgq_conninfo_init(&builder, uninstall_current_setting(uninstall, "quorum.conninfo"), NULL, NULL);
	pgq_conninfo_add_server(&builder, uninstall->primary_host, atoi(uninstall->primary_port), NULL);
	pgq_conninfo_add(&builder, "dbname", database);

	/* The server would repeat the warning of plan_standby_removals(). */
	pgq_conninfo_add(&builder, "options",
					 psprintf("%s -c quorum.connect_to=here -c client_min_messages=error", SAFE_SESSION_OPTIONS));
	pgq_conninfo_add(&builder, "target_session_attrs", "primary");
	libpq_env_hide();
	conn = connect_with(builder.text, NULL);
	libpq_env_restore();
	if (PQstatus(conn) == CONNECTION_OK)
		(void) session_apply_overrides(conn, STATEMENT_TIMEOUT_MS);
	return conn;
}

/* Find the primary among the members that this server knows, and connect to it. */
static bool
find_primary(Uninstall *uninstall, PGconn *local)
{
	PGresult   *others = sql_get_rows(local, "SELECT host, pg_port FROM quorum.members"
									  " WHERE NOT is_self AND pg_port IS NOT NULL ORDER BY reachable DESC");
	const char *own_identifier = sql_get_value(local, system_identifier_sql);
	PQExpBuffer errors = createPQExpBuffer();

	if (others == NULL || own_identifier == NULL)
		return false;
	for (int i = 0; i < PQntuples(others); i++)
	{
		uninstall->primary_host = result_field(others, i, "host");
		uninstall->primary_port = result_field(others, i, "pg_port");
		for (SimpleStringListCell *cell = uninstall->databases.head; cell; cell = cell->next)
		{
			PGconn	   *conn = connect_as_member(uninstall, cell->val);

			if (PQstatus(conn) == CONNECTION_OK &&
				is_same_value(sql_get_value(conn, system_identifier_sql), own_identifier))
			{
				uninstall->primary = conn;
				return true;
			}
			appendPQExpBufferStr(errors, PQerrorMessage(conn));
			PQfinish(conn);
		}
	}
	pg_log_error("could not connect to a primary from which this standby could stream");
	if (errors->len > 0)
		pg_log_error_detail("%s", errors->data);
	pg_log_error_hint("Wait until the cluster has a leader. If pg_quorum was uninstalled on the leader without this standby, replace this data directory with a new base backup.");
	return false;
}

/*
 * Plan the removal of the standby in row "self", and of the members that must go before it:
 * unreachable voters without which the rest would lack a majority, and witnesses once only one
 * voter with data remains.
 */
static void
plan_standby_removals(Uninstall *uninstall, const PGresult *members, int self)
{
	int			voters = 0;
	int			reachable = 0;
	int			reachable_with_data = 0;

	for (int i = 0; i < PQntuples(members); i++)
	{
		if (i == self || has_kind(members, i, "learner"))
			continue;
		voters++;
		reachable += is_reachable(members, i);
		reachable_with_data += is_reachable(members, i) && has_kind(members, i, "voter");
	}
	for (int i = 0; i < PQntuples(members) && has_kind(members, self, "voter"); i++)
	{
		if (i == self || has_kind(members, i, "learner"))
			continue;
		if (is_reachable(members, i) ? has_kind(members, i, "witness") && reachable_with_data == 1 :
			2 * reachable <= voters || reachable_with_data == 1)
		{
			plan_removal(uninstall, members, i, "");
			voters--;
		}
	}
	plan_removal(uninstall, members, self, " (this server)");
	if (has_kind(members, self, "voter"))
		admin_warn_about_remaining_voters(voters, Min(reachable, voters), reachable_with_data);
}

static bool
plan_on_standby(Uninstall *uninstall, PGconn *local, const char *node_id)
{
	char	   *slot = pnstrdup(psprintf(STANDBY_SLOT_PREFIX "%s", uninstall->node_name),
								NAMEDATALEN - 1);
	const char *has_library;
	PGresult   *members = NULL;

	if (!find_primary(uninstall, local))
		return false;
	for (char *c = slot; (c = strchr(c, '-')) != NULL;)
		*c = '_';
	uninstall->standby_slot = slot;
	uninstall->member_slot = psprintf("quorum_%s", node_id);

	has_library = sql_get_value(uninstall->primary,
								"SELECT EXISTS (SELECT FROM pg_settings WHERE name = 'quorum.node_name')");
	if (has_library == NULL ||
		(is_true(has_library) && (members = sql_get_rows(uninstall->primary, members_sql)) == NULL))
		return false;
	printf("  stream from %s, port %s, with the new slot \"%s\"\n", uninstall->primary_host,
		   uninstall->primary_port, slot);
	for (int i = 0; i < PQntuples(members); i++)
	{
		if (strcmp(result_field(members, i, "node_id"), node_id) != 0)
			continue;

		/* Only a member is rewound automatically. */
		if (!is_reachable(members, i) || !is_true(result_field(members, i, "on_timeline")))
			return refuse("this member is not streaming from the leader yet",
						  psprintf("Wait until \"%s\" shows that the member is streaming, then run "
								   "the command again.", command_line_for_hint("status")));
		plan_standby_removals(uninstall, members, i);
	}
	return true;
}

/* ---- entry points ---- */

/*
 * Decide which members to remove and, on a standby, which primary to follow, and print these steps.
 * A server that is not a member, such as a copy of one, leaves the cluster alone.  Logs an error
 * and returns false if the server cannot leave now.
 */
bool
leave_cluster_plan(Uninstall *uninstall)
{
	PGconn	   *local;
	PGresult   *status;
	const char *membership;

	if (!file_exists("pg_quorum/state"))
		return true;
	if (uninstall->databases.head == NULL)
		return refuse("extension pg_quorum is not installed in any database of this member",
					  "The command needs the SQL objects of the extension to leave the cluster. Run "
					  "\"CREATE EXTENSION pg_quorum\" on the leader, then run the command again.");
	local = uninstall_connect_database(uninstall, uninstall->databases.head->val);
	status = local == NULL ? NULL :
		sql_get_rows(local, "SELECT membership, node_id, node_name FROM quorum.status");
	if (status == NULL)
		return false;
	membership = result_field(status, 0, "membership");
	if (strcmp(membership, "none") == 0 || strcmp(membership, "foreign copy") == 0)
		return true;
	if (strcmp(membership, "member") != 0 || result_field(status, 0, "node_id") == NULL)
		return refuse("this server is not an active member of its cluster (membership: %s)",
					  psprintf("First fix the problems that \"%s\" reports.", command_line_for_hint("check")), membership);
	uninstall->node_name = result_field(status, 0, "node_name");
	if (!uninstall->is_primary)
		return plan_on_standby(uninstall, local, result_field(status, 0, "node_id"));
	uninstall->primary = local;
	return plan_on_leader(uninstall);
}

/* Create the standby's slot.  A copy of the member's slot retains all WAL that it still needs. */
static bool
create_standby_slot(const Uninstall *uninstall)
{
	const char *names[] = {uninstall->standby_slot, uninstall->member_slot};

	return query_command(uninstall->primary, "SELECT CASE"
						 " WHEN EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = $1) THEN NULL"
						 " WHEN EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = $2 AND restart_lsn IS NOT NULL)"
						 " THEN pg_copy_physical_replication_slot($2, $1, false)"
						 " ELSE pg_create_physical_replication_slot($1, true) END", 2, names, STATEMENT_TIMEOUT_MS);
}

static bool
remove_member(PGconn *leader, const char *name)
{
	const char *values[] = {name, psprintf("%d s", REMOVE_SECONDS)};
	PGresult   *result = change_membership_with_retry(leader, "SELECT quorum.remove_member($1, $2::interval)",
													  2, values, REMOVE_SECONDS, NULL);
	bool		removed = PQresultStatus(result) == PGRES_TUPLES_OK;

	if (removed)
		printf("\"%s\" is no longer a member\n", name);
	else if (result != NULL && !interrupted())
		report_sql_error(result);
	PQclear(result);
	return removed;
}

/*
 * Carry out the plan of leave_cluster_plan().  Logs an error and returns false on failure.
 */
bool
leave_cluster(const Uninstall *uninstall)
{
	if (uninstall->node_name == NULL)
		return true;
	if (!uninstall->is_primary && !create_standby_slot(uninstall))
		return false;
	for (SimpleStringListCell *member = uninstall->removals.head; member; member = member->next)
	{
		if (remove_member(uninstall->primary, member->val))
			continue;
		if (!uninstall->is_primary)
			pg_log_error_hint("Run the command again, or drop slot \"%s\" on the primary, where it retains WAL.",
							  uninstall->standby_slot);
		return false;
	}

	/* The user may have taken long to confirm, and the cluster may have changed meanwhile. */
	return !uninstall->is_primary ||
		is_true(sql_get_value(uninstall->primary, "SELECT gate = 'open' AND"
							  " (SELECT count(*) FROM quorum.members) = 1 FROM quorum.status")) ||
		refuse("cannot uninstall, because this server is not the leader or other members remain",
			   "The cluster has changed while this command was running. Run the command again.");
}
