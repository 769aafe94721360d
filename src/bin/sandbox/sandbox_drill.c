/*
 * sandbox_drill.c
 *	  Release the command of a sandbox once its database is ready, and cause its faults.
 *
 * These are the faults of --drill, or otherwise those that the command requests with "pg_quorum
 * drill" (see drill_in_sandbox.c).
 *
 * This process writes no rows.  The user's command is the client, and
 * the times come from quorum.history.
 */
#include "sandbox.h"

#include <poll.h>
#include <signal.h>
#include <unistd.h>

#define CALM_MS			2000	/* time for the command to work before each fault */
#define SURVEY_POLL_MS	100
#define LIST_INDENT		"  "

/* The faults that have taken place, one on each line. */
typedef struct FaultList
{
	PQExpBuffer text;
	int64		started_at;		/* drill_now_us() at the start of the command */
	int			count;
	int			skipped;		/* rounds of lost-reply without a write */
	int			connections;	/* of the command, that the faults have ended */
	int			request;		/* socket of the current request, or -1 */
} FaultList;

/* Microseconds for which writes stopped after term $1. */
static const char pause_sql[] =
"SELECT (sum(phase_ms) * 1000)::pg_catalog.int8 FROM quorum.history WHERE event = 'leader_changed' AND term > $1";

/* The number of the command's connections.  Those of the sandbox and the members do not count. */
static const char connections_sql[] =
"SELECT count(*) FROM pg_stat_activity WHERE backend_type IN ('client backend', 'walsender')"
" AND usename <> '" REPLICATION_ROLE "'"
" AND (application_name !~ '^pg_quorum( |$)' OR datname = '" SANDBOX_DATABASE "')";

/* Return the fault that the leader suffers. */
static DrillFault
server_fault(DrillFault fault)
{
	return fault < DRILL_FAULTS ? fault : DRILL_KILL;
}

/* Return true if the cluster is healthy in a term after "after", and every standby streams. */
static bool
is_healthy(const Survey *survey, int64 after)
{
	for (int i = 0; i < survey->count; i++)
		if (!member_is_witness(&survey->members[i]) &&
			!drill_cluster_has_recovered(survey, survey->members[i].name))
			return false;
	return survey->code == EXIT_FINE && atoll(survey->term) > after;
}

/*
 * Wait for is_healthy(), and return that survey.  Returns NULL if interrupted, or after logging the
 * error that the cluster did not "what".  "after" is ignored if the quorum.drill() call on
 * fault_conn, which may be NULL, is rejected.
 */
static Survey *
await_health(const char *what, int64 after, PGconn *fault_conn)
{
	Survey	   *survey = NULL;

	for (Retry retry = retry_for(SANDBOX_WAIT_SECONDS * 1000, SURVEY_POLL_MS); retry_next(&retry);)
	{
		if (survey != NULL)
			survey_free(survey);
		if (fault_conn != NULL && drill_fault_was_rejected(fault_conn))
			after = 0;
		survey = survey_collect(&(CommonOptions) {.dbname = SANDBOX_CLUSTER_DATABASE,
												  .no_prompt = true});
		if (is_healthy(survey, after))
			return survey;
	}
	if (survey == NULL || interrupted())
		return NULL;
	pg_log_error("the cluster did not %s within %d s", what, SANDBOX_WAIT_SECONDS);
	if (survey->reference == NULL)
		survey_report_unreachable(survey);
	else
		survey_log_problems(survey);
	pg_log_error_hint("Use --keep to retain the server logs.");
	return NULL;
}

/* Return true if no further fault is to be caused. */
static bool
drill_is_over(const volatile SandboxProgress *progress)
{
	return progress->command_ended || progress->command_hangs || interrupted();
}

/*
 * If the fault needs that, have the relay cut its connections.  Returns false if the drill is over
 * or the request is withdrawn first, or after a warning if no write arrives for lost-reply.
 */
static bool
request_cut(volatile SandboxProgress *progress, DrillFault fault, FaultList *list)
{
	Retry		retry = retry_for(SANDBOX_WAIT_SECONDS * 1000, SANDBOX_POLL_MS);
	struct pollfd withdrawn = {list->request, POLLIN, 0};

	if (fault == server_fault(fault))
		return true;
	progress->cut_request = fault == DRILL_LOST_HOST ? SANDBOX_CUT_SILENTLY : SANDBOX_CUT_AT_COMMIT;
	while (retry_next(&retry) && !drill_is_over(progress) && poll(&withdrawn, 1, 0) <= 0)
		if (progress->is_cut)
			return true;
	progress->cut_request = SANDBOX_CUT_NONE;
	if (drill_is_over(progress) || withdrawn.revents != 0)
		return false;
	pg_log_warning("skipping the fault \"%s\", because no write has committed for %d s",
				   drill_fault_names[fault], SANDBOX_WAIT_SECONDS);
	list->skipped++;
	return false;
}

/* Wait until the leader has died, and let the relay continue.  Returns false if it refuses to. */
static bool
finish_cut(volatile SandboxProgress *progress, PGconn *conn)
{
	Retry		retry = retry_for(SANDBOX_WAIT_SECONDS * 1000, SANDBOX_POLL_MS);

	while (retry_next(&retry) && !drill_fault_was_rejected(conn) && PQstatus(conn) == CONNECTION_OK)
		continue;
	progress->cut_request = SANDBOX_CUT_NONE;
	return PQstatus(conn) != CONNECTION_OK;
}

/*
 * Cause a fault and wait for the recovery.  Unless the leader rejects the fault, append a line to
 * the list.  Returns false if the cluster does not recover.
 */
static bool
cause_fault(volatile SandboxProgress *progress, const Survey *before, DrillFault fault,
			FaultList *list)
{
	PGconn	   *conn = before->leader->endpoint->conn;
	bool		cuts = fault != server_fault(fault);
	const char *counted;
	int			connections;
	int64		fault_at;
	Survey	   *after;

	/* The leader does not list a connection that is still logging in. */
	counted = query_value(conn, connections_sql, 0, NULL, DRILL_QUERY_TIMEOUT_MS);
	connections = Max(counted != NULL ? atoi(counted) : 0, cuts ? progress->cut_count : 0);
	if (fault == DRILL_LOST_HOST && list->request >= 0 && connections > 0 &&
		progress->cut_count == 0)
		pg_log_warning("no connection falls silent, because none uses DATABASE_URL");
	fault_at = drill_now_us();
	if (!drill_send_fault(conn, server_fault(fault)))
		return false;
	if (cuts && !finish_cut(progress, conn))
		return true;
	after = await_health("recover", atoll(before->term), conn);
	if (after != NULL && strcmp(after->term, before->term) == 0)
	{
		survey_free(after);
		return true;
	}
	list->count++;
	list->connections += connections;
	appendPQExpBuffer(list->text, LIST_INDENT "at %s, %s of %s",
					  drill_format_duration(fault_at - list->started_at), drill_fault_names[fault],
					  before->leader->name);
	if (after != NULL)
	{
		const char *pause = query_value(after->leader->endpoint->conn, pause_sql, 1,
										&before->term, DRILL_QUERY_TIMEOUT_MS);

		appendPQExpBuffer(list->text, ": %s took over", after->leader->name);
		if (pause != NULL && atoll(pause) > 0)
			appendPQExpBuffer(list->text, " after %s", drill_format_duration(atoll(pause)));
		appendPQExpBuffer(list->text, ", healthy after %s", drill_format_duration(drill_now_us() - fault_at));
		survey_free(after);
	}
	appendPQExpBuffer(list->text, "; %d connection%s ended\n", connections, connections == 1 ? "" : "s");
	return after != NULL;
}

static void
note_termination(int number)
{
	CancelRequested = true;
}

/* Give the command time to work.  Time in which it waits for a lost host does not count. */
static void
let_command_work(const volatile SandboxProgress *progress)
{
	Retry		calm = retry_for(CALM_MS, SANDBOX_POLL_MS);

	while (retry_next(&calm) && !drill_is_over(progress))
		if (progress->command_waits)
			calm.deadline = monotonic_ms() + CALM_MS;
}

/* Report what the drill has not tested.  Returns false after logging an error if it has failed. */
static bool
judge_drill(const Sandbox *sandbox, const FaultList *list)
{
	const DrillFaults *faults = &sandbox->faults;
	int			rounds = list->count + list->skipped;

	if (sandbox->progress->command_hangs)
		return refuse("the command hangs: it has waited for a lost host for %d s",
					  "Give the application a query timeout, or the TCP timeouts that \"pg_quorum uri --format=libpq\" prints. "
					  "In production, HAProxy can close such connections instead (\"pg_quorum uri --format=haproxy\").",
					  SANDBOX_HANG_SECONDS);
	if (list->count == 0 && faults->count > 0)
		return refuse("no fault took place while the command ran",
					  psprintf("Let the command run longer. The first fault is due after %d s%s.", CALM_MS / 1000,
							   faults->list[0] == DRILL_LOST_REPLY ? ", at the next write through DATABASE_URL" : ""));
	if (rounds < faults->count)
		pg_log_warning("the command ended before the fault \"%s\"", drill_fault_names[faults->list[rounds]]);
	if (list->count > 0 && list->connections == 0)
	{
		pg_log_warning("no fault has ended a connection of the command");
		pg_log_warning_hint("Check that the command connects with DATABASE_URL, and stays connected.");
	}
	return true;
}

/* Cause one fault, unless the drill is over first.  Returns false if there is no recovery. */
static bool
run_round(volatile SandboxProgress *progress, DrillFault fault, FaultList *list)
{
	Survey	   *survey;
	bool		healthy;

	if (!drill_is_over(progress) && !request_cut(progress, fault, list))
		return true;
	survey = await_health("recover", 0, NULL);
	if (survey == NULL)
		return false;
	healthy = drill_is_over(progress) || cause_fault(progress, survey, fault, list);
	survey_free(survey);
	return healthy;
}

/* Wait briefly for a request of "pg_quorum drill", and serve it.  Returns like run_round(). */
static bool
serve_request(volatile SandboxProgress *progress, int listener, FaultList *list)
{
	size_t		line = list->text->len + strlen(LIST_INDENT);
	uint8		fault;
	Survey	   *survey;
	bool		healthy = true;

	if (poll(&(struct pollfd) {listener, POLLIN, 0}, 1, SANDBOX_POLL_MS) <= 0 ||
		(list->request = accept(listener, NULL, NULL)) < 0)
		return true;
	if (recv(list->request, &fault, 1, 0) == 1 && fault < DRILL_SANDBOX_FAULTS &&
		(survey = await_health("become healthy", 0, NULL)) != NULL)
	{
		survey_free(survey);
		healthy = run_round(progress, (DrillFault) fault, list);
	}
	if (healthy && list->text->len > line)
		(void) send(list->request, list->text->data + line, list->text->len - line, MSG_NOSIGNAL);
	close(list->request);
	return healthy;
}

/* Release the command, cause faults until it ends, and list them.  Returns true on success. */
static bool
repeat_faults(const Sandbox *sandbox)
{
	const DrillFaults *faults = &sandbox->faults;
	volatile SandboxProgress *progress = sandbox->progress;
	FaultList	list = {.text = createPQExpBuffer(), .request = -1, .started_at = drill_now_us()};
	int			listener = faults->count == 0 ? drill_in_sandbox_open(true) : -1;
	bool		healthy = true;

	(void) signal(SIGTERM, note_termination);
	progress->ready = true;
	while (healthy && !drill_is_over(progress))
	{
		if (faults->count == 0)
		{
			healthy = serve_request(progress, listener, &list);
			continue;
		}
		let_command_work(progress);
		healthy = run_round(progress, faults->list[(list.count + list.skipped) % faults->count],
							&list);
	}
	progress->cut_request = SANDBOX_CUT_NONE;
	if (list.count > 0)
		pg_log_info("faults since the start of the command:\n%s", list.text->data);
	return healthy && !interrupted() && judge_drill(sandbox, &list);
}

/*
 * Flush the leader's WAL with a commit, and wait until the standbys have replayed it.  They then
 * have the command's database, and show no lag.  Returns false after logging an error.
 */
static bool
await_replay(const Survey *survey)
{
	Retry		retry = retry_for(SANDBOX_WAIT_SECONDS * 1000, SANDBOX_POLL_MS);
	const char *lsn = sql_get_value(survey->leader->endpoint->conn,
									"SELECT pg_logical_emit_message(true, 'pg_quorum', '')");

	for (int i = 0; lsn != NULL && i < survey->count; i++)
	{
		const Member *member = &survey->members[i];

		while (member != survey->leader && member->endpoint != NULL &&
			   !is_true(query_value_if_possible(member->endpoint,
												psprintf("SELECT pg_last_wal_replay_lsn() >= '%s'", lsn),
												DRILL_QUERY_TIMEOUT_MS)))
			if (PQstatus(member->endpoint->conn) != CONNECTION_OK || !retry_next(&retry))
				return refuse("member \"%s\" has not replayed the creation of the database", NULL,
							  member->name);
	}
	return lsn != NULL;
}

/*
 * Main function of the drill process.  Returns false after logging an error if the cluster does not
 * become healthy, or if the drill fails.
 */
bool
sandbox_drill_run(const Sandbox *sandbox)
{
	DrillFault	faults[DRILL_LIST_MAX];
	Survey	   *survey;

	for (int i = 0; i < sandbox->faults.count; i++)
		faults[i] = server_fault(sandbox->faults.list[i]);
	sandbox_wait_for(&sandbox->progress->joined[1]);
	if (!sandbox_member_create_database(sandbox))
		return false;
	connect_close_all();
	sandbox_wait_for(&sandbox->progress->joined[2]);
	survey = await_health("become healthy", 0, NULL);
	if (survey == NULL || !await_replay(survey) ||
		(sandbox->faults.count > 0 &&
		 !drill_check_prerequisites(survey, faults, sandbox->faults.count)))
		return false;
	survey_free(survey);
	return repeat_faults(sandbox);
}
