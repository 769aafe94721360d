/*
 * quorum_placement.c
 *	  What an operator says of places: where members are, what is survived, who shall lead.
 *
 * None of it changes what a commit or an election needs, so each is one new member set.  Members of
 * earlier releases would drop it (Z3).  Whether zones can be lost is arithmetic (quorum_zones.c).
 */
#include "quorum_internal.h"

static QuorumRefusal
set_zone(QuorumNode *node, QuorumMemberSet *next, int index, const char *zone)
{
	QuorumNodeId culprit = QUORUM_NO_NODE;
	QuorumRefusal refusal;

	quorum_text_copy(next->members[index].zone, zone, QUORUM_ZONE_SIZE);
	refusal = quorum_zones_check_change(&node->hard.members, next, &culprit);
	if (refusal != QUORUM_REFUSAL_NONE)
		node->outcome.in_the_way = culprit;
	return refusal;
}

static QuorumRefusal
set_preferred(QuorumNode *node, QuorumMemberSet *next, int index, bool on)
{
	QuorumMember *member = &next->members[index];

	if (on && (member->kind == QUORUM_WITNESS || member->becomes == QUORUM_WITNESS))
	{
		node->outcome.in_the_way = member->id;
		return QUORUM_REFUSAL_NO_VOTER_PREFERRED;
	}
	member->preferred = on;
	return QUORUM_REFUSAL_NONE;
}

static QuorumRefusal
set_zone_survival(QuorumNode *node, QuorumMemberSet *next, bool on)
{
	QuorumNodeId culprit = QUORUM_NO_NODE;
	QuorumRefusal refusal = on ? quorum_zones_check_survival(next, &culprit) : QUORUM_REFUSAL_NONE;

	next->survives_zone = on;
	if (refusal != QUORUM_REFUSAL_NONE)
		node->outcome.in_the_way = culprit;
	return refusal;
}

void
quorum_placement_request(QuorumNode *node, QuorumUpdate *update, const QuorumAdmin *admin)
{
	QuorumMemberSet next = node->hard.members;
	int			index = quorum_members_find_name(&next, admin->name);
	QuorumRefusal refusal = QUORUM_REFUSAL_NO_MEMBER;

	/* It is done when the set is stored, whatever else the member waits for. */
	quorum_outcome_is_about(node, node->hard.node_id);
	if (admin->type == QUORUM_ADMIN_SURVIVE_ZONE)
		refusal = set_zone_survival(node, &next, admin->on);
	else if (index >= 0 && admin->type == QUORUM_ADMIN_SET_ZONE)
		refusal = set_zone(node, &next, index, admin->zone);
	else if (index >= 0 && admin->type == QUORUM_ADMIN_SET_SITE)
		refusal = quorum_site_assign(node, &next, index, admin->zone);
	else if (index >= 0)
		refusal = set_preferred(node, &next, index, admin->on);
	if (refusal == QUORUM_REFUSAL_NONE && quorum_members_older_forget(&next))
		refusal = quorum_check_member_versions(node);
	if (refusal != QUORUM_REFUSAL_NONE)
		quorum_outcome_failed(node, refusal);
	else
		quorum_publish_member_set(node, update, &next);
}
