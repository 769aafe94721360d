/*
 * cmd_upgrade.c
 *	  pg_quorum upgrade: to another major release of PostgreSQL, with a way back.
 *
 * Before it begins, and with --check only, it looks for what stands in the way.
 */
#include "bin/cluster/leader.h"
#include "cutover.h"
#include "bin/member/target_directories.h"

#define CHECK_QUERY_TIMEOUT_MS	30000		/* a catalog may have a hundred thousand tables */

static const char help[] =
"pg_quorum upgrade: to another major release of PostgreSQL, with a way back.\n\n"
"Usage:\n"
"  pg_quorum upgrade --check --to=RELEASE -D DIRECTORY [connection options]\n"
"  pg_quorum upgrade --to=RELEASE -D DIRECTORY [OPTION]... [connection options]\n"
"  pg_quorum upgrade --back --to=RELEASE -D DIRECTORY [connection options]\n"
"  pg_quorum upgrade --finish --to=RELEASE -D DIRECTORY [connection options]\n"
"  pg_quorum upgrade --remove --to=RELEASE -D DIRECTORY [connection options]\n"
"  pg_quorum upgrade --in-place --to=RELEASE -D DIRECTORY [OPTION]... [connection options]\n"
"  pg_quorum upgrade --lost -D DIRECTORY [connection options]\n\n"
"      --check            look, and change nothing\n"
"      --back             clients write to the old release again\n"
"      --finish           end the way back\n"
"      --remove           remove the copy, and what the cluster keeps for it\n"
"      --in-place         no copy: upgrade the server itself, while clients cannot write\n"
"      --lost             all servers that clients wrote to are lost: they write here again\n"
"      --to=RELEASE       the major release, such as 17\n"
"      --new-bindir=DIRECTORY\n"
"                         its programs, if they are not where packages have them\n"
"      --new-pgdata=DIRECTORY\n"
"                         the copy (default: DIRECTORY.RELEASE)\n"
"      --new-port=PORT    its port (default: the next one)\n"
"      --address=HOST[:PORT]  where other members of its cluster reach it; PORT is for the\n"
"                         quorum (default: that of PostgreSQL + 2000)\n"
"      --tablespace-mapping=OLD=NEW  where the copy has a tablespace (default: OLD.RELEASE);\n"
"                         repeatable\n"
"  -y, --yes              change, or remove, without a question\n\n"
COMMON_HELP
"\nRun it on the host of a member, as a superuser of the cluster. A copy follows the leader, and\n"
"clients change to it when you say so. A run that was interrupted goes on when it is repeated.\n"
"\nExit codes: 0 ready, 1 something has to be dealt with, 2 no leader, 3 no answer,\n"
"4 invalid options.\n";

/* What the command was told. */
typedef struct UpgradeOptions
{
	UpgradeState		upgrade;
	char	   *bindir;
	bool		check;
	bool		remove;
	bool		back;
	bool		finish;
	bool		lost;
	bool		yes;
} UpgradeOptions;

/* Sets major.conninfo and major.leader. */
static bool
connect_old_leader(UpgradeEnv *major, const CommonOptions *common, int *code)
{
	major->leader = leader_connect(common, code);
	major->conninfo = major->leader != NULL ? leader_admin_conninfo(common, code) : NULL;
	if (major->conninfo == NULL)
		return false;
	if (PQserverVersion(major->leader) / 10000 < major->new_version || major->new_version == 0)
		return true;
	pg_log_error("this cluster runs PostgreSQL %d already", PQserverVersion(major->leader) / 10000);
	PQfinish(major->leader);
	*code = EXIT_USAGE;
	return false;
}

/* The package of a release may have made a server that took the next port. */
static void
check_new_port_is_free(UpgradeOptions *asked)
{
	UpgradeEnv	   *major = &asked->upgrade.env;
	int			wanted = asked->upgrade.port;
	char	   *host;
	char	   *port;

	if (wanted == 0 && server_address(major->old_server.directory, &host, &port))
		wanted = atoi(port) + 1;
	if (wanted != 0 && !port_is_free(wanted))
		FAIL(&major->report, "another server has port %d, which the copy would get - name another one with "
			 "--new-port", wanted);
}

/* True when nothing stands in the way. */
static bool
run_preflight_checks(UpgradeOptions *asked)
{
	UpgradeEnv	   *major = &asked->upgrade.env;

	if (major->old_server.directory == NULL)
		NOT_TESTED("whether this host has the new release and room for it: name a member here with -D");
	else
	{
		if (upgrade_find_new_bindir(major, asked->bindir))
			upgrade_check_new_version(major);
		if (major->in_place)
			upgrade_check_service(major);
		else
		{
			upgrade_check_disk_and_memory(major);
			if (!upgrade_copy_is_started(&asked->upgrade))
				check_new_port_is_free(asked);
		}
	}
	upgrade_check_databases(major);
	return major->report.failures == 0;
}

/* Do clients write to another cluster?  Where the answer matters none is no reason to go on. */
static bool
old_cluster_is_demoted(const UpgradeState *prepare)
{
	const char *elsewhere = query_is_standby_cluster(prepare->env.leader);

	if (elsewhere != NULL)
		return is_true(elsewhere);
	pg_log_error("the leader does not say which cluster clients write to");
	pg_log_error_hint("Run the same command again.");
	exit(EXIT_DEGRADED);
}

/*
 * Nobody else has what clients have written there.  The old cluster knows, also when the new one
 * does not run.
 */
static bool
refuse_if_copy_is_active(const UpgradeState *prepare)
{
	if (!old_cluster_is_demoted(prepare))
		return false;
	pg_log_error("clients write to the copy");
	pg_log_error_hint("Lead them back with --back first, or end the way back with --finish.");
	return true;
}

/*
 * The servers of the other release would accept writes beside this cluster as soon as they start.
 * What it kept for a copy may have been removed on another host: then that could not follow either.
 */
static bool
refuse_if_copy_abandoned(const UpgradeState *prepare)
{
	const char *directory = prepare->new_server.directory;
	const char *remove = psprintf("If one of its servers runs, stop it at once. Then type \"%s\".", build_remove_command(prepare));

	if (find_abandoned_copy_location(prepare) != NULL)
		return !refuse("the servers of the other release were given up with --lost, and must not start again",
					   remove);
	return exists_in_directory(directory, UPGRADE_MARKER_FILE) && !upgrade_role_exists(prepare) &&
		!old_cluster_is_demoted(prepare) &&
		!refuse("this cluster keeps nothing any more for the copy \"%s\", which must not start again",
				remove, directory);
}

/* Another server of a new release would accept writes beside the one that has taken over. */
static bool
refuse_if_old_cluster_demoted(const UpgradeState *prepare)
{
	if (!old_cluster_is_demoted(prepare))
		return false;
	pg_log_error("clients write to another cluster, which has taken over from this one");
	pg_log_error_hint("Let this host join that one: \"pg_quorum token\" there prints what \"pg_quorum join\" needs. "
					  "If all of its servers are lost for good, type \"%s\".", command_line_for_hint("upgrade --lost"));
	return true;
}

static int
confirm_and_remove_copy(UpgradeOptions *asked)
{
	bool		is_here = exists_in_directory(asked->upgrade.new_server.directory, UPGRADE_MARKER_FILE);
	char	   *other = is_here && find_abandoned_copy_location(&asked->upgrade) != NULL ? NULL :
		find_other_copy_location(&asked->upgrade);

	if (refuse_if_copy_is_active(&asked->upgrade))
		return EXIT_DEGRADED;
	if (!asked->yes && !ask_yes(other != NULL && find_abandoned_copy_location(&asked->upgrade) != NULL ?
								"Remove what this cluster keeps for the other release?" : other != NULL ?
								psprintf("Remove what the cluster keeps for %s? That is of no use then.", other) :
								psprintf("Remove the copy in \"%s\", with everything that was written there?",
										 asked->upgrade.new_server.directory)))
		return EXIT_DEGRADED;
	return upgrade_remove_copy(&asked->upgrade);
}

static bool
confirm(const UpgradeOptions *asked, const char *question)
{
	return asked->yes || ask_yes(question);
}

/* Each database takes about a tenth of a second while clients wait (docs/upgrade.md). */
static bool
confirm_cutover(const UpgradeOptions *asked, const char *way, int release)
{
	int			seconds = (asked->upgrade.database_count + 5) / 10;

	return confirm(asked, psprintf("%s to PostgreSQL %d? Writes wait for about %s.", way, release,
							   seconds > 1 ? psprintf("%d seconds", seconds) : "a second"));
}

static int
exit_code_for(bool done)
{
	return done ? EXIT_FINE : interrupted() ? EXIT_INTERRUPTED : EXIT_DEGRADED;
}

/* The command has started it, and what starts servers with their hosts does not know it. */
static void
warn_if_no_systemd_unit(const UpgradeState *prepare)
{
	char	   *unit = systemd_unit_of_running_server(&prepare->env.old_server);

	if (unit == NULL || systemd_unit_of_running_server(&prepare->new_server) != NULL)
		return;
	pg_log_warning("\"%s\" starts the old server with this host, and nothing starts the new one yet", unit);
	pg_log_warning_hint("Make a unit for each new server: docs/upgrade.md, \"Start with the host\".");
}

/* The copy has everything: clients go there when its user says so. */
static int
run_cutover_or_finish(const UpgradeOptions *asked)
{
	ClusterPair		sides;

	if (!cluster_pair_connect(&asked->upgrade, &sides))
		return exit_code_for(false);
	if (asked->finish)
		return exit_code_for(confirm(asked, "End the way back?") && cutover_finalize_upgrade(&sides));
	if (asked->back && sides.old.is_standby_cluster)
		report_cluster_differences(&sides.new, &sides.old);
	if (asked->back)
		return exit_code_for(confirm_cutover(asked, "Back", sides.old.version) && cutover_run(&sides, false));
	if (sides.new.is_standby_cluster)
	{
		report_cluster_differences(&sides.old, &sides.new);
		cluster_pair_print_client_conninfo(&sides);
	}
	if (sides.new.is_standby_cluster && !asked->yes && !isatty(STDIN_FILENO))
	{
		printf("to change to PostgreSQL %d, add --yes\n", sides.new.version);
		return EXIT_FINE;
	}
	if (sides.new.is_standby_cluster && !confirm_cutover(asked, "Change", sides.new.version))
		return EXIT_FINE;
	if (!cutover_run(&sides, true))
		return exit_code_for(false);
	warn_if_no_systemd_unit(&asked->upgrade);
	return EXIT_FINE;
}

/* An earlier run has made a copy, which may have taken over. */
static bool
upgraded_copy_exists(const UpgradeState *prepare)
{
	return !prepare->env.in_place && exists_in_directory(prepare->new_server.directory, UPGRADE_MARKER_FILE);
}

/* The same, and it runs. */
static bool
copy_is_complete_and_running(const UpgradeState *prepare)
{
	char	   *text = file_read_if_possible(path_join(prepare->new_server.directory, UPGRADE_MARKER_FILE));
	char	   *host;
	char	   *port;

	return text != NULL && strstr(text, "\ncomplete\n") != NULL &&
		server_address(prepare->new_server.directory, &host, &port);
}

/* One at a time: the cluster keeps slots and a role for it. */
static bool
refuse_if_other_copy_exists(const UpgradeState *prepare)
{
	char	   *other = find_other_copy_location(prepare);

	if (other == NULL)
		return false;
	pg_log_error("%s follows this cluster already", other);
	pg_log_error_hint("Type the command there. If that copy is of no use any more, remove it with --remove, "
					  "there or here.");
	return true;
}

/* The copy continues where it was before a failover. */
static bool
reconnect_to_slot_owner(UpgradeOptions *asked, int *code)
{
	UpgradeEnv	   *major = &asked->upgrade.env;

	*code = EXIT_DEGRADED;
	if (!switchover_to_slot_owner(&asked->upgrade.common, major->new_version))
		return false;
	PQfinish(major->leader);
	return connect_old_leader(major, &asked->upgrade.common, code);
}

/* For clusters that cannot be copied: the server of this host itself. */
static int
check_and_upgrade_in_place(UpgradeOptions *asked)
{
	UpgradeState    *prepare = &asked->upgrade;

	if (upgrade_copy_is_started(prepare) || exists_in_directory(prepare->new_server.directory, ""))
	{
		pg_log_error("\"%s\" is there already", exists_in_directory(prepare->new_server.directory, "") ?
					 prepare->new_server.directory : prepare->work_dir);
		pg_log_error_hint("If an upgrade has made it, remove it with --remove, and without --in-place.");
		return EXIT_DEGRADED;
	}
	if (prepare->local_member != prepare->survey->leader)
	{
		pg_log_error("\"%s\" does not lead", prepare->local_member->name);
		pg_log_error_hint("Run \"%s\" first, or this on the host of \"%s\".",
						  command_line_for_hint(psprintf("switchover --to=%s", prepare->local_member->name)),
						  prepare->survey->leader->name);
		return EXIT_DEGRADED;
	}
	if (refuse_if_other_copy_exists(prepare) || !service_check_stop_permission(prepare))
		return EXIT_DEGRADED;
	if (!run_preflight_checks(asked))
		return interrupted() ? EXIT_INTERRUPTED : print_check_summary(&prepare->env.report);
	if (!confirm(asked, psprintf("Upgrade in place? Clients cannot write meanwhile, and there is no way back "
							 "when PostgreSQL %d has started.", prepare->env.new_version)))
		return EXIT_FINE;
	return in_place_upgrade_run(prepare);
}

/* No server of the cluster may answer. */
static int
resume_in_place_upgrade(UpgradeOptions *asked)
{
	UpgradeState    *prepare = &asked->upgrade;

	if (!upgrade_acquire_lock(prepare))
		return EXIT_DEGRADED;
	if (!upgrade_find_new_bindir(&prepare->env, asked->bindir))
		return print_check_summary(&prepare->env.report);
	prepare->env.in_place = true;
	return in_place_resume_or_roll_back(prepare, asked->back || asked->remove);
}

/* Without the slash at the end that a shell completes: what is beside it is named after it. */
static char *
canonical_absolute_path(const char *path)
{
	char	   *directory = absolute_path(path);

	canonicalize_path(directory);
	return directory;
}

/* Of the member, and of the new release. */
static bool
resolve_data_directories(UpgradeOptions *asked)
{
	UpgradeState    *prepare = &asked->upgrade;
	UpgradeEnv	   *major = &prepare->env;
	const char *directory = prepare->common.directory != NULL ? prepare->common.directory :
		getenv("PGDATA");

	if (directory == NULL && !asked->check)
	{
		pg_log_error("no member of this host given");
		pg_log_error_hint("Use -D.");
		return false;
	}
	if (directory != NULL)
		major->old_server.directory = canonical_absolute_path(directory);
	if (prepare->new_server.directory != NULL)
		major->new_pgdata = prepare->new_server.directory = canonical_absolute_path(prepare->new_server.directory);
	else if (directory != NULL)
		prepare->new_server.directory = psprintf("%s.%d", major->old_server.directory, major->new_version);
	return directory == NULL ||
		!is_same_directory(prepare->new_server.directory, major->old_server.directory) ||
		refuse("\"%s\" is the directory of the member itself", NULL, prepare->new_server.directory);
}

static int
dispatch_upgrade_action(UpgradeOptions *asked)
{
	UpgradeState    *prepare = &asked->upgrade;
	UpgradeEnv	   *major = &prepare->env;
	int			code;

	if (!resolve_data_directories(asked))
		return EXIT_USAGE;
	if (!asked->check)
	{
		refuse_root("upgrade");
		prepare->common.directory = major->old_server.directory;
		if (!asked->lost && in_place_is_in_progress(prepare))
			return resume_in_place_upgrade(asked);
	}
	if (major->in_place && (asked->back || asked->finish || asked->remove))
	{
		pg_log_error("no upgrade in place is under way");
		return EXIT_DEGRADED;
	}
	if (!connect_old_leader(major, &prepare->common, &code))
		return code;
	if (asked->check)
	{
		(void) run_preflight_checks(asked);
		PQfinish(major->leader);
		return interrupted() ? EXIT_INTERRUPTED : print_check_summary(&major->report);
	}
	if (!asked->remove && copy_is_complete_and_running(prepare) && !reconnect_to_slot_owner(asked, &code))
		return code;
	if (!upgrade_init_state(prepare))
		return EXIT_DEGRADED;
	if (asked->lost)
		return exit_code_for(forced_cutover_run(prepare));
	if (!asked->remove && refuse_if_copy_abandoned(prepare))
		return EXIT_DEGRADED;
	if (!asked->remove && !upgraded_copy_exists(prepare) && refuse_if_old_cluster_demoted(prepare))
		return EXIT_DEGRADED;
	if (prepare->env.in_place)
		return check_and_upgrade_in_place(asked);
	if (asked->remove)
		return confirm_and_remove_copy(asked);
	if (copy_is_complete_and_running(prepare) && (asked->back || asked->finish || cutover_has_started(prepare)))
		return !upgrade_find_new_bindir(major, asked->bindir) ? print_check_summary(&major->report) :
			exclude_databases_missing_in_copy(prepare) ? run_cutover_or_finish(asked) : EXIT_DEGRADED;
	if (asked->back || asked->finish)
	{
		pg_log_error("there is no server of PostgreSQL %d that runs and is ready", major->new_version);
		return EXIT_DEGRADED;
	}
	if (refuse_if_other_copy_exists(prepare))
		return EXIT_DEGRADED;
	if (upgrade_copy_is_started(prepare) ? !upgrade_find_new_bindir(major, asked->bindir) :
		!run_preflight_checks(asked))
		return interrupted() ? EXIT_INTERRUPTED : print_check_summary(&major->report);
	code = upgrade_prepare_new_cluster(prepare);
	return code == EXIT_FINE ? run_cutover_or_finish(asked) : code;
}

static bool
parse_version_option(const Option *option, char *value)
{
	int		   *release = option->target;

	*release = strspn(value, "0123456789") == strlen(value) ? atoi(value) : 0;
	if (*release >= 10 && *release <= 99)
		return true;
	pg_log_error("\"%s\" is no major release of PostgreSQL", value);
	pg_log_error_hint("Write --%s=17 or the like.", option->name);
	return false;
}

static bool
parse_address_option(const Option *option, char *value)
{
	UpgradeState    *prepare = option->target;
	char	   *host;

	if (!split_address(value, &host, &prepare->quorum_port))
		return false;
	prepare->host = host;
	return true;
}

static bool
parse_tablespace_mapping_option(const Option *option, char *value)
{
	return target_dirs_add_mapping(option->target, value);
}

int
cmd_upgrade(int argc, char **argv)
{
	UpgradeOptions		asked = {.upgrade.env.timeout_ms = CHECK_QUERY_TIMEOUT_MS};
	UpgradeState    *prepare = &asked.upgrade;
	const Option options[] = {
		COMMON_OPTIONS(&prepare->common),
		FLAG("check", 0, &asked.check),
		FLAG("remove", 0, &asked.remove),
		FLAG("back", 0, &asked.back),
		FLAG("finish", 0, &asked.finish),
		FLAG("lost", 0, &asked.lost),
		FLAG("in-place", 0, &prepare->env.in_place),
		FLAG("yes", 'y', &asked.yes),
		CUSTOM_OPTION("to", 0, parse_version_option, &prepare->env.new_version),
		DIRECTORY("new-bindir", 0, &asked.bindir),
		DIRECTORY("new-pgdata", 0, &prepare->new_server.directory),
		CUSTOM_OPTION("new-port", 0, option_set_port, &prepare->port),
		CUSTOM_OPTION("address", 0, parse_address_option, prepare),
		CUSTOM_OPTION("tablespace-mapping", 0, parse_tablespace_mapping_option, &prepare->clone),
		END_OF_OPTIONS
	};

	read_options(argc, argv, options, help, 0);
	if ((prepare->env.new_version != 0 || asked.lost) &&
		asked.check + asked.remove + asked.back + asked.finish + asked.lost <= 1)
		return dispatch_upgrade_action(&asked);
	if (prepare->env.new_version == 0 && !asked.lost)
		pg_log_error("no release given");
	else
		pg_log_error("--check, --back, --finish, --remove and --lost exclude each other");
	pg_log_error_hint("Write %s upgrade --check --to=17 or the like. How to upgrade is in "
					  "docs/upgrade.md.", progname);
	return usage_error("upgrade");
}
