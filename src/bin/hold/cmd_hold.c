/*
 * cmd_hold.c
 *	  pg_quorum hold: run a command on only one host at a time.
 *
 * We acquire an application lease with quorum.acquire(), start the command, and renew the lease
 * every third of its TTL, reconnecting if the leader changes.  If the lease cannot be renewed, the
 * command is terminated before the lease expires.  That deadline is enforced by
 * base/child_command_watchdog.c, even if this process dies.
 */
#include "bin/cluster/member_survey.h"

#include <signal.h>
#include <unistd.h>

#include "bin/base/child_command_watchdog.h"
#include "bin/base/os_user.h"
#include "bin/base/token.h"
#include "bin/host/local_server_control.h"

#define DEFAULT_TTL_SECONDS		10
#define ACQUIRE_WAIT_SECONDS	60	/* longest wait in one quorum.acquire() call; the next call can
									 * find a new leader */
#define RETRY_MS				200
#define RETRY_MS_MAX			5000	/* limit of the exponential backoff after errors from the
										 * leader */
#define WATCHDOG_POLL_MS		1000	/* how often we check the deadline, in case the watchdog is
										 * stopped */

typedef struct Hold
{
	ConnSpec   *spec;
	PGconn	   *conn;			/* NULL if not connected */
	const char *name;
	char	   *holder;
	int			ttl;			/* lifetime of the lease, in seconds */
	int			wait;			/* seconds to wait for the lease; -1 = forever */
	bool		keep;
	int			conflict_code;	/* exit code if the lease is not acquired or is lost */
	char		token[32];		/* number from quorum.acquire() that identifies our lease (a fencing
								 * token); "" = not held */
	uint64		lease_start_us;	/* pgq_now_boot() before sending the request that last acquired or
								 * renewed the lease */
	char	   *last_error;		/* error message of the last response; NULL = none */
	bool		permanent_error;	/* the last error will not go away by retrying */
} Hold;

static volatile pid_t command_group = 0;	/* process group to forward signals to; 0 = none */

static const char help[] =
"pg_quorum hold: run a command under the application lock NAME, on one host at a time.\n\n"
"Usage:\n  pg_quorum hold [OPTION]... NAME [--] COMMAND [ARGUMENT]...\n\n"
"      --ttl=SECONDS      the lock expires if this host does not renew it for this\n"
"                         long (default: " CppAsString2(DEFAULT_TTL_SECONDS) ")\n"
"  -w, --wait=SECONDS     give up if the lock is not free within this time (default: never)\n"
"  -n, --no-wait          same as --wait=0\n"
"      --keep             do not release the lock when COMMAND exits, but let it expire\n"
"  -E, --conflict-exit-code=CODE  exit code if the lock is not acquired, or is lost\n"
"                         (default: 1)\n\n"
COMMON_HELP
"\nThe replication role may not acquire locks: with -D or --token, name another role with -U.\n"
"COMMAND receives the fencing token in QUORUM_TOKEN, and the name of the lock in QUORUM_NAME.\n"
"It is terminated, by SIGTERM and then SIGKILL, before another host can acquire the lock.\n\n"
"Exit codes: that of COMMAND; 128 + N if signal N terminated it; 126 or 127 if it could\n"
"not be run.\n";

/* ---- lease requests ---- */

static void
disconnect(Hold *hold)
{
	PQfinish(hold->conn);
	hold->conn = NULL;
}

/*
 * Log a server error unless it repeats the previous one, so that retries do not flood the output.
 * A successful result makes us forget the previous error.
 */
static void
report_error_if_changed(Hold *hold, const PGresult *error)
{
	const char *message = PQresultErrorField(error, PG_DIAG_MESSAGE_PRIMARY);

	if (message != NULL && !is_same_value(message, hold->last_error))
	{
		report_sql_error(error);
		if (has_sqlstate(error, "42501") && PQresultErrorField(error, PG_DIAG_MESSAGE_HINT) == NULL)
			pg_log_error_hint("Role \"%s\" may not use this lock. Use -U to name a superuser, or a role of your own "
							  "after: GRANT USAGE ON SCHEMA quorum TO myrole; GRANT EXECUTE ON FUNCTION "
							  "quorum.acquire, quorum.renew, quorum.release TO myrole", PQuser(hold->conn));
	}
	free(hold->last_error);
	hold->last_error = message != NULL ? pg_strdup(message) : NULL;
}

/*
 * Run a query that returns one value on the leader, connecting first if necessary.  *start_us is
 * set to the time just before the query is sent.
 *
 * Returns the value as an allocated string, which is empty for SQL NULL.  On any failure, closes
 * the connection and returns NULL.
 */
static char *
call_lease_function(Hold *hold, const char *sql, int count, const char *const *values,
					int timeout_ms, uint64 *start_us)
{
	PGresult   *result;
	char	   *value = NULL;

	if (hold->conn == NULL)
		hold->conn = connect_to_primary(hold->spec);
	if (hold->conn == NULL)
		return NULL;
	*start_us = pgq_now_boot();
	result = query(hold->conn, sql, count, values, timeout_ms, NULL, NULL);
	if (result != NULL && PQntuples(result) == 1)
		value = pg_strdup(PQgetvalue(result, 0, 0));
	if (result != NULL)
		report_error_if_changed(hold, result);
	hold->permanent_error = is_permanent_error(result);
	if (value == NULL)
		disconnect(hold);
	PQclear(result);
	return value;
}

/*
 * Renew the lease and return true on success.  On failure, *lost is true if the leader replied that
 * we no longer hold the lease, and false if the request itself failed.
 */
static bool
renew_lease(Hold *hold, bool *lost)
{
	const char *values[] = {hold->name, hold->token};
	uint64		start_us;
	char	   *value = call_lease_function(hold, "SELECT quorum.renew($1, $2)", 2, values, hold->spec->timeout_ms,
											&start_us);
	bool		renewed = value != NULL && is_true(value);

	*lost = value != NULL && !renewed;
	if (renewed)
		hold->lease_start_us = start_us;
	free(value);
	return renewed;
}

/*
 * Call quorum.acquire() once, letting it wait up to "wait" seconds.  Returns true if we hold the
 * lease.
 *
 * We count the lease's lifetime from when the request was sent.  After a long wait in the server,
 * little or none of it would be left.  If the call was allowed to wait, we therefore renew the
 * lease immediately.
 */
static bool
try_acquire_lease(Hold *hold, int wait)
{
	bool		lost;
	char	   *ttl = psprintf("%d s", hold->ttl);
	char	   *wait_text = psprintf("%d s", wait);
	const char *values[] = {hold->name, ttl, hold->holder, wait_text};
	char	   *value = call_lease_function(hold, "SELECT quorum.acquire($1, ttl => $2, holder => $3, wait => $4)",
											4, values, wait * 1000 + hold->spec->timeout_ms,
											&hold->lease_start_us);

	strlcpy(hold->token, value != NULL ? value : "", sizeof(hold->token));
	free(ttl);
	free(wait_text);
	free(value);
	return hold->token[0] != '\0' && (wait == 0 || renew_lease(hold, &lost));
}

/*
 * Try to acquire the lease until --wait expires, reconnecting as needed.  Returns false on timeout,
 * interrupt or a permanent error.
 */
static bool
acquire_lease_with_retry(Hold *hold)
{
	uint64		start_us = pgq_now_boot();
	int			pause = RETRY_MS;
	bool		lost;

	for (;;)
	{
		int			waited = (int) ((pgq_now_boot() - start_us) / 1000000);
		int			left = hold->wait < 0 ? ACQUIRE_WAIT_SECONDS : Max(0, hold->wait - waited);

		/*
		 * If we acquired the lease earlier but its first renewal failed, it might still be ours, so
		 * try renewing first.
		 */
		if ((hold->token[0] != '\0' && renew_lease(hold, &lost)) ||
			try_acquire_lease(hold, Min(left, ACQUIRE_WAIT_SECONDS)))
			return true;
		if (interrupted() || hold->permanent_error || (hold->wait >= 0 && left == 0))
			return false;
		if (hold->conn != NULL)
			continue;
		sleep_ms(Min(pause, left * 1000));
		pause = hold->last_error != NULL ? Min(2 * pause, RETRY_MS_MAX) : RETRY_MS;
	}
}

/* ---- running the command ---- */

/*
 * Return the deadline for the command: SIGTERM after 75% of the TTL and SIGKILL after 90%, both
 * measured from the last successful acquire or renew request.
 */
static WatchdogDeadline
compute_command_deadline(const Hold *hold)
{
	uint64		ttl_us = (uint64) hold->ttl * 1000000;

	return (WatchdogDeadline) {hold->lease_start_us + ttl_us / 4 * 3,
							   hold->lease_start_us + ttl_us / 10 * 9};
}

/* Signal handler: pass the signal on to the command's process group. */
static void
forward_signal(int number)
{
	if (command_group > 0)
		(void) kill(-command_group, number);
}

/*
 * Start the command under the watchdog, with QUORUM_NAME and QUORUM_TOKEN in its environment, and
 * forward SIGINT, SIGTERM and SIGHUP to it.
 */
static void
start_command(Hold *hold, Watchdog *watchdog, char **command)
{
	setenv("QUORUM_NAME", hold->name, 1);
	setenv("QUORUM_TOKEN", hold->token, 1);
	supervised_command_start(watchdog, command, compute_command_deadline(hold));
	command_group = watchdog->command_pid;
	(void) signal(SIGINT, forward_signal);
	(void) signal(SIGTERM, forward_signal);
	if (signal(SIGHUP, forward_signal) == SIG_IGN)
		(void) signal(SIGHUP, SIG_IGN);

	/* A signal that arrived while the command was being started has not reached it. */
	if (interrupted())
		forward_signal(SIGTERM);
}

/*
 * Run the command, renewing the lease until it exits, and return its exit code.  *lease_expired is
 * set if the command had to be terminated because we could no longer be sure of holding the lease.
 */
static int
run_command_while_renewing(Hold *hold, char **command, bool *lease_expired)
{
	uint64		renew_interval_us = (uint64) hold->ttl * 1000000 / 3;
	uint64		next = hold->lease_start_us + renew_interval_us;
	bool		lost = false;
	Watchdog	watchdog;

	start_command(hold, &watchdog, command);
	*lease_expired = false;
	for (;;)
	{
		uint64		now = pgq_now_boot();
		uint64		wait_ms = lost ? WATCHDOG_POLL_MS : now < next ? (next - now) / 1000 + 1 : 0;
		bool		ended =
			supervised_command_kill_if_overdue_and_wait(&watchdog,
														(int) Min(wait_ms, WATCHDOG_POLL_MS));

		now = pgq_now_boot();
		*lease_expired = *lease_expired || now >= watchdog.deadline.term_at;
		if (ended)
			break;
		if (now < next || lost)
			continue;
		next = now + RETRY_MS * 1000;
		if (renew_lease(hold, &lost))
		{
			supervised_command_set_kill_deadline(&watchdog, compute_command_deadline(hold));
			next = hold->lease_start_us + renew_interval_us;
		}
		else if (lost)
			supervised_command_set_kill_deadline(&watchdog, (WatchdogDeadline) {0, 0});
	}
	command_group = 0;
	return supervised_command_kill_and_reap(&watchdog);
}

/*
 * Acquire the lease, run the command, and release the lease unless --keep was given.  Returns the
 * exit code for "pg_quorum hold".
 */
static int
hold_and_run(Hold *hold, char **command)
{
	const char *values[] = {hold->name, hold->token};
	bool		lease_expired;
	uint64		start_us;
	int			code;

	if (!acquire_lease_with_retry(hold))
	{
		if (!interrupted() && hold->last_error == NULL)
			pg_log_error("another process holds the application lock \"%s\"", hold->name);
		return interrupted() ? EXIT_INTERRUPTED :
			hold->permanent_error ? EXIT_USAGE : hold->conflict_code;
	}
	code = run_command_while_renewing(hold, command, &lease_expired);
	if (lease_expired)
	{
		pg_log_error("lost the lock \"%s\" because it could not be renewed, so the command was terminated", hold->name);
		code = hold->conflict_code;
	}
	if (lease_expired || !hold->keep)
		free(call_lease_function(hold, "SELECT quorum.release($1, $2)", 2, values, hold->spec->timeout_ms, &start_us));
	disconnect(hold);
	return code;
}

/* ---- options ---- */

/* Return the description of this process that is shown as the holder of the lease. */
static char *
build_holder_name(void)
{
	char		host[256] = "";

	(void) gethostname(host, sizeof(host) - 1);
	return psprintf("%s, process %d", host, (int) getpid());
}

/* Option handler for --wait and --no-wait.  Unlike other time options, it accepts 0. */
static bool
option_set_wait(const Option *option, char *value)
{
	*(int *) option->target = value == NULL || parse_milliseconds(value, 1000) == 0 ? 0 :
		seconds_option("--wait", value, SECONDS_MAX);
	return true;
}

static bool
option_set_exit_code(const Option *option, char *value)
{
	int			code = atoi(value);

	*(int *) option->target = code;
	if (code >= 0 && code <= 255 && strspn(value, "0123456789") == strlen(value))
		return true;
	return refuse("--conflict-exit-code must be a number from 0 to 255", NULL);
}

/*
 * Build the connection parameters.  The command must run as root if root has started us, so we
 * assume the privileges of the data directory's owner only while we read its files.
 */
static ConnSpec *
create_spec(const CommonOptions *common, bool wait)
{
	const char *directory = geteuid() == 0 ? options_get_data_directory(common) : NULL;
	ConnSpec   *spec;

	if (directory != NULL)
	{
		token_keep_if_root(common->token);
		switch_effective_user(find_directory_owner_or_exit("hold", directory));
	}
	if (wait)
		wait_for_local_server(common->directory);
	spec = connspec_create_from_options(common, NULL);
	if (directory != NULL)
		switch_effective_user(NULL);
	return spec;
}

/*
 * Entry point of "pg_quorum hold".  Returns the command's exit code, or the --conflict-exit-code if
 * the lease was not acquired or was lost.
 */
int
cmd_hold(int argc, char **argv)
{
	CommonOptions common = {0};
	Hold		hold = {.ttl = DEFAULT_TTL_SECONDS, .wait = -1, .conflict_code = EXIT_DEGRADED};
	const Option options[] = {
		COMMON_OPTIONS(&common),
		SECONDS("ttl", 0, &hold.ttl),
		CUSTOM_OPTION("wait", 'w', option_set_wait, &hold.wait),
		{"no-wait", 'n', no_argument, option_set_wait, &hold.wait},
		FLAG("keep", 0, &hold.keep),
		CUSTOM_OPTION("conflict-exit-code", 'E', option_set_exit_code, &hold.conflict_code),
		END_OF_OPTIONS
	};

	read_options(argc, argv, options, help, COMMAND_ARGUMENTS);
	hold.name = optind < argc ? argv[optind++] : NULL;
	if (optind < argc && strcmp(argv[optind], "--") == 0)
		optind++;
	if (optind >= argc)
		return refuse_usage("hold", hold.name == NULL ? "no lock name given" : "no command given", NULL);
	hold.spec = create_spec(&common, hold.wait != 0);
	hold.spec->timeout_ms = Min(hold.spec->timeout_ms, Max(hold.ttl * 1000 / 5, 200));
	hold.holder = build_holder_name();
	return hold_and_run(&hold, argv + optind);
}
