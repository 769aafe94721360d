/*
 * cmd_hba.c
 *	  pg_quorum hba: list, add and remove cluster-wide pg_hba.conf rules.
 *
 * Every reachable member validates a new rule before it is added on the leader.  The servers then
 * update their own pg_hba.conf; a member that is down does so when it rejoins (see
 * src/features/settings).
 */
#include "settings_hba_restart.h"

#define APPLY_TIMEOUT_MS	5000	/* how long to wait for the members to apply a change */

static const MemberValuesQuery rules_query = {
	.table_sql = "SELECT place AS name, NULL AS member, rule AS value, state FROM quorum.hba ORDER BY place",
	.delayed_sql = "SELECT name, member, value, quorum.get_hba_state(value) AS state FROM common"
};

static const char help[] =
"pg_quorum hba: access rules that all members have in common.\n\n"
"Usage:\n  pg_quorum hba [list] [connection options]\n"
"  pg_quorum hba add RULE [connection options]\n"
"  pg_quorum hba remove RULE [connection options]\n\n"
"RULE is a line of pg_hba.conf, such as \"host shop app 10.0.0.0/24 scram-sha-256\".\n\n"
COMMON_HELP
"\nThe rules are the last lines of pg_hba.conf: lines that a member has itself count first.\n"
"To change them, be a superuser of the server in -D, or name one of the leader with -U.\n"
"\nExit codes: 0 done, 1 refused, or a member does not have a rule, 2 no leader,\n"
"3 no answer, 4 invalid options.\n";

/*
 * Print each rule and the members that lack it.  Returns the exit code, which is EXIT_DEGRADED if a
 * responding member lacks a rule or lags behind, or if no member responded.
 */
static int
print_rules(const Survey *survey, const MemberValues *states)
{
	const PGresult *rows = member_settings_reference_rows(survey, states);
	bool		everywhere = true;

	if (rows == NULL)
		return EXIT_DEGRADED;
	if (PQntuples(rows) == 0)
		puts("members have no access rules in common");
	for (int i = 0; i < PQntuples(rows); i++)
	{
		const char *differs = member_settings_list_members_in_state(survey, states, rows, i, "differs");
		const char *behind = member_settings_list_members_in_state(survey, states, rows, i, "behind");

		printf(" %s", result_field(rows, i, "value"));
		if (differs != NULL)
			printf("   is missing on %s", differs);
		if (behind != NULL)
			printf("   not yet on %s", behind);
		puts("");
		everywhere &= differs == NULL;
	}
	everywhere &= member_settings_warn_silent_or_lagging(survey, states);
	return everywhere ? EXIT_FINE : EXIT_DEGRADED;
}

static void
print_members_with_rule(const Survey *survey, const MemberValues *states, const char *rule)
{
	const PGresult *rows = member_settings_reference_rows(survey, states);

	for (int i = 0; rows != NULL && i < PQntuples(rows); i++)
	{
		const char *members = strcmp(result_field(rows, i, "value"), rule) == 0 ?
			member_settings_list_members_in_state(survey, states, rows, i, "applied") : NULL;

		if (members != NULL)
			printf("added on %s\n", members);
	}
}

/*
 * Perform the action "add" or "remove", or none if rule is NULL, and then list the rules.  Returns
 * the exit code.
 */
static int
run_hba_action(const CommonOptions *common, const char *action, const char *rule)
{
	Survey	   *survey = survey_collect_or_exit(common);
	bool		adds = strcmp(action, "add") == 0;
	const char *values[] = {rule};
	PGresult   *result;
	PGconn	   *leader;
	MemberValues states;
	int			code;

	if (rule != NULL)
	{
		if (adds && !validate_on_members(survey, NULL, "SELECT quorum.hba_try($1)", 1, values))
			return EXIT_DEGRADED;
		leader = leader_connect_for_admin_functions(common, &code);
		if (leader == NULL)
			return code;
		result = leader_execute_change(leader, adds ? "SELECT quorum.hba_add($1)" : "SELECT quorum.hba_remove($1)",
									   1, values, survey->spec->timeout_ms * 3);
		if (result == NULL)
			return EXIT_DEGRADED;
		PQclear(result);
		PQfinish(leader);
	}
	member_settings_poll_until_converged(survey, &rules_query, rule != NULL ? APPLY_TIMEOUT_MS : 0,
										 &states);
	code = print_rules(survey, &states);
	if (adds && rule != NULL)
		print_members_with_rule(survey, &states, rule);
	return code;
}

/*
 * Run "pg_quorum hba [list | add RULE | remove RULE]".  Returns the exit code.
 */
int
cmd_hba(int argc, char **argv)
{
	CommonOptions common = {0};
	const char *action = "list";
	const Option options[] = {COMMON_OPTIONS(&common), END_OF_OPTIONS};

	read_options(argc, argv, options, help, ANY_ARGUMENTS);
	if (optind < argc)
		action = argv[optind++];
	if (strcmp(action, "list") == 0 && optind == argc)
		return run_hba_action(&common, action, NULL);
	if ((strcmp(action, "add") == 0 || strcmp(action, "remove") == 0) && optind == argc - 1)
		return run_hba_action(&common, action, argv[optind]);
	pg_log_error("\"%s\" takes %s", action, strcmp(action, "list") == 0 ? "no rule" :
				 strcmp(action, "add") == 0 || strcmp(action, "remove") == 0 ?
				 "one rule, in quotes" : "no part: use add, remove or list");
	return usage_error("hba");
}
