/*
 * cmd_hold.c
 *	  pg_quorum hold: runs a command on one host at a time.
 *
 * Not here: how the command is ended in time (watchdog.c).
 */
#include "bin/cluster/survey.h"

#include <signal.h>
#include <unistd.h>

#include "bin/base/watchdog.h"

#define TTL_SECONDS		10
#define WAIT_SECONDS	60		/* in one call: then another one begins, which sees a new leader */
#define RETRY_MS		200
#define RETRY_MS_MAX	5000	/* a leader that refuses is asked less and less often */
#define STEP_MS			1000	/* a guard that does not do its duty is noticed so soon */

typedef struct Hold
{
	ConnSpec   *spec;
	PGconn	   *conn;			/* NULL = none */
	const char *name;
	char	   *holder;
	int			ttl;			/* seconds */
	int			wait;			/* seconds; -1 = for ever */
	bool		keep;
	int			conflict_code;	/* when it cannot be held */
	char		token[32];		/* "" = not held */
	uint64		begin;			/* before the request was sent that holds it now: boottime_us() */
	char	   *refusal;		/* the error of the last answer; NULL = it had none */
	bool		hopeless;		/* ... and it will be the same whenever it is asked */
} Hold;

static volatile pid_t signalled = 0;	/* the command, while it runs */

static const char help[] =
"pg_quorum hold: run a command on one host at a time.\n\n"
"Usage:\n  pg_quorum hold [OPTION]... NAME [--] COMMAND [ARGUMENT]...\n\n"
"      --ttl=SECONDS      another host may take over when this one is silent for so\n"
"                         long (default: " CppAsString2(TTL_SECONDS) ")\n"
"  -w, --wait=SECONDS     give up when others hold the name for so long (default: never)\n"
"  -n, --no-wait          the same as --wait=0\n"
"      --keep             do not release the name at the end: it stays taken until\n"
"                         the ttl is over\n"
"  -E, --conflict-exit-code=CODE  when the name is not, or no longer, held (default: 1)\n\n"
COMMON_HELP
"\nThe command finds its token in QUORUM_TOKEN, and the name in QUORUM_NAME. It is ended,\n"
"by SIGTERM and then SIGKILL, before another host can hold the name.\n"
"\nExit codes: that of the command; 128 + N when signal N has ended it; 126, 127 when it\n"
"could not be run.\n";

/* ---- requests ----------------------------------------------------------------------------- */

static void
disconnect(Hold *hold)
{
	if (hold->conn != NULL)
		PQfinish(hold->conn);
	hold->conn = NULL;
}

/* Who tries again and again hears of an error when it is another one; NULL: there is none. */
static void
say_once(Hold *hold, const PGresult *error)
{
	const char *message = error != NULL ?
		PQresultErrorField(error, PG_DIAG_MESSAGE_PRIMARY) : NULL;

	if (message != NULL && (hold->refusal == NULL || strcmp(message, hold->refusal) != 0))
		report_sql_error(error);
	free(hold->refusal);
	hold->refusal = message != NULL ? pg_strdup(message) : NULL;
}

/* No right to call the function, no such function, no such schema. */
static bool
is_hopeless(const PGresult *result)
{
	static const char *const states[] = {"42501", "42883", "3F000"};
	const char *state = PQresultErrorField(result, PG_DIAG_SQLSTATE);

	for (size_t i = 0; state != NULL && i < lengthof(states); i++)
	{
		if (strcmp(state, states[i]) == 0)
			return true;
	}
	return false;
}

/*
 * The answer of a function, "" for null.  NULL: there is none, and so no connection any more.
 * begin: when it was asked.
 */
static char *
ask(Hold *hold, const char *sql, int count, const char *const *values, int timeout_ms,
	uint64 *begin)
{
	PGresult   *result;
	char	   *answer = NULL;

	if (hold->conn == NULL)
		hold->conn = connect_to_primary(hold->spec);
	if (hold->conn == NULL)
		return NULL;
	*begin = boottime_us();
	result = query(hold->conn, sql, count, values, timeout_ms, NULL, NULL);
	if (result != NULL && PQntuples(result) == 1)
		answer = pg_strdup(PQgetvalue(result, 0, 0));
	if (result != NULL)
		say_once(hold, PQresultErrorField(result, PG_DIAG_MESSAGE_PRIMARY) ? result : NULL);
	hold->hopeless = is_hopeless(result);
	if (answer == NULL)
		disconnect(hold);
	PQclear(result);
	return answer;
}

/* False: there was no answer, or it was no.  lost: it was no. */
static bool
renew(Hold *hold, bool *lost)
{
	const char *values[] = {hold->name, hold->token};
	uint64		begin;
	char	   *answer = ask(hold, "SELECT quorum.renew($1, $2)", 2, values, hold->spec->timeout_ms,
							 &begin);
	bool		renewed = answer != NULL && is_true(answer);

	*lost = answer != NULL && !renewed;
	if (renewed)
		hold->begin = begin;
	free(answer);
	return renewed;
}

/* One call.  Whoever has waited renews first: its time has been counted since it asked. */
static bool
acquire(Hold *hold, int wait)
{
	bool		lost;
	char	   *ttl = psprintf("%d s", hold->ttl);
	char	   *wait_text = psprintf("%d s", wait);
	const char *values[] = {hold->name, ttl, hold->holder, wait_text};
	char	   *answer = ask(hold, "SELECT quorum.acquire($1, ttl => $2, holder => $3, wait => $4)",
							 4, values, wait * 1000 + hold->spec->timeout_ms, &hold->begin);

	strlcpy(hold->token, answer != NULL ? answer : "", sizeof(hold->token));
	free(ttl);
	free(wait_text);
	free(answer);
	return hold->token[0] != '\0' && (wait == 0 || renew(hold, &lost));
}

static bool
acquire_in_time(Hold *hold)
{
	uint64		begin = boottime_us();
	int			pause = RETRY_MS;
	bool		lost;

	for (;;)
	{
		int			waited = (int) ((boottime_us() - begin) / 1000000);
		int			left = hold->wait < 0 ? WAIT_SECONDS : Max(0, hold->wait - waited);

		/* a token whose renewal got no answer may still be good */
		if ((hold->token[0] != '\0' && renew(hold, &lost)) ||
			acquire(hold, Min(left, WAIT_SECONDS)))
			return true;
		if (interrupted() || hold->hopeless || (hold->wait >= 0 && left == 0))
			return false;
		if (hold->conn != NULL)
			continue;
		sleep_ms(Min(pause, left * 1000));
		pause = hold->refusal != NULL ? Min(2 * pause, RETRY_MS_MAX) : RETRY_MS;
	}
}

/* ---- the command -------------------------------------------------------------------------- */

/* A command that ignores SIGTERM has a quarter of the ttl less a tenth for it. */
static WatchdogDeadline
limit_of(const Hold *hold)
{
	uint64		ttl_us = (uint64) hold->ttl * 1000000;

	return (WatchdogDeadline) {hold->begin + ttl_us / 4 * 3, hold->begin + ttl_us / 10 * 9};
}

static void
pass_signal(int number)
{
	if (signalled > 0)
		(void) kill(-signalled, number);
}

static void
start(Hold *hold, Watchdog *guard, char **command)
{
	setenv("QUORUM_NAME", hold->name, 1);
	setenv("QUORUM_TOKEN", hold->token, 1);
	watchdog_start_command(guard, command, limit_of(hold));
	signalled = guard->command_pid;
	(void) signal(SIGINT, pass_signal);
	(void) signal(SIGTERM, pass_signal);
	if (signal(SIGHUP, pass_signal) == SIG_IGN)
		(void) signal(SIGHUP, SIG_IGN);
}

/* Its exit code; cut: it had to end, for the name was not sure to be held any longer. */
static int
run_held(Hold *hold, char **command, bool *cut)
{
	uint64		every = (uint64) hold->ttl * 1000000 / 3;
	uint64		next = hold->begin + every;
	bool		lost = false;
	Watchdog		guard;

	start(hold, &guard, command);
	*cut = false;
	for (;;)
	{
		uint64		now = boottime_us();
		uint64		rest = lost ? STEP_MS : now < next ? (next - now) / 1000 + 1 : 0;
		bool		ended = watchdog_wait_for_exit(&guard, (int) Min(rest, STEP_MS));

		now = boottime_us();
		*cut = *cut || now >= guard.deadline.term_at;
		if (ended)
			break;
		if (now < next || lost)
			continue;
		next = now + RETRY_MS * 1000;
		if (renew(hold, &lost))
		{
			watchdog_set_deadline(&guard, limit_of(hold));
			next = hold->begin + every;
		}
		else if (lost)
			watchdog_set_deadline(&guard, (WatchdogDeadline) {0, 0});
	}
	signalled = 0;
	return watchdog_kill_and_reap(&guard);
}

static int
hold_and_run(Hold *hold, char **command)
{
	const char *values[] = {hold->name, hold->token};
	bool		cut;
	uint64		begin;
	int			code;

	if (!acquire_in_time(hold))
	{
		if (!interrupted() && hold->refusal == NULL)
			pg_log_error("another process holds \"%s\"", hold->name);
		return interrupted() ? EXIT_INTERRUPTED :
			hold->hopeless ? EXIT_USAGE : hold->conflict_code;
	}
	code = run_held(hold, command, &cut);
	if (cut)
	{
		pg_log_error("\"%s\" could not be held any longer: the command was ended", hold->name);
		code = hold->conflict_code;
	}
	if (cut || !hold->keep)
		free(ask(hold, "SELECT quorum.release($1, $2)", 2, values, hold->spec->timeout_ms, &begin));
	disconnect(hold);
	return code;
}

/* ------------------------------------------------------------------------------------------- */

static char *
own_name(void)
{
	char		host[256] = "";

	(void) gethostname(host, sizeof(host) - 1);
	return psprintf("%s, process %d", host, (int) getpid());
}

static bool
take_wait(const Option *option, char *value)
{
	*(int *) option->target = value == NULL || strcmp(value, "0") == 0 ? 0 :
		seconds_option("--wait", value, SECONDS_MAX);
	return true;
}

static bool
take_code(const Option *option, char *value)
{
	int			code = atoi(value);

	*(int *) option->target = code;
	if (code >= 0 && code <= 255 && strspn(value, "0123456789") == strlen(value))
		return true;
	return refuse("an exit code is a number from 0 to 255", NULL);
}

int
cmd_hold(int argc, char **argv)
{
	CommonOptions		common = {0};
	Hold		hold = {.ttl = TTL_SECONDS, .wait = -1, .conflict_code = EXIT_DEGRADED};
	const Option options[] = {
		COMMON_OPTIONS(&common),
		SECONDS("ttl", 0, &hold.ttl),
		CUSTOM_OPTION("wait", 'w', take_wait, &hold.wait),
		{"no-wait", 'n', no_argument, take_wait, &hold.wait},
		FLAG("keep", 0, &hold.keep),
		CUSTOM_OPTION("conflict-exit-code", 'E', take_code, &hold.conflict_code),
		END_OF_OPTIONS
	};

	read_options(argc, argv, options, help, COMMAND_ARGUMENTS);
	hold.name = optind < argc ? argv[optind++] : NULL;
	if (optind < argc && strcmp(argv[optind], "--") == 0)
		optind++;
	if (optind >= argc)
		return refuse_usage("hold", hold.name == NULL ? "no name given" : "no command given", NULL);
	if (hold.wait != 0)
		wait_for_local_server(common.directory);
	hold.spec = spec_create(&common, NULL);
	hold.spec->timeout_ms = Min(hold.spec->timeout_ms, Max(hold.ttl * 1000 / 5, 200));
	hold.holder = own_name();
	return hold_and_run(&hold, argv + optind);
}
