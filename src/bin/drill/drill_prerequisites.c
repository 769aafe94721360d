/*
 * drill_prerequisites.c
 *	  Check, before the first fault, that "pg_quorum drill" may run on this cluster.
 *
 * One run reports everything that is missing, each item once however many members it concerns, with
 * the commands that provide it.  These checks only advise: quorum.drill() enforces the setting and
 * the privilege on the server that it is about to hit.
 */
#include "cmd_drill.h"

#include "pqexpbuffer.h"

#define ACTIVE_DRILL_SECONDS	60	/* if the test table has a row younger than this, another drill
									 * is running */

/* ---- settings and privileges ---- */

/* Return the names of the responding members on which a boolean setting is off, or NULL. */
static char *
list_members_with_setting_off(const Survey *survey, const char *setting)
{
	char	   *names = NULL;

	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];
		const char *value = member->endpoint == NULL ? NULL :
			query_value(member->endpoint->conn, "SELECT pg_catalog.current_setting($1, true)", 1,
						&setting, DRILL_QUERY_TIMEOUT_MS);

		if (is_same_value(value, "off"))
			names = names == NULL ? pg_strdup(member->name) : psprintf("%s, %s", names, member->name);
	}
	return names;
}

/* Return true if the command line of this member turns quorum.allow_drills off. */
static bool
forbids_drills_on_command_line(const Member *member)
{
	return is_true(query_value_if_possible(member->endpoint, "SELECT source = 'command line' AND setting = 'off'"
										   " FROM pg_catalog.pg_settings WHERE name = 'quorum.allow_drills'",
										   DRILL_QUERY_TIMEOUT_MS));
}

/*
 * The GRANT statements that the session's role lacks, or NULL.  If quorum.drill() does not exist
 * yet, the dry run reports that.
 */
#define MISSING_GRANTS_SQL \
"SELECT pg_catalog.concat_ws('; '," \
" CASE WHEN NOT pg_catalog.has_function_privilege(" \
"pg_catalog.to_regprocedure('quorum.drill(pg_catalog.text, pg_catalog.bool)'), 'EXECUTE')" \
" THEN pg_catalog.format('GRANT EXECUTE ON FUNCTION quorum.drill TO %I', current_user) END," \
" CASE WHEN NOT pg_catalog.has_database_privilege(pg_catalog.current_database(), 'CREATE')" \
" THEN pg_catalog.format('GRANT CREATE ON DATABASE %I TO %I', pg_catalog.current_database(), current_user) END)"

/*
 * Return false after logging one error if a member does not allow drills or the role lacks a
 * privilege.  The commands name the leader's data directory, whose owner needs no password.
 */
static bool
check_drills_are_permitted(const Survey *survey)
{
	const Member *leader = survey->leader;
	PGconn	   *conn = leader->endpoint->conn;
	const char *refusing = list_members_with_setting_off(survey, "quorum.allow_drills");
	const char *grants = query_value(conn, MISSING_GRANTS_SQL, 0, NULL, DRILL_QUERY_TIMEOUT_MS);
	bool		lacks_grants = grants != NULL && grants[0] != '\0';
	PQExpBuffer commands;

	if (refusing == NULL && !lacks_grants)
		return true;
	for (int i = 0; i < survey->count; i++)
		if (forbids_drills_on_command_line(&survey->members[i]))
			return refuse("a failover drill is not allowed, because the command line of \"%s\" turns quorum.allow_drills off",
						  "A drill disconnects all clients. To allow it, set quorum.allow_drills=on there, then stop and start that server.",
						  survey->members[i].name);
	commands = createPQExpBuffer();
	pg_log_error("a failover drill is not allowed on this cluster");
	if (refusing != NULL)
	{
		pg_log_error_detail("quorum.allow_drills is off on %s.", refusing);
		/* advice: allow-drills */
		appendPQExpBuffer(commands, "\n  %s quorum.allow_drills=on --yes",
						  survey_format_command_with_datadir(survey, leader, "pg_quorum settings"));
	}
	if (lacks_grants)
	{
		pg_log_error_detail("Role \"%s\" lacks privileges that the drill needs.", PQuser(conn));
		/* advice: grant-drills */
		appendPQExpBuffer(commands, "\n  %s -d %s -c %s",
						  survey_format_command_with_datadir(survey, leader, "pg_quorum psql"),
						  shell_quote_word(PQdb(conn)), shell_quote_word(grants));
	}
	pg_log_error_hint("A drill disconnects all clients. To allow it, run on the host of %s, as the server's owner:%s",
					  leader->name, commands->data);
	destroyPQExpBuffer(commands);
	return false;
}

/* Return false after logging an error if a fault needs automatic failover, and that is off. */
static bool
check_failover_is_automatic(const Survey *survey, const DrillFault *faults, int fault_count)
{
	const char *manual = fault_count == 1 && faults[0] == DRILL_SWITCHOVER ? NULL :
		list_members_with_setting_off(survey, "quorum.automatic_failover");

	if (manual == NULL)
		return true;
	pg_log_error("cannot run a kill or freeze drill while automatic failover is off on %s", manual);
	pg_log_error_detail("quorum.automatic_failover is off, so no member would take over from a "
						"killed or frozen leader.");
	pg_log_error_hint("Rehearse a switchover with --fault=switchover, or set quorum.automatic_failover = on.");
	return false;
}

/* ---- members ---- */

/*
 * Return false after logging an error if we have no session on a member that is running.  A member
 * that is down makes the cluster unhealthy, which is reported separately.
 */
static bool
check_members_are_connected(const Survey *survey)
{
	bool		connected = true;

	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];

		if (member->endpoint != NULL || member_is_witness(member) ||
			(survey->code != EXIT_FINE && (!member->reachable || member->port_closed)))
			continue;
		pg_log_error("could not connect to member \"%s\" from this host: %s", member->name,
					 member->error != NULL ? member->error : "its port is not known");
		connected = false;
	}
	if (!connected)
		pg_log_error_hint("A drill needs a role that can log in on every member. With -D DATADIR on a "
						  "member's host, the command logs in as the cluster's replication role.");
	return connected;
}

/*
 * Call quorum.drill() in dry-run mode.  Returns false after logging the error if the member refuses
 * the fault.  A standby may not have replayed a recent GRANT yet; it will have before it leads.
 */
static bool
check_member_accepts_fault(const Survey *survey, const Member *member, DrillFault fault)
{
	PGresult   *result = query(member->endpoint->conn, "SELECT quorum.drill($1, dry_run => true)", 1,
							   &drill_fault_names[fault], DRILL_QUERY_TIMEOUT_MS, NULL, NULL);
	const char *detail = PQresultErrorField(result, PG_DIAG_MESSAGE_DETAIL);
	const char *hint = PQresultErrorField(result, PG_DIAG_MESSAGE_HINT);
	bool		accepted = PQresultStatus(result) == PGRES_TUPLES_OK ||
		(result != NULL && member != survey->leader && has_sqlstate(result, "42501"));

	if (!accepted && result != NULL)
	{
		pg_log_error("a failover drill is not allowed on member \"%s\": %s", member->name,
					 PQresultErrorField(result, PG_DIAG_MESSAGE_PRIMARY));
		if (detail != NULL)
			pg_log_error_detail("%s", detail);
		if (has_sqlstate(result, "42883"))
			hint = "Install the latest release on every member, restart the members, then run "
				"ALTER EXTENSION pg_quorum UPDATE.";
		if (hint != NULL)
			pg_log_error_hint("%s", hint);
	}
	PQclear(result);
	return accepted;
}

/* Stops at the first refusal, because the members usually refuse for the same reason. */
static bool
check_members_accept_faults(const Survey *survey, const DrillFault *faults, int fault_count)
{
	for (int i = 0; i < survey->count; i++)
	{
		for (int j = 0; j < fault_count && survey->members[i].endpoint != NULL; j++)
		{
			if (!check_member_accepts_fault(survey, &survey->members[i], faults[j]))
				return false;
		}
	}
	return true;
}

/* ---- the cluster and its database ---- */

static bool
check_cluster_is_healthy(const Survey *survey)
{
	if (survey->code == EXIT_FINE)
		return true;
	pg_log_error("the cluster is not healthy, so a failover drill could cause an outage");
	survey_log_problems(survey);
	pg_log_error_hint("\"%s\" and \"%s\" show what to fix first.", command_line_for_hint("status"),
					  command_line_for_hint("check"));
	return false;
}

/*
 * Return false after logging an error if the database has a publication FOR ALL TABLES.  Its
 * subscribers lack the drill's table, and would stop with an error.
 */
static bool
check_no_all_tables_publication(PGconn *leader)
{
	PGresult   *result = query_checked(leader, "SELECT pubname, pg_catalog.current_database() AS name"
									   " FROM pg_catalog.pg_publication WHERE puballtables LIMIT 1",
									   0, NULL, DRILL_QUERY_TIMEOUT_MS);
	bool		none_found = result != NULL && PQntuples(result) == 0;

	if (result != NULL && !none_found)
	{
		pg_log_error("publication \"%s\" publishes all tables of database \"%s\"",
					 result_field(result, 0, "pubname"), result_field(result, 0, "name"));
		pg_log_error_detail("Its subscribers would stop with an error, because they lack the table "
							"that a drill writes to.");
		pg_log_error_hint("Run CREATE EXTENSION pg_quorum in another database, and specify that database with -d.");
	}
	PQclear(result);
	return none_found;
}

/*
 * Return false after logging an error if another drill is running, or if the schema quorum_drill
 * exists but was not created by a drill of this role.  A schema left by a killed drill is accepted,
 * and replaced later.
 */
static bool
check_no_other_drill(PGconn *leader)
{
	PGresult   *result = query_checked(leader, "SELECT pg_catalog.obj_description(oid, 'pg_namespace')"
									   " IS NOT DISTINCT FROM '" DRILL_SCHEMA_COMMENT "' AND nspowner = (SELECT r.oid FROM"
									   " pg_catalog.pg_roles r WHERE r.rolname = current_user)"
									   " FROM pg_catalog.pg_namespace WHERE nspname = '" DRILL_SCHEMA "'",
									   0, NULL, DRILL_QUERY_TIMEOUT_MS);
	const char *busy;

	if (PQntuples(result) == 0)
		return result != NULL;
	if (!is_true(PQgetvalue(result, 0, 0)))
		return refuse("schema \"%s\" already exists, and was not created by a drill",
					  "Rename the schema, or specify another database with -d.", DRILL_SCHEMA);
	PQclear(result);
	busy = query_value(leader, psprintf("SELECT EXISTS (SELECT FROM " DRILL_SCHEMA ".rows WHERE at >"
										" pg_catalog.clock_timestamp() - interval '%d s')",
										ACTIVE_DRILL_SECONDS), 0, NULL, DRILL_QUERY_TIMEOUT_MS);
	if (!is_true(busy))
		return busy != NULL;
	pg_log_error("another drill is running on this cluster");
	pg_log_error_detail("Schema \"%s\" has rows that were written in the last minute.", DRILL_SCHEMA);
	pg_log_error_hint("Wait until the other drill has finished. If it was killed, try again in a minute.");
	return false;
}

/*
 * Return true if these faults may be injected into the cluster.  Otherwise, log an error for each
 * obstacle.  The survey must have a session on the leader.
 */
bool
drill_check_prerequisites(const Survey *survey, const DrillFault *faults, int fault_count)
{
	PGconn	   *leader = survey->leader->endpoint->conn;
	bool		ready = check_cluster_is_healthy(survey);
	bool		permitted;

	ready &= check_members_are_connected(survey);
	ready &= check_no_all_tables_publication(leader);
	ready &= check_no_other_drill(leader);
	permitted = check_failover_is_automatic(survey, faults, fault_count);
	permitted &= check_drills_are_permitted(survey);
	return permitted && check_members_accept_faults(survey, faults, fault_count) && ready &&
		!interrupted();
}
