/*
 * cmd_operator.c
 *	  pg_quorum pause, resume, set, force: what only an operator decides.
 */
#include "bin/cluster/admin_function_call.h"
#include "bin/cluster/best_copy.h"

#define ANSWER_MS 20000
#define PAUSE_MAX_S 86400

static const char pause_help[] =
"pg_quorum pause: suspend automatic failover, for example during maintenance.\n\n"
"Usage:\n  pg_quorum pause [--for=TIME] [connection options]\n\n"
"      --for=TIME         duration of the pause, such as 30min (default: 1h, at most 1d)\n\n"
"If the leader fails during a pause, no other member takes over until the leader returns.\n"
"A switchover still works. Run the command again to extend or shorten the pause.\n\n"
"Exit codes: 0 success, 1 refused, 2 no leader, 3 no member reachable, 4 invalid options.\n\n"
COMMON_HELP;
static const char resume_help[] =
"pg_quorum resume: resume automatic failover after a pause.\n\n"
"Usage:\n  pg_quorum resume [connection options]\n\n"
"This also works while there is no leader: the reachable members may then elect one.\n\n"
"Exit codes: 0 success, 1 refused, 3 no member reachable, 4 invalid options.\n\n"
COMMON_HELP;
static const char set_help[] =
"pg_quorum set: change the kind, address, zone or site of a member, or prefer it as leader.\n\n"
"Usage:\n  pg_quorum set NAME [OPTION]... [connection options]\n\n"
"      --kind=KIND        voter, or learner (a read replica that does not vote)\n"
"      --address=HOST:PORT  new address of its quorum port; must match its quorum.address\n"
"      --zone=ZONE        group of servers that can fail together, such as a room;\n"
"                         an empty value removes the zone\n"
"      --site=SITE        data centre; setting it for a voter sets it for all voters\n"
"      --preferred        make it the leader whenever it has been healthy for a while\n"
"      --no-preferred     remove that preference\n"
"      --wait=SECONDS     time limit (default: 60)\n\n"
"The kind and the address of the leader cannot be changed: switch over first.\n\n"
"Exit codes: 0 success, 1 refused or failed, 2 no leader, 3 no member reachable,\n"
"4 invalid options.\n\n"
COMMON_HELP;
static const char force_help[] =
"pg_quorum force: make a member the leader without a majority. Data may be lost.\n\n"
"Usage:\n  pg_quorum force NAME [connection options]\n\n"
"Use this only if most voters or their WAL are lost. The command shows what may be lost, and\n"
"asks you to confirm by typing the member's name. Members that return follow the new leader,\n"
"and vote again when they have caught up.\n\n"
"Exit codes: 0 success, 1 refused or failed, 3 no member reachable, 4 invalid options.\n\n"
COMMON_HELP;

/* ---- pause and resume ----------------------------------------------------------------------- */

/* Option handler for --for.  A time above one day is passed on, and the leader refuses it. */
static bool
option_set_pause(const Option *option, char *value)
{
	*(int *) option->target = parse_milliseconds(value, 1000) > PAUSE_MAX_S * 1000.0 ?
		PAUSE_MAX_S + 1 : seconds_option("--for", value, PAUSE_MAX_S);
	return true;
}

int
cmd_pause(int argc, char **argv)
{
	AdminOptions admin = {0};
	Survey	   *survey;
	PGresult   *result;
	const char *values[1];
	const Option options[] = {COMMON_OPTIONS(&admin.common),
	CUSTOM_OPTION("for", 0, option_set_pause, &admin.seconds), END_OF_OPTIONS};

	read_options(argc, argv, options, pause_help, 0);
	values[0] = psprintf("%d s", admin.seconds > 0 ? admin.seconds : 3600);
	result = admin_call_function(survey_connect_leader_or_exit(&survey, &admin.common, 0),
								 "SELECT pg_catalog.date_trunc('second', quorum.pause($1::interval)) AS until", 1,
								 values, ANSWER_MS, NULL);
	if (result == NULL)
		return EXIT_DEGRADED;
	printf("automatic failover is paused until %s; \"%s\" ends the pause earlier\n",
		   result_field(result, 0, "until"), command_line_for_hint("resume"));
	return EXIT_FINE;
}

/* So a member refuses that knows of a leader, or that is elected and does not serve yet. */
static bool
tells_of_leader(const PGresult *result)
{
	const char *message = PQresultErrorField(result, PG_DIAG_MESSAGE_PRIMARY);

	return message != NULL &&
		(has_sqlstate(result, "25006") ||
		 strcmp(message, "this node does not lead its cluster") == 0);
}

static int
resume_on_leader(const CommonOptions *common, int wait_seconds)
{
	Survey	   *survey;

	if (admin_call_function(survey_connect_leader_or_exit(&survey, common, wait_seconds), "SELECT quorum.resume()", 0,
							NULL, ANSWER_MS, NULL) == NULL)
		return EXIT_DEGRADED;
	printf("automatic failover is on again\n");
	return EXIT_FINE;
}

/* Nobody led at the survey: a voter that answers may take over, unless one is elected by now. */
static int
resume_without_leader(const CommonOptions *common, const Survey *survey)
{
	int			told = 0;

	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];
		PGresult   *result;

		if (member->endpoint == NULL)
			continue;
		result = query(member->endpoint->conn, "SELECT quorum.resume()", 0, NULL, ANSWER_MS, NULL, NULL);
		if (tells_of_leader(result))
			return resume_on_leader(common, ANSWER_MS / 1000);
		if (admin_result_or_report_error(member->endpoint->conn, result, NULL) == NULL)
			continue;
		if (strcmp(member->kind, "voter") != 0)
			continue;
		printf("%s is no longer paused, and can be elected leader\n", member->name);
		told++;
	}
	if (told == 0)
	{
		pg_log_error("could not resume automatic failover on any member");
		pg_log_error_detail("The cluster has no leader, so the command tried each voter. Each was unreachable "
							"or rejected the request.");
		pg_log_error_hint("Run \"%s\" to see which voters are reachable, then try again.",
						  command_line_for_hint("status"));
	}
	return told > 0 ? EXIT_FINE : EXIT_DEGRADED;
}

int
cmd_resume(int argc, char **argv)
{
	AdminOptions admin = {0};
	Survey	   *survey;
	const Option options[] = {COMMON_OPTIONS(&admin.common), END_OF_OPTIONS};

	read_options(argc, argv, options, resume_help, 0);
	survey = survey_collect(&admin.common);
	if (interrupted())
		return EXIT_INTERRUPTED;
	if (survey->reference != NULL && survey->leader == NULL)
		return resume_without_leader(&admin.common, survey);
	return resume_on_leader(&admin.common, 0);
}

/* ---- set ------------------------------------------------------------------------------------ */

static bool
set_one(const AdminOptions *admin, PGconn *leader, const char *sql, const char *value)
{
	int			seconds = admin->seconds > 0 ? admin->seconds : 60;
	const char *values[] = {admin->argument, value, psprintf("%d s", seconds)};

	if (admin_call_function(leader, sql, 3, values, (seconds + 5) * 1000, NULL) == NULL)
		return false;
	printf("%s: %s\n", admin->argument, value);
	return true;
}

static bool
set_place(const AdminOptions *admin, PGconn *leader)
{
	if (admin->zone != NULL &&
		!set_one(admin, leader, "SELECT quorum.set_member_zone($1, $2, $3::interval)", admin->zone))
		return false;
	if (admin->site != NULL &&
		!set_one(admin, leader, "SELECT quorum.set_member_site($1, $2, $3::interval)", admin->site))
		return false;
	return !(admin->preferred || admin->not_preferred) ||
		set_one(admin, leader, "SELECT quorum.set_member_preferred($1, $2 = 'preferred', $3::interval)",
				admin->preferred ? "preferred" : "not preferred");
}

int
cmd_set(int argc, char **argv)
{
	AdminOptions admin = {0};
	Survey	   *survey;
	PGconn	   *leader;
	bool		votes;
	const Option options[] = {
		COMMON_OPTIONS(&admin.common),
		TEXT("kind", 0, &admin.kind),
		TEXT("address", 0, &admin.address),
		TEXT("zone", 0, &admin.zone),
		TEXT("site", 0, &admin.site),
		FLAG("preferred", 0, &admin.preferred),
		FLAG("no-preferred", 0, &admin.not_preferred),
		SECONDS("wait", 0, &admin.seconds),
		END_OF_OPTIONS
	};

	read_options(argc, argv, options, set_help, 1);
	admin.argument = admin_require_member_argument(argc, argv);
	if (admin.preferred && admin.not_preferred)
		return refuse_usage("set", "--preferred and --no-preferred cannot be used together", NULL);
	if (admin.kind == NULL && admin.address == NULL && admin.zone == NULL &&
		admin.site == NULL && admin.preferred == admin.not_preferred)
		return refuse_usage("set", "no change was specified",
							"Use --kind, --address, --zone, --site, --preferred or --no-preferred.");
	leader = survey_connect_leader_or_exit(&survey, &admin.common, 0);
	if (admin.kind != NULL && strcmp(admin.kind, "learner") == 0)
		admin_warn_about_lost_vote(survey, survey_find_member(survey, admin.argument));
	if (admin.address != NULL &&
		!set_one(&admin, leader, "SELECT quorum.set_member_address($1, $2, $3::interval)",
				 admin.address))
		return EXIT_DEGRADED;
	/* A vote may need a zone first, and whoever votes cannot move to another site. */
	votes = admin.kind != NULL && strcmp(admin.kind, "voter") == 0;
	if (votes && !set_place(&admin, leader))
		return EXIT_DEGRADED;
	if (admin.kind != NULL &&
		!set_one(&admin, leader, "SELECT quorum.set_member_kind($1, $2, $3::interval)", admin.kind))
		return EXIT_DEGRADED;
	return votes || set_place(&admin, leader) ? EXIT_FINE : EXIT_DEGRADED;
}

/* ---- force ---------------------------------------------------------------------------------- */

static void
tell_what_may_be_lost(const Survey *survey, const Member *chosen)
{
	if (survey->voters_reachable < survey->quorum &&
		survey->health.problem_count > survey->health.member_problem_count)
		printf("%s.\n", survey->health.problems[survey->health.member_problem_count].text);
	printf("%s would become the leader, with WAL up to %s on timeline %s.\n", chosen->name,
		   chosen->lsn ? chosen->lsn : "?", chosen->timeline ? chosen->timeline : "?");
	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];

		if (member == chosen || strcmp(member->kind, "witness") == 0)
			continue;
		if (member->lsn == NULL || member->timeline == NULL)
			printf("  %s is %s; its WAL position is unknown\n", member->name,
				   member->reachable ? "reachable" : "unreachable");
		else
			printf(member->reachable ? "  %s is reachable, with WAL up to %s on timeline %s\n" :
				   "  %s is unreachable; its WAL was known to reach %s on timeline %s\n",
				   member->name, member->lsn, member->timeline);
	}
	printf("Commits that %s does not have will be lost, even acknowledged ones. If a server that "
		   "has them\nreturns, it saves them for inspection (quorum.rollbacks).\nMake sure that no "
		   "other server accepts writes, or there will be two leaders (split brain).\n", chosen->name);
}

static int
force(const AdminOptions *admin, const Survey *survey)
{
	const Member *chosen = survey_find_member(survey, admin->argument);
	PGconn	   *session;
	char	   *answer;

	if (chosen == NULL || chosen->endpoint == NULL)
		return refuse_exit(chosen == NULL ? "there is no member \"%s\"" : "member \"%s\" does not respond",
						   psprintf("\"%s\" shows which members are reachable.",
									command_line_for_hint("status")), admin->argument);
	if (survey->leader != NULL)
		return refuse_exit("\"%s\" is already the leader, so there is nothing to force",
						   psprintf("To change the leader, use \"%s\".", command_line_for_hint("switchover")), survey->leader->name);
	if (survey->voters_reachable >= survey->quorum && !survey->lost_wal)
		pg_log_warning("%d of %d voters are reachable, which is enough to elect a leader; before you confirm, run "
					   "\"%s\" to see why none is elected",
					   survey->voters_reachable, survey->voters, command_line_for_hint("check"));
	session = admin_get_conn_with_execute_privilege(survey, chosen, "quorum.force(text, interval)",
													psprintf("force %s", chosen->name));
	if (session == NULL)
		return EXIT_DEGRADED;
	best_copy_warn_unless_chosen(survey, chosen);
	tell_what_may_be_lost(survey, chosen);
	answer = ask_text("To continue, type the name of the member: ", true);
	if (answer == NULL || strcmp(answer, chosen->name) != 0)
		return refuse_exit("not confirmed, nothing was changed", NULL);
	if (!best_copy_make_leader(session, chosen, "force", admin->argument))
		return EXIT_DEGRADED;
	printf("; the other members do not vote until they have caught up\n");
	if (strcmp(chosen->kind, "learner") == 0)
		printf("%s stays a voter; to change that, switch over and run \"%s\"\n", chosen->name,
			   command_line_for_hint(psprintf("set %s --kind=learner", chosen->name)));
	return EXIT_FINE;
}

int
cmd_force(int argc, char **argv)
{
	AdminOptions admin = {0};
	Survey	   *survey;
	const Option options[] = {COMMON_OPTIONS(&admin.common), END_OF_OPTIONS};

	read_options(argc, argv, options, force_help, 1);
	admin.argument = admin_require_member_argument(argc, argv);
	survey = survey_collect_or_exit(&admin.common);
	return force(&admin, survey);
}
