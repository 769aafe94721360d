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
	QuorumNodeId about = QUORUM_NO_NODE;
	QuorumRefusal why;

	quorum_text_copy(next->members[index].zone, zone, QUORUM_ZONE_SIZE);
	why = quorum_zones_kept(&node->hard.members, next, &about);
	if (why != QUORUM_REFUSAL_NONE)
		node->outcome.in_the_way = about;
	return why;
}

static QuorumRefusal
prefer(QuorumNode *node, QuorumMemberSet *next, int index, bool on)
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
survive_zone(QuorumNode *node, QuorumMemberSet *next, bool on)
{
	QuorumNodeId about = QUORUM_NO_NODE;
	QuorumRefusal why = on ? quorum_zones_refusal(next, &about) : QUORUM_REFUSAL_NONE;

	next->survives_zone = on;
	if (why != QUORUM_REFUSAL_NONE)
		node->outcome.in_the_way = about;
	return why;
}

void
quorum_place_ask(QuorumNode *node, QuorumUpdate *update, const QuorumAdmin *admin)
{
	QuorumMemberSet next = node->hard.members;
	int			index = quorum_members_find_name(&next, admin->name);
	QuorumRefusal why = QUORUM_REFUSAL_NO_MEMBER;

	/* It is done when the set is stored, whatever else the member waits for. */
	quorum_outcome_is_about(node, node->hard.node_id);
	if (admin->type == QUORUM_ADMIN_SURVIVE_ZONE)
		why = survive_zone(node, &next, admin->on);
	else if (index >= 0 && admin->type == QUORUM_ADMIN_SET_ZONE)
		why = set_zone(node, &next, index, admin->zone);
	else if (index >= 0 && admin->type == QUORUM_ADMIN_SET_SITE)
		why = quorum_site_set(node, &next, index, admin->zone);
	else if (index >= 0)
		why = prefer(node, &next, index, admin->on);
	if (why == QUORUM_REFUSAL_NONE && quorum_members_older_forget(&next))
		why = quorum_refuse_older(node);
	if (why != QUORUM_REFUSAL_NONE)
		quorum_outcome_failed(node, why);
	else
		quorum_set_publish(node, update, &next);
}
