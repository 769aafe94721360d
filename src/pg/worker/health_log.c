/*
 * health_log.c
 *	  Record changes of the cluster's health on the leader, and share problems.
 *
 * The classification is the one that the status page, the metrics and "pg_quorum status" use (see
 * src/problems/classify.c).  Restarting members are briefly unreachable, so a new state is
 * logged only after it has lasted for STABLE_PERIOD_US.  The server log has the first problem, and
 * quorum.history that of each member.  This code runs in the quorum worker.
 *
 * So that all members report the same health, a standby sends its own problem to the leader, and
 * the leader sends those of all members (see quorum_leader_health_text.c).
 */
#include "postgres.h"

#include "access/xlog.h"
#include "miscadmin.h"
#include "pgstat.h"

#include "base/guc.h"
#include "base/history.h"
#include "commit/commit_gate_and_lease.h"
#include "core/quorum_members.h"
#include "core/quorum_words.h"
#include "sql/cluster_status.h"
#include "sql/sql.h"
#include "worker.h"

#define STABLE_PERIOD_US	UINT64CONST(10000000)
#define RECORDED_PERIOD_US	UINT64CONST(5000000)	/* the same for quorum.history */

/*
 * Minimum number of voters for logging changes of the cluster's health.  A smaller cluster always
 * counts as degraded, but its size is the administrator's choice, so we do not warn about it.
 */
#define VOTERS_MIN	3

/* What quorum.history knows of the current problem of a member, or of the whole cluster. */
typedef struct ProblemRecord
{
	char		member[QUORUM_NAME_SIZE];	/* empty for the cluster */
	uint64		began_at;		/* there has been a problem since then; 0 = there is none */
	PgqProblemKind kind;		/* at the last tick */
	uint64		kind_since;
	PgqProblemKind recorded_kind;
	char		text[PGQ_HISTORY_DETAIL_SIZE];	/* as last recorded; empty = not recorded yet */
} ProblemRecord;

/* Results of the last tick: this server's own problem, and on a leader those of all members. */
static QuorumReason own_problem;
static QuorumReason member_problems[QUORUM_MAX_NODES];
static int	member_problem_count;

/* Classify the health of the cluster that this server leads.  "reason" is its status reason. */
static void
classify_cluster(const QuorumView *view, const QuorumReason *reason, PgqHealthReport *report)
{
	static HttpSnapshot snapshot;
	HttpLiveStatus live = {.serves = true};

	snapshot.is_member = true;
	snapshot.view = *view;
	snapshot.notice = *reason;
	quorum_lacks_text(view->outlook.lacks & QUORUM_DEGRADED_SEVERE, snapshot.successor_problems,
					  sizeof(snapshot.successor_problems));
	pgq_cluster_status_collect_members(&snapshot);
	http_build_health_report(&snapshot, &live, report);
}

/* Add to member_problems what the other members must learn from the leader. */
static void
collect_problems_for_peers(const QuorumView *view, const PgqHealthReport *report)
{
	for (int i = 0; i < report->member_problem_count; i++)
	{
		const PgqProblem *problem = &report->problems[i];
		QuorumReason *reason;

		if (problem->member == NULL || problem->kind == PGQ_PROBLEM_UNREACHABLE ||
			problem->kind == PGQ_PROBLEM_UNTESTED || member_problem_count == QUORUM_MAX_NODES)
			continue;
		reason = &member_problems[member_problem_count++];
		pgq_reason_set(reason, problem->kind, "%s", problem->text);
		reason->member = quorum_view_find_name(view, problem->member)->member.id;
	}
}

/* Log that the cluster is degraded, with the advice for its first problem. */
static void
log_problem(const PgqProblem *problem)
{
	char		hint[PGQ_HINT_SIZE] = "";

	(void) pgq_problem_hint(problem, pgq_node_name, DataDir, hint);
	ereport(WARNING,
			(errmsg("quorum: the cluster is degraded: %s", problem->text),
			 problem->type->command != NULL ? errhint("%s", hint) :
			 errhint("%s%s\"pg_quorum status -D %s\" shows all members.", hint, hint[0] != '\0' ? " " : "", DataDir)));
}

/*
 * Record in quorum.history when the problem of one member, or of the whole cluster, begins, changes
 * its kind or ends.  "problem" is NULL if there is none now.
 */
static void
record_problem(ProblemRecord *record, const PgqProblem *problem, QuorumTerm term)
{
	uint64		now = pgq_now_mono();

	if (problem == NULL)
	{
		if (record->text[0] != '\0')
			pgq_history_tell("problem_ended", term, record->member, record->text,
							 (now - record->began_at) / 1000.0);
		memset(record, 0, sizeof(*record));
		return;
	}
	if (record->began_at == 0 || problem->kind != record->kind)
		record->kind_since = now;
	if (record->began_at == 0)
		record->began_at = now;
	record->kind = problem->kind;
	if (now - record->kind_since < RECORDED_PERIOD_US ||
		(record->text[0] != '\0' && record->recorded_kind == problem->kind))
		return;
	record->recorded_kind = problem->kind;
	strlcpy(record->text, problem->text, sizeof(record->text));
	pgq_history_tell("problem_began", term, record->member, record->text,
					 (now - record->kind_since) / 1000.0);
}

/*
 * Return the problem of the named member, or the first one of the whole cluster if the name is
 * empty.  Returns NULL if there is none.
 */
static const PgqProblem *
find_problem(const QuorumView *view, const PgqHealthReport *report, const char *name)
{
	for (int i = 0; i < report->problem_count; i++)
	{
		const PgqProblem *problem = &report->problems[i];
		bool		of_member = i < report->member_problem_count && problem->member != NULL &&
			!problem->type->from_backlog;

		if (problem->type->severity != PGQ_NOTE &&
			(of_member ? strcmp(problem->member, name) == 0 :
			 name[0] == '\0' && view->outlook.voters >= VOTERS_MIN))
			return problem;
	}
	return NULL;
}

/* Update quorum.history for the problems of each member, and for those of the whole cluster. */
static void
record_problems(const QuorumView *view, const PgqHealthReport *report)
{
	static ProblemRecord records[QUORUM_MAX_NODES + 1];

	for (int i = 0; i <= QUORUM_MAX_NODES; i++)
	{
		ProblemRecord *record = &records[i];
		const char *name = i < view->member_count ? view->members[i].member.name : "";

		/* The removal of a member moves the later ones to other places. */
		if (strcmp(record->member, name) != 0)
			record_problem(record, NULL, view->term);
		strlcpy(record->member, name, sizeof(record->member));
		if (name[0] != '\0' || i == QUORUM_MAX_NODES)
			record_problem(record, find_problem(view, report, name), view->term);
	}
}

/*
 * Record in quorum.history that this member cannot read the archive back.  The leader does not
 * learn of that, because it does not degrade the cluster.
 */
static void
record_unreadable_archive(const QuorumView *view, PgqProblemKind kind, const char *reason)
{
	static ProblemRecord record;
	PgqProblem problem;

	strlcpy(record.member, pgq_node_name, sizeof(record.member));
	pgq_problem_init(&problem, kind, pgq_node_name, reason);
	record_problem(&record, kind == PGQ_PROBLEM_ARCHIVE_READ ? &problem : NULL, view->term);
}

/*
 * Log a WARNING when the cluster has become degraded or its first problem has changed, and a LOG
 * message when it is healthy again.
 */
static void
log_stable_change(const QuorumView *view, const PgqHealthReport *report)
{
	static char logged[2 * QUORUM_NAME_SIZE] = "";
	static char last[sizeof(logged)] = "";
	static uint64 since = 0;
	const PgqProblem *first = &report->problems[0];
	char		key[sizeof(logged)] = "";

	/* The text would not do as a key: it can contain running times. */
	if (report->health != PGQ_HEALTHY)
		snprintf(key, sizeof(key), "%d %s", first->kind, first->member != NULL ? first->member : "");
	if (strcmp(key, last) != 0)
		since = pgq_now_mono();
	strlcpy(last, key, sizeof(last));
	if (strcmp(key, logged) == 0 || pgq_now_mono() - since < STABLE_PERIOD_US)
		return;
	strlcpy(logged, key, sizeof(logged));
	if (report->health != PGQ_HEALTHY)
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
	static PgqHealthReport report;
	QuorumReason reason;
	PgqProblemKind kind;

	if (XLogArchivingActive())
		pgstat_clear_snapshot();	/* the archiver's statistics are cached otherwise */
	(void) pgq_reason_for_node_status(view, &reason);
	kind = pgq_reason_kind(&reason);
	record_unreadable_archive(view, kind, reason.text);
	own_problem = (QuorumReason) {0};
	member_problem_count = 0;

	/*
	 * A certificate problem comes from QuorumFacts.reason; copied back, it would never end.  The
	 * report of a pending probe would arrive after its end, and degrade a healthy cluster.
	 */
	if (pgq_problem_degrades_member(kind) && kind != PGQ_PROBLEM_UNFOLLOWABLE &&
		kind != PGQ_PROBLEM_UNTESTED)
		own_problem = reason;
	if (view->role != QUORUM_ROLE_LEADER || !pgq_gate_is_open())
		return;
	classify_cluster(view, &reason, &report);
	collect_problems_for_peers(view, &report);
	record_problems(view, &report);
	if (view->outlook.voters >= VOTERS_MIN)
		log_stable_change(view, &report);
}

/*
 * Return QuorumFacts.reason as of the last tick.  On a primary, that is the problem of the member
 * whose turn is next.  Called in the quorum worker.
 */
const QuorumReason *
pgq_health_get_problem_for_peers(bool is_primary)
{
	static const QuorumReason none;
	const QuorumReason *next = &none;
	QuorumNodeId first = pgq_engine_view()->reported + 1;

	if (!is_primary)
		return &own_problem;

	/* The unsigned differences wrap around, so that lower IDs follow the highest one. */
	for (int i = 0; i < member_problem_count; i++)
	{
		if (next == &none || member_problems[i].member - first < next->member - first)
			next = &member_problems[i];
	}
	return next;
}
