/*
 * cluster_health.c
 *	  Derive the health of the cluster from a survey of its members.
 *
 * The classification itself is shared with the servers' HTTP endpoint
 * (src/problems/classify.c).  This file supplies its input from the members' responses and
 * from our own connection attempts, and adds the problems that only the command can see.  It is
 * part of every survey (member_survey.c).
 */
#include "member_survey.h"

#include "best_copy.h"
#include "bin/host/member_config_files.h"
#include "member_release.h"
#include "problems/reason_texts.h"

/*
 * Return true if we can tell whether a learner is streaming: either it responded itself, or the
 * leader reports on it and is its upstream server.
 */
static bool
is_streaming_state_known(const Survey *survey, const Member *member)
{
	const char *upstream = member_get_members_view_column(member, "upstream");

	return member->endpoint != NULL ||
		(survey->leader != NULL && member->reporter == survey->leader->endpoint &&
		 (upstream == NULL || strcmp(upstream, survey->leader->name) == 0));
}

/* Return true if the member is a running standby that should be receiving WAL but is not. */
static bool
is_unexpectedly_not_streaming(const Survey *survey, const Member *member)
{
	if (survey->leader == NULL || member == survey->leader || member->streaming ||
		!member->reachable || member->port_closed || member_is_witness(member))
		return false;
	if (strcmp(member->kind, "voter") != 0)
		return is_streaming_state_known(survey, member);

	/* A standby does not know whether another voter streams. */
	return (member->endpoint != NULL || member->reporter == survey->leader->endpoint) &&
		is_true(member_get_members_view_column(member, "electable"));
}

/*
 * Return true if the member's server rejected our role, password or database.  That says nothing
 * about its health, unlike any other error at login.
 */
static bool
rejects_only_us(const Member *member)
{
	const char *code = member->denied ? member->failed_endpoint->sqlstate : NULL;

	return code != NULL && (code[0] == '\0' || strncmp(code, "28", 2) == 0 ||
							strcmp(code, "42501") == 0 || strcmp(code, "3D000") == 0);
}

/* Return true if the voters other than the leader could elect one of them, and commit. */
static bool
can_commit_without_leader(const Survey *survey)
{
	int			votes = 0;

	for (const Member *m = survey->members; m < survey->members + survey->count; m++)
	{
		if (m != survey->leader && strcmp(m->kind, "learner") != 0 && m->reachable &&
			!m->port_closed && !is_true(member_get_members_view_column(m, "left_out")) &&
			(member_is_witness(m) || m->streaming ||
			 is_true(member_get_members_view_column(m, "electable"))))
			votes++;
	}
	return votes >= survey->quorum;
}

/*
 * Report why our session on the member failed, if that says something about its health.
 *
 * Only a corrupted page or a missing data file is evidence of damage.  Any other internal error may
 * come from an extension, which need not set an SQLSTATE.  Another member has answered the same
 * query, so a missing database or object is a fault too, unless the member may not have replayed
 * its creation yet.  So is a rejection of the login that the local member would use for a rewind.
 */
static void
fill_session_error(const Survey *survey, const Member *member, PgqMemberHealth *info)
{
	const Endpoint *e = member->failed_endpoint;
	const char *code = e == NULL ? "" : e->sqlstate[0] != '\0' ? e->sqlstate : e->query_sqlstate;
	const char *lag = member_get_members_view_column(member, "lag_seconds");
	bool		is_current = info->leads ||
		(member->streaming && !member_is_delayed(member) && (lag == NULL || atof(lag) < 1));
	bool		lacks_object = strcmp(code, "3D000") == 0 || strcmp(code, "3F000") == 0 ||
		(strncmp(code, "42", 2) == 0 && strcmp(code, "42501") != 0);
	const char *user = connspec_get_option(survey->spec, "user");
	bool		rejects_member = rejects_only_us(member) && !survey->options.rotating_passwords &&
		survey->spec->source == FROM_DIRECTORY && user != NULL &&
		strcmp(user, REPLICATION_ROLE) == 0;

	/* 58P01 is also raised for a missing library. */
	if (strcmp(code, "XX001") == 0 || strcmp(code, "XX002") == 0 ||
		(strcmp(code, "58P01") == 0 &&
		 (strstr(member->error, "base/") != NULL || strstr(member->error, "global/") != NULL)))
		info->session_error_kind = PGQ_PROBLEM_CATALOG_DAMAGE;
	else if (strcmp(code, "XX000") == 0 || ((lacks_object || rejects_member) && is_current))
		info->session_error_kind = PGQ_PROBLEM_SESSION_ERROR;
	else if (info->leads && member->endpoint == NULL && !rejects_only_us(member))
		info->session_error_kind = can_commit_without_leader(survey) ?
			PGQ_PROBLEM_LEADER_SILENT : PGQ_PROBLEM_NEEDED_LEADER_SILENT;
	else if (survey->leader == NULL && e != NULL && e->hangs)
		info->session_error_kind = PGQ_PROBLEM_MEMBER_SILENT;
	else
		return;
	info->session_error = member->error != NULL ? member->error : "its port is not known";
}

/* Return true if the server at the member's address responds, but cannot read its state file. */
static bool
has_unreadable_state(const Member *member)
{
	return is_same_value(endpoint_status_field(member->failed_endpoint, "membership"), "state unreadable");
}

/* A former leader streams again shortly before it accepts connections. */
static bool
is_starting_or_stopping(const Member *member)
{
	return member->failed_endpoint != NULL && strcmp(member->failed_endpoint->sqlstate, "57P03") == 0;
}

/*
 * Fill in one member's input for the health classification, and update the survey's counts of
 * reachable voters and electable standbys.
 */
static void
fill_member_health(Survey *survey, const Member *member, PgqMemberHealth *info)
{
	bool		electable = is_true(member_get_members_view_column(member, "electable"));
	const char *reported = member_get_members_view_column(member, "reason");
	PgqProblemKind reported_kind = result_reason_kind(member->reporter->results[1], member->row);

	info->name = member->name;
	info->votes = strcmp(member->kind, "learner") != 0;
	info->leads = member == survey->leader;
	info->cut_off = member->cut_off;
	info->reachable = member->reachable && !member->cut_off;
	info->outdated = member_release_is_rejected(survey, member);
	info->refuses = member->port_closed;
	info->witness = member_is_witness(member);
	info->out_of_sync = is_true(member_get_members_view_column(member, "left_out"));
	/* The remedy is to replace the member, which needs a leader. */
	info->state_unreadable = survey->leader != NULL && has_unreadable_state(member);
	fill_session_error(survey, member, info);
	if (!electable && strcmp(member->kind, "voter") == 0)
	{
		info->unelectable_reason = reported;
		info->unelectable_kind = reported_kind;
	}
	info->own_reason = member_get_status_view_column(member, "reason");
	info->own_kind = endpoint_reason_kind(member->endpoint);
	if (info->own_reason == NULL && reported_kind == PGQ_PROBLEM_HANDED_OVER && !member->streaming)
		info->own_kind = reported_kind;
	if (member->endpoint == NULL &&
		(electable || strcmp(member->kind, "witness") == 0 || reported_kind == PGQ_PROBLEM_STARTING ||
		 reported_kind == PGQ_PROBLEM_KEPT_COMMITS || reported_kind == PGQ_PROBLEM_OWN_FAULT))
	{
		info->own_reason = reported;
		info->own_kind = reported_kind;
	}

	/* No member may have reported this yet.  The SQLSTATE is the same as with hot_standby = off. */
	if (info->own_reason == NULL && member->error != NULL &&
		strstr(member->error, "not yet accepting connections") != NULL)
	{
		info->own_reason = PGQ_STARTING_TEXT;
		info->own_kind = PGQ_PROBLEM_STARTING;
	}
	if (info->votes && info->reachable)
		survey->voters_reachable++;
	if (survey->leader != NULL && member->reachable && electable &&
		(member->port_closed || is_starting_or_stopping(member)))
		survey->in_transition = true;
	if (info->votes && electable && !info->leads && member->reachable && !member->port_closed)
		survey->electable++;
	if (!is_unexpectedly_not_streaming(survey, member))
		return;
	survey->not_streaming = member;
	info->not_streaming = survey->report_not_streaming;
	info->reason = member->reason;
}

/*
 * Fill in which member would become the next leader, and why clients could not work there, if that
 * is the case.  SQL objects up to 1.2 do not report the name, so it defaults to "another member".
 */
static void
fill_successor_health(const Survey *survey, PgqCluster *cluster)
{
	const PGresult *status = survey->reference->results[0];

	if (survey->electable == 0)
		return;
	cluster->successor = PQfnumber(status, "next_leader") < 0 ? "another member" :
		result_field(status, 0, "next_leader");
	if (is_true(result_field(status, 0, "next_fails")))
		cluster->successor_problems = result_field(status, 0, "next_lacks");
}

/* ---- advice when there is no leader ---- */

/*
 * Return the command to suggest for a problem of the survey, or NULL.  A command line gets the data
 * directory of the member on whose host it must run, or otherwise our own connection options.
 */
const char *
survey_problem_command(const Survey *survey, const PgqProblem *problem)
{
	char		buffer[2 * PGQ_PROBLEM_SIZE];
	const char *command = pgq_problem_command(problem, NULL, buffer, sizeof(buffer));

	if (command == NULL)
		return NULL;
	if (problem->type->on_member)
		return survey_format_command_with_datadir(survey,
												  survey_find_member(survey, problem->member),
												  command);
	return psprintf("%s%s", command, problem->type->is_sql ? "" :
					survey->spec->command_line_options);
}

/*
 * Return true if the voters that do not respond could have a leader among them.  A voter counts
 * unless its host has refused our connection, or it is a witness that a responding member hears.
 */
static bool
could_others_have_leader(const Survey *survey)
{
	int			votes = 0;

	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];

		if (strcmp(member->kind, "learner") != 0 && member->endpoint == NULL && !member->port_closed &&
			!(strcmp(member->kind, "witness") == 0 && member->reachable))
			votes++;
	}
	return votes >= survey->quorum;
}

/*
 * Return true if there is evidence that a majority of the voters is down.  A server that rejects
 * our login, is starting, or takes no part in its cluster is running, and has a milder remedy.
 *
 * Members that wait for an operator report missing voters instead of that wait, so "own_problem"
 * tells whether silence means anything.
 */
static bool
is_majority_down(const Survey *survey, PgqProblemKind own_problem)
{
	int			running = 0;

	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];

		if (strcmp(member->kind, "learner") != 0 && member_is_running(member))
			running++;
	}
	return running < survey->quorum && own_problem != PGQ_PROBLEM_AWAITS_FAILOVER &&
		own_problem != PGQ_PROBLEM_PAUSED;
}

/* Link a problem to the member that it concerns, and supply what its command needs to know. */
static void
attach_member_problem(Survey *survey, PgqProblem *problem)
{
	Member	   *member = unconstify(Member *, survey_find_member(survey, problem->member));
	const char *address = psprintf(strchr(member->host, ':') != NULL ? "[%s]:%s" : "%s:%s",
								   member->host, member_get_members_view_column(member, "quorum_port"));

	member->problem = problem;
	if (problem->kind == PGQ_PROBLEM_STATE_UNREADABLE)
		snprintf(problem->argument, sizeof(problem->argument), "-p %s --address=%s", member->pg_port,
				 shell_quote_word(address));
}

/* ---- overall health ---- */

/* Remove the fractional seconds from a timestamp string, keeping the server's time zone suffix. */
static const char *
strip_fractional_seconds(const char *timestamp)
{
	size_t		length = strcspn(timestamp, ".");
	const char *zone = timestamp + length + strcspn(timestamp + length, "+-ABCDEFGHIJKLMNOPQRSTUVWXYZ");

	return timestamp[length] == '\0' ? timestamp : psprintf("%.*s%s", (int) length, timestamp, zone);
}

/*
 * Return the server whose reason explains the lack of a leader: the reference member, or else one
 * that waits for an operator.  A member that was down during the pre-vote (rule E17) may not know
 * of that wait.  A report of lost WAL comes first, because a learner may not know of it.
 */
static const Endpoint *
find_no_leader_reporter(const Survey *survey)
{
	const Endpoint *best = survey->reference;

	for (int i = 0; i < survey->count; i++)
	{
		const Endpoint *e = survey->members[i].endpoint;
		PgqProblemKind kind = endpoint_reason_kind(e);

		if (kind == PGQ_PROBLEM_WAL_LOST && endpoint_reason_kind(best) != kind)
			return e;
		if (kind == PGQ_PROBLEM_AWAITS_FAILOVER && endpoint_status_field(best, "reason") == NULL)
			best = e;
	}
	return best;
}

/*
 * Evaluate the members of a survey and fill in its voter counts, problem list and exit code.  At
 * least one member must have responded.
 */
void
survey_evaluate_health(Survey *survey)
{
	static PgqCluster cluster;
	PgqHealthReport *health = &survey->health;
	const PGresult *status = survey->reference->results[0];
	const char *voters = result_field(status, 0, "voters");
	const char *quorum = result_field(status, 0, "quorum");
	const char *automatic = result_field(status, 0, "automatic_failover");
	const Endpoint *reporter = find_no_leader_reporter(survey);
	PgqProblemKind own_problem = endpoint_reason_kind(reporter);

	memset(&cluster, 0, sizeof(cluster));
	survey->voters_reachable = survey->electable = 0;
	survey->not_streaming = NULL;
	survey->in_transition = false;
	survey->voters = cluster.voters = voters != NULL ? atoi(voters) : 0;
	survey->quorum = cluster.needed = quorum != NULL ? atoi(quorum) : 0;
	survey->term = result_field(status, 0, "term");
	survey->manual_failover = cluster.manual_failover =
		automatic != NULL && strcmp(automatic, "off") == 0;
	survey->paused_until = result_field(status, 0, "paused_until");
	if (survey->paused_until != NULL)
		cluster.paused = strip_fractional_seconds(survey->paused_until);
	for (int i = 0; i < survey->count && i < PGQ_MEMBERS_MAX; i++)
	{
		survey->members[i].problem = NULL;
		fill_member_health(survey, &survey->members[i], &cluster.members[cluster.count++]);
	}
	cluster.reachable = survey->voters_reachable;
	cluster.leader = survey->leader != NULL ? survey->leader->name : NULL;
	cluster.serves = survey->leader != NULL && !member_leads_without_clients(survey->leader);
	if (survey->leader == NULL)
	{
		cluster.no_leader_reason = endpoint_status_field(reporter, "reason");
		cluster.no_leader_kind = own_problem;
	}
	else
		cluster.fatal_zone = result_field(survey->leader->reporter->results[0], 0, "fatal_zone");
	survey->lost_wal = own_problem == PGQ_PROBLEM_WAL_LOST;
	survey->isolated = survey->leader == NULL && survey->removed == NULL &&
		could_others_have_leader(survey) && own_problem != PGQ_PROBLEM_AWAITS_FAILOVER &&
		own_problem != PGQ_PROBLEM_WAL_LOST;
	cluster.isolated = survey->isolated ? result_field(status, 0, "node_name") : NULL;
	cluster.removed = survey->removed;
	fill_successor_health(survey, &cluster);
	pgq_classify_cluster_health(&cluster, health);
	for (int i = 0; i < health->member_problem_count; i++)
		if (health->problems[i].member != NULL)
			attach_member_problem(survey, &health->problems[i]);
	if (survey->leader != NULL &&
		endpoint_reason_kind(survey->leader->endpoint) == PGQ_PROBLEM_STANDBY_CLUSTER)
		pgq_report_add(health, PGQ_PROBLEM_STANDBY_CLUSTER, survey->leader->name, NULL);
	if (survey->leader == NULL && survey->removed == NULL && is_majority_down(survey, own_problem))
		best_copy_advise(survey, PGQ_PROBLEM_MAJORITY_LOST);
	else if (survey->leader == NULL && own_problem == PGQ_PROBLEM_WAL_LOST)
		best_copy_advise(survey, own_problem);
	survey->code = health->health == PGQ_HEALTHY ? EXIT_FINE :
		health->health == PGQ_DEGRADED ? EXIT_DEGRADED : EXIT_NO_LEADER;
}

/*
 * Evaluate the survey again, this time reporting standbys that are not streaming WAL as problems.
 * The first evaluation does not, because a brief gap could be just a restart.  Call this after a
 * standby has not streamed for several seconds, since it then provides no redundancy.
 */
void
survey_reevaluate_requiring_streaming(Survey *survey)
{
	if (survey->not_streaming == NULL || survey->leader == NULL)
		return;
	survey->report_not_streaming = true;
	survey_evaluate_health(survey);
}
