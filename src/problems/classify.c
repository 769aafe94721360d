/*
 * classify.c
 *	  Classify a cluster as healthy, degraded or down, and list its problems.
 *
 * This file is compiled into both the server library and the pg_quorum command, so that they always
 * agree.  The input is collected by http_cluster_health_input.c in a server and by
 * src/bin/cluster/cluster_health.c in the command.  The texts are in problem.c.
 */
#include "classify.h"

#include <stdio.h>
#include <string.h>

#include "reason_texts.h"

/*
 * Append a problem to the report, and return it.  The report has room for one problem and one note
 * of each member, and all of the cluster.  See pgq_problem_init() for the arguments.
 */
PgqProblem *
pgq_report_add(PgqHealthReport *report, PgqProblemKind kind, const char *member,
			   const char *detail)
{
	PgqProblem *problem = &report->problems[report->problem_count++];

	pgq_problem_init(problem, kind, member, detail);
	if (report->health == PGQ_HEALTHY && problem->type->severity != PGQ_NOTE)
		report->health = PGQ_DEGRADED;
	return problem;
}

/* Return what is known about an unreachable member besides its silence, or NULL. */
static const char *
describe_absent_member(const PgqMemberHealth *member)
{
	const char *colon = member->unelectable_kind == PGQ_PROBLEM_UNREACHABLE ?
		strstr(member->unelectable_reason, ": ") : NULL;

	if (colon != NULL)
		return colon + 2;
	return member->out_of_sync ? "is out of sync" : NULL;
}

/*
 * Return true if a member's own reason, of the given kind, degrades the cluster.
 *
 * On a leader that accepts writes, a reason without a kind does too, so a new fault is never
 * reported as healthy.  A standby has many such reasons that are normal, or that check_member()
 * covers already.
 */
static bool
reason_is_problem(const PgqCluster *cluster, const PgqMemberHealth *member, PgqProblemKind kind)
{
	if (kind != PGQ_PROBLEM_OTHER)
		return pgq_problem_degrades_member(kind);
	return member->own_reason != NULL && member->leads && cluster->serves;
}

/* Add the member's most serious problem, if it has any, to the report. */
static void
check_member(const PgqCluster *cluster, const PgqMemberHealth *member, PgqHealthReport *report)
{
	PgqProblemKind own = member->own_kind;
	const char *name = member->name;

	if (member->outdated)
		pgq_report_add(report, PGQ_PROBLEM_OUTDATED, name, NULL);
	else if (!member->reachable)
		pgq_report_add(report, member->cut_off ? PGQ_PROBLEM_CUT_OFF :
					   member->state_unreadable ? PGQ_PROBLEM_STATE_UNREADABLE :
					   PGQ_PROBLEM_UNREACHABLE, name, describe_absent_member(member));
	else if (own == PGQ_PROBLEM_KEPT_COMMITS || (own == PGQ_PROBLEM_OWN_FAULT && member->refuses))
		pgq_report_add(report, own, name, member->own_reason);
	else if (member->reported != NULL)
		(void) snprintf(pgq_report_add(report, member->reported_kind, name, NULL)->text,
						PGQ_PROBLEM_SIZE, "%s", member->reported);
	else if (own == PGQ_PROBLEM_HANDED_OVER)
		pgq_report_add(report, own, name, NULL);
	else if (member->refuses)
		pgq_report_add(report, PGQ_PROBLEM_PORT_CLOSED, name, NULL);
	else if (member->session_error != NULL && own != PGQ_PROBLEM_DAMAGE)
		pgq_report_add(report, member->session_error_kind, name, member->session_error);
	else if (member->votes && !member->leads && member->unelectable_reason != NULL &&
			 cluster->paused == NULL)
		pgq_report_add(report, PGQ_PROBLEM_UNELECTABLE, name, member->unelectable_reason);
	else if (member->not_streaming && own != PGQ_PROBLEM_DAMAGE)
		pgq_report_add(report, PGQ_PROBLEM_NO_WAL, name, member->reason);
	else if (reason_is_problem(cluster, member, own))
		pgq_report_add(report, own, name, member->own_reason);
}

/*
 * Return the name of an unreachable voter that is in sync, if no reachable one with data is.
 * Otherwise return NULL.
 */
static const char *
find_only_candidate(const PgqCluster *cluster)
{
	const char *absent = NULL;

	for (int i = 0; i < cluster->count; i++)
	{
		const PgqMemberHealth *member = &cluster->members[i];

		if (!member->votes || member->witness || member->out_of_sync)
			continue;
		if (member->reachable)
			return NULL;
		absent = member->name;
	}
	return absent;
}

/*
 * Mark the cluster as down and explain why, if possible.  A reason reported by a member is
 * preferred, because it is more recent than our count of reachable voters.
 */
static void
report_cluster_down(const PgqCluster *cluster, PgqHealthReport *report)
{
	PgqProblemKind kind = cluster->no_leader_kind;
	const char *only_candidate = cluster->leader == NULL ? find_only_candidate(cluster) : NULL;
	char		text[PGQ_PROBLEM_SIZE];

	report->health = PGQ_DOWN;
	(void) snprintf(text, sizeof(text), "%d of %d voters %s reachable, %d " PGQ_TOO_FEW_VOTERS_TEXT,
					cluster->reachable, cluster->voters, cluster->reachable == 1 ? "is" : "are",
					cluster->needed);
	if (kind == PGQ_PROBLEM_AWAITS_FAILOVER)
	{
		pgq_report_add(report, kind, NULL, cluster->no_leader_reason);
		return;
	}
	if (only_candidate != NULL && cluster->reachable >= cluster->needed)
		pgq_report_add(report, PGQ_PROBLEM_NONE_IN_SYNC, only_candidate, NULL);
	else if (kind == PGQ_PROBLEM_TOO_FEW_VOTERS)
		pgq_report_add(report, kind, NULL, cluster->no_leader_reason);
	else if (cluster->no_leader_reason != NULL && cluster->paused == NULL)
		pgq_report_add(report, PGQ_PROBLEM_NO_LEADER, NULL, cluster->no_leader_reason);
	else if (cluster->leader == NULL && cluster->reachable < cluster->needed)
		pgq_report_add(report, PGQ_PROBLEM_TOO_FEW_VOTERS, NULL, text);
	if (cluster->leader == NULL && cluster->isolated != NULL)
		pgq_report_add(report, PGQ_PROBLEM_ISOLATED, cluster->isolated, NULL);
	if (cluster->manual_failover)
		pgq_report_add(report, PGQ_PROBLEM_MANUAL_FAILOVER, NULL, NULL);
}

/* Report what would go wrong if a member of a cluster that accepts writes failed now. */
static void
check_redundancy(const PgqCluster *cluster, PgqHealthReport *report)
{
	char		text[PGQ_PROBLEM_SIZE];

	if (cluster->voters <= 2)
		pgq_report_add(report, cluster->voters == 1 ? PGQ_PROBLEM_ONE_VOTER :
					   PGQ_PROBLEM_TWO_VOTERS, NULL, NULL);
	else if (cluster->reachable <= cluster->needed)
	{
		(void) snprintf(text, sizeof(text), "%d", cluster->reachable);
		pgq_report_add(report, PGQ_PROBLEM_NO_SPARE_VOTER, NULL, text);
	}
	else if (cluster->successor == NULL && cluster->paused == NULL)
		pgq_report_add(report, PGQ_PROBLEM_NO_SUCCESSOR, cluster->leader, NULL);
	else if (cluster->successor != NULL && cluster->successor_problems != NULL)
	{
		(void) snprintf(text, sizeof(text), "%s will become the leader, but cannot serve clients fully: %s",
						cluster->successor, cluster->successor_problems);
		pgq_report_add(report, PGQ_PROBLEM_DEGRADED_SUCCESSOR, cluster->leader, text);
	}
	if (cluster->fatal_zone != NULL)
		pgq_report_add(report, PGQ_PROBLEM_FATAL_ZONE, NULL, cluster->fatal_zone);
}

/*
 * Return the warning for a change that leaves so many voters, or NULL if a failover remains
 * possible.  Every command and function that takes a vote away uses this check.
 */
const char *
pgq_warning_about_remaining_voters(int voters, int reachable, int reachable_with_data)
{
	if (voters < 3)
		return "with fewer than three voters, the cluster cannot survive the loss of a voter";
	if (reachable - 1 <= voters / 2)
		return "until the unreachable voters return, the cluster cannot survive the loss of a voter";
	if (reachable_with_data < 2)
		return "with only one reachable voter that has data, the cluster cannot survive its loss";
	return NULL;
}

/*
 * Determine the health of a cluster and fill in the report.  Notes follow all other problems.
 * Problem texts are copied into the report, but names point to the caller's strings.
 */
void
pgq_classify_cluster_health(const PgqCluster *cluster, PgqHealthReport *report)
{
	memset(report, 0, offsetof(PgqHealthReport, problems));
	report->leader = cluster->leader;
	if (cluster->removed != NULL && cluster->leader == NULL)
	{
		/* What a removed member knows about the others is obsolete. */
		report->health = PGQ_DOWN;
		pgq_report_add(report, PGQ_PROBLEM_REMOVED, cluster->removed, NULL);
		return;
	}
	if (cluster->paused != NULL)
		pgq_report_add(report, PGQ_PROBLEM_PAUSED, NULL, cluster->paused);
	for (int i = 0; i < cluster->count; i++)
		check_member(cluster, &cluster->members[i], report);
	report->member_problem_count = report->problem_count;
	if (cluster->leader == NULL || !cluster->serves)
	{
		report_cluster_down(cluster, report);
		return;
	}
	check_redundancy(cluster, report);

	/* A note, because nothing that waits for a healthy cluster should wait for a new backup. */
	for (const PgqMemberHealth *m = cluster->members; m < cluster->members + cluster->count; m++)
		if (m->own_kind == PGQ_PROBLEM_ARCHIVE_READ)
			pgq_report_add(report, PGQ_PROBLEM_ARCHIVE_READ, m->name, m->own_reason);
	if (cluster->manual_failover)
		pgq_report_add(report, PGQ_PROBLEM_MANUAL_FAILOVER, NULL, NULL);
}
