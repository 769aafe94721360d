/*
 * http_cluster_health.c
 *	  Whether a cluster is healthy, degraded or down, why, and what to type.
 *
 * Library and command are built from this file, so they say the same.  Not here: what is known
 * (http_health_input.c for a server, src/bin/cluster/cluster_health.c for the command).
 */
#include "http_health_input.h"

#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

static void add(HttpVerdict *verdict, const char *advice, const char *command,
				const char *format,...) __attribute__((format(printf, 4, 5)));

static void
add(HttpVerdict *verdict, const char *advice, const char *command, const char *format,...)
{
	HttpProblem *problem = &verdict->problems[verdict->problem_count];
	va_list		args;

	if (verdict->problem_count == HTTP_PROBLEMS_MAX)
		return;
	verdict->problem_count++;
	problem->advice = advice;
	problem->command = command;
	va_start(args, format);
	(void) vsnprintf(problem->text, sizeof(problem->text), format, args);
	va_end(args);
}

/* The gravest thing about it. */
static void
judge_member(const HttpCluster *cluster, const HttpKnown *member, HttpVerdict *verdict)
{
	const char *more = member->unfit != NULL ? strstr(member->unfit, "has ") : NULL;

	if (!member->reachable)
		add(verdict, "Start it, or repair the network between the members.", NULL, "%s is unreachable%s%s",
			member->name, more != NULL ? ", and " : "", more != NULL ? more : "");
	else if (member->refuses)
		add(verdict, "Start it, if it stays so. Its server log says why.", NULL, "%s refuses connections", member->name);
	else if (member->silent != NULL)
		add(verdict, "If clients get no answer either, let another member lead:", "switchover",
			"%s leads, and does not answer here: %s", member->name, member->silent);
	else if (member->idle)
		add(verdict, member->reason != NULL ? NULL : "Its server log says why.", NULL,
			"%s receives no WAL%s%s", member->name, member->reason != NULL ? ": " : "",
			member->reason != NULL ? member->reason : "");
	else if (member->votes && !member->leads && member->unfit != NULL && cluster->paused == NULL)
		add(verdict, NULL, NULL, "%s could not take over: %s", member->name, member->unfit);
	else if (member->says != NULL)
		add(verdict, NULL, NULL, "%s%s", member->name, member->says);
}

/* What a member says of this is newer than what can be counted here. */
static void
judge_without_leader(const HttpCluster *cluster, HttpVerdict *verdict)
{
	verdict->health = HTTP_DOWN;
	if (cluster->leaderless != NULL && cluster->paused == NULL)
		add(verdict, NULL, NULL, "%s", cluster->leaderless);
	else if (cluster->leader == NULL && cluster->reachable < cluster->needed)
		add(verdict, NULL, NULL, "%d of %d voters %s reachable, %d are needed to elect a leader",
			cluster->reachable, cluster->voters, cluster->reachable == 1 ? "is" : "are",
			cluster->needed);
}

void
http_judge(const HttpCluster *cluster, HttpVerdict *verdict)
{
	memset(verdict, 0, offsetof(HttpVerdict, problems));
	verdict->leader = cluster->leader;
	if (cluster->paused != NULL)
		add(verdict, "This ends the pause:", "resume", "automatic failover is paused until %s",
			cluster->paused);
	for (int i = 0; i < cluster->count; i++)
		judge_member(cluster, &cluster->members[i], verdict);
	verdict->of_members = verdict->problem_count;
	if (cluster->leader == NULL || !cluster->serves)
	{
		judge_without_leader(cluster, verdict);
		return;
	}
	if (cluster->voters == 1)
		add(verdict, NULL, NULL, "one voter cannot fail: use three");
	else if (cluster->voters == 2)
		add(verdict, NULL, NULL, "with two voters none may fail: use three, or a witness");
	else if (cluster->reachable <= cluster->needed || cluster->heir == NULL)
		add(verdict, NULL, NULL, "if one more of the %d reachable voters fails, the cluster stops",
			cluster->reachable);
	else if (cluster->heir_lacks != NULL)
		add(verdict, "\"pg_quorum check\" says more.", NULL,
			"if %s fails, %s leads, and clients cannot work there: %s", cluster->leader, cluster->heir,
			cluster->heir_lacks);
	if (cluster->fatal_zone != NULL)
		add(verdict, NULL, NULL, "the loss of zone \"%s\" would stop the cluster now",
			cluster->fatal_zone);
	verdict->health = verdict->problem_count > 0 ? HTTP_DEGRADED : HTTP_HEALTHY;
}
