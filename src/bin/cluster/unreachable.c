/*
 * unreachable.c
 *	  What a command says, and how it ends, when it finds no member, no leader, or one that hangs.
 */
#include "survey.h"

#include <time.h>

/* Of a server that has answered. */
static const char *
get_status_field(const Endpoint *e, const char *column)
{
	return result_field(e->results[0], 0, column);
}

/* A server that answers, but takes no part: "none", "misconfigured", "not preloaded", … */
static const char *
hint_for_non_member(const Survey *survey, const Endpoint *e)
{
	const char *membership = get_status_field(e, "membership");

	if (strcmp(membership, "not preloaded") == 0)
		return "Add pg_quorum to shared_preload_libraries of that server, and restart it.";
	if (strcmp(membership, "none") == 0)
		return psprintf("Make a cluster with \"%s init\", or let it join one with \"%s join\".", progname,
						progname);
	if (strcmp(membership, "foreign copy") == 0)
		return e == &survey->endpoints.list[0] && survey->spec->source == FROM_DIRECTORY ?
			psprintf("Run \"%s\".", command_line_for_hint("rejoin")) :
			psprintf("Run \"%s rejoin\" on the host of that server, as its owner.", progname);
	return "Fix that, and restart the server; quorum.check() there shows more.";
}

static const char *
hint_for_unreachable_cluster(const Survey *survey)
{
	const Endpoint *chosen = NULL;

	/* Who runs, and does not let us in, is nearer than who may be gone. */
	for (int i = 0; i < survey->endpoints.count; i++)
	{
		const Endpoint *e = &survey->endpoints.list[i];

		if (e->result_count > 0 && (has_sqlstate(e->results[0], "42P01") ||
									has_sqlstate(e->results[0], "3F000")))
			return psprintf("The extension is not in database \"%s\": name the one where it is "
							"with -d, or run \"%s init\".", spec_get_option(survey->spec, "dbname"),
							progname);
		if (e->error == NULL)
			return hint_for_non_member(survey, e);
		if (chosen == NULL || (e->denied && !chosen->denied))
			chosen = e;
	}
	return chosen != NULL ? endpoint_error_hint(survey->spec, chosen) : "Name the hosts with -h or -d.";
}

void
survey_report_unreachable(const Survey *survey)
{
	pg_log_error("no member of a cluster could be asked");
	for (int i = 0; i < survey->endpoints.count; i++)
	{
		const Endpoint *e = &survey->endpoints.list[i];

		if (e->error != NULL)
			pg_log_error_detail("%s: %s", endpoint_name(e), e->error);
		else
			pg_log_error_detail("%s: %s%s%s", endpoint_name(e), get_status_field(e, "membership"),
								get_status_field(e, "reason") ? ", " : "",
								get_status_field(e, "reason") ? get_status_field(e, "reason") : "");
	}
	pg_log_error_hint("%s", hint_for_unreachable_cluster(survey));
}

bool
report_unknown_member(const char *name)
{
	return refuse("there is no member \"%s\"",
				  psprintf("\"%s\" shows their names.", command_line_for_hint("status")), name);
}

static void
exit_if_unreachable(const Survey *survey)
{
	if (interrupted())
		exit(EXIT_INTERRUPTED);
	if (survey->reference != NULL)
		return;
	survey_report_unreachable(survey);
	exit(EXIT_UNREACHABLE);
}

Survey *
survey_collect_or_exit(const CommonOptions *common)
{
	Survey	   *survey = survey_collect(common);

	exit_if_unreachable(survey);
	return survey;
}

void
survey_report_leaderless(const Survey *survey)
{
	pg_log_error("there is no leader");
	for (int i = 0; i < survey->problem_count; i++)
		pg_log_error_detail("%s.", survey->problems[i]);
	pg_log_error_hint("See \"%s\".", command_line_for_hint("status"));
}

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
	pg_log_error("the leader \"%s\" does not answer here: %s", leader->name,
				 leader->error ? leader->error : "its port is not known");
	if (survey->spec->source == FROM_OPTIONS || leader->failed_endpoint == NULL)
		pg_log_error_hint("Connect as a role that can reach every member, for example with --token or -D.");
	else
		pg_log_error_hint("%s", endpoint_error_hint(survey->spec, leader->failed_endpoint));
	exit(EXIT_UNREACHABLE);
}

PGconn *
survey_connect_leader_or_exit(Survey **survey, const CommonOptions *common, int wait_seconds)
{
	time_t		deadline = time(NULL) + wait_seconds;

	for (;;)
	{
		*survey = survey_collect(common);
		if (interrupted())
			exit(EXIT_INTERRUPTED);
		if ((*survey)->leader != NULL && (*survey)->leader->endpoint != NULL)
			return (*survey)->leader->endpoint->conn;
		if (time(NULL) >= deadline)
			break;
		survey_free(*survey);
		pg_usleep(200 * 1000);
	}
	exit_if_unreachable(*survey);
	return survey_leader_conn_or_exit(*survey);
}
