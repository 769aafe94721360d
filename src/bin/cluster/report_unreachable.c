/*
 * report_unreachable.c
 *	  Report an unreachable cluster or a missing leader, and exit.
 *
 * This file has the error messages and hints for these cases, and the wrappers around
 * member_survey.c for subcommands that cannot continue without a member or a leader.
 */
#include "member_survey.h"

#define LOCAL_RESTART_MS	10000	/* time for a former leader to accept connections again */

/*
 * Return a hint for a server that responds but is not a member.  Its membership is, for example,
 * "none", "misconfigured" or "not preloaded".
 */
static const char *
hint_for_non_member(const Survey *survey, const Endpoint *e)
{
	const char *membership = endpoint_status_field(e, "membership");

	if (strcmp(membership, "not preloaded") == 0)
		return "Add pg_quorum to shared_preload_libraries of that server, and restart it.";
	if (strcmp(membership, "none") == 0)
		return psprintf("Create a cluster with \"%s init\", or join one with \"%s join\".", progname,
						progname);
	if (strcmp(membership, "foreign copy") == 0)
		return e == &survey->endpoints.list[0] && survey->spec->source == FROM_DIRECTORY ?
			psprintf("Run \"%s\".", command_line_for_hint("rejoin")) :
			psprintf("Run \"%s rejoin\" on the host of that server, as its owner.", progname);
	return "Fix the problem and restart the server. quorum.check() on that server shows details.";
}

/* Return the most useful hint for a survey in which no member responded. */
static const char *
hint_for_unreachable_cluster(const Survey *survey)
{
	const Endpoint *chosen = NULL;

	/* Prefer a server that is running but rejects us over one that may be down. */
	for (int i = 0; i < survey->endpoints.count; i++)
	{
		const Endpoint *e = &survey->endpoints.list[i];

		if (e->step == STEP_QUERY && endpoint_lacks_extension(e))
			return endpoint_error_hint(survey->spec, e);
		if (e->error == NULL)
			return hint_for_non_member(survey, e);
		if (chosen == NULL || (e->denied && !chosen->denied))
			chosen = e;
	}
	return chosen != NULL ? endpoint_error_hint(survey->spec, chosen) : "Specify the hosts with -h or -d.";
}

/*
 * Print an error saying that no member could be queried, with the cause for each server and a hint.
 */
void
survey_report_unreachable(const Survey *survey)
{
	pg_log_error("no member of a cluster could be reached");
	for (int i = 0; i < survey->endpoints.count; i++)
	{
		const Endpoint *e = &survey->endpoints.list[i];

		if (e->error != NULL)
			pg_log_error_detail("%s: %s", endpoint_name(e), e->error);
		else
			pg_log_error_detail("%s: %s%s%s", endpoint_name(e), endpoint_status_field(e, "membership"),
								endpoint_status_field(e, "reason") ? ", " : "",
								endpoint_status_field(e, "reason") ? endpoint_status_field(e, "reason") : "");
	}
	pg_log_error_hint("%s", hint_for_unreachable_cluster(survey));
}

/*
 * Print an error saying that there is no member with this name.  Always returns false.
 */
bool
report_unknown_member(const char *name)
{
	return refuse("there is no member \"%s\"",
				  psprintf("\"%s\" lists the members.", command_line_for_hint("status")), name);
}

/*
 * Exit if the user has interrupted, or with an error message if no member responded to the survey.
 */
void
survey_exit_if_unreachable(const Survey *survey)
{
	if (interrupted())
		exit(EXIT_INTERRUPTED);
	if (survey->reference != NULL)
		return;
	survey_report_unreachable(survey);
	exit(EXIT_UNREACHABLE);
}

/* Return true if the server is stopping or starting, or has closed its port. */
static bool
may_be_restarting(const Endpoint *local)
{
	return local->error != NULL && !local->hangs && PQstatus(local->conn) != CONNECTION_OK &&
		(local->step != STEP_CONNECT || !local->denied || strncmp(local->sqlstate, "57P", 3) == 0);
}

/*
 * Survey the cluster.  If the server named with -D is restarting, as the former leader does after a
 * switchover, wait for it.  A subcommand that configures all members also waits for the others.
 * Exits if the user interrupts, or with an error and EXIT_UNREACHABLE if no member responds.
 */
Survey *
survey_collect_or_exit(const CommonOptions *common)
{
	Survey	   *survey = survey_collect(common);

	for (Retry retry = retry_for(LOCAL_RESTART_MS, 200);
		 survey->reference == NULL && survey->spec->source == FROM_DIRECTORY &&
		 !survey->spec->local_is_down && may_be_restarting(&survey->endpoints.list[0]) &&
		 retry_next(&retry);)
	{
		survey_free(survey);
		survey = survey_collect(common);
	}
	survey_exit_if_unreachable(survey);
	return common->configures_members ? survey_settle(survey) : survey;
}

/*
 * Log in to the member in "directory" as "pg_quorum status" will, and warn if it rejects that.  A
 * member that does not accept connections yet is no reason for a warning.
 */
void
warn_if_own_login_is_rejected(const char *directory, const char *dbname)
{
	Endpoints  *endpoints = pg_malloc0(sizeof(Endpoints));
	const Endpoint *local = &endpoints->list[0];
	CommonOptions common = {.directory = directory, .no_prompt = true};
	ConnSpec   *spec = connspec_create_from_options(&common, endpoints);

	connspec_set_database(spec, dbname);
	endpoints_connect_and_query_all(endpoints, spec, "SELECT 1");
	if (local->error != NULL && local->denied && !local->hangs && !may_be_restarting(local))
	{
		pg_log_warning("this member rejects the login of \"%s status\": %s", progname, local->error);
		pg_log_warning_hint("%s", endpoint_error_hint(spec, local));
	}
	endpoints_disconnect_and_clear(endpoints);
	free(endpoints);
}

/*
 * Print the survey's problems as details of the preceding error.
 */
void
survey_log_problems(const Survey *survey)
{
	for (int i = 0; i < survey->health.problem_count; i++)
		pg_log_error_detail("%s.", survey->health.problems[i].text);
}

/*
 * Print an error saying that there is no leader, with the survey's problems as details.
 */
void
survey_report_leaderless(const Survey *survey)
{
	pg_log_error(survey->isolated ? "no leader is reachable from this host" : "there is no leader");
	survey_log_problems(survey);
	pg_log_error_hint("See \"%s\".", command_line_for_hint("status"));
}

/*
 * Return the survey's connection to the leader.  Exits with an error message if there is no leader
 * or we could not connect to it.  At least one member must have responded to the survey.
 */
PGconn *
survey_leader_conn_or_exit(const Survey *survey)
{
	const Member *leader = survey->leader;

	if (leader == NULL)
	{
		survey_report_leaderless(survey);
		exit(EXIT_NO_LEADER);
	}
	if (leader->endpoint != NULL)
		return leader->endpoint->conn;
	pg_log_error("could not connect to the leader \"%s\" from this host: %s", leader->name,
				 leader->error ? leader->error : "its port is not known");
	if (survey->spec->source == FROM_OPTIONS || leader->failed_endpoint == NULL)
		pg_log_error_hint("Use a role that can log in on every member. With --token or -D DATADIR, the command "
						  "logs in as the cluster's replication role.");
	else
		pg_log_error_hint("%s", endpoint_error_hint(survey->spec, leader->failed_endpoint));
	exit(EXIT_UNREACHABLE);
}

/*
 * Survey the cluster until the leader responds, for up to wait_seconds, and return the connection
 * to it.  *survey is set to the survey that owns the connection.  Exits with an error message if no
 * leader responds.
 */
PGconn *
survey_connect_leader_or_exit(Survey **survey, const CommonOptions *common, int wait_seconds)
{
	int64		deadline = monotonic_ms() + wait_seconds * INT64CONST(1000);

	for (;;)
	{
		*survey = survey_collect(common);
		if (interrupted())
			exit(EXIT_INTERRUPTED);
		if ((*survey)->leader != NULL && (*survey)->leader->endpoint != NULL)
			return (*survey)->leader->endpoint->conn;
		if (monotonic_ms() >= deadline)
			break;
		survey_free(*survey);
		pg_usleep(200 * 1000);
	}
	survey_exit_if_unreachable(*survey);
	return survey_leader_conn_or_exit(*survey);
}
