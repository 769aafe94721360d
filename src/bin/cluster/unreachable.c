/*
 * unreachable.c
 *	  What a command says, and how it ends, when it finds no member, no leader, or one that hangs.
 */
#include "survey.h"

#include <time.h>

/* Of a server that has answered. */
static const char *
said(const Endpoint *e, const char *column)
{
	return result_field(e->results[0], 0, column);
}

/* A server that answers, but takes no part: "none", "misconfigured", "not preloaded", … */
static const char *
hint_of_stranger(const Survey *survey, const Endpoint *e)
{
	const char *membership = said(e, "membership");

	if (strcmp(membership, "not preloaded") == 0)
		return "Add pg_quorum to shared_preload_libraries of that server, and restart it.";
	if (strcmp(membership, "none") == 0)
		return psprintf("Make a cluster with \"%s init\", or let it join one with \"%s join\".", progname,
						progname);
	if (strcmp(membership, "foreign copy") == 0)
		return e == &survey->endpoints.list[0] && survey->spec->source == FROM_DIRECTORY ?
			psprintf("Run \"%s\".", typed_command("rejoin")) :
			psprintf("Run \"%s rejoin\" on the host of that server, as its owner.", progname);
	return "Fix that, and restart the server; quorum.check() there shows more.";
}

static const char *
hint_of_nobody(const Survey *survey)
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
			return hint_of_stranger(survey, e);
		if (chosen == NULL || (e->denied && !chosen->denied))
			chosen = e;
	}
	return chosen != NULL ? endpoint_hint(survey->spec, chosen) : "Name the hosts with -h or -d.";
}

void
survey_report_nobody(const Survey *survey)
{
	pg_log_error("no member of a cluster could be asked");
	for (int i = 0; i < survey->endpoints.count; i++)
	{
		const Endpoint *e = &survey->endpoints.list[i];

		if (e->error != NULL)
			pg_log_error_detail("%s: %s", endpoint_name(e), e->error);
		else
			pg_log_error_detail("%s: %s%s%s", endpoint_name(e), said(e, "membership"),
								said(e, "reason") ? ", " : "",
								said(e, "reason") ? said(e, "reason") : "");
	}
	pg_log_error_hint("%s", hint_of_nobody(survey));
}

bool
refuse_unknown(const char *name)
{
	return refuse("there is no member \"%s\"",
				  psprintf("\"%s\" shows their names.", typed_command("status")), name);
}

static void
end_without_answer(const Survey *survey)
{
	if (interrupted())
		exit(EXIT_INTERRUPTED);
	if (survey->reference != NULL)
		return;
	survey_report_nobody(survey);
	exit(EXIT_UNREACHABLE);
}

Survey *
survey_or_exit(const CommonOptions *common)
{
	Survey	   *survey = survey_take(common);

	end_without_answer(survey);
	return survey;
}

void
survey_report_leaderless(const Survey *survey)
{
	pg_log_error("there is no leader");
	for (int i = 0; i < survey->problem_count; i++)
		pg_log_error_detail("%s.", survey->problems[i]);
	pg_log_error_hint("See \"%s\".", typed_command("status"));
}

PGconn *
survey_leader_conn(const Survey *survey)
{
	const Member *leader = survey->leader;

	if (leader == NULL)
	{
		survey_report_leaderless(survey);
		exit(EXIT_NO_LEADER);
	}
	if (leader->own != NULL)
		return leader->own->conn;
	pg_log_error("the leader \"%s\" does not answer here: %s", leader->name,
				 leader->error ? leader->error : "its port is not known");
	if (survey->spec->source == FROM_OPTIONS || leader->asked == NULL)
		pg_log_error_hint("Connect as a role that can reach every member, for example with --token or -D.");
	else
		pg_log_error_hint("%s", endpoint_hint(survey->spec, leader->asked));
	exit(EXIT_UNREACHABLE);
}

PGconn *
survey_leader(Survey **survey, const CommonOptions *common, int wait_seconds)
{
	time_t		give_up_at = time(NULL) + wait_seconds;

	for (;;)
	{
		*survey = survey_take(common);
		if (interrupted())
			exit(EXIT_INTERRUPTED);
		if ((*survey)->leader != NULL && (*survey)->leader->own != NULL)
			return (*survey)->leader->own->conn;
		if (time(NULL) >= give_up_at)
			break;
		survey_free(*survey);
		pg_usleep(200 * 1000);
	}
	end_without_answer(*survey);
	return survey_leader_conn(*survey);
}
