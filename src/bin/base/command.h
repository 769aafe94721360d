/*
 * command.h
 *	  What the parts of the command pg_quorum share: exit codes, options, messages.
 */
#ifndef PGQ_COMMAND_H
#define PGQ_COMMAND_H

#include "postgres_fe.h"

#include <getopt.h>
#include "common/logging.h"
#include "fe_utils/cancel.h"
#include "libpq-fe.h"
#include "pqexpbuffer.h"

/* ---- command.h ---------------------------------------------------------- */

/* The same for every subcommand; documented in docs/command.md. */
typedef enum ExitCode
{
	EXIT_FINE = 0,				/* done; the cluster is healthy */
	EXIT_DEGRADED = 1,			/* no redundancy; or what was asked for failed */
	EXIT_NO_LEADER = 2,			/* nobody serves */
	EXIT_UNREACHABLE = 3,			/* no node could be asked */
	EXIT_USAGE = 4,				/* wrong options */
	EXIT_RESTART = 5,			/* the server must be restarted first */
	EXIT_INTERRUPTED = 130
} ExitCode;

/* Where to connect, as given in options, environment or a token. */
typedef struct CommonOptions
{
	char	   *dbname;			/* name or connection string; NULL = default */
	char	   *host;
	char	   *port;
	char	   *username;
	char	   *token;			/* as given: text, @file or - */
	const char *directory;		/* data directory of a member on this host */
	int			timeout;		/* seconds that a node may take to answer; 0 = default */
	bool		rotating_passwords;		/* passwords do at this moment: a refusal is no news */
	bool		no_prompt;		/* for a password: clients wait */
} CommonOptions;

#define COMMON_HELP \
	"Where to connect; several hosts may be given, any member will do:\n" \
	"  -D, --pgdata=DIRECTORY a member on this host, and its role and password for the others\n" \
	"  -d, --dbname=CONNSTR   database, connection string or URI, without a password\n" \
	"  -h, --host=HOST[,…]    hosts, or the directory of the socket\n" \
	"  -p, --port=PORT[,…]    ports\n" \
	"  -U, --username=NAME    role\n" \
	"      --token=@FILE      the token of the cluster: @FILE, or - for standard input\n" \
	"  -t, --timeout=SECONDS  how long to wait for an answer\n" \
	"  -v, --verbose          say more\n" \
	"Passwords come from ~/.pgpass, PGPASSFILE, PGPASSWORD or a prompt.\n"

extern const char *progname;
#define QUORUM_PORT_OFFSET 2000 /* default of the quorum port: that of PostgreSQL and this */

extern char *program_path;		/* of this program, absolute */

/* main.c */
extern int	usage_error(const char *subcommand);
extern bool interrupted(void);

/* For what has to be put in order behind an interrupt; another one ends that, too. */
extern void forget_interrupt(void);

/* options.c */
#define SECONDS_MAX (7 * 86400)	/* in milliseconds it still fits into an int */
extern int	seconds_option(const char *name, const char *value, int max);
extern bool ask_yes(const char *question);
extern char *ask_text(const char *prompt, bool echo);
extern bool valid_node_name(const char *name);
extern bool split_address(const char *address, char **host, int *port);
extern int	default_quorum_port(int pg_port);
extern bool port_option(const char *value, int *port);
extern bool valid_network(const char *network);
extern char *absolute_path(const char *path);

/*
 * An error with a hint (NULL = none): the values behind it belong to the message.  Returns false,
 * or the exit code of a command that did not do what it was asked for.
 */
extern bool refuse(const char *message, const char *hint,...) pg_attribute_printf(1, 3);
extern int	refuse_exit(const char *message, const char *hint,...) pg_attribute_printf(1, 3);

/* The same for wrong options of a subcommand: another hint leads to its help. */
extern int	refuse_usage(const char *subcommand, const char *message, const char *hint,...)
			pg_attribute_printf(2, 4);

/* Exits with a hint: neither a server nor its files may belong to root. */
extern void refuse_root(const char *subcommand);

/* the subcommands: argv[0] is the name of the subcommand */
extern int	cmd_status(int argc, char **argv);
extern int	cmd_uri(int argc, char **argv);
extern int	cmd_init(int argc, char **argv);
extern int	cmd_join(int argc, char **argv);
extern int	cmd_restore(int argc, char **argv);
extern int	cmd_token(int argc, char **argv);
extern int	cmd_switchover(int argc, char **argv);
extern int	cmd_pause(int argc, char **argv);
extern int	cmd_resume(int argc, char **argv);
extern int	cmd_force(int argc, char **argv);
extern int	cmd_set(int argc, char **argv);
extern int	cmd_survive(int argc, char **argv);
extern int	cmd_takeover(int argc, char **argv);

/* cmd_join.c: the member `old` leaves first; NULL = nobody does. */
extern int	join_replacing_member(const char *old, int argc, char **argv);
extern int	cmd_remove(int argc, char **argv);
extern int	cmd_replace(int argc, char **argv);
extern int	cmd_rejoin(int argc, char **argv);
extern int	cmd_check(int argc, char **argv);
extern int	cmd_witness(int argc, char **argv);
extern int	cmd_history(int argc, char **argv);
extern int	cmd_settings(int argc, char **argv);
extern int	cmd_restart(int argc, char **argv);
extern int	cmd_rotate(int argc, char **argv);
extern int	cmd_hba(int argc, char **argv);
extern int	cmd_psql(int argc, char **argv);
extern int	cmd_pgbouncer(int argc, char **argv);
extern int	cmd_hold(int argc, char **argv);
extern int	cmd_watch(int argc, char **argv);
extern int	cmd_upgrade(int argc, char **argv);
extern int	cmd_undo(int argc, char **argv);
extern int	cmd_drill(int argc, char **argv);

/* ---- arguments.c -------------------------------------------------------- */

typedef struct Option
{
	const char *name;			/* --name; NULL ends the table */
	int			letter;			/* -l; 0 = it has none */
	int			has_arg;			/* no_argument, required_argument or optional_argument */
	/* Puts the value into place.  False: it is wrong, which was said. */
	bool		(*handler) (const struct Option *option, char *value);
	void	   *target;
} Option;

extern bool option_set_flag(const Option *option, char *value);	/* into a bool */
extern bool option_set_string(const Option *option, char *value);	/* char * */
extern bool option_set_path(const Option *option, char *value);	/* char *, as an absolute path */
extern bool option_set_seconds(const Option *option, char *value);	/* int, at most SECONDS_MAX */
extern bool option_set_port(const Option *option, char *value);	/* int */
extern bool option_increase_verbosity(const Option *option, char *value);

#define FLAG(name, letter, into) {name, letter, no_argument, option_set_flag, into}
#define TEXT(name, letter, into) {name, letter, required_argument, option_set_string, into}
#define DIRECTORY(name, letter, into) {name, letter, required_argument, option_set_path, into}
#define SECONDS(name, letter, into) {name, letter, required_argument, option_set_seconds, into}
#define CUSTOM_OPTION(name, letter, take, into) {name, letter, required_argument, take, into}

#define VERBOSE {"verbose", 'v', no_argument, option_increase_verbosity, NULL}

/* What COMMON_HELP explains. */
#define COMMON_OPTIONS(common) \
	TEXT("pgdata", 'D', &(common)->directory), \
	CONNECTION_OPTIONS(common)

#define CONNECTION_OPTIONS(common) \
	TEXT("dbname", 'd', &(common)->dbname), \
	TEXT("host", 'h', &(common)->host), \
	TEXT("port", 'p', &(common)->port), \
	TEXT("username", 'U', &(common)->username), \
	TEXT("token", 0, &(common)->token), \
	SECONDS("timeout", 't', &(common)->timeout), \
	VERBOSE

#define END_OF_OPTIONS {NULL, 0, 0, NULL, NULL}

/* Arguments beside the options: any number, or a command with options of its own. */
#define ANY_ARGUMENTS	(-1)
#define COMMAND_ARGUMENTS		(-2)

/*
 * Reads the options of argv[0], and leaves optind at the first of at most `most` arguments.  Ends
 * the program after --help, and with EXIT_USAGE after a mistake.
 */
extern void read_options(int argc, char **argv, const Option *options, const char *help, int max_args);

/* ---- arguments.c ----------------------------------------------------------- */

#define FORWARDED_OPTIONS_MAX 32

typedef struct ForwardedOptions
{
	const char *arguments[FORWARDED_OPTIONS_MAX];
	int			count;
} ForwardedOptions;

extern bool option_forward(const Option *option, char *value);
extern bool option_forward_path(const Option *option, char *value);	/* the program wants it from the root */
extern bool option_forward_compression(const Option *option, char *value);

#define INITDB_OPTIONS(passed) \
	CUSTOM_OPTION("encoding", 0, option_forward, passed), \
	CUSTOM_OPTION("locale", 0, option_forward, passed), \
	CUSTOM_OPTION("lc-collate", 0, option_forward, passed), \
	CUSTOM_OPTION("lc-ctype", 0, option_forward, passed), \
	CUSTOM_OPTION("lc-messages", 0, option_forward, passed), \
	CUSTOM_OPTION("lc-monetary", 0, option_forward, passed), \
	CUSTOM_OPTION("lc-numeric", 0, option_forward, passed), \
	CUSTOM_OPTION("lc-time", 0, option_forward, passed), \
	CUSTOM_OPTION("locale-provider", 0, option_forward, passed), \
	CUSTOM_OPTION("icu-locale", 0, option_forward, passed), \
	CUSTOM_OPTION("icu-rules", 0, option_forward, passed), \
	CUSTOM_OPTION("builtin-locale", 0, option_forward, passed), \
	CUSTOM_OPTION("text-search-config", 0, option_forward, passed), \
	CUSTOM_OPTION("wal-segsize", 0, option_forward, passed), \
	{"allow-group-access", 0, no_argument, option_forward, passed}, \
	CUSTOM_OPTION("waldir", 0, option_forward_path, passed)

#define BASEBACKUP_OPTIONS(passed) \
	CUSTOM_OPTION("max-rate", 0, option_forward, passed), \
	CUSTOM_OPTION("compress", 0, option_forward_compression, passed)

/* ---- privileges.c ----------------------------------------------------------- */

/*
 * For root: goes on as the owner of the server, in another process, and returns -1 there.  In this
 * one it returns the exit code at the end.  For everybody else: -1.
 */
extern int	privileges_drop(int argc, char **argv);

/* Has root do that, if root has typed the command; action: start, stop or restart. */
extern bool privileged_systemctl(const char *action, const char *unit);

/* Writes the token into a file that root has opened; false: it is no such file. */
extern bool privileged_write_token(const char *path, const char *text);

/* ---- terminal.c ----------------------------------------------------------- */

#define COLOUR_GOOD "32"
#define COLOUR_WARNING "33"
#define COLOUR_BAD "31"
#define COLOUR_PLAIN "0"

extern int	terminal_width(void);
extern const char *terminal_colour_escape(const char *colour);
extern void terminal_print_wrapped(int indent, const char *text);

/* ---- terminal.c --------------------------------------------------------- */

/* From main(): a terminal gets text and colours from now on, whatever is printed. */
extern void terminal_sanitize_output(void);

/* An empty screen, for what is printed again and again. */
extern void terminal_clear(void);

#endif							/* PGQ_COMMAND_H */
