/*
 * quorum_rewind.c
 *	  Which diverged member a leader lets go to rewind itself, and when (W1).
 */
#include "quorum_internal.h"

/*
 * How long one that rewinds itself may be silent before others may, too.  Somebody speaks for
 * those with a deputy meanwhile: when he is silent, they are gone.
 */
#define QUORUM_REWIND_LEASES	30
#define QUORUM_DEPUTY_LEASES	2

/*
 * How long one whose turn it is may take to begin before the others that wait may go first, and
 * for how long they may.  It may wait for an operator.
 */
#define QUORUM_TURN_LEASES		10
#define QUORUM_PASSED_LEASES	30

/* A voter that has not answered this leader yet may rewind itself: a vote does not say so. */
static bool
may_be_rewinding(const QuorumNode *node, const QuorumPeer *peer)
{
	return peer->acked_until == 0 &&
		node->now.mono - node->leading.elected_at < node->config.lease_us;
}

/* Who was let go may not have said yet that it recovers. */
bool
quorum_rewind_under_way(const QuorumNode *node)
{
	return node->leading.rewinding != QUORUM_NO_NODE &&
		node->now.boot - node->leading.rewind_sent <
		2 * node->config.lease_us + quorum_write_allowance(node);
}

static bool
waits_for_turn(const QuorumNode *node, const QuorumPeer *peer)
{
	return peer->diverged && quorum_peer_is_here(node, peer) &&
		node->now.mono >= peer->passed_until;
}

static bool
others_wait(const QuorumNode *node, QuorumNodeId id)
{
	for (int i = 0; i < node->hard.members.count; i++)
	{
		if (node->peers[i].id != id && waits_for_turn(node, &node->peers[i]))
			return true;
	}
	return false;
}

static bool
gone_for_long(const QuorumNode *node, const QuorumPeer *peer)
{
	QuorumTime	since = peer->heard_at > peer->recovering_since ?
		peer->heard_at : peer->recovering_since;

	return node->now.mono - since > (peer->deputy ? QUORUM_DEPUTY_LEASES : QUORUM_REWIND_LEASES) *
		node->config.lease_us + quorum_write_allowance(node);
}

/*
 * Return true if a planned switchover must wait for the rewind or clone of this member, which would
 * have to copy all data again under another leader (rule T13).
 *
 * The member's server is down during the copy, and its deputy reports no WAL position.  A member
 * that reports one is running: its copy is complete, or it waits for another attempt.  A leader
 * with a severe fault does not wait, because its clients and the copy need another leader.
 */
bool
quorum_rewind_blocks_switchover(const QuorumNode *node, int index)
{
	const QuorumPeer *peer = &node->peers[index];

	if (!peer->recovering ||
		(node->role == QUORUM_ROLE_LEADER && (node->facts.lacks & QUORUM_DEGRADED_CURABLE) != 0))
		return false;
	return quorum_is_heard(node, index) ? !peer->log_read : !gone_for_long(node, peer);
}

/* Return a member for whose rewind or clone a planned switchover must wait, or QUORUM_NO_NODE. */
QuorumNodeId
quorum_rewind_find_blocker(const QuorumNode *node)
{
	for (int i = 0; i < node->hard.members.count; i++)
	{
		if (quorum_rewind_blocks_switchover(node, i))
			return node->peers[i].id;
	}
	return QUORUM_NO_NODE;
}

/*
 * Would this leader still have its lease if that voter said nothing more?  Not asked where
 * there is no majority without it anyway, nor of one that goes on speaking (W8).
 */
static bool
leads_without(const QuorumNode *node, QuorumNodeId id)
{
	int			needed = quorum_members_majority(&node->hard.members);
	int			index = quorum_members_find(&node->hard.members, id);
	int			heard = 0;

	if (index < 0 || node->peers[index].deputy || !quorum_members_votes(&node->hard.members, id) ||
		quorum_members_vote_count(&node->hard.members) - 1 < needed)
		return true;
	for (int i = 0; i < node->hard.members.count; i++)
	{
		QuorumNodeId other = node->hard.members.members[i].id;

		if (other != id && quorum_members_votes(&node->hard.members, other) &&
			(other == node->hard.node_id || node->peers[i].acked_until > node->now.boot))
			heard++;
	}
	return heard >= needed;
}

/*
 * Does that one hold the other one up?  Of those that wait the one that recovers goes first: the
 * cluster loses no vote by that.  One that went away recovering and does not come back holds up the
 * others for some leases only.
 */
static bool
holds_up(const QuorumNode *node, const QuorumPeer *peer, const QuorumPeer *other)
{
	if (!waits_for_turn(node, peer))
		return peer->recovering && !gone_for_long(node, peer);
	return peer->recovering != other->recovering ? peer->recovering : peer->id < other->id;
}

/*
 * A gate that has been shut for long waits for one that copies all data, which may take hours, or
 * does not get on.  One more may go then: a rewind takes seconds, and the gate opens with it.
 */
static bool
is_shut_for_long(const QuorumNode *node)
{
	return !node->leading.opened &&
		node->now.mono - node->leading.elected_at > node->config.promotion_limit_us / 2;
}

/*
 * W1, S8: who rewinds itself neither votes nor stands until it is whole again.  So that
 * the cluster survives the loss of this leader meanwhile, a majority must stay whole;
 * when it is not anyway, one at a time.  A gate that cannot open because those that
 * should hold its first record have diverged lets one of them go, but not the one whose
 * word its lease stands on: nobody would lead while that one copies.
 */
bool
quorum_rewind_may_begin(const QuorumNode *node, QuorumNodeId id)
{
	int			index = quorum_members_find(&node->hard.members, id);
	int			votes = quorum_members_vote_count(&node->hard.members);
	int			needed = quorum_members_majority(&node->hard.members);
	int			others = 0;

	if (index < 0 || !node->leading.promoted || !quorum_lease_valid(node) ||
		!leads_without(node, id) || node->now.mono < node->peers[index].passed_until)
		return false;
	if (node->leading.rewinding != id && quorum_rewind_under_way(node))
		return false;
	for (int i = 0; i < node->hard.members.count; i++)
	{
		const QuorumPeer *peer = &node->peers[i];

		if (peer->id != id && peer->id != node->hard.node_id &&
			(may_be_rewinding(node, peer) || holds_up(node, peer, &node->peers[index])) &&
			quorum_members_votes(&node->hard.members, peer->id))
			others++;
	}
	if (others == 0 || !quorum_members_votes(&node->hard.members, id))
		return true;

	/* Which set the others would elect by is open then. */
	if (node->change.step != QUORUM_CHANGE_NONE)
		return false;
	return votes - others - (is_shut_for_long(node) ? 0 : 1) >= needed &&
		(node->leading.gate_open || is_shut_for_long(node));
}

bool
quorum_rewind_grant(QuorumNode *node, QuorumNodeId id)
{
	QuorumPeer *peer = quorum_peer_find(node, id);

	if (peer == NULL || !waits_for_turn(node, peer) || !quorum_rewind_may_begin(node, id))
		return false;

	/* The next leader will permit it in a moment (T13). */
	if (node->transfer.spares_repairs)
		return false;
	if (node->leading.rewinding != id || !quorum_rewind_under_way(node))
		node->leading.rewind_since = node->now.mono;
	else if (others_wait(node, id) && node->now.mono - node->leading.rewind_since >
			 QUORUM_TURN_LEASES * node->config.lease_us)
	{
		peer->passed_until = node->now.mono + QUORUM_PASSED_LEASES * node->config.lease_us;
		return false;
	}
	node->leading.rewinding = id;
	node->leading.rewind_sent = node->now.boot;
	return true;
}

/*
 * Whoever had its turn follows again: the next one need not wait.  What it says counts when it
 * answers a heartbeat that left after the last permission, which it cannot use any more then.
 */
void
quorum_rewind_heard(QuorumNode *node, const QuorumMessage *ack)
{
	if (ack->from == node->leading.rewinding && ack->sent_at > node->leading.rewind_sent &&
		!ack->diverged && !ack->recovering)
		node->leading.rewinding = QUORUM_NO_NODE;
}
