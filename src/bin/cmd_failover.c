/*
 * cmd_failover.c
 *	  pg_quorum failover: elect a leader in a cluster whose failover is manual.
 *
 * The command calls quorum.failover() on all voters at once.  They then run for election in their
 * usual order, so the result is that of an automatic failover.
 */
#include "bin/cluster/admin_function_call.h"

#define DEFAULT_WAIT_SECONDS	30

/* How much longer than the function's own timeout we wait for its result. */
#define ANSWER_MARGIN_MS		5000

#define FAILOVER_SQL	"SELECT quorum.failover($1::pg_catalog.interval) AS leader"

static const char failover_help[] =
"pg_quorum failover: elect a new leader when quorum.automatic_failover is off.\n\n"
"Usage:\n  pg_quorum failover [NAME] [--wait=SECONDS] [connection options]\n\n"
"      --to=NAME          the same as NAME\n"
"      --wait=SECONDS     time limit (default: 30)\n\n"
"The election needs a majority, and loses no acknowledged commit. With NAME, only that member\n"
"runs for election; it loses if a voter has more WAL.\n\n"
"Exit codes: 0 success, 1 refused or failed, 2 no leader, 3 no member reachable,\n"
"4 invalid options.\n\n"
COMMON_HELP;

/* Return true if the member answers, is a voter with data, and is the one named, if any is. */
static bool
is_candidate(const Member *member, const char *name)
{
	return member->endpoint != NULL && strcmp(member->kind, "voter") == 0 &&
		(name == NULL || strcmp(member->name, name) == 0);
}

/*
 * Call quorum.failover() on each candidate, and wait for the result of the last one.  Returns the
 * exit code.
 */
static int
request_election(const Survey *survey, const char *name, int seconds)
{
	const char *values[] = {psprintf("%d s", seconds)};
	PGconn	   *last = NULL;

	for (int i = 0; i < survey->count; i++)
	{
		if (!is_candidate(&survey->members[i], name))
			continue;
		if (last != NULL)
			(void) PQsendQueryParams(last, FAILOVER_SQL, 1, NULL, values, NULL, NULL, 0);
		last = survey->members[i].endpoint->conn;
	}
	if (last == NULL)
		return refuse_exit(name != NULL ? "\"%s\" is not a reachable voter" : "no voting member is reachable%s",
						   psprintf("\"%s\" shows the members.", command_line_for_hint("status")),
						   name != NULL ? name : "");
	if (admin_call_function(last, FAILOVER_SQL, 1, values, seconds * 1000 + ANSWER_MARGIN_MS,
							NULL) != NULL)
		return EXIT_FINE;
	return EXIT_DEGRADED;
}

/*
 * Option handler for --to.  It also abbreviates --token, whose values are never valid member names
 * except for "-".
 */
static bool
option_set_candidate(const Option *option, char *value)
{
	AdminOptions *admin = option->target;

	if (strpbrk(value, "@.") != NULL || strcmp(value, "-") == 0)
		admin->common.token = value;
	else
		admin->to = value;
	return true;
}

/*
 * Entry point of "pg_quorum failover".  Returns the exit code.
 */
int
cmd_failover(int argc, char **argv)
{
	AdminOptions admin = {.seconds = DEFAULT_WAIT_SECONDS};
	const Option options[] = {COMMON_OPTIONS(&admin.common), SECONDS("wait", 0, &admin.seconds),
	CUSTOM_OPTION("to", 0, option_set_candidate, &admin), END_OF_OPTIONS};
	Survey	   *survey;
	int			status;

	read_options(argc, argv, options, failover_help, 1);
	if (optind < argc && admin.to != NULL)
		return refuse_usage("failover", "a member is named both as an argument and with --to", NULL);
	admin.argument = optind < argc ? argv[optind] : admin.to;
	survey = survey_collect_or_exit(&admin.common);
	if (survey->leader != NULL)
		return refuse_exit("\"%s\" is the leader, so no election is needed",
						   psprintf("To change the leader, use \"%s\".",
									command_line_for_hint("switchover")), survey->leader->name);
	status = request_election(survey, admin.argument, admin.seconds);
	if (status != EXIT_FINE)
		return status;
	(void) survey_connect_leader_or_exit(&survey, &admin.common, admin.seconds);
	printf("%s is the leader\n", survey->leader->name);
	return admin.argument == NULL || strcmp(admin.argument, survey->leader->name) == 0 ?
		EXIT_FINE : EXIT_DEGRADED;
}
