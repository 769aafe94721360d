/*
 * cmd_restart.c
 *	  pg_quorum restart: members restart one after the other, the leader last.
 */
#include "cluster_settings.h"
#include "extension_update.h"

typedef enum Which
{
	WHICH_NONE,					/* shows the last plan */
	WHICH_PENDING,
	WHICH_ALL,
	WHICH_NAMED,
	WHICH_STOP
} Which;

static const char help[] =
"pg_quorum restart: members restart one after the other, the leader last.\n\n"
"Usage:\n  pg_quorum restart --pending | --all | NAME... [--yes] [connection options]\n"
"  pg_quorum restart [--stop] [connection options]\n\n"
"      --pending          those for which a restart has something new: a setting,\n"
"                         or newly installed packages\n"
"      --all              every member that has data\n"
"      --stop             no further member restarts\n"
"      --keep-extension   the SQL objects stay as they are, so that members can go back to the\n"
"                         release of before\n"
"      --wait=SECONDS     how long a member may take until it is healthy (default: 300)\n"
"  -y, --yes              do not ask\n\n"
COMMON_HELP
"\nWithout a member it shows the last plan. The leader carries the plan out, also when\n"
"this command is interrupted, and so does the next leader after a failover.\n"
"\nExit codes: 0 done, 1 refused, or a member was not healthy in time, 2 no leader,\n"
"3 no answer, 4 invalid options.\n";

static int
stop(const CommonOptions *common, const Survey *survey)
{
	int			code = EXIT_DEGRADED;
	PGconn	   *leader = leader_connect(common, &code);
	PGresult   *result;

	if (leader == NULL)
		return code;
	result = query_checked(leader, "SELECT quorum.restart_stop()", 0, NULL, survey->spec->timeout_ms * 3);
	if (result == NULL)
		return EXIT_DEGRADED;
	printf("left out: %s\n", PQgetvalue(result, 0, 0));
	PQclear(result);
	PQfinish(leader);
	return EXIT_FINE;
}

static bool
add_members(const Survey *survey, Which which, Restart *restart)
{
	if (which == WHICH_PENDING)
		return restart_add_pending(restart, survey);
	for (int i = 0; i < survey->count && which == WHICH_ALL; i++)
	{
		if (strcmp(survey->members[i].kind, "witness") != 0)
			restart->names[restart->count++] = survey->members[i].name;
	}
	for (int i = 0; i < restart->count; i++)
	{
		if (survey_member(survey, restart->names[i]) == NULL)
			return refuse_unknown(restart->names[i]);
	}
	return true;
}

static bool
confirm(const Restart *restart)
{
	printf("These members restart, one after the other, the leader last:");
	for (int i = 0; i < restart->count; i++)
		printf(" %s", restart->names[i]);
	putchar('\n');
	return ask_yes("Restart them?");
}

/* The release of before knows nothing of later SQL objects. */
static int
finish(const CommonOptions *common, const Survey *survey, Which which, bool keep_extension)
{
	return keep_extension ? EXIT_FINE : upgrade_objects(common, survey, which == WHICH_NAMED);
}

/* From a release without this command. */
static int
upgrade(const CommonOptions *common, const Survey *survey, bool yes, bool keep_extension)
{
	int			code;

	puts("The members run an older release. Each one leads once, as that restarts it.");
	if (!yes && !ask_yes("Go on?"))
		return EXIT_DEGRADED;
	code = upgrade_members(common, survey);
	return code == EXIT_FINE ? finish(common, survey, WHICH_ALL, keep_extension) : code;
}

static int
run(const CommonOptions *common, Which which, Restart *restart, bool yes, bool keep_extension)
{
	static const char *const no_changes[] = {"{}", "{}"};
	Survey	   *survey = survey_or_exit(common);
	int			code;

	if (which == WHICH_NONE)
		return restart_follow(survey, false);
	if (which == WHICH_STOP)
		return stop(common, survey);
	if (which != WHICH_NAMED && upgrade_is_due(survey))
		return upgrade(common, survey, yes, keep_extension);
	if (!add_members(survey, which, restart))
		return EXIT_DEGRADED;
	if (restart->count == 0)
	{
		puts("no member needs a restart");
		return finish(common, survey, which, keep_extension);
	}
	for (int i = 0; i < restart->count; i++)
	{
		if (!try_on_members(survey, restart->names[i], "SELECT quorum.settings_try($1, $2)", 2,
							no_changes))
			return EXIT_DEGRADED;
	}
	if (!yes && !confirm(restart))
		return EXIT_DEGRADED;
	code = which == WHICH_PENDING ? restart_run_pending(common, survey, restart) :
		restart_run(common, survey, restart);
	return code == EXIT_FINE ? finish(common, survey, which, keep_extension) : code;
}

int
cmd_restart(int argc, char **argv)
{
	CommonOptions		common = {0};
	Restart		restart = {.count = 0};
	Which		which = WHICH_NONE;
	bool		pending = false;
	bool		all = false;
	bool		stops = false;
	bool		yes = false;
	bool		keep_extension = false;
	int			ways;
	const Option options[] = {
		COMMON_OPTIONS(&common),
		FLAG("pending", 0, &pending),
		FLAG("all", 0, &all),
		FLAG("stop", 0, &stops),
		FLAG("keep-extension", 0, &keep_extension),
		SECONDS("wait", 0, &restart.seconds),
		FLAG("yes", 'y', &yes),
		END_OF_OPTIONS
	};

	read_options(argc, argv, options, help, ANY_ARGUMENTS);
	ways = pending + all + stops;
	if (ways > 0)
		which = pending ? WHICH_PENDING : all ? WHICH_ALL : WHICH_STOP;
	if (optind < argc)
	{
		which = WHICH_NAMED;
		ways++;
	}
	while (optind < argc && restart.count < MEMBERS_MAX)
		restart.names[restart.count++] = argv[optind++];
	if (ways > 1)
		return refuse_usage("restart", "--pending, --all, --stop and names exclude each other", NULL);
	return run(&common, which, &restart, yes, keep_extension);
}
