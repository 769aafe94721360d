/*
 * cluster_health.c
 *	  What the answers of the members mean: is the cluster healthy, and what is wrong.
 *
 * The verdict itself is that of the servers (src/http/http_cluster_health.c): this fills in what the members
 * say, and what is seen from here.
 */
#include "survey.h"

#include "core/quorum_members.h"
#include "http/http_health_input.h"
#include "net/shared_strings.h"

static void
take_problem(Survey *survey, const char *text, const char *advice, const char *command)
{
	int			number = survey->problem_count;

	if (number == (int) lengthof(survey->problems))
		return;
	survey->problems[number] = pg_strdup(text);
	survey->advice[number] = advice;
	survey->commands[number] = command;
	survey->problem_count++;
}

/*
 * Whether a learner gets WAL it knows itself, or else the leader, if that is who sends it.
 */
static bool
could_tell(const Survey *survey, const Member *member)
{
	const char *upstream = member_row(member, "upstream");

	return member->own != NULL ||
		(survey->leader != NULL && member->teller == survey->leader->own &&
		 (upstream == NULL || strcmp(upstream, survey->leader->name) == 0));
}

/* It has data, and should get WAL. */
static bool
is_idle(const Survey *survey, const Member *member)
{
	if (survey->leader == NULL || member == survey->leader || member->streams || !member->heard ||
		member->refuses || strcmp(member->kind, "witness") == 0)
		return false;
	return strcmp(member->kind, "voter") == 0 ? is_true(member_row(member, "electable")) :
		could_tell(survey, member);
}

/* What its own word adds, behind its name. */
static const char *
words_of(const Member *member)
{
	const char *reason = member->own != NULL ? member_own(member, "reason") : NULL;

	if (member->heard && member->reason != NULL && strcmp(member->reason, QUORUM_FULL_TEXT) == 0)
		return ": " QUORUM_FULL_TEXT;
	if (reason == NULL)
		return NULL;
	if (strncmp(reason, PGQ_STILL_TEXT, strlen(PGQ_STILL_TEXT)) == 0)
		return psprintf(" %s", reason);
	return strncmp(reason, PGQ_ARCHIVE_TEXT, strlen(PGQ_ARCHIVE_TEXT)) == 0 ||
		strncmp(reason, PGQ_TWICE_TEXT, strlen(PGQ_TWICE_TEXT)) == 0 ?
		psprintf(": %s", reason) : NULL;
}

static void
know_member(Survey *survey, const Member *member, HttpKnown *known)
{
	bool		could = is_true(member_row(member, "electable"));

	known->name = member->name;
	known->votes = strcmp(member->kind, "learner") != 0;
	known->leads = member == survey->leader;
	known->reachable = member->heard;
	known->refuses = member->refuses;
	if (known->leads && member->own == NULL && !member->denied)
		known->silent = member->error != NULL ? member->error : "its port is not known";
	if (!could && strcmp(member->kind, "voter") == 0)
		known->unfit = member_row(member, "reason");
	known->says = words_of(member);
	if (known->votes && member->heard)
		survey->voters_heard++;
	if (known->votes && could && !known->leads && member->heard && !member->refuses)
		survey->electable++;
	if (!is_idle(survey, member))
		return;
	survey->idle = member;
	known->idle = survey->blames_idle;
	known->reason = member->reason;
}

/* Releases up to 1.2 do not say who it would be. */
static void
know_heir(const Survey *survey, HttpCluster *cluster)
{
	const PGresult *status = survey->reference->results[0];

	if (survey->electable == 0)
		return;
	cluster->heir = "another member";
	if (result_field(status, 0, "next_leader") == NULL)
		return;
	cluster->heir = result_field(status, 0, "next_leader");
	if (is_true(result_field(status, 0, "next_fails")))
		cluster->heir_lacks = result_field(status, 0, "next_lacks");
}

/* ---- without a leader ----------------------------------------------------------------------- */

/* A number that grows with the end of its WAL, as far as that is known: timeline, then LSN. */
static bool
has_more(const Member *one, const Member *other)
{
	uint32		a[2] = {0};
	uint32		b[2] = {0};
	int			timelines = (one->timeline != NULL ? atoi(one->timeline) : 0) -
		(other->timeline != NULL ? atoi(other->timeline) : 0);

	if (timelines != 0)
		return timelines > 0;
	(void) (one->lsn != NULL && sscanf(one->lsn, "%X/%X", &a[0], &a[1]));
	(void) (other->lsn != NULL && sscanf(other->lsn, "%X/%X", &b[0], &b[1]));
	return a[0] != b[0] ? a[0] > b[0] : a[1] > b[1];
}

/*
 * On its own host, where its owner may do that without a password.  Who may not see where the data
 * are has to put that in.
 */
const char *
survey_command_there(const Survey *survey, const Member *member, const char *command)
{
	PGresult   *result = member->own == NULL ? NULL :
		query(member->own->conn, "SELECT setting FROM pg_catalog.pg_settings"
			  " WHERE name OPERATOR(pg_catalog.=) 'data_directory'", 0, NULL,
			  survey->spec->timeout_ms, NULL, NULL);
	const char *directory = result != NULL && PQresultStatus(result) == PGRES_TUPLES_OK &&
		PQntuples(result) == 1 ? result_field(result, 0, "setting") : NULL;

	return psprintf("%s -D %s", command, directory != NULL ? typed_word(directory) : "DIRECTORY");
}

/*
 * Without a voter: a learner with data as new as they can be, at a site that could take over.  The
 * voters are all at one site.
 */
static void
advise_takeover(Survey *survey)
{
	const char *home = NULL;

	for (int i = 0; i < survey->count; i++)
		if (strcmp(survey->members[i].kind, "voter") == 0)
			home = member_row(&survey->members[i], "site");
	for (int i = 0; i < survey->count && home != NULL; i++)
	{
		const Member *member = &survey->members[i];
		const char *site = member_row(member, "site");

		if (member->own == NULL || strcmp(member->kind, "learner") != 0 || site == NULL ||
			strcmp(site, home) == 0 || member_is_late(survey, member))
			continue;
		take_problem(survey, psprintf("if site %s is lost, site %s can take over", home, site),
					 psprintf("On the host of %s:", member->name),
					 survey_command_there(survey, member, psprintf("takeover --site=%s", site)));
		return;
	}
}

/* The voter to be forced, if it has to be, and whether others had more. */
static void
advise_force(Survey *survey)
{
	const Member *best = NULL;
	const Member *lost = NULL;
	const char *text;

	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];

		if (strcmp(member->kind, "voter") != 0)
			continue;
		if (member->own != NULL && (best == NULL || has_more(member, best)))
			best = member;
		if (member->own == NULL && (lost == NULL || has_more(member, lost)))
			lost = member;
	}
	if (best == NULL)
	{
		advise_takeover(survey);
		return;
	}
	if (lost != NULL && has_more(lost, best))
		text = psprintf("if they are lost for good, %s can lead without the commits behind %s (%s had "
						"WAL to %s)", best->name, best->lsn ? best->lsn : "its WAL", lost->name,
						lost->lsn ? lost->lsn : "more");
	else
		text = psprintf("if they are lost for good, %s can lead without the commits that only they have",
						best->name);
	take_problem(survey, text, psprintf("On the host of %s:", best->name),
				 survey_command_there(survey, best, psprintf("force %s", best->name)));
}

/* As during a major upgrade.  No fault, so it changes nothing about the health. */
static void
tell_of_other_cluster(Survey *survey)
{
	const char *reason = survey->leader != NULL ? survey->leader->reason : NULL;

	if (reason != NULL && strncmp(reason, PGQ_FOLLOWS_TEXT, strlen(PGQ_FOLLOWS_TEXT)) == 0)
		take_problem(survey, "clients cannot write here: they write to another cluster, which this one follows",
					 psprintf("If all servers of that one are lost for good, on the host of %s:", survey->leader->name),
					 survey_command_there(survey, survey->leader, "upgrade --lost"));
}

/* -------------------------------------------------------------------------------------- */

/* With its zone, which is that of the server. */
static const char *
to_the_second(const char *instant)
{
	size_t		whole = strcspn(instant, ".");
	const char *zone = instant + whole + strcspn(instant + whole, "+-ABCDEFGHIJKLMNOPQRSTUVWXYZ");

	return instant[whole] == '\0' ? instant : psprintf("%.*s%s", (int) whole, instant, zone);
}

void
survey_judge(Survey *survey)
{
	static HttpCluster cluster;
	static HttpVerdict verdict;
	const PGresult *status = survey->reference->results[0];
	const char *voters = result_field(status, 0, "voters");
	const char *quorum = result_field(status, 0, "quorum");

	memset(&cluster, 0, sizeof(cluster));
	survey->problem_count = survey->voters_heard = survey->electable = 0;
	survey->idle = NULL;
	survey->voters = cluster.voters = voters != NULL ? atoi(voters) : 0;
	survey->quorum = cluster.needed = quorum != NULL ? atoi(quorum) : 0;
	survey->term = result_field(status, 0, "term");
	survey->paused_until = result_field(status, 0, "paused_until");
	if (survey->paused_until != NULL)
		cluster.paused = to_the_second(survey->paused_until);
	for (int i = 0; i < survey->count && i < HTTP_KNOWN_MAX; i++)
		know_member(survey, &survey->members[i], &cluster.members[cluster.count++]);
	cluster.reachable = survey->voters_heard;
	cluster.leader = survey->leader != NULL ? survey->leader->name : NULL;
	cluster.serves = survey->leader != NULL;
	if (survey->leader == NULL)
		cluster.leaderless = result_field(status, 0, "reason");
	else
		cluster.fatal_zone = result_field(survey->leader->teller->results[0], 0, "fatal_zone");
	know_heir(survey, &cluster);
	http_judge(&cluster, &verdict);
	for (int i = 0; i < verdict.problem_count; i++)
		take_problem(survey, verdict.problems[i].text, verdict.problems[i].advice,
					 verdict.problems[i].command != NULL ?
					 psprintf("%s%s", verdict.problems[i].command, survey->spec->command_line_options) : NULL);
	survey->member_problems = verdict.of_members;
	tell_of_other_cluster(survey);
	if (survey->leader == NULL && survey->voters_heard < survey->quorum)
		advise_force(survey);
	survey->code = verdict.health == HTTP_HEALTHY ? EXIT_FINE :
		verdict.health == HTTP_DEGRADED ? EXIT_DEGRADED : EXIT_NO_LEADER;
}

void
survey_blame_idle(Survey *survey)
{
	if (survey->idle == NULL || survey->leader == NULL)
		return;
	for (int i = 0; i < survey->problem_count; i++)
		free(survey->problems[i]);
	survey->blames_idle = true;
	survey_judge(survey);
}
