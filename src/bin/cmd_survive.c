/*
 * cmd_survive.c
 *	  pg_quorum survive: choose whether the cluster must tolerate the loss of a zone or of one
 *	  server.
 */
#include "bin/cluster/admin_function_call.h"

static const char help[] =
"pg_quorum survive: set whether the cluster must survive the loss of a zone or of a server.\n\n"
"Usage:\n  pg_quorum survive zone|server [connection options]\n\n"
"      --wait=SECONDS     time limit (default: 60)\n\n"
"First assign a zone to each member with \"pg_quorum set NAME --zone=ZONE\". If the cluster\n"
"could not survive the loss of one of the zones, the command prints why and changes nothing.\n\n"
"Exit codes: 0 success, 1 refused or failed, 2 no leader, 3 no member reachable,\n"
"4 invalid options.\n\n"
COMMON_HELP;

/*
 * Run "pg_quorum survive" by calling quorum.survive() on the leader.  Returns the exit code.
 */
int
cmd_survive(int argc, char **argv)
{
	AdminOptions admin = {0};
	Survey	   *survey;
	const char *values[2];
	const Option options[] = {COMMON_OPTIONS(&admin.common), SECONDS("wait", 0, &admin.seconds),
	END_OF_OPTIONS};

	read_options(argc, argv, options, help, 1);
	values[0] = argc > optind ? argv[optind] : NULL;
	if (values[0] == NULL || (strcmp(values[0], "zone") != 0 && strcmp(values[0], "server") != 0))
		return refuse_usage("survive", "specify \"zone\" or \"server\"", NULL);
	if (admin.seconds == 0)
		admin.seconds = 60;
	values[1] = psprintf("%d s", admin.seconds);
	if (admin_call_function(survey_connect_leader_or_exit(&survey, &admin.common, 0), "SELECT quorum.survive($1, $2::interval)",
							2, values, (admin.seconds + 5) * 1000, NULL) == NULL)
		return EXIT_DEGRADED;
	printf(strcmp(values[0], "zone") == 0 ? "the cluster now survives the loss of any one zone\n" :
		   "the cluster now survives the loss of a server; zones are ignored\n");
	return EXIT_FINE;
}
