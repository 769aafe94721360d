/*
 * quorum_zone_survival.c
 *	  Check whether a member set survives the loss of any one zone.
 *
 * Counting votes is sufficient.  A commit is stored on more members than a minority can contain, so
 * the surviving members have it.  And since there are fewer witnesses than voters with data, a zone
 * with a minority of the votes cannot contain all copies of the data.  test/core/test_zones.c
 * verifies this exhaustively.
 */
#include "quorum_zone_survival.h"

#include "quorum_members.h"

/*
 * Return the number of voting members, including witnesses, in the given zone.
 */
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

/*
 * Check that every voting member has a zone, and that a majority remains after the loss of any one
 * zone.  Returns QUORUM_REFUSAL_NONE if so.  Otherwise returns the reason and sets *culprit to a
 * member that violates the condition.
 */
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

/*
 * Check that changing the member set from "current" to "next" preserves the ability to survive the
 * loss of a zone.  Any change is accepted if the cluster is not configured to survive such a loss,
 * or if the current set would not survive it either.  On refusal, sets *culprit to a member that
 * violates the condition.
 */
QuorumRefusal
quorum_zones_check_change_keeps_survival(const QuorumMemberSet *current,
										 const QuorumMemberSet *next, QuorumNodeId *culprit)
{
	QuorumNodeId before;
	QuorumRefusal refusal;

	if (!current->survives_zone ||
		quorum_zones_check_survival(current, &before) != QUORUM_REFUSAL_NONE)
		return QUORUM_REFUSAL_NONE;
	refusal = quorum_zones_check_survival(next, culprit);
	return refusal == QUORUM_REFUSAL_ZONE_LARGE ? QUORUM_REFUSAL_ZONE_UNSAFE : refusal;
}
