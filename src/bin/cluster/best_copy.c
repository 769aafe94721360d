/*
 * best_copy.c
 *	  Compare the members' copies of the data when an operator has to choose a leader.
 *
 * A forced leader's history replaces that of all other members (rule F1).  We therefore name a
 * member only if we know that it is undamaged, and that no running member has WAL which it lacks.
 * Otherwise the operator gets the members' positions, and the cost of each choice.
 */
#include "admin_function_call.h"
#include "best_copy.h"

/*
 * Return true if the WAL of "one" ends after that of "other", comparing timelines first and then
 * LSNs.  An unknown value counts as zero.
 */
bool
member_has_more_wal(const Member *one, const Member *other)
{
	int			timelines = (one->timeline != NULL ? atoi(one->timeline) : 0) -
		(other->timeline != NULL ? atoi(other->timeline) : 0);

	return timelines != 0 ? timelines > 0 : pgq_parse_lsn(one->lsn) > pgq_parse_lsn(other->lsn);
}

/*
 * Query the member, and return true if it is known to have recorded damage.
 */
bool
member_is_damaged(const Survey *survey, const Member *member)
{
	const char *damage = member_query_damage(survey, member);

	return damage != NULL && damage[0] != '\0';
}

static bool
has_running_copy(const Member *member)
{
	return !member_is_witness(member) && !member->port_closed && member_is_running(member);
}

/* A member that is still reading its WAL after a start reports only its replay position. */
static bool
is_wal_end_known(const Member *member)
{
	return member->endpoint != NULL && member->lsn != NULL && member->timeline != NULL &&
		!is_same_value(member_get_status_view_column(member, "phase"), "starting");
}

/*
 * Return the names of the running members that may have WAL which this one lacks, or NULL if there
 * are none.  After a loss of WAL, a later timeline need not contain all commits of an earlier one.
 */
static const char *
list_members_ahead(const Survey *survey, const Member *member)
{
	const char *names = NULL;

	for (const Member *other = survey->members; other < survey->members + survey->count; other++)
	{
		if (other != member && has_running_copy(other) &&
			(!is_wal_end_known(other) || member_has_more_wal(other, member) ||
			 pgq_parse_lsn(other->lsn) > pgq_parse_lsn(member->lsn) ||
			 (endpoint_reason_kind(other->endpoint) == PGQ_PROBLEM_KEPT_COMMITS &&
			  endpoint_reason_kind(member->endpoint) != PGQ_PROBLEM_KEPT_COMMITS)))
			names = names == NULL ? other->name : psprintf("%s, %s", names, other->name);
	}
	return names;
}

/* Return the site of the voters if the member is a learner at another site, otherwise NULL. */
static const char *
other_site_of_voters(const Survey *survey, const Member *member)
{
	const char *site = member_get_members_view_column(member, "site");

	for (const Member *voter = survey->members; voter < survey->members + survey->count; voter++)
	{
		const char *voter_site = member_get_members_view_column(voter, "site");

		if (strcmp(member->kind, "learner") == 0 && strcmp(voter->kind, "voter") == 0 &&
			site != NULL && voter_site != NULL && strcmp(site, voter_site) != 0)
			return voter_site;
	}
	return NULL;
}

static bool
is_best_copy(const Survey *survey, const Member *member)
{
	return is_wal_end_known(member) && list_members_ahead(survey, member) == NULL &&
		is_same_value(member_query_damage(survey, member), "") &&
		!member_query_is_delayed(survey, member);
}

/*
 * Return the member that "pg_quorum force" should be run for, or NULL if the choice is not clear or
 * is at another site.  Among equal copies, a voter is preferred.
 */
const Member *
best_copy_to_force(const Survey *survey)
{
	const Member *best = NULL;

	for (const Member *m = survey->members; m < survey->members + survey->count; m++)
	{
		if ((best == NULL || strcmp(best->kind, "voter") != 0) &&
			other_site_of_voters(survey, m) == NULL && is_best_copy(survey, m))
			best = m;
	}
	return best;
}

/* Describe the member's copy, and what the operator loses by choosing it.  The name precedes it. */
static const char *
describe_choice(const Survey *survey, const Member *member)
{
	PQExpBuffer text = createPQExpBuffer();
	const char *ahead = list_members_ahead(survey, member);
	const char *damage;

	if (!is_wal_end_known(member))
		return "is running, but does not report the end of its WAL, so it may have the most";
	damage = member_query_damage(survey, member);
	appendPQExpBuffer(text, "has WAL up to %s on timeline %s", member->lsn, member->timeline);
	if (damage == NULL)
		appendPQExpBufferStr(text, "; whether it is damaged could not be checked with this role");
	else if (strstr(damage, "pages_ahead") != NULL)
		appendPQExpBuffer(text, "; it is damaged (%s), so it can only pass its WAL on to an undamaged voter, "
						  "unless all other copies are given up", damage);
	else if (damage[0] != '\0')
		appendPQExpBuffer(text, "; it is damaged (%s), so as the leader it may return wrong results", damage);
	if (ahead != NULL)
		appendPQExpBuffer(text, "; choosing it discards any commits that are only on %s", ahead);
	if (member_query_is_delayed(survey, member))
		appendPQExpBufferStr(text, "; it must first be restarted with quorum.replay_delay = 0");
	if (other_site_of_voters(survey, member) != NULL)
		appendPQExpBuffer(text, "; it is at site %s, so it needs \"pg_quorum takeover\" instead of force",
						  member_get_members_view_column(member, "site"));
	return text->data;
}

/*
 * Before an operator confirms a forced leader, warn if it is damaged or another member is ahead.
 */
void
best_copy_warn_unless_chosen(const Survey *survey, const Member *chosen)
{
	if (is_best_copy(survey, chosen))
		return;
	pg_log_warning("%s %s", chosen->name, describe_choice(survey, chosen));
	pg_log_warning_hint("\"%s\" compares the members.", command_line_for_hint("status"));
}

/*
 * Call the SQL function "force" or "takeover" on the chosen member, and print the result without
 * ending the line.  Returns false after an error.
 */
bool
best_copy_make_leader(PGconn *session, const Member *chosen, const char *function,
					  const char *confirmation)
{
	const char *sql = psprintf("SELECT quorum.%s($1), quorum.is_leader() AS serves", function);
	PGresult   *result = admin_call_function(session, sql, 1, &confirmation, 70000, NULL);

	if (result == NULL)
		return false;
	printf("%s is now the leader%s", chosen->name, is_same_value(result_field(result, 0, "serves"), "t") ?
		   " and accepts writes" : ", but accepts no clients until an undamaged voter takes over");
	return true;
}

/* Return which commits are lost if "best" is forced.  An unreachable voter may have had more. */
static const char *
describe_loss(const Survey *survey, const Member *best, PgqProblemKind kind)
{
	const Member *most = best;

	for (const Member *m = survey->members; m < survey->members + survey->count; m++)
	{
		if (strcmp(m->kind, "voter") == 0 && member_has_more_wal(m, most))
			most = m;
	}
	if (most != best)
		return psprintf("commits after %s will be lost (%s had WAL up to %s)", best->lsn,
						most->name, most->lsn != NULL ? most->lsn : "more");
	return kind == PGQ_PROBLEM_WAL_LOST ? "commits that it lacks will be lost" :
		"commits that only they have will be lost";
}

/* Suggest a takeover if a member of another site has the best copy.  Returns false if none has. */
static bool
advise_takeover(Survey *survey, PgqProblemKind kind)
{
	for (const Member *m = survey->members; m < survey->members + survey->count; m++)
	{
		const char *voter_site = other_site_of_voters(survey, m);
		const char *site = member_get_members_view_column(m, "site");
		PgqProblem *problem;

		if (voter_site == NULL || !is_best_copy(survey, m))
			continue;
		problem = pgq_report_add(&survey->health, PGQ_PROBLEM_SITE_LOST, m->name,
								 psprintf(kind == PGQ_PROBLEM_WAL_LOST ?
										  "if no other voter of site %s can be started, site %s can take over" :
										  "if site %s is permanently lost, site %s can take over",
										  voter_site, site));
		strlcpy(problem->argument, shell_quote_word(site), sizeof(problem->argument));
		return true;
	}
	return false;
}

/*
 * Add advice for a cluster that can elect no leader to the survey's problems.  "kind" is the cause.
 *
 * If another leader may be serving, only a takeover is suggested, and only if no voter responds:
 * that command asks the voters first (rule F4).
 */
void
best_copy_advise(Survey *survey, PgqProblemKind kind)
{
	const Member *best = survey->isolated ? NULL : best_copy_to_force(survey);
	bool		voter_responds = false;

	for (const Member *m = survey->members; m < survey->members + survey->count; m++)
		voter_responds |= m->endpoint != NULL && strcmp(m->kind, "voter") == 0;
	if (best != NULL)
	{
		pgq_report_add(&survey->health, kind, best->name, describe_loss(survey, best, kind));
		return;
	}
	if ((survey->isolated && voter_responds) || advise_takeover(survey, kind) || survey->isolated)
		return;
	pgq_report_add(&survey->health, PGQ_PROBLEM_NO_BEST_COPY, NULL, NULL);
	for (const Member *m = survey->members; m < survey->members + survey->count; m++)
	{
		if (has_running_copy(m))
			pgq_report_add(&survey->health, PGQ_PROBLEM_COPY, m->name,
						   describe_choice(survey, m));
	}
}
