/*
 * main.c
 *	  The command pg_quorum: finds the subcommand that is asked for.
 *
 * Not here: what the subcommands do (cmd_*.c).
 */
#include "bin/base/child_command_watchdog.h"
#include "bin/base/cli_common.h"
#include "bin/base/parallel_query.h"
#include "shared/libpq_env.h"

#include <locale.h>
#include <signal.h>

typedef struct Subcommand
{
	const char *name;
	int			(*run) (int argc, char **argv);
	const char *what;			/* one line of pg_quorum --help; NULL: not for people */
} Subcommand;

static const Subcommand subcommands[] = {
	{"Create a cluster:", NULL, NULL},
	{"sandbox", cmd_sandbox, "run a command, or your shell, against a temporary cluster"},
	{"up", cmd_up, "start this member; first create or join the cluster if necessary"},
	{"init", cmd_init, "create a one-member cluster from a running server or an empty directory"},
	{"join", cmd_join, "add a member on this host, with a copy of the cluster's data"},
	{"restore", cmd_restore, "create a new cluster from a base backup and the WAL archive"},
	{"witness", cmd_witness, "run a witness, which votes but stores no data"},
	{"token", cmd_token, "print the join token"},
	{"Inspect and connect:", NULL, NULL},
	{"status", cmd_status, "show the state of the cluster and of each member"},
	{"check", cmd_check, "test whether a failover would work, and report problems"},
	{"uri", cmd_uri, "print a connection string for applications"},
	{"history", cmd_history, "list the events of all members in chronological order"},
	{"psql", cmd_psql, "open a psql session on the current leader"},
	{"undo", cmd_undo, "list accidental drops and deletions, and recover tables"},
	{"For applications:", NULL, NULL},
	{"hold", cmd_hold, "run a command under an application lock, on one host at a time"},
	{"watch", cmd_watch, "print the leader, or a value of quorum.config, whenever it changes"},
	{"Change the cluster:", NULL, NULL},
	{"switchover", cmd_switchover, "make another member the leader"},
	{"failover", cmd_failover, "elect a new leader when automatic failover is off"},
	{"remove", cmd_remove, "remove a member"},
	{"replace", cmd_replace, "remove a lost member, and join this host in its place"},
	{"rejoin", cmd_rejoin, "readmit a member whose data was moved, or replace damaged data"},
	{"settings", cmd_settings, "show or change cluster-wide settings"},
	{"hba", cmd_hba, "show or change the cluster-wide rules of pg_hba.conf"},
	{"restart", cmd_restart, "restart members one at a time, the leader last"},
	{"rotate", cmd_rotate, "replace the cluster secret and the replication password"},
	{"encrypt", cmd_encrypt, "turn on encryption in an unencrypted cluster"},
	{"upgrade", cmd_upgrade, "upgrade to another major release of PostgreSQL"},
	{"set", cmd_set, "change the kind, address, zone or site of a member, or prefer it as leader"},
	{"survive", cmd_survive, "set whether the cluster must survive the loss of a zone or of a server"},
	{"takeover", cmd_takeover, "move the leader and the votes to another site"},
	{"pause", cmd_pause, "suspend automatic failover"},
	{"resume", cmd_resume, "resume automatic failover"},
	{"force", cmd_force, "make a member the leader without a majority: data may be lost"},
	{"drill", cmd_drill, "rehearse failovers, and report their effect on a client"},
	{"uninstall", cmd_uninstall, "turn the member on this host into a plain PostgreSQL server"},
	{"pgbouncer", cmd_pause_pgbouncers_until_stdin_eof, NULL},
};

static void
help(void)
{
	printf("%s: automatic failover for PostgreSQL.\n\nUsage:\n  %s SUBCOMMAND [OPTION]...\n",
		   progname, progname);
	for (size_t i = 0; i < lengthof(subcommands); i++)
	{
		if (subcommands[i].run == NULL)
			printf("\n%s\n", subcommands[i].name);
		else if (subcommands[i].what != NULL)
			printf("  %-12s %s\n", subcommands[i].name, subcommands[i].what);
	}
	printf("\n%s SUBCOMMAND --help shows the options of a subcommand.\n"
		   "\nExit codes:\n"
		   "  0    success; status and check: healthy\n"
		   "  1    failed; status and check: degraded, another failure may stop the cluster\n"
		   "  2    there is no leader\n"
		   "  3    no member could be reached\n"
		   "  4    invalid options or an invalid token\n"
		   "  5    restart the server, then run the same command again\n"
		   "  130  interrupted\n", progname);
}

/* As Ctrl-C: programs that were started end, and what is half done is removed. */
static void
on_end(int number)
{
	(void) number;
	(void) raise(SIGINT);
}

static int
run(int argc, char **argv)
{
	libpq_env_drop_inaccessible_home();
	for (size_t i = 0; i < lengthof(subcommands); i++)
	{
		if (subcommands[i].run != NULL && strcmp(argv[0], subcommands[i].name) == 0)
			return subcommands[i].run(argc, argv);
	}
	return refuse_usage(NULL, "unknown subcommand \"%s\"", NULL, argv[0]);
}

int
main(int argc, char **argv)
{
	static char path[MAXPGPATH];	/* what is done at the exit needs it, too */
	char	   *help_argv[] = {NULL, "--help", NULL};
	int			code;

	pg_logging_init(argv[0]);
	note_variables_of_caller();
	set_pglocale_pgservice(argv[0], PG_TEXTDOMAIN("pg_quorum"));

	/* We parse the messages of libpq and the C library, and exchange numbers with servers. */
	(void) setlocale(LC_MESSAGES, "C");
	(void) setlocale(LC_NUMERIC, "C");
	progname = get_progname(argv[0]);
	program_path = find_my_exec(argv[0], path) == 0 ? path : argv[0];
	setvbuf(stdout, NULL, _IOLBF, 0);
	terminal_install_control_char_filter();

	if (argc < 2)
		return refuse_usage(NULL, "no subcommand given", NULL);
	if (strcmp(argv[1], "--version") == 0 || strcmp(argv[1], "-V") == 0)
	{
		puts("pg_quorum " PGQ_VERSION " (PostgreSQL " PG_VERSION ")");
		return EXIT_FINE;
	}
	if (strcmp(argv[1], "--help") == 0 || strcmp(argv[1], "-?") == 0 ||
		(strcmp(argv[1], "help") == 0 && argc == 2))
	{
		help();
		return EXIT_FINE;
	}
	if (strcmp(argv[1], "help") == 0)
	{
		help_argv[0] = argv[2];
		return run(2, help_argv);
	}

	signal(SIGPIPE, SIG_IGN);	/* of a broken connection; stdout is checked at the end */
	setup_cancel_handler(NULL);
	signal(SIGTERM, on_end);
	if (signal(SIGHUP, on_end) == SIG_IGN)
		signal(SIGHUP, SIG_IGN);	/* nohup */
	code = run(argc - 1, argv + 1);
	connect_close_all();
	if (fflush(stdout) != 0)
		code = code == EXIT_FINE ? EXIT_DEGRADED : code;
	return interrupted() ? EXIT_INTERRUPTED : code;
}
