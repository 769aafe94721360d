/*
 * quorum_joint_reconfig.c
 *	  The two steps of a change of the member set.
 *
 * Before a leader publishes a set in which commits need more or different standbys, it makes
 * commits satisfy the rules of both the old and the new set, the "joint rule" (rule M3).  It then
 * publishes the new set.  The old rule ends when enough of the old and the new voters have stored
 * that set (rule M4).
 *
 * A leader changes its member set only through these functions.  quorum_membership.c decides when a
 * change may start and when it is complete; quorum_syncset.c decides which standbys commits wait
 * for.
 */
#include "quorum_internal.h"

/*
 * During a member set change, commits need the standbys of both the old and the new set.  Abandon
 * the change if they have not caught up within this many lease durations, so that an unreachable
 * node cannot block commits indefinitely.
 */
#define CHANGE_TIMEOUT_LEASES		2

/*
 * Start a change to the member set "next".  From now on a commit needs the standbys that the old
 * set requires and those that the new set requires (the "joint rule").  quorum_membership_tick()
 * publishes the new set once all earlier WAL is replicated in that way (rule M3).  Must not be
 * called while another change is in progress.
 *
 * If the voters change, all that begins only when a majority of the new ones has answered a
 * heartbeat (rule M15).  One that was heard a moment ago may be lost already, and a published set
 * cannot be withdrawn.
 */
void
quorum_reconfig_start_joint_rule(QuorumNode *node, const QuorumMemberSet *next)
{
	quorum_assert(node->change.step == QUORUM_CHANGE_NONE);
	node->change.next = *next;
	node->change.step = QUORUM_CHANGE_WAIT_LSN;
	node->change.lsn = 0;
	node->change.give_up_at = node->now.mono + CHANGE_TIMEOUT_LEASES * node->config.lease_us +
		quorum_write_allowance(node);
	if (quorum_members_vote_count(next) == quorum_members_vote_count(&node->hard.members))
		return;
	node->change.step = QUORUM_CHANGE_WAIT_VOTERS;
	node->change.asked_at = node->now.boot;
	for (int i = 0; i < node->hard.members.count; i++)
		node->peers[i].confirms_change = false;
	quorum_confirm_soon(node);
}

static void
send_member_set(QuorumNode *node, QuorumUpdate *update, QuorumNodeId to)
{
	quorum_emit_message(node, update, QUORUM_MSG_MEMBERS, to)->members = node->hard.members;
}

/*
 * Make "next" the leader's member set, stamp it with the current term and the next version, and
 * send it to the members.  No messages are sent if update is NULL.  Commits keep waiting for the
 * standbys that the old set requires until enough voters have stored the new set (rule M4).
 */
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

		/* Notify a removed member too.  If it is down, it finds out when it reconnects. */
		if (quorum_members_find(next, id) < 0 && id != node->hard.node_id)
			removed_id = id;
	}
	stamped.id.term = node->hard.term;
	stamped.id.version = node->hard.members.id.version + 1;
	quorum_peers_adopt_set(node, &stamped);
	node->hard_dirty = true;
	node->change.step = QUORUM_CHANGE_WAIT_SET;

	/* The change ends only when the new voters back the lease, which takes a heartbeat. */
	if (!quorum_lease_is_of_this_set(node))
		quorum_confirm_soon(node);
	if (removed_id != QUORUM_NO_NODE)
		send_member_set(node, update, removed_id);
	for (int i = 0; update != NULL && i < stamped.count; i++)
	{
		if (stamped.members[i].id != node->hard.node_id && node->peers[i].heard_at != 0)
			send_member_set(node, update, stamped.members[i].id);
	}
}
