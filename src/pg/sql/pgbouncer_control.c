/*
 * pgbouncer_control.c
 *	  Pause the pgbouncers listed in quorum.pgbouncer during a switchover.
 *
 * The old leader restarts after the handover, so it cannot resume the pgbouncers itself.  The
 * backend that runs the switchover therefore starts the pg_quorum command as a helper process that
 * outlives the server (src/bin/cluster/pgbouncer_pause.c).  The helper pauses the pgbouncers,
 * reports the result, and resumes them when its standard input is closed.
 *
 * A service manager or container runtime kills all remaining processes when the postmaster exits.
 * A postmaster that is shut down during a switchover therefore waits for the helper.
 *
 * Clients that connect directly are handled in commit/switchover_drain.c.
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
#include "base/files.h"
#include "base/program.h"
#include "net/clock.h"
#include "sql.h"

#define POOLERS_MAX			16
#define PAUSE_TIMEOUT_US	(6 * UINT64CONST(1000000))	/* wait for all pgbouncers to pause */
#define POLL_MS				50
#define PROGRAM				"pg_quorum"
#define SUBCOMMAND			"pgbouncer"
#define EXIT_WAIT_US		(15 * UINT64CONST(1000000))	/* the helper searches for the new leader
														 * for up to 10 s */

static char *pgbouncer_conninfos = "";
static int	helper_stdin = -1;	/* pipe to the helper's standard input, or -1 */

/*
 * Return the next entry of a semicolon-separated list of connection strings, or NULL at its end.
 * Modifies the list and advances *text.
 */
static char *
next_conninfo(char **text)
{
	char	   *conninfo;

	*text += strspn(*text, "; \t\n");
	if (**text == '\0')
		return NULL;
	conninfo = *text;
	*text += strcspn(*text, ";");
	if (**text != '\0')
		*(*text)++ = '\0';
	return conninfo;
}

/*
 * Return NULL if the connection string is acceptable, or else an error detail.  Passwords are
 * rejected, because every OS user can read a program's arguments and monitoring roles can read
 * settings.
 */
static const char *
validate_conninfo(const char *conninfo)
{
	const char *error;
	const char *hint;
	char		unused[1];

	if (pgq_conninfo_get_value(conninfo, "password", unused, sizeof(unused)) ||
		pgq_conninfo_get_value(conninfo, "sslpassword", unused, sizeof(unused)))
		return "Put the password into the password file of the user that runs the server.";
	if (pgq_conninfo_is_valid(conninfo, &error, &hint))
		return NULL;
	return "A connection string has keywords and values, such as \"host=pool1 port=6432 user=admin\".";
}

/* GUC check hook for quorum.pgbouncer. */
static bool
check_pgbouncer_setting(char **value, void **extra, GucSource source)
{
	char	   *copy = pstrdup(*value);
	char	   *text = copy;
	const char *conninfo;
	const char *error = NULL;
	int			count = 0;

	while (error == NULL && (conninfo = next_conninfo(&text)) != NULL)
	{
		error = ++count > POOLERS_MAX ? "At most 16 connection strings are allowed." :
			validate_conninfo(conninfo);
	}
	pfree(copy);
	if (error != NULL)
		GUC_check_errdetail("%s", error);
	return error == NULL;
}

/*
 * Define the setting quorum.pgbouncer.  Must be called before the "quorum" prefix is reserved.
 */
void
pgq_pgbouncer_define_guc(void)
{
	DefineCustomStringVariable("quorum.pgbouncer",
							   "Lists the admin consoles of PgBouncer instances to pause during a "
							   "planned leader change.",
							   "A semicolon-separated list of connection strings without "
							   "passwords. An empty string disables this.",
							   &pgbouncer_conninfos, "", PGC_SUSET, GUC_SUPERUSER_ONLY,
							   check_pgbouncer_setting, NULL, NULL);
}

/*
 * Wait for the one-byte reply of the helper, and return true if it is 'y', meaning that all
 * pgbouncers are paused.  Returns false on timeout, query cancel or termination.
 */
static bool
wait_until_paused(int output)
{
	uint64		until = pgq_now_mono() + PAUSE_TIMEOUT_US;
	struct pollfd line = {.fd = output, .events = POLLIN};
	char		answer = 'n';

	while (poll(&line, 1, POLL_MS) <= 0 && pgq_now_mono() < until && !QueryCancelPending &&
		   !ProcDiePending)
		;
	return line.revents != 0 && read(output, &answer, 1) == 1 && answer == 'y';
}

/*
 * Start the helper process and wait until it has paused the pgbouncers in quorum.pgbouncer.  If one
 * cannot be paused, this only raises a warning.
 */
void
pgq_pgbouncer_pause_all(void)
{
	const char *arguments[POOLERS_MAX + 2] = {SUBCOMMAND};
	char	   *text = pstrdup(pgbouncer_conninfos);
	int			count = 1;
	int			output;
	bool		done = false;

	while (count <= POOLERS_MAX && (arguments[count] = next_conninfo(&text)) != NULL)
		count++;
	if (count == 1)
		return;
	pgq_pgbouncer_request_resume();
	if (pgq_program_send_off(PROGRAM, arguments, &helper_stdin, &output))
	{
		done = wait_until_paused(output);
		close(output);
	}
	CHECK_FOR_INTERRUPTS();
	if (!done)
		ereport(WARNING,
				(errmsg("could not pause a PgBouncer instance in quorum.pgbouncer for the leader change"),
				 errdetail("Clients of that PgBouncer instance may see errors. See the server log "
						   "for the cause.")));
}

/*
 * Tell the helper process to resume the pgbouncers as soon as they can reach a leader.  This also
 * happens implicitly when the calling process exits.
 */
void
pgq_pgbouncer_request_resume(void)
{
	if (helper_stdin >= 0)
		close(helper_stdin);
	helper_stdin = -1;
}

/* ---- at postmaster exit ------------------------------------------------------------------ */

/*
 * Return true if the process is a "pg_quorum pgbouncer" helper of this server, possibly one started
 * before the last restart.  It is recognized by its command line and by having our data directory
 * as its working directory.
 */
static bool
is_pause_helper(pid_t pid)
{
	char		path[64];
	char		arguments[MAXPGPATH + sizeof(SUBCOMMAND)] = "";
	const char *first;
	struct stat data_dir;
	struct stat helper_cwd;

	snprintf(path, sizeof(path), "/proc/%d/cmdline", (int) pid);
	if (pgq_file_read(path, arguments, sizeof(arguments) - 1) < 0)
		return false;
	first = arguments + strlen(arguments);
	if (first - arguments < (int) strlen(PROGRAM) ||
		strcmp(first - strlen(PROGRAM), PROGRAM) != 0 || strcmp(first + 1, SUBCOMMAND) != 0)
		return false;
	snprintf(path, sizeof(path), "/proc/%d/cwd", (int) pid);
	return stat(path, &helper_cwd) == 0 && stat(".", &data_dir) == 0 &&
		helper_cwd.st_dev == data_dir.st_dev &&
		helper_cwd.st_ino == data_dir.st_ino;
}

/*
 * on_proc_exit callback of the postmaster that waits up to EXIT_WAIT_US for all pgbouncer helpers
 * to finish.
 */
static void
wait_for_pause_helper_exit(int code, Datum arg)
{
	uint64		until = pgq_now_mono() + EXIT_WAIT_US;
	bool		logged = false;

	if (MyProcPid != PostmasterPid || getpid() != PostmasterPid)
		return;
	while (pgq_program_signal(is_pause_helper, 0) > 0 && pgq_now_mono() < until)
	{
		if (!logged)
			ereport(LOG,
					(errmsg("quorum: waiting for the PgBouncer instances in quorum.pgbouncer to resume"),
					 errdetail("The instances were paused for a leader change. The shutdown "
							   "continues when they have resumed, or after a time limit.")));
		logged = true;
		pg_usleep(POLL_MS * 1000);
	}
}

/*
 * Make the postmaster wait for the pgbouncer helper process before it exits.
 *
 * Must be called before pgq_restart_init().  Exit callbacks run in reverse order, so in an in-place
 * restart the postmaster then re-executes itself before our callback would wait.
 */
void
pgq_pgbouncer_register_helper_exit_wait(void)
{
	on_proc_exit(wait_for_pause_helper_exit, 0);
}
