/*
 * http_cluster_health.c
 *	  Classify a cluster as healthy, degraded or down, and list its problems.
 *
 * This file is compiled into both the server library and the pg_quorum command, so that they always
 * agree.  The input is collected by http_cluster_health_input.c in a server and by
 * src/bin/cluster/cluster_health.c in the command.
 */
#include "http_cluster_health_input.h"

#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include "core/quorum_members.h"
#include "http_reason_texts.h"

#define CATALOG_ERROR_TEXT	"cannot read its catalogs"

static void add_problem(HttpHealthReport *report, const char *advice, const char *command,
						const char *format,...) __attribute__((format(printf, 4, 5)));

/*
 * Append a problem to the report, unless the report is full.  advice and command may be NULL, and
 * are not copied.
 */
static void
add_problem(HttpHealthReport *report, const char *advice, const char *command,
			const char *format,...)
{
	HttpProblem *problem = &report->problems[report->problem_count];
	va_list		args;

	if (report->problem_count == HTTP_PROBLEMS_MAX)
		return;
	report->problem_count++;
	problem->advice = advice;
	problem->command = command;
	problem->member_command = NULL;
	problem->member = problem->absent = NULL;
	va_start(args, format);
	(void) vsnprintf(problem->text, sizeof(problem->text), format, args);
	va_end(args);
}

static bool
starts_with(const char *text, const char *prefix)
{
	return strncmp(text, prefix, strlen(prefix)) == 0;
}

/*
 * Return true if the reason in a member's own quorum.status degrades the cluster.  reason may be
 * NULL.
 *
 * On a leader that accepts writes, every reason does unless it is known to be harmless, so a new
 * kind of fault is never reported as healthy.  A standby has many reasons that are normal, or that
 * check_member() covers already, so only the listed ones count.
 */
bool
http_reason_is_problem(const char *reason, bool serving_leader)
{
	if (reason == NULL || reason[0] == '\0')
		return false;
	if (serving_leader)
		return !starts_with(reason, PGQ_STANDBY_CLUSTER_TEXT) &&
			!starts_with(reason, PGQ_ADDRESS_MISMATCH_TEXT) &&
			!starts_with(reason, QUORUM_PAUSED_TEXT);
	return starts_with(reason, PGQ_REPLAY_STALLED_TEXT) || starts_with(reason, PGQ_ARCHIVE_TEXT) ||
		starts_with(reason, PGQ_DUPLICATE_ID_TEXT) || strcmp(reason, QUORUM_FULL_TEXT) == 0 ||
		starts_with(reason, QUORUM_DAMAGE_TEXT) || starts_with(reason, QUORUM_COLLATION_TEXT) ||
		starts_with(reason, PGQ_UNFOLLOWABLE_TEXT);
}

/* Report an unreachable member, with what else is known about it. */
static void
report_unreachable_member(const HttpMemberHealth *member, HttpHealthReport *report)
{
	const char *reason = member->unelectable_reason != NULL ? member->unelectable_reason : "";
	const char *extra = starts_with(reason, PGQ_NOT_HEARD_TEXT) ?
		reason + strlen(PGQ_NOT_HEARD_TEXT) :
		starts_with(reason, "out of sync") ? "is out of sync" : NULL;

	add_problem(report, member->cut_off ?
				"The member is running, but cut off from the leader. Check the network and its quorum port." :
				"Start the member's server, or repair the network between the members.", NULL, "%s is unreachable%s%s",
				member->name, extra != NULL ? ", and " : "", extra != NULL ? extra : "");
}

/* Add the command that ends the damage, if the problem of a member is one. */
static void
advise_on_damage(HttpProblem *problem)
{
	if (strstr(problem->text, ": " QUORUM_DAMAGE_TEXT) != NULL)
	{
		problem->advice = "If a file is missing, restore it. Otherwise, once another member leads, "
			"run on the damaged member's host:";
		problem->member_command = PGQ_RECLONE_COMMAND " -D DIRECTORY";
	}
	else if (strstr(problem->text, " " CATALOG_ERROR_TEXT) != NULL)
	{
		problem->advice = "If its server log shows no other cause, its files are damaged. "
			"Run on its host:";
		problem->member_command = PGQ_RECLONE_COMMAND " -D DIRECTORY";
	}
	else if (strstr(problem->text, ": " QUORUM_COLLATION_TEXT) != NULL)
	{
		problem->advice = "Install the matching library, or rebuild the indexes. For the steps, run:";
		problem->command = "check";
	}
}

/* Add the member's most serious problem, if it has any, to the report. */
static void
check_member(const HttpCluster *cluster, const HttpMemberHealth *member, HttpHealthReport *report)
{
	int			first = report->problem_count;

	if (!member->reachable)
	{
		report_unreachable_member(member, report);
		if (report->problem_count > first)
			report->problems[first].absent = member->name;
		return;
	}
	if (member->leader_report != NULL)
		add_problem(report, NULL, NULL, "%s", member->leader_report);
	else if (member->refuses)
		add_problem(report, "Start the server if this persists. The server log shows the cause.", NULL, "%s refuses connections", member->name);
	else if (member->catalog_error != NULL)
		add_problem(report, NULL, NULL, "%s " CATALOG_ERROR_TEXT ": %s", member->name,
					member->catalog_error);
	else if (member->connect_error != NULL)
		add_problem(report, "If clients get no answer either, switch over to another member:", "switchover",
					"%s is the leader, but does not answer queries from this host: %s", member->name, member->connect_error);
	else if (member->votes && !member->leads && member->unelectable_reason != NULL &&
			 cluster->paused == NULL)
		add_problem(report, NULL, NULL, "%s cannot become the leader: %s", member->name, member->unelectable_reason);
	else if (member->not_streaming)
		add_problem(report, member->reason != NULL ? NULL : "Its server log shows the cause.", NULL,
					"%s" HTTP_NO_WAL_TEXT "%s%s", member->name, member->reason != NULL ? ": " : "",
					member->reason != NULL ? member->reason : "");
	else if (http_reason_is_problem(member->own_reason, member->leads && cluster->serves))
		add_problem(report, NULL, NULL, "%s%s %s", member->name,
					starts_with(member->own_reason, PGQ_REPLAY_STALLED_TEXT) ? "" : ":",
					member->own_reason);
	if (report->problem_count == first)
		return;
	report->problems[first].member = member->name;
	advise_on_damage(&report->problems[first]);
	if (strstr(report->problems[first].text, ": " PGQ_LOST_SLOT_TEXT) != NULL)
		report->problems[first].advice = "Create the slot again and resynchronize its consumer, "
			"or run on the leader: SELECT quorum.forget_lost_slot('NAME')";
}

/*
 * Mark the cluster as down and explain why, if possible.  A reason reported by a member is
 * preferred, because it is more recent than our count of reachable voters.
 */
static void
report_cluster_down(const HttpCluster *cluster, HttpHealthReport *report)
{
	report->health = HTTP_DOWN;
	if (cluster->no_leader_reason != NULL &&
		starts_with(cluster->no_leader_reason, QUORUM_MANUAL_TEXT))
	{
		add_problem(report, "Start the last leader, or elect another one:", "failover", "%s",
					QUORUM_MANUAL_TEXT);
		return;
	}
	if (cluster->no_leader_reason != NULL && cluster->paused == NULL)
		add_problem(report, NULL, NULL, "%s", cluster->no_leader_reason);
	else if (cluster->leader == NULL && cluster->reachable < cluster->needed)
		add_problem(report, NULL, NULL, "%d of %d voters %s reachable, %d are needed to elect a leader",
					cluster->reachable, cluster->voters, cluster->reachable == 1 ? "is" : "are",
					cluster->needed);
	if (cluster->leader == NULL && cluster->isolated != NULL)
		add_problem(report, "Run \"pg_quorum status\" on their hosts. If these are down and will not return, "
					"see \"Disaster recovery\" in the manual.", NULL,
					"%s may be cut off: the voters that it cannot reach could have a leader", cluster->isolated);
}

/*
 * Determine the health of a cluster and fill in the report.  Problem texts are copied into the
 * report, but report->leader points to the caller's string.
 */
void
http_classify_cluster_health(const HttpCluster *cluster, HttpHealthReport *report)
{
	memset(report, 0, offsetof(HttpHealthReport, problems));
	report->leader = cluster->leader;
	if (cluster->removed != NULL && cluster->leader == NULL)
	{
		/* What a removed member knows about the others is obsolete. */
		report->health = HTTP_DOWN;
		add_problem(report, "Query one of the remaining members. Stop this server, or join it to "
							"the cluster again.", NULL,
					"%s " PGQ_REMOVED_TEXT, cluster->removed);
		return;
	}
	if (cluster->paused != NULL)
		add_problem(report, "To end the pause, run:", "resume", "automatic failover is paused until %s",
					cluster->paused);
	for (int i = 0; i < cluster->count; i++)
		check_member(cluster, &cluster->members[i], report);
	report->member_problem_count = report->problem_count;
	if (cluster->leader == NULL || !cluster->serves)
	{
		report_cluster_down(cluster, report);
		return;
	}
	if (cluster->voters == 1)
		add_problem(report, NULL, NULL, "no failover is possible with one voter: add two");
	else if (cluster->voters == 2)
		add_problem(report, NULL, NULL, "no failover is possible with two voters: add a third voter or a witness");
	else if (cluster->reachable <= cluster->needed || cluster->successor == NULL)
		add_problem(report, NULL, NULL, "if one more of the %d reachable voters fails, the cluster "
										"stops accepting writes",
					cluster->reachable);
	else if (cluster->successor_problems != NULL)
		add_problem(report, "Run \"pg_quorum check\" for details.", NULL,
					"if %s fails, %s will become the leader, but cannot serve clients: %s", cluster->leader, cluster->successor,
					cluster->successor_problems);
	if (cluster->fatal_zone != NULL)
		add_problem(report, NULL, NULL, "the loss of zone \"%s\" would stop the cluster now",
					cluster->fatal_zone);
	report->health = report->problem_count > 0 ? HTTP_DEGRADED : HTTP_HEALTHY;
}
