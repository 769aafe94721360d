/*
 * clone_source.c
 *	  Choose the member from which a new member is cloned.
 *
 * Normally that is the leader.  For a member at a remote site we prefer a standby that is already
 * at that site, so that the data crosses the slow link between sites only once.
 *
 * PostgreSQL rejects or aborts a base backup of a standby if the standby is promoted, or if the
 * leader has run with full_page_writes = off.  In that case cmd_join.c falls back on the leader.
 */
#include "join.h"

#include "core/quorum_upstream.h"

/* Return why this standby cannot be cloned, as text for the user, or NULL if it can. */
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

/*
 * Return true if the member is a standby at the new member's site, other than the new member itself
 * and the member being replaced.
 */
static bool
is_candidate_at_same_site(const Join *join, const Survey *survey, const Member *member)
{
	const char *site = member_reported_field(member, "site");

	return member != survey->leader && site != NULL && strcmp(site, join->site) == 0 &&
		strcmp(member->kind, "witness") != 0 && strcmp(member->name, join->clone.name) != 0 &&
		(join->replaces == NULL || strcmp(member->name, join->replaces) != 0);
}

/*
 * Return the member to clone.  At a remote site that is the usable standby there with the least
 * lag; otherwise it is the leader.  If the site has standbys but none is usable, prints the
 * reasons.
 */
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
