/*
 * health_log.c
 *	  Write changes of the cluster's health to the leader's server log, and share problems.
 *
 * The classification is the one that the status page, the metrics and "pg_quorum status" use (see
 * src/http/http_cluster_health.c).  Restarting members are briefly unreachable, so a new state is
 * logged only after it has lasted for STABLE_PERIOD_US.  This code runs in the quorum worker.
 *
 * So that all members report the same health, a standby sends its own problem to the leader, and
 * the leader sends one problem to all members (see quorum_leader_health_text.c).
 */
#include "postgres.h"

#include "access/xlog.h"
#include "miscadmin.h"
#include "pgstat.h"

#include "base/guc.h"
#include "commit/commit_gate_and_lease.h"
#include "core/quorum_words.h"
#include "http/http.h"
#include "http_monitor.h"
#include "sql/sql.h"

#define STABLE_PERIOD_US	UINT64CONST(10000000)

/*
 * Minimum number of voters for logging changes of the cluster's health.  A smaller cluster always
 * counts as degraded, but its size is the administrator's choice, so we do not warn about it.
 */
#define VOTERS_MIN	3

/* Results of the last tick: this server's own problem, and on a leader that of any member. */
static char own_problem[QUORUM_REASON_SIZE];
static char member_problem[QUORUM_REASON_SIZE];

/* Classify the health of the cluster that this server leads.  "reason" is its status reason. */
static void
classify_cluster(const QuorumView *view, const char *reason, HttpHealthReport *report)
{
	static HttpSnapshot snapshot;
	HttpLiveStatus live = {.serves = true};

	snapshot.is_member = true;
	snapshot.view = *view;
	strlcpy(snapshot.notice, reason, sizeof(snapshot.notice));
	quorum_lacks_text(view->outlook.lacks & QUORUM_DEGRADED_SEVERE, snapshot.successor_problems,
					  sizeof(snapshot.successor_problems));
	pgq_monitor_collect_member_stats(&snapshot);
	http_build_health_report(&snapshot, &live, report);
}

/*
 * Return the problem that the other members must learn from the leader, or an empty string.  That
 * is the leader's own problem, or otherwise the first one of a reachable member.
 */
static const char *
choose_problem_for_peers(const HttpHealthReport *report)
{
	const char *chosen = "";

	for (int i = 0; i < report->member_problem_count; i++)
	{
		const HttpProblem *problem = &report->problems[i];

		if (problem->member != NULL && problem->kind != HTTP_PROBLEM_UNREACHABLE &&
			(chosen[0] == '\0' || problem->member == report->leader))
			chosen = problem->text;
	}
	return chosen;
}

/* Log that the cluster is degraded, with the advice for its first problem. */
static void
log_problem(const HttpProblem *problem)
{
	bool		is_for_other_host = problem->type->on_member && problem->member != NULL &&
		strcmp(problem->member, pgq_node_name) != 0;
	char		advice[HTTP_PROBLEM_SIZE] = "";
	char		command[HTTP_PROBLEM_SIZE + MAXPGPATH];

	(void) http_problem_advice(problem, advice);
	if (http_problem_command(problem, is_for_other_host ? "DIRECTORY" : DataDir, command,
							 sizeof(command)) == NULL)
		snprintf(command, sizeof(command), "\"pg_quorum status -D %s\" shows all members.", DataDir);
	ereport(WARNING,
			(errmsg("quorum: the cluster is degraded: %s", problem->text),
			 errhint("%s%s%s", advice, advice[0] != '\0' ? " " : "", command)));
}

/*
 * Log a WARNING when the cluster has become degraded or its first problem has changed, and a LOG
 * message when it is healthy again.
 */
static void
log_stable_change(const QuorumView *view, const HttpHealthReport *report)
{
	static char logged[2 * QUORUM_NAME_SIZE] = "";
	static char last[sizeof(logged)] = "";
	static uint64 since = 0;
	const HttpProblem *first = &report->problems[0];
	char		key[sizeof(logged)] = "";

	/* The text would not do as a key: it can contain running times. */
	if (report->health != HTTP_HEALTHY)
		snprintf(key, sizeof(key), "%d %s", first->kind, first->member != NULL ? first->member : "");
	if (strcmp(key, last) != 0)
		since = pgq_now_mono();
	strlcpy(last, key, sizeof(last));
	if (strcmp(key, logged) == 0 || pgq_now_mono() - since < STABLE_PERIOD_US)
		return;
	strlcpy(logged, key, sizeof(logged));
	if (report->health != HTTP_HEALTHY)
		log_problem(first);
	else
		ereport(LOG,
				(errmsg("quorum: the cluster is healthy"),
				 view->manual_failover ? errdetail("Automatic failover is off.") : 0));
}

/*
 * Update the problem that this server reports to the other members.  On a leader with an open gate,
 * also log changes of the cluster's health.  The quorum worker calls this once a second.
 */
void
pgq_log_cluster_health_if_changed(const QuorumView *view)
{
	static HttpHealthReport report;
	char		buffer[QUORUM_REASON_SIZE];
	const char *reason;
	HttpProblemKind kind;

	if (XLogArchivingActive())
		pgstat_clear_snapshot();	/* the archiver's statistics are cached otherwise */
	reason = pgq_reason_for_node_status(view, buffer);
	kind = http_problem_kind_of_reason(reason);
	own_problem[0] = '\0';

	/* A certificate problem comes from QuorumFacts.reason; copied back, it would never end. */
	if (http_problem_degrades_member(kind) && kind != HTTP_PROBLEM_UNFOLLOWABLE)
		strlcpy(own_problem, reason, sizeof(own_problem));
	member_problem[0] = '\0';
	if (view->role != QUORUM_ROLE_LEADER || !pgq_gate_is_open())
		return;
	classify_cluster(view, reason, &report);
	strlcpy(member_problem, choose_problem_for_peers(&report), sizeof(member_problem));
	if (view->outlook.voters >= VOTERS_MIN)
		log_stable_change(view, &report);
}

/*
 * Return the text for QuorumFacts.reason as of the last tick, or an empty string.  Called in the
 * quorum worker.
 */
const char *
pgq_health_get_problem_text_for_peers(bool is_primary)
{
	return is_primary ? member_problem : own_problem;
}
