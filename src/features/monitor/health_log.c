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

#include "commit/commit_gate_and_lease.h"
#include "core/quorum_words.h"
#include "http/http.h"
#include "http/http_reason_texts.h"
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

	for (int i = 0; i < report->problem_count; i++)
	{
		const HttpProblem *problem = &report->problems[i];

		if (problem->member != NULL && (chosen[0] == '\0' || problem->member == report->leader))
			chosen = problem->text;
	}
	return chosen;
}

/*
 * Return true if two problem texts differ at most in numbers after the first word, which is usually
 * a member name.  Such numbers are running times, as in "for 31 s".
 */
static bool
is_same_problem(const char *a, const char *b)
{
	bool		in_first_word = true;

	for (; *a == *b && *a != '\0'; a++, b++)
	{
		in_first_word = in_first_word && *a != ' ';
		if (!in_first_word && *a == ' ')
		{
			a += strspn(a + 1, "0123456789");
			b += strspn(b + 1, "0123456789");
		}
	}
	return *a == '\0' && *b == '\0';
}

/*
 * Log a WARNING when the cluster has become degraded or its first problem has changed, and a LOG
 * message when it is healthy again.
 */
static void
log_stable_change(const HttpHealthReport *report)
{
	static char logged[HTTP_PROBLEM_SIZE] = "";
	static char last[HTTP_PROBLEM_SIZE] = "";
	static uint64 since = 0;
	const char *text = report->problem_count > 0 ? report->problems[0].text : "";

	if (!is_same_problem(text, last))
		since = pgq_now_mono();
	strlcpy(last, text, sizeof(last));
	if (is_same_problem(last, logged) || pgq_now_mono() - since < STABLE_PERIOD_US)
		return;
	strlcpy(logged, last, sizeof(logged));
	if (logged[0] == '\0')
		ereport(LOG, (errmsg("quorum: the cluster is healthy")));
	else
		ereport(WARNING,
				(errmsg("quorum: the cluster is degraded: %s", logged),
				 report->problems[0].command != NULL ?
				 errhint("Run \"pg_quorum %s -D %s\".", report->problems[0].command, DataDir) :
				 errhint("\"pg_quorum status -D %s\" shows all members.", DataDir)));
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

	if (XLogArchivingActive())
		pgstat_clear_snapshot();	/* the archiver's statistics are cached otherwise */
	reason = pgq_reason_for_node_status(view, buffer);
	own_problem[0] = '\0';

	/* A certificate problem comes from QuorumFacts.reason; copied back, it would never end. */
	if (http_reason_is_problem(reason, false) &&
		strncmp(reason, PGQ_UNFOLLOWABLE_TEXT, strlen(PGQ_UNFOLLOWABLE_TEXT)) != 0)
		strlcpy(own_problem, reason, sizeof(own_problem));
	member_problem[0] = '\0';
	if (view->role != QUORUM_ROLE_LEADER || !pgq_gate_is_open())
		return;
	classify_cluster(view, reason, &report);
	strlcpy(member_problem, choose_problem_for_peers(&report), sizeof(member_problem));
	if (view->outlook.voters >= VOTERS_MIN)
		log_stable_change(&report);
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
