/*
 * poolers.c
 *	  Stops the pgbouncers of quorum.pgbouncer while the leader changes.
 *
 * This server restarts behind the hand-over, and somebody has to let them go on then.  So the
 * command pg_quorum does it, in a process that outlives the server (src/bin/cluster/pgbouncer_pause.c): it
 * stops them, says so, and lets them go on when its input ends.
 *
 * A service manager or a container kills what is left when the first process of a server has ended.
 * So a server that is told to end meanwhile waits for that process.
 *
 * Not here: what the leader does about clients that come another way (commit/drain.c).
 */
#include "postgres.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/stat.h>
#include <unistd.h>

#include "miscadmin.h"
#include "storage/ipc.h"
#include "utils/guc.h"

#include "base/conninfo.h"
#include "base/program.h"
#include "net/clock.h"
#include "sql.h"

#define POOLERS_MAX		16
#define LIMIT_US		(6 * UINT64CONST(1000000))	/* until they stand still */
#define POLL_MS			50
#define PROGRAM			"pg_quorum"
#define SUBCOMMAND		"pgbouncer"
#define END_US			(15 * UINT64CONST(1000000))	/* it tries 10 s to find the next leader */

static char *consoles = "";
static int	keeper = -1;		/* its input */

/* Takes the next connection string off the text; NULL: there is none. */
static char *
next_console(char **text)
{
	char	   *console;

	*text += strspn(*text, "; \t\n");
	if (**text == '\0')
		return NULL;
	console = *text;
	*text += strcspn(*text, ";");
	if (**text != '\0')
		*(*text)++ = '\0';
	return console;
}

/* Every user may read the arguments of a program, and who may monitor reads settings. */
static const char *
what_is_wrong(const char *console)
{
	char		keyword[PGQ_CONNINFO_KEYWORD_SIZE];
	char		value[PGQ_CONNINFO_VALUE_SIZE];

	while (pgq_conninfo_parse_next_pair(&console, keyword, value))
	{
		if (strcmp(keyword, "password") == 0 || strcmp(keyword, "sslpassword") == 0)
			return "A password belongs into the password file of the user that runs the server.";
	}
	if (*console == '\0')
		return NULL;
	return "A connection string has keywords and values, such as \"host=pool1 port=6432 user=admin\".";
}

static bool
check_consoles(char **value, void **extra, GucSource source)
{
	char	   *copy = pstrdup(*value);
	char	   *text = copy;
	const char *console;
	const char *wrong = NULL;
	int			count = 0;

	(void) extra;
	(void) source;
	while (wrong == NULL && (console = next_console(&text)) != NULL)
	{
		wrong = ++count > POOLERS_MAX ? "It can have 16 connection strings." :
			what_is_wrong(console);
	}
	pfree(copy);
	if (wrong != NULL)
		GUC_check_errdetail("%s", wrong);
	return wrong == NULL;
}

void
pgq_poolers_init(void)
{
	DefineCustomStringVariable("quorum.pgbouncer",
							   "Admin consoles of the pgbouncers that wait while the leader changes as planned.",
							   "Connection strings without a password, with semicolons between them. Empty: none.",
							   &consoles, "", PGC_SUSET, GUC_SUPERUSER_ONLY, check_consoles, NULL,
							   NULL);
}

/* The program writes one byte when it has done what it could: 'y' if all of them stand still. */
static bool
stand_still(int output)
{
	uint64		until = pgq_now_mono() + LIMIT_US;
	struct pollfd line = {.fd = output, .events = POLLIN};
	char		answer = 'n';

	while (poll(&line, 1, POLL_MS) <= 0 && pgq_now_mono() < until && !QueryCancelPending &&
		   !ProcDiePending)
		;
	return line.revents != 0 && read(output, &answer, 1) == 1 && answer == 'y';
}

void
pgq_poolers_pause(void)
{
	const char *arguments[POOLERS_MAX + 2] = {SUBCOMMAND};
	char	   *text = pstrdup(consoles);
	int			count = 1;
	int			output;
	bool		done = false;

	while (count <= POOLERS_MAX && (arguments[count] = next_console(&text)) != NULL)
		count++;
	if (count == 1)
		return;
	pgq_poolers_resume();
	if (pgq_program_send_off(PROGRAM, arguments, &keeper, &output))
	{
		done = stand_still(output);
		close(output);
	}
	CHECK_FOR_INTERRUPTS();
	if (!done)
		ereport(WARNING,
				(errmsg("a pgbouncer of quorum.pgbouncer does not wait for the new leader"),
				 errdetail("Its clients may see errors. The server log says why.")));
}

void
pgq_poolers_resume(void)
{
	if (keeper >= 0)
		close(keeper);
	keeper = -1;
}

/* ---- in the postmaster, at its end ---------------------------------------------------------- */

/* One that this server has sent off, in an earlier life perhaps: it has the same directory. */
static bool
is_keeper(pid_t pid)
{
	char		path[64];
	char		arguments[MAXPGPATH + sizeof(SUBCOMMAND)] = "";
	const char *first;
	struct stat ours;
	struct stat theirs;
	int			file;

	snprintf(path, sizeof(path), "/proc/%d/cmdline", (int) pid);
	file = open(path, O_RDONLY);
	if (file < 0)
		return false;
	(void) !read(file, arguments, sizeof(arguments) - 2);
	close(file);
	first = arguments + strlen(arguments);
	if (first - arguments < (int) strlen(PROGRAM) ||
		strcmp(first - strlen(PROGRAM), PROGRAM) != 0 || strcmp(first + 1, SUBCOMMAND) != 0)
		return false;
	snprintf(path, sizeof(path), "/proc/%d/cwd", (int) pid);
	return stat(path, &theirs) == 0 && stat(".", &ours) == 0 && theirs.st_dev == ours.st_dev &&
		theirs.st_ino == ours.st_ino;
}

static void
wait_for_keeper(int code, Datum arg)
{
	uint64		until = pgq_now_mono() + END_US;
	bool		said = false;

	(void) code;
	(void) arg;
	if (MyProcPid != PostmasterPid || getpid() != PostmasterPid)
		return;
	while (pgq_program_signal(is_keeper, 0) > 0 && pgq_now_mono() < until)
	{
		if (!said)
			ereport(LOG, (errmsg("quorum: waiting until the pgbouncers of quorum.pgbouncer go on")));
		said = true;
		pg_usleep(POLL_MS * 1000);
	}
}

void
pgq_poolers_end_first(void)
{
	on_proc_exit(wait_for_keeper, 0);
}
