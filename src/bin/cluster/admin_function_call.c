/*
 * admin_function_call.c
 *	  Helpers for subcommands that call one SQL function of the extension.
 *
 * They provide uniform error messages for a missing privilege and an outdated extension.  Used by
 * switchover, pause, resume, set, force and similar subcommands.
 */
#include "admin_function_call.h"

/*
 * Return the member name that follows the options on the command line.  Exits with a usage error if
 * there is none.
 */
const char *
admin_require_member_argument(int argc, char **argv)
{
	if (optind < argc)
		return argv[optind];
	pg_log_error("no member name given");
	pg_log_error_detail("This command requires the name of a member as its argument.");
	exit(usage_error(argv[0]));
}

/*
 * Run a query that calls a function of the extension, and return its result.  Returns NULL on
 * failure, after reporting any SQL error.  *lost is set to true if the connection was lost.
 * "lost" may be NULL.
 */
PGresult *
admin_call_function(PGconn *conn, const char *sql, int count, const char *const *values,
					int timeout_ms, bool *lost)
{
	return admin_result_or_report_error(conn, query(conn, sql, count, values, timeout_ms, NULL,
													NULL), lost);
}

/*
 * Return a connection to the member that has EXECUTE privilege on "function".
 *
 * We try the survey's connection first and then, for the local server, a Unix-socket connection as
 * the operating system user, who needs no password there.  If neither has the privilege, returns
 * NULL after printing an error with a hint to run "command" on the member's host.
 */
PGconn *
admin_get_conn_with_execute_privilege(const Survey *survey, const Member *member,
									  const char *function, const char *command)
{
	const ConnSpec *spec = survey->spec;
	const char *privilege_sql = psprintf("SELECT pg_catalog.has_function_privilege('%s', 'EXECUTE') AS may", function);
	PGresult   *result =
		query_checked(member->endpoint->conn, privilege_sql, 0, NULL, spec->timeout_ms);
	Endpoints  *socket = pg_malloc0(sizeof(Endpoints));
	const Endpoint *owner = &socket->list[0];

	if (result != NULL && is_true(result_field(result, 0, "may")))
		return member->endpoint->conn;
	if (member->endpoint == &survey->endpoints.list[0] && spec->source == FROM_DIRECTORY &&
		spec->fallback != NULL)
	{
		endpoints_add(socket, connspec_choose_local_host(spec, NULL), member->endpoint->port);
		endpoints_connect_and_query_all(socket, spec->fallback, privilege_sql);
	}
	if (socket->count > 0 && owner->error == NULL &&
		is_true(result_field(owner->results[0], 0, "may")))
		return owner->conn;
	pg_log_error("permission denied for role \"%s\"", PQuser(member->endpoint->conn));

	/* The hint below would repeat the command that has just failed. */
	if (socket->count > 0 && owner->error != NULL)
	{
		pg_log_error_detail("The login through the Unix socket has failed: %s", owner->error);
		return NULL;
	}
	pg_log_error_hint("Run this on the host of \"%s\", as the operating system user that owns the server: %s %s", member->name, progname,
					  survey_format_command_with_datadir(survey, member, command));
	return NULL;
}

/*
 * Check the result of a call to a function of the extension.  Returns the result if the call
 * succeeded, otherwise NULL.  An SQL error is reported, with a hint if the function does not exist
 * or permission was denied.  *lost is set to true if the connection was lost.
 * "lost" may be NULL.
 */
PGresult *
admin_result_or_report_error(PGconn *conn, PGresult *result, bool *lost)
{
	if (lost != NULL)
		*lost = PQstatus(conn) == CONNECTION_BAD;
	if (result == NULL || PQstatus(conn) == CONNECTION_BAD)
		return NULL;
	if (PQresultStatus(result) == PGRES_TUPLES_OK)
		return result;
	if (has_sqlstate(result, "42883"))
	{
		pg_log_error("the extension in this database is too old for this operation");
		pg_log_error_hint("Install the latest release on every member, restart the members, then "
						  "run ALTER EXTENSION pg_quorum UPDATE.");
	}
	else if (has_sqlstate(result, "42501"))
	{
		pg_log_error("permission denied for role \"%s\"", PQuser(conn));
		pg_log_error_hint("Connect as a superuser with -U.");
	}
	else
		report_sql_error(result);
	PQclear(result);
	return NULL;
}

/*
 * Print a warning if no failover is possible with so many voters.
 */
void
admin_warn_about_remaining_voters(int voters, int reachable, int reachable_with_data)
{
	const char *warning =
		pgq_warning_about_remaining_voters(voters, reachable, reachable_with_data);

	if (warning == NULL)
		return;
	pg_log_warning("%s", warning);
	pg_log_warning_detail("The cluster needs a majority of its voters to elect a leader.");
}

/*
 * Print a warning if no failover is possible once this member has lost its vote.  "leaving" may be
 * NULL.
 */
void
admin_warn_about_lost_vote(const Survey *survey, const Member *leaving)
{
	int			reachable = 0;
	int			with_data = 0;

	if (leaving == NULL || strcmp(leaving->kind, "learner") == 0)
		return;
	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];

		if (member == leaving || !member->reachable || member->cut_off)
			continue;
		reachable += strcmp(member->kind, "learner") != 0;
		with_data += strcmp(member->kind, "voter") == 0;
	}
	admin_warn_about_remaining_voters(survey->voters - 1, reachable, with_data);
}
