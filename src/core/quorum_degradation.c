/*
 * quorum_degradation.c
 *	  What clients would miss with a member as their leader, as far as this node knows.
 *
 * Each member says it of itself, and whom it could not follow; its leader adds that up and tells
 * everybody, so that all put candidates into one order.
 *
 * Rules (docs/internals/protocol.md): E14, G7, T8.
 */
#include "quorum_internal.h"

_Static_assert(QUORUM_MAX_NODES <= 16, "refused_by has a bit for each member");

/* Their places in the member set that this node has. */
uint16_t
quorum_unfollowable_members_mask(const QuorumNode *node)
{
	uint16_t	refused = 0;

	for (int i = 0; i < node->facts.refused_count; i++)
	{
		int			index = quorum_members_find(&node->hard.members, node->facts.refused_by[i]);

		if (index >= 0)
			refused |= (uint16_t) (1 << index);
	}
	return refused;
}

/*
 * Would commits wait for members that cannot stream from this one?  Its leader does not count: if
 * another one leads, it is gone.
 */
static bool
has_too_few_followers(const QuorumNode *node, int index)
{
	QuorumSyncRule rule;
	int			able = 0;
	int			refused = 0;

	quorum_members_sync_rule(&node->hard.members, node->peers[index].id, &rule);
	for (int i = 0; i < rule.count; i++)
	{
		const QuorumPeer *peer = &node->peers[quorum_members_find(&node->hard.members,
																  rule.ids[i])];

		if (peer->id == node->hard.node_id)
			continue;
		if (quorum_set_id_compare(peer->set_id, node->hard.members.id) == 0 &&
			(peer->refused_by & (1 << index)) != 0)
			refused++;
		else
			able++;
	}
	return refused > 0 && able < rule.need;
}

/* T8: releases up to 1.2 do not say which they could serve. */
static bool
is_missing_logical_slots(const QuorumNode *node, int index)
{
	const QuorumPeer *peer = &node->peers[index];

	return node->facts.slots != 0 && peer->minor >= QUORUM_DEGRADATION_MIN_MINOR &&
		peer->slots != node->facts.slots;
}

QuorumDegradation
quorum_member_degradation(const QuorumNode *node, int index)
{
	const QuorumPeer *peer = &node->peers[index];

	/* a leader has been told nothing */
	if (peer->id == node->hard.node_id)
		return node->facts.lacks | node->following.lacks;
	if (node->role != QUORUM_ROLE_LEADER)
		return peer->lacks;
	return (QuorumDegradation) ((peer->lacks & ~QUORUM_DEGRADED_SET_BY_LEADER) |
						  (has_too_few_followers(node, index) ? QUORUM_DEGRADED_FOLLOWERS : 0) |
						  (is_missing_logical_slots(node, index) ? QUORUM_DEGRADED_SLOTS : 0));
}

/* After a hand-over this node follows, too: where one is enough, the others need not. */
QuorumDegradation
quorum_degradation_after_handover(const QuorumNode *node, int index)
{
	QuorumDegradation degradation = quorum_member_degradation(node, index);
	QuorumSyncRule rule;

	quorum_members_sync_rule(&node->hard.members, node->peers[index].id, &rule);
	if (rule.need <= 1 && (quorum_unfollowable_members_mask(node) & (1 << index)) == 0)
		degradation &= (QuorumDegradation) ~QUORUM_DEGRADED_FOLLOWERS;
	return degradation;
}
