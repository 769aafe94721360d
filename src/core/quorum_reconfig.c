/*
 * quorum_reconfig.c
 *	  The steps of one change of the member set: the rule of both sets, then the next set.
 *
 * A leader changes its set in no other way.  When a change may begin, and when it is over, is
 * decided in quorum_membership.c, whom commits wait for in quorum_syncset.c.
 *
 * Rules (docs/protocol.md):
 *	M3	Before a set is published that makes commits need more or other holders, every
 *		commit already satisfies the rule of both sets.
 *	M4	The old rule ends when enough of the old and of the new voters store the new set.
 */
#include "quorum_internal.h"

/* Commits wait for the rule of both sets: not longer than this for a node that is gone. */
#define CHANGE_TIMEOUT_LEASES		2

/* First the rule of both sets, then the next one (M3). */
void
quorum_reconfig_start_joint_rule(QuorumNode *node, const QuorumMemberSet *next)
{
	quorum_assert(node->change.step == QUORUM_CHANGE_NONE);
	node->change.next = *next;
	node->change.step = QUORUM_CHANGE_WAIT_LSN;
	node->change.lsn = 0;
	node->change.give_up_at = node->now.mono + CHANGE_TIMEOUT_LEASES * node->config.lease_us;
}

static void
send_member_set(QuorumNode *node, QuorumUpdate *update, QuorumNodeId to)
{
	quorum_emit_message(node, update, QUORUM_MSG_MEMBERS, to)->members = node->hard.members;
}

/* Make `next` the set of this leader; the old rule stays in force until M4. */
void
quorum_publish_member_set(QuorumNode *node, QuorumUpdate *update, const QuorumMemberSet *next)
{
	QuorumMemberSet stamped = *next;
	QuorumNodeId removed_id = QUORUM_NO_NODE;

	quorum_assert(node->role == QUORUM_ROLE_LEADER);
	quorum_assert(node->change.step != QUORUM_CHANGE_WAIT_SET);
	node->change.old = node->hard.members;
	for (int i = 0; update != NULL && i < node->hard.members.count; i++)
	{
		QuorumNodeId id = node->hard.members.members[i].id;

		/* Who leaves is told; it may be away, then it hears it when it asks again. */
		if (quorum_members_find(next, id) < 0 && id != node->hard.node_id)
			removed_id = id;
	}
	stamped.id.term = node->hard.term;
	stamped.id.version = node->hard.members.id.version + 1;
	quorum_peers_adopt_set(node, &stamped);
	node->hard_dirty = true;
	node->change.step = QUORUM_CHANGE_WAIT_SET;
	if (removed_id != QUORUM_NO_NODE)
		send_member_set(node, update, removed_id);
	for (int i = 0; update != NULL && i < stamped.count; i++)
	{
		if (stamped.members[i].id != node->hard.node_id && node->peers[i].heard_at != 0)
			send_member_set(node, update, stamped.members[i].id);
	}
}
