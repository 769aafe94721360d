/*
 * member_release.c
 *	  Find out which release of pg_quorum each member runs.
 *
 * A release works with the previous one, and rejects all older ones (quorum_message.h).  A server
 * that answers queries names its release itself.  For a witness and for a rejected member, we use
 * what the other members report as its reason in quorum.members.  A leader of the previous release
 * may accept a member that its upgraded standbys reject, so the reports of all members count.
 */
#include "member_release.h"

#include "core/quorum_message.h"
#include "problems/reason_texts.h"

/* Return what follows "words" in a reason that any member reports for "member", or NULL. */
static const char *
find_in_reported_reasons(const Survey *survey, const Member *member, const char *words)
{
	for (int i = 0; i < survey->count; i++)
	{
		const char *reason = endpoint_members_field(survey->members[i].endpoint, member, "reason");
		const char *found = reason != NULL ? strstr(reason, words) : NULL;

		if (found != NULL)
			return found + strlen(words);
	}
	return NULL;
}

/*
 * Return true if another member rejects this one because its release is too old.  Sends no query.
 */
bool
member_release_is_rejected(const Survey *survey, const Member *member)
{
	for (int i = 0; i < survey->count; i++)
	{
		const Endpoint *e = survey->members[i].endpoint;
		int			row = e != NULL ? endpoint_find_member_row(e, member) : -1;

		if (row >= 0 && result_reason_kind(e->results[1], row) == PGQ_PROBLEM_OUTDATED)
			return true;
	}
	return false;
}

/* Return our connection to the member if we may query its release and the survey has not. */
static PGconn *
conn_for_release(const Member *member)
{
	return is_true(member_get_status_view_column(member, "shows_release")) &&
		member->endpoint->results[2] == NULL ? member->endpoint->conn : NULL;
}

/* Return the release that the member's answer to RELEASE_SQL, or else another member, names. */
static const char *
get_release(const Survey *survey, const Member *member, const PGresult *answer)
{
	if (member->endpoint == NULL)
		return find_in_reported_reasons(survey, member, PGQ_WITNESS_RELEASE_TEXT);
	return result_field(answer != NULL ? answer : member->endpoint->results[2], 0, "release");
}

/*
 * Return the member's release, such as "2.0", or NULL if it is unknown.  The members name a
 * witness's release only if it differs from their own.
 */
const char *
member_release_query(const Survey *survey, const Member *member)
{
	PGconn	   *conn = conn_for_release(member);

	return get_release(survey, member, conn == NULL ? NULL :
					   query(conn, RELEASE_SQL, 0, NULL, survey->spec->timeout_ms, NULL, NULL));
}

static bool
is_too_old(const char *release)
{
	return release != NULL && strverscmp(release, QUORUM_PREVIOUS_RELEASE) < 0;
}

/*
 * Print an error and return false if the member, which may be NULL, is known to run a release that
 * cannot work with this one.
 */
bool
member_release_require_supported(const Survey *survey, const Member *member)
{
	PgqProblem problem;
	char		advice[PGQ_PROBLEM_SIZE];

	if (member == NULL || !(member_release_is_rejected(survey, member) ||
							is_too_old(member_release_query(survey, member))))
		return true;
	pgq_problem_init(&problem, PGQ_PROBLEM_OUTDATED, member->name, NULL);
	return refuse("%s", pgq_problem_advice(&problem, advice), problem.text);
}

/*
 * Query the members' releases, and add those that differ from this program's to the survey's
 * problems.  Only a release that is too old degrades the cluster: the others are normal during an
 * upgrade, and get one note.
 */
void
member_release_add_problems(Survey *survey)
{
	PQExpBuffer others = createPQExpBuffer();
	PGconn	   *conns[MEMBERS_MAX] = {NULL};
	PGresult   *answers[MEMBERS_MAX];

	for (int i = 0; i < survey->count; i++)
		conns[i] = conn_for_release(&survey->members[i]);
	query_in_parallel(conns, survey->count, RELEASE_SQL, survey->spec->timeout_ms, answers);
	for (int i = 0; i < survey->count; i++)
	{
		Member	   *member = &survey->members[i];
		const char *release = get_release(survey, member, answers[i]);

		if (release == NULL || strcmp(release, PGQ_VERSION) == 0)
			continue;
		member->other_release = release;
		if (!is_too_old(release))
			appendPQExpBuffer(others, "%s%s (%s)", others->len > 0 ? ", " : "", member->name, release);
		else if (member->problem == NULL)
			member->problem = pgq_report_add(&survey->health, PGQ_PROBLEM_OUTDATED, member->name,
											 NULL);
	}
	if (others->len > 0)
		pgq_report_add(&survey->health, PGQ_PROBLEM_OTHER_RELEASE, NULL, others->data);
	if (survey->code == EXIT_FINE && survey->health.health != PGQ_HEALTHY)
		survey->code = EXIT_DEGRADED;
	destroyPQExpBuffer(others);
}

/*
 * Print an error and return true if the cluster belongs to an unfinished upgrade with a copy, or if
 * the query fails.  This release would stop the replication between the two clusters.
 */
bool
refuse_if_upgraded_copy_exists(PGconn *leader)
{
	const char *exists = sql_get_value(leader, "SELECT " UPGRADED_COPY_EXISTS_SQL);

	return exists == NULL ||
		(is_true(exists) && !refuse(UPGRADED_COPY_TEXT, "First run " UPGRADED_COPY_STEP "."));
}
