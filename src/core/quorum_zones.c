/*
 * quorum_zones.c
 *	  Pure functions on zones: would the members survive the loss of any one of them?
 *
 * That is a matter of votes alone.  A commit is on more members than a minority has, so those that
 * are left hold it; and as there are fewer witnesses than voters with data, no zone that has a
 * minority of the votes has all of the data (test/core/test_zones.c tries all of them).
 */
#include "quorum_zones.h"

#include "quorum_members.h"

int
quorum_zone_count_votes(const QuorumMemberSet *set, const char *zone)
{
	int			votes = 0;

	for (int i = 0; i < set->count; i++)
	{
		if (quorum_members_votes(set, set->members[i].id) &&
			quorum_text_equal(set->members[i].zone, zone, QUORUM_ZONE_SIZE))
			votes++;
	}
	return votes;
}

QuorumRefusal
quorum_zones_check_survival(const QuorumMemberSet *set, QuorumNodeId *culprit)
{
	int			spare = quorum_members_vote_count(set) - quorum_members_majority(set);
	QuorumRefusal refusal = QUORUM_REFUSAL_NONE;

	for (int i = 0; i < set->count; i++)
	{
		const QuorumMember *member = &set->members[i];

		if (!quorum_members_votes(set, member->id))
			continue;
		if (member->zone[0] == '\0')
		{
			*culprit = member->id;
			return QUORUM_REFUSAL_ZONE_MISSING;
		}
		if (refusal == QUORUM_REFUSAL_NONE && quorum_zone_count_votes(set, member->zone) > spare)
		{
			*culprit = member->id;
			refusal = QUORUM_REFUSAL_ZONE_LARGE;
		}
	}
	return refusal;
}

QuorumRefusal
quorum_zones_check_change(const QuorumMemberSet *current, const QuorumMemberSet *next, QuorumNodeId *culprit)
{
	QuorumNodeId before;
	QuorumRefusal refusal;

	if (!current->survives_zone || quorum_zones_check_survival(current, &before) != QUORUM_REFUSAL_NONE)
		return QUORUM_REFUSAL_NONE;
	refusal = quorum_zones_check_survival(next, culprit);
	return refusal == QUORUM_REFUSAL_ZONE_LARGE ? QUORUM_REFUSAL_ZONE_UNSAFE : refusal;
}
