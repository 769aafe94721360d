/*
 * cmd_upgrade.c
 *	  pg_quorum upgrade: to another major release of PostgreSQL, with a way back.
 *
 * Before it begins, and with --check only, it looks for what stands in the way.
 */
#include "bin/cluster/leader.h"
#include "cutover.h"
#include "bin/member/target_directories.h"

#define QUESTION_MS	30000		/* a catalog may have a hundred thousand tables */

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
typedef struct Asked
{
	Prepare		prepare;
	char	   *bindir;
	bool		check;
	bool		remove;
	bool		back;
	bool		finish;
	bool		lost;
	bool		yes;
} Asked;

/* Sets major.conninfo and major.leader. */
static bool
connect_leader(Major *major, const CommonOptions *common, int *code)
{
	major->leader = leader_connect(common, code);
	major->conninfo = major->leader != NULL ? leader_admin_conninfo(common, code) : NULL;
	if (major->conninfo == NULL)
		return false;
	if (PQserverVersion(major->leader) / 10000 < major->release || major->release == 0)
		return true;
	pg_log_error("this cluster runs PostgreSQL %d already", PQserverVersion(major->leader) / 10000);
	PQfinish(major->leader);
	*code = EXIT_USAGE;
	return false;
}

/* The package of a release may have made a server that took the next port. */
static void
check_port(Asked *asked)
{
	Major	   *major = &asked->prepare.major;
	int			wanted = asked->prepare.port;
	char	   *host;
	char	   *port;

	if (wanted == 0 && server_address(major->server.directory, &host, &port))
		wanted = atoi(port) + 1;
	if (wanted != 0 && !port_is_free(wanted))
		FAIL(&major->report, "another server has port %d, which the copy would get - name another one with "
			 "--new-port", wanted);
}

/* True when nothing stands in the way. */
static bool
look(Asked *asked)
{
	Major	   *major = &asked->prepare.major;

	if (major->server.directory == NULL)
		NOT_TESTED("whether this host has the new release and room for it: name a member here with -D");
	else
	{
		if (major_find_release(major, asked->bindir))
			major_check_release(major);
		if (major->in_place)
			service_check(major);
		else
		{
			major_check_host(major);
			if (!prepare_is_begun(&asked->prepare))
				check_port(asked);
		}
	}
	major_check_databases(major);
	return major->report.failures == 0;
}

/* Do clients write to another cluster?  Where the answer matters none is no reason to go on. */
static bool
are_elsewhere(const Prepare *prepare)
{
	const char *elsewhere = query_is_standby_cluster(prepare->major.leader);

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
has_clients(const Prepare *prepare)
{
	if (!are_elsewhere(prepare))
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
was_given_up(const Prepare *prepare)
{
	const char *directory = prepare->server.directory;
	const char *remove = psprintf("If one of its servers runs, stop it at once. Then type \"%s\".", access_command_to_remove(prepare));

	if (access_given_up(prepare) != NULL)
		return !refuse("the servers of the other release were given up with --lost, and must not start again",
					   remove);
	return place_exists(directory, UPGRADE_MARK) && !access_is_made(prepare) &&
		!are_elsewhere(prepare) &&
		!refuse("this cluster keeps nothing any more for the copy \"%s\", which must not start again",
				remove, directory);
}

/* Another server of a new release would accept writes beside the one that has taken over. */
static bool
is_left_behind(const Prepare *prepare)
{
	if (!are_elsewhere(prepare))
		return false;
	pg_log_error("clients write to another cluster, which has taken over from this one");
	pg_log_error_hint("Let this host join that one: \"pg_quorum token\" there prints what \"pg_quorum join\" needs. "
					  "If all of its servers are lost for good, type \"%s\".", command_line_for_hint("upgrade --lost"));
	return true;
}

static int
remove_all(Asked *asked)
{
	bool		is_here = place_exists(asked->prepare.server.directory, UPGRADE_MARK);
	char	   *other = is_here && access_given_up(&asked->prepare) != NULL ? NULL :
		access_other_copy(&asked->prepare);

	if (has_clients(&asked->prepare))
		return EXIT_DEGRADED;
	if (!asked->yes && !ask_yes(other != NULL && access_given_up(&asked->prepare) != NULL ?
								"Remove what this cluster keeps for the other release?" : other != NULL ?
								psprintf("Remove what the cluster keeps for %s? That is of no use then.", other) :
								psprintf("Remove the copy in \"%s\", with everything that was written there?",
										 asked->prepare.server.directory)))
		return EXIT_DEGRADED;
	return prepare_remove(&asked->prepare);
}

static bool
may(const Asked *asked, const char *question)
{
	return asked->yes || ask_yes(question);
}

/* Each database takes about a tenth of a second while clients wait (docs/upgrade.md). */
static bool
may_change(const Asked *asked, const char *way, int release)
{
	int			seconds = (asked->prepare.database_count + 5) / 10;

	return may(asked, psprintf("%s to PostgreSQL %d? Writes wait for about %s.", way, release,
							   seconds > 1 ? psprintf("%d seconds", seconds) : "a second"));
}

static int
end_of(bool done)
{
	return done ? EXIT_FINE : interrupted() ? EXIT_INTERRUPTED : EXIT_DEGRADED;
}

/* The command has started it, and what starts servers with their hosts does not know it. */
static void
tell_of_unit(const Prepare *prepare)
{
	char	   *unit = server_unit(&prepare->major.server);

	if (unit == NULL || server_unit(&prepare->server) != NULL)
		return;
	pg_log_warning("\"%s\" starts the old server with this host, and nothing starts the new one yet", unit);
	pg_log_warning_hint("Make a unit for each new server: docs/upgrade.md, \"Start with the host\".");
}

/* The copy has everything: clients go there when its user says so. */
static int
change(const Asked *asked)
{
	Sides		sides;

	if (!sides_open(&asked->prepare, &sides))
		return end_of(false);
	if (asked->finish)
		return end_of(may(asked, "End the way back?") && change_finish(&sides));
	if (asked->back && sides.old.standby)
		sides_show_settings(&sides.new, &sides.old);
	if (asked->back)
		return end_of(may_change(asked, "Back", sides.old.release) && change_to(&sides, false));
	if (sides.new.standby)
	{
		sides_show_settings(&sides.old, &sides.new);
		sides_show_clients(&sides);
	}
	if (sides.new.standby && !asked->yes && !isatty(STDIN_FILENO))
	{
		printf("to change to PostgreSQL %d, add --yes\n", sides.new.release);
		return EXIT_FINE;
	}
	if (sides.new.standby && !may_change(asked, "Change", sides.new.release))
		return EXIT_FINE;
	if (!change_to(&sides, true))
		return end_of(false);
	tell_of_unit(&asked->prepare);
	return EXIT_FINE;
}

/* An earlier run has made a copy, which may have taken over. */
static bool
is_complete(const Prepare *prepare)
{
	return !prepare->major.in_place && place_exists(prepare->server.directory, UPGRADE_MARK);
}

/* The same, and it runs. */
static bool
is_ready(const Prepare *prepare)
{
	char	   *text = file_read_if_possible(prepare_path(prepare->server.directory, UPGRADE_MARK));
	char	   *host;
	char	   *port;

	return text != NULL && strstr(text, "\ncomplete\n") != NULL &&
		server_address(prepare->server.directory, &host, &port);
}

/* One at a time: the cluster keeps slots and a role for it. */
static bool
has_other_copy(const Prepare *prepare)
{
	char	   *other = access_other_copy(prepare);

	if (other == NULL)
		return false;
	pg_log_error("%s follows this cluster already", other);
	pg_log_error_hint("Type the command there. If that copy is of no use any more, remove it with --remove, "
					  "there or here.");
	return true;
}

/* The copy continues where it was before a failover. */
static bool
lead_with_slots(Asked *asked, int *code)
{
	Major	   *major = &asked->prepare.major;

	*code = EXIT_DEGRADED;
	if (!slots_lead(&asked->prepare.common, major->release))
		return false;
	PQfinish(major->leader);
	return connect_leader(major, &asked->prepare.common, code);
}

/* For clusters that cannot be copied: the server of this host itself. */
static int
run_in_place(Asked *asked)
{
	Prepare    *prepare = &asked->prepare;

	if (prepare_is_begun(prepare) || place_exists(prepare->server.directory, ""))
	{
		pg_log_error("\"%s\" is there already", place_exists(prepare->server.directory, "") ?
					 prepare->server.directory : prepare->work);
		pg_log_error_hint("If an upgrade has made it, remove it with --remove, and without --in-place.");
		return EXIT_DEGRADED;
	}
	if (prepare->local != prepare->survey->leader)
	{
		pg_log_error("\"%s\" does not lead", prepare->local->name);
		pg_log_error_hint("Run \"%s\" first, or this on the host of \"%s\".",
						  command_line_for_hint(psprintf("switchover --to=%s", prepare->local->name)),
						  prepare->survey->leader->name);
		return EXIT_DEGRADED;
	}
	if (has_other_copy(prepare) || !service_may_stop(prepare))
		return EXIT_DEGRADED;
	if (!look(asked))
		return interrupted() ? EXIT_INTERRUPTED : print_check_summary(&prepare->major.report);
	if (!may(asked, psprintf("Upgrade in place? Clients cannot write meanwhile, and there is no way back "
							 "when PostgreSQL %d has started.", prepare->major.release)))
		return EXIT_FINE;
	return in_place_run(prepare);
}

/* No server of the cluster may answer. */
static int
continue_in_place(Asked *asked)
{
	Prepare    *prepare = &asked->prepare;

	if (!prepare_lock(prepare))
		return EXIT_DEGRADED;
	if (!major_find_release(&prepare->major, asked->bindir))
		return print_check_summary(&prepare->major.report);
	prepare->major.in_place = true;
	return in_place_continue(prepare, asked->back || asked->remove);
}

/* Without the slash at the end that a shell completes: what is beside it is named after it. */
static char *
take_directory(const char *path)
{
	char	   *directory = absolute_path(path);

	canonicalize_path(directory);
	return directory;
}

/* Of the member, and of the new release. */
static bool
set_directories(Asked *asked)
{
	Prepare    *prepare = &asked->prepare;
	Major	   *major = &prepare->major;
	const char *directory = prepare->common.directory != NULL ? prepare->common.directory :
		getenv("PGDATA");

	if (directory == NULL && !asked->check)
	{
		pg_log_error("no member of this host given");
		pg_log_error_hint("Use -D.");
		return false;
	}
	if (directory != NULL)
		major->server.directory = take_directory(directory);
	if (prepare->server.directory != NULL)
		major->target = prepare->server.directory = take_directory(prepare->server.directory);
	else if (directory != NULL)
		prepare->server.directory = psprintf("%s.%d", major->server.directory, major->release);
	return directory == NULL ||
		!place_is_same(prepare->server.directory, major->server.directory) ||
		refuse("\"%s\" is the directory of the member itself", NULL, prepare->server.directory);
}

static int
run(Asked *asked)
{
	Prepare    *prepare = &asked->prepare;
	Major	   *major = &prepare->major;
	int			code;

	if (!set_directories(asked))
		return EXIT_USAGE;
	if (!asked->check)
	{
		refuse_root("upgrade");
		prepare->common.directory = major->server.directory;
		if (!asked->lost && in_place_is_begun(prepare))
			return continue_in_place(asked);
	}
	if (major->in_place && (asked->back || asked->finish || asked->remove))
	{
		pg_log_error("no upgrade in place is under way");
		return EXIT_DEGRADED;
	}
	if (!connect_leader(major, &prepare->common, &code))
		return code;
	if (asked->check)
	{
		(void) look(asked);
		PQfinish(major->leader);
		return interrupted() ? EXIT_INTERRUPTED : print_check_summary(&major->report);
	}
	if (!asked->remove && is_ready(prepare) && !lead_with_slots(asked, &code))
		return code;
	if (!prepare_open(prepare))
		return EXIT_DEGRADED;
	if (asked->lost)
		return end_of(lost_take_over(prepare));
	if (!asked->remove && was_given_up(prepare))
		return EXIT_DEGRADED;
	if (!asked->remove && !is_complete(prepare) && is_left_behind(prepare))
		return EXIT_DEGRADED;
	if (prepare->major.in_place)
		return run_in_place(asked);
	if (asked->remove)
		return remove_all(asked);
	if (is_ready(prepare) && (asked->back || asked->finish || follow_is_over(prepare)))
		return !major_find_release(major, asked->bindir) ? print_check_summary(&major->report) :
			follow_find_databases(prepare) ? change(asked) : EXIT_DEGRADED;
	if (asked->back || asked->finish)
	{
		pg_log_error("there is no server of PostgreSQL %d that runs and is ready", major->release);
		return EXIT_DEGRADED;
	}
	if (has_other_copy(prepare))
		return EXIT_DEGRADED;
	if (prepare_is_begun(prepare) ? !major_find_release(major, asked->bindir) :
		!look(asked))
		return interrupted() ? EXIT_INTERRUPTED : print_check_summary(&major->report);
	code = prepare_run(prepare);
	return code == EXIT_FINE ? change(asked) : code;
}

static bool
take_release(const Option *option, char *value)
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
take_address(const Option *option, char *value)
{
	Prepare    *prepare = option->target;
	char	   *host;

	if (!split_address(value, &host, &prepare->quorum_port))
		return false;
	prepare->host = host;
	return true;
}

static bool
take_mapping(const Option *option, char *value)
{
	return room_map(option->target, value);
}

int
cmd_upgrade(int argc, char **argv)
{
	Asked		asked = {.prepare.major.timeout_ms = QUESTION_MS};
	Prepare    *prepare = &asked.prepare;
	const Option options[] = {
		COMMON_OPTIONS(&prepare->common),
		FLAG("check", 0, &asked.check),
		FLAG("remove", 0, &asked.remove),
		FLAG("back", 0, &asked.back),
		FLAG("finish", 0, &asked.finish),
		FLAG("lost", 0, &asked.lost),
		FLAG("in-place", 0, &prepare->major.in_place),
		FLAG("yes", 'y', &asked.yes),
		CUSTOM_OPTION("to", 0, take_release, &prepare->major.release),
		DIRECTORY("new-bindir", 0, &asked.bindir),
		DIRECTORY("new-pgdata", 0, &prepare->server.directory),
		CUSTOM_OPTION("new-port", 0, option_set_port, &prepare->port),
		CUSTOM_OPTION("address", 0, take_address, prepare),
		CUSTOM_OPTION("tablespace-mapping", 0, take_mapping, &prepare->clone),
		END_OF_OPTIONS
	};

	read_options(argc, argv, options, help, 0);
	if ((prepare->major.release != 0 || asked.lost) &&
		asked.check + asked.remove + asked.back + asked.finish + asked.lost <= 1)
		return run(&asked);
	if (prepare->major.release == 0 && !asked.lost)
		pg_log_error("no release given");
	else
		pg_log_error("--check, --back, --finish, --remove and --lost exclude each other");
	pg_log_error_hint("Write %s upgrade --check --to=17 or the like. How to upgrade is in "
					  "docs/upgrade.md.", progname);
	return usage_error("upgrade");
}
