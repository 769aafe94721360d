/*
 * clone_source.c
 *	  Whom a new member copies: the leader, or at another site a member that is there already.
 *
 * The line between two sites is long, so it carries the data once.  PostgreSQL makes a base backup
 * of a standby, too.  It refuses one, or breaks it off, if the standby is promoted, or if the
 * leader has run with full_page_writes = off.  Then the leader is copied (cmd_join.c).
 */
#include "join.h"

#include "core/quorum_upstream.h"

/* NULL: it can be copied. */
static const char *
reason_unfit_as_source(const Survey *survey, const Member *member)
{
	const char *lag = member_reported_field(member, "lag_bytes");

	if (member->endpoint == NULL)
		return member->error != NULL ? member->error : "it does not answer";
	if (is_true(member_status_field(member, "needs_rewind")))
		return "it needs a rewind";
	if (!member->streaming || member_status_field(member, "leader") == NULL || lag == NULL)
		return member->reason != NULL ? member->reason : "it does not stream";
	if (member_query_is_delayed(survey, member))
		return "it replays its WAL later";
	if (atoll(lag) > (long long) QUORUM_UPSTREAM_MAX_LAG_BYTES)
		return psprintf("it is %lld MB behind", atoll(lag) / (1024 * 1024));
	return NULL;
}

/* A member with data at the site of the new one, which is neither that one nor about to leave. */
static bool
is_candidate_at_same_site(const Join *join, const Survey *survey, const Member *member)
{
	const char *site = member_reported_field(member, "site");

	return member != survey->leader && site != NULL && strcmp(site, join->site) == 0 &&
		strcmp(member->kind, "witness") != 0 && strcmp(member->name, join->clone.name) != 0 &&
		(join->replaces == NULL || strcmp(member->name, join->replaces) != 0);
}

const Member *
join_choose_clone_source(const Join *join, const Survey *survey)
{
	const Member *nearest = NULL;
	const char *reasons[MEMBERS_MAX] = {0};

	if (join_is_at_leader_site(join, survey))
		return survey->leader;
	for (int i = 0; i < survey->count; i++)
	{
		const Member *member = &survey->members[i];

		if (!is_candidate_at_same_site(join, survey, member))
			continue;
		reasons[i] = reason_unfit_as_source(survey, member);
		if (reasons[i] == NULL && (nearest == NULL || atoll(member_reported_field(member, "lag_bytes")) <
								   atoll(member_reported_field(nearest, "lag_bytes"))))
			nearest = member;
	}
	for (int i = 0; i < survey->count && nearest == NULL; i++)
		if (reasons[i] != NULL)
			printf("%s cannot be copied: %s\n", survey->members[i].name, reasons[i]);
	return nearest != NULL ? nearest : survey->leader;
}
