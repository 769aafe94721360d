/*
 * sandbox_drill.c
 *	  Release the command of a sandbox once the cluster is healthy, and cause the faults of --drill.
 *
 * Unlike "pg_quorum drill", this process writes nothing to the database.  The user's command is
 * the client, and the times come from quorum.history.
 */
#include "sandbox.h"

#include <signal.h>

#define CALM_MS			2000	/* time for the command to work before each fault */
#define SURVEY_POLL_MS	100

/* The faults that have taken place, one on each line. */
typedef struct FaultList
{
	PQExpBuffer text;
	int			count;
} FaultList;

/* Microseconds from the fault in term $1 until the next leader accepted writes. */
static const char pause_sql[] =
"SELECT (extract(epoch FROM min(at) FILTER (WHERE event = 'gate_open' AND term > $1)"
" - max(at) FILTER (WHERE event = 'drill' AND term = $1)) * 1000000)::pg_catalog.int8 FROM quorum.history";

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
		survey = survey_collect(&(CommonOptions) {.no_prompt = true});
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

/*
 * Cause a fault and wait for the recovery.  Unless the leader rejects the fault, append a line to
 * the list.  Returns false if the cluster does not recover.
 */
static bool
cause_fault(const Survey *before, DrillFault fault, int64 started_at, FaultList *list)
{
	PGconn	   *conn = before->leader->endpoint->conn;
	int64		fault_at = drill_now_us();
	Survey	   *after;

	if (!drill_send_fault(conn, fault))
		return false;
	after = await_health("recover", atoll(before->term), conn);
	if (after != NULL && strcmp(after->term, before->term) == 0)
	{
		survey_free(after);
		return true;
	}
	list->count++;
	appendPQExpBuffer(list->text, "  at %s, %s of %s", drill_format_duration(fault_at - started_at),
					  drill_fault_names[fault], before->leader->name);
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
	appendPQExpBufferChar(list->text, '\n');
	return after != NULL;
}

static void
note_termination(int number)
{
	CancelRequested = true;
}

/* Cause the faults in turn until the command ends, and list them.  Returns true on success. */
static bool
repeat_faults(const Sandbox *sandbox)
{
	const DrillFaults *faults = &sandbox->faults;
	FaultList	list = {createPQExpBuffer(), 0};
	int64		started_at = drill_now_us();
	bool		healthy = true;

	(void) signal(SIGTERM, note_termination);
	while (healthy && !sandbox->progress->command_ended)
	{
		DrillFault	fault = faults->list[list.count % faults->count];
		Retry		calm = retry_for(CALM_MS, SANDBOX_POLL_MS);
		Survey	   *survey;

		while (retry_next(&calm) && !sandbox->progress->command_ended)
			continue;
		survey = await_health("recover", 0, NULL);
		healthy = survey != NULL &&
			(sandbox->progress->command_ended || cause_fault(survey, fault, started_at, &list));
		if (survey != NULL)
			survey_free(survey);
	}
	if (list.count > 0)
		pg_log_info("faults since the start of the command:\n%s", list.text->data);
	if (healthy && list.count == 0)
		return refuse("no fault took place while the command ran",
					  psprintf("Let the command run longer. The first fault is due after %d s.", CALM_MS / 1000));
	if (healthy && list.count < faults->count)
		pg_log_warning("the command ended before the fault \"%s\"", drill_fault_names[faults->list[list.count]]);
	return healthy;
}

/*
 * Main function of the drill process.  Returns false after logging an error if the cluster does not
 * become healthy, or if the drill fails.
 */
bool
sandbox_drill_run(const Sandbox *sandbox)
{
	Survey	   *survey;

	for (int i = 0; i < SANDBOX_MEMBERS; i++)
		sandbox_wait_for(&sandbox->progress->joined[i]);
	survey = await_health("become healthy", 0, NULL);
	if (survey == NULL ||
		(sandbox->faults.count > 0 &&
		 !drill_check_prerequisites(survey, sandbox->faults.list, sandbox->faults.count)))
		return false;
	survey_free(survey);
	sandbox->progress->ready = true;
	return sandbox->faults.count == 0 || repeat_faults(sandbox);
}
