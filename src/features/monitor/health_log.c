/*
 * health_log.c
 *	  Write changes of the cluster's health to the leader's server log.
 *
 * The classification is the one that the status page, the metrics and "pg_quorum status" use (see
 * src/http/http_cluster_health.c).  Restarting members are briefly unreachable, so a new state is
 * logged only after it has lasted for STABLE_PERIOD_US.  This code runs in the quorum worker.
 */
#include "postgres.h"

#include "miscadmin.h"

#include "commit/gate.h"
#include "core/quorum_words.h"
#include "http/http.h"
#include "monitor.h"

#define STABLE_PERIOD_US	UINT64CONST(10000000)

/*
 * Minimum number of voters for logging changes of the cluster's health.  A smaller cluster always
 * counts as degraded, but its size is the administrator's choice, so we do not warn about it.
 */
#define VOTERS_MIN	3

/*
 * Classify the cluster's health into *report.  Returns the text of the first problem, or an empty
 * string if the cluster is healthy.
 */
static const char *
first_health_problem(const QuorumView *view, HttpHealthReport *report)
{
	static HttpSnapshot snapshot;
	HttpLiveStatus live = {.serves = true};

	snapshot.is_member = true;
	snapshot.view = *view;
	quorum_lacks_text(view->outlook.lacks & QUORUM_DEGRADED_SEVERE, snapshot.successor_problems,
					  sizeof(snapshot.successor_problems));
	pgq_monitor_collect_member_stats(&snapshot);
	http_build_health_report(&snapshot, &live, report);
	return report->problem_count > 0 ? report->problems[0].text : "";
}

/*
 * Log a WARNING when the cluster has become degraded or its first problem has changed, and a LOG
 * message when it is healthy again.  The quorum worker calls this once a second.  Does nothing
 * except on a leader that accepts writes.
 */
void
pgq_health_log_tick(const QuorumView *view)
{
	static HttpHealthReport report;
	static char logged[HTTP_PROBLEM_SIZE] = "";
	static char last[HTTP_PROBLEM_SIZE] = "";
	static uint64 since = 0;
	const char *text;

	if (view->role != QUORUM_ROLE_LEADER || !pgq_gate_is_open() ||
		view->outlook.voters < VOTERS_MIN)
		return;
	text = first_health_problem(view, &report);
	if (strcmp(text, last) != 0)
	{
		strlcpy(last, text, sizeof(last));
		since = pgq_now_mono();
	}
	if (strcmp(last, logged) == 0 || pgq_now_mono() - since < STABLE_PERIOD_US)
		return;
	strlcpy(logged, last, sizeof(logged));
	if (logged[0] == '\0')
		ereport(LOG, (errmsg("quorum: the cluster is healthy")));
	else
		ereport(WARNING,
				(errmsg("quorum: the cluster is degraded: %s", logged),
				 report.problems[0].command != NULL ?
				 errhint("Run \"pg_quorum %s -D %s\".", report.problems[0].command, DataDir) :
				 errhint("\"pg_quorum status -D %s\" shows all members.", DataDir)));
}
