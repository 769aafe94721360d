/*
 * cmd_members.c
 *	  pg_quorum remove, replace: members that go.
 */
#include "bin/cluster/admin_function_call.h"

static const char remove_help[] =
"pg_quorum remove: remove a member from the cluster.\n\n"
"Usage:\n  pg_quorum remove NAME [OPTION]... [connection options]\n\n"
"  -y, --yes              do not ask for confirmation\n"
"      --wait=SECONDS     time limit (default: 60)\n\n"
"The member may be down. If it is the leader, it switches over first. Its data directory is\n"
"not deleted.\n\n"
"Exit codes: 0 success, 1 refused or failed, 2 no leader, 3 no member reachable,\n"
"4 invalid options.\n\n"
COMMON_HELP;
static const char replace_help[] =
"pg_quorum replace: remove a lost member, and join this host in its place.\n\n"
"Usage:\n  pg_quorum replace NAME -D DIRECTORY --address=HOST[:PORT] [OPTION]... TOKEN\n"
"  pg_quorum replace NAME [OPTION]... [connection options]\n\n"
"Run the first form on the new host. It takes the options and the token of \"pg_quorum join\".\n"
"The new member inherits the old name unless --name is given. Without --address, the command\n"
"only removes the member, and prints how to join a replacement.\n\n"
"  -y, --yes              do not ask for confirmation\n"
"      --wait=SECONDS     time limit (default: 60, or 600 with --address)\n\n"
"If the old member still works, join the new member first and remove the old one afterwards,\n"
"so that redundancy is never reduced.\n\n"
COMMON_HELP;

/* What the loss of this member would leave; false when the user does not want that. */
static bool
confirm(const Survey *survey, const Member *member, bool yes)
{
	int			voters = survey->voters - (strcmp(member->kind, "learner") != 0);

	printf("removing %s (%s, %s) would leave %d of %d voters\n", member->name, member->kind,
		   member->state, voters, survey->voters);
	admin_warn_about_lost_vote(survey, member);
	return yes || ask_yes("Remove the member?");
}

static bool
remove_member(const AdminOptions *admin)
{
	Survey	   *survey;
	PGconn	   *leader = survey_connect_leader_or_exit(&survey, &admin->common, 0);
	const Member *member = survey_find_member(survey, admin->argument);
	int			seconds = admin->seconds > 0 ? admin->seconds : 60;
	const char *values[] = {admin->argument, psprintf("%d s", seconds)};
	PGresult   *result;
	bool		lost;

	if (member == NULL)
		return report_unknown_member(admin->argument);
	if (is_same_value(survey->removed, member->name))
		return refuse("the server on this host has been removed already, and \"%s\" is now another member",
					  "To remove that member, run the command on the host of a current member.", member->name);
	if (!confirm(survey, member, admin->yes))
		return false;
	if (member == survey->leader)
	{
		/* The leader cannot leave: somebody else has to lead first. */
		survey_free(survey);
		if (admin_switchover(admin, 0) == NULL)
			return false;
		leader = survey_connect_leader_or_exit(&survey, &admin->common, 10);
	}
	result = admin_call_function(leader, "SELECT quorum.remove_member($1, $2::interval)", 2, values,
								 (seconds + 5) * 1000, &lost);
	PQclear(result);
	if (lost && !interrupted())
		pg_log_error_hint("Run \"%s\" to see whether the member was removed.", command_line_for_hint("status"));
	if (result != NULL)
		printf("%s is no longer a member; its server was not stopped, and its data was not deleted\n",
			   admin->argument);
	return result != NULL;
}

int
cmd_remove(int argc, char **argv)
{
	AdminOptions admin = {0};
	const Option options[] = {CHANGE_OPTIONS(&admin), END_OF_OPTIONS};

	read_options(argc, argv, options, remove_help, 1);
	admin.argument = admin_require_member_argument(argc, argv);
	return remove_member(&admin) ? EXIT_FINE : EXIT_DEGRADED;
}

int
cmd_replace(int argc, char **argv)
{
	AdminOptions admin = {0};
	const Option options[] = {CHANGE_OPTIONS(&admin), END_OF_OPTIONS};

	for (int i = 1; i < argc; i++)
		if (strncmp(argv[i], "--address", strlen("--address")) == 0)
			return cmd_join_optionally_replacing_member(true, argc, argv);
	read_options(argc, argv, options, replace_help, 1);
	admin.argument = admin_require_member_argument(argc, argv);
	if (!remove_member(&admin))
		return EXIT_DEGRADED;
	printf("\nTo add a replacement, run this on a member, as the owner of its server:\n\n  %s "
		   "token\n\nIt prints the join command. The name \"%s\" can be used again.\n",
		   progname, admin.argument);
	return EXIT_FINE;
}
