/*
 * cmd_psql.c
 *	  pg_quorum psql: start psql on the current leader.
 *
 * The subcommand discovers the members and executes psql with a connection string that lists all of
 * them, so psql reconnects to the new leader after a failover.  No password is put on the command
 * line, where other users of the host could see it.
 */
#include "bin/cluster/leader_connection.h"

#include <signal.h>
#include <unistd.h>

#include "bin/host/local_server_control.h"

static const char help[] =
"pg_quorum psql: open a psql session on the current leader.\n\n"
"Usage:\n  pg_quorum psql [OPTION]... [DATABASE [USER]]\n\n"
"Where to connect (any member is enough to find the leader):\n"
"  -D, --pgdata=DIRECTORY data directory of a member on this host; the session still\n"
"                         uses your own role, or the one given with -U\n"
"      --token=@FILE      join token: @FILE, or - for standard input\n"
"      --timeout=SECONDS  time to wait for a member's response\n\n"
"All other options, including -d, -h, -p and -U, have the same meaning as in psql:\n"
"see \"psql --help\". The exit code is that of psql.\n";

/* The argument vector being built for psql. */
typedef struct Arguments
{
	char	  **list;
	int			count;
} Arguments;

/* Append an argument, and keep the vector NULL-terminated. */
static void
append_argument(Arguments *arguments, char *argument)
{
	arguments->list = pg_realloc(arguments->list, (arguments->count + 2) * sizeof(char *));
	arguments->list[arguments->count++] = argument;
	arguments->list[arguments->count] = NULL;
}

/*
 * Option callback: append the option to psql's arguments in normalized form, with the option ("-c",
 * "--csv") and its value as separate arguments.
 */
static bool
append_psql_option(const Option *option, char *value)
{
	append_argument(option->target, option->letter == 0 ? psprintf("--%s", option->name) :
					psprintf("-%c", option->letter));
	if (value != NULL)
		append_argument(option->target, value);
	return true;
}

/* Declare an option that is passed through to psql.  The list below covers PostgreSQL 15 to 19. */
#define PSQL(value, name, letter) \
	{name, letter, value##_argument | OPTION_REPEATABLE, append_psql_option, &arguments}

/*
 * Run "pg_quorum psql": replace this process with psql.  Returns an exit code only on failure.
 */
int
cmd_psql(int argc, char **argv)
{
	CommonOptions common = {0};
	Arguments	arguments = {0};
	char	   *conninfo;
	int			code;
	const Option options[] = {
		TEXT("pgdata", 'D', &common.directory),
		TEXT("token", 0, &common.token),
		SECONDS("timeout", 0, &common.timeout),
		TEXT("dbname", 'd', &common.dbname),
		TEXT("host", 'h', &common.host),
		TEXT("port", 'p', &common.port),
		TEXT("username", 'U', &common.username),
		PSQL(no, "echo-all", 'a'),
		PSQL(no, "no-align", 'A'),
		PSQL(required, "command", 'c'),
		PSQL(no, "echo-queries", 'e'),
		PSQL(no, "echo-errors", 'b'),
		PSQL(no, "echo-hidden", 'E'),
		PSQL(required, "file", 'f'),
		PSQL(required, "field-separator", 'F'),
		PSQL(no, "field-separator-zero", 'z'),
		PSQL(no, "html", 'H'),
		PSQL(no, "list", 'l'),
		PSQL(required, "log-file", 'L'),
		PSQL(no, "no-readline", 'n'),
		PSQL(no, "single-transaction", '1'),
		PSQL(required, "output", 'o'),
		PSQL(required, "pset", 'P'),
		PSQL(no, "quiet", 'q'),
		PSQL(required, "record-separator", 'R'),
		PSQL(no, "record-separator-zero", '0'),
		PSQL(no, "single-step", 's'),
		PSQL(no, "single-line", 'S'),
		PSQL(no, "tuples-only", 't'),
		PSQL(required, "table-attr", 'T'),
		PSQL(required, "set", 'v'),
		PSQL(required, "variable", 'v'),
		PSQL(no, "no-password", 'w'),
		PSQL(no, "password", 'W'),
		PSQL(no, "expanded", 'x'),
		PSQL(no, "no-psqlrc", 'X'),
		PSQL(no, "version", 'V'),
		PSQL(no, "csv", 0),
		END_OF_OPTIONS
	};

	append_argument(&arguments, NULL);
	read_options(argc, argv, options, help, 2);
	arguments.list[0] = program("psql");	/* --help works without it */
	if (optind < argc && common.dbname == NULL)
		common.dbname = argv[optind++];
	if (optind < argc && common.username == NULL)
		common.username = argv[optind++];
	if (common.dbname == NULL && options_select_sandbox(&common))
		common.dbname = getenv("PGDATABASE");	/* even if it lacks the extension */
	conninfo = leader_conninfo(&common, &code);
	if (conninfo == NULL)
		return code;
	append_argument(&arguments, pg_strdup("-d"));
	append_argument(&arguments, conninfo);
	connect_close_all();
	fflush(NULL);
	signal(SIGPIPE, SIG_DFL);
	execv(arguments.list[0], arguments.list);
	return refuse_exit("could not run \"%s\": %m", NULL, arguments.list[0]);
}
