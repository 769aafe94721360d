/*
 * quorum_takeover.c
 *	  A site takes over from one that is lost, unless somebody knows of a leader that lives.
 *
 * The question is a request for a pre-vote about no term.  One voter that has promised a lease is
 * enough to refuse.  Silence proves nothing: whoever asked is told who has answered.
 *
 * Rules (docs/internals/protocol.md): F4, F7.
 */
#include "quorum_internal.h"

#define TAKEOVER_QUERY_TIMEOUT_US		1500000
#define TAKEOVER_QUERY_RETRY_US		250000

/* Another node wants to know: may a leader have its lease, as far as this one can tell? */
void
quorum_takeover_reply_to_query(QuorumNode *node, QuorumUpdate *update, const QuorumMessage *query)
{
	QuorumMessage *reply = quorum_emit_message(node, update, QUORUM_MSG_PRE_VOTE_REPLY,
												query->from);

	reply->verdict = quorum_promise_active(node) ? QUORUM_REFUSED_PROMISE : QUORUM_GRANTED;
}

static QuorumRefusal
check_takeover_allowed(const QuorumNode *node)
{
	if (node->role == QUORUM_ROLE_LEADER)
		return QUORUM_REFUSAL_LEADS_ALREADY;
	if (node->leader != QUORUM_NO_NODE)
		return QUORUM_REFUSAL_LEADER_ALIVE;
	if (quorum_promise_active(node))
		return QUORUM_REFUSAL_OLD_LEASE;
	return QUORUM_REFUSAL_NONE;
}

static void
fail_takeover(QuorumNode *node, QuorumRefusal refusal, QuorumNodeId culprit)
{
	node->takeover.until = 0;
	node->outcome.in_the_way = culprit;
	quorum_outcome_failed(node, refusal);
}

void
quorum_takeover_request(QuorumNode *node, const QuorumAdmin *admin)
{
	QuorumRefusal refusal = check_takeover_allowed(node);

	quorum_outcome_is_about(node, node->hard.node_id);
	if (refusal != QUORUM_REFUSAL_NONE)
	{
		fail_takeover(node, refusal, node->leader);
		return;
	}
	for (int i = 0; i < QUORUM_MAX_NODES; i++)
		node->peers[i].answered = false;
	node->takeover.act = admin->on;
	node->takeover.until = node->now.mono + TAKEOVER_QUERY_TIMEOUT_US;
	node->takeover.ask_at = node->now.mono;
}

void
quorum_takeover_on_reply(QuorumNode *node, const QuorumMessage *reply)
{
	QuorumPeer *peer = quorum_peer_find(node, reply->from);

	if (peer == NULL || node->takeover.until == 0)
		return;
	peer->answered = true;
	if (reply->verdict == QUORUM_REFUSED_PROMISE)
		fail_takeover(node, QUORUM_REFUSAL_LEADER_ALIVE, reply->from);
}

/* Those that have answered could elect a leader, who would have more than this node. */
static bool
responders_can_elect(const QuorumNode *node)
{
	const QuorumMemberSet *set = &node->hard.members;
	int			votes = 0;
	int			sync_voters = 0;

	for (int i = 0; i < set->count; i++)
	{
		if (!quorum_members_votes(set, node->peers[i].id) ||
			!(node->peers[i].answered || node->peers[i].id == node->hard.node_id))
			continue;
		votes++;
		sync_voters += quorum_members_is_in(set, node->peers[i].id);
	}
	return votes >= quorum_members_majority(set) && sync_voters >= quorum_members_read_need(set);
}

static bool
query_pending_voters(QuorumNode *node, QuorumUpdate *update)
{
	bool		pending = false;

	for (int i = 0; i < node->hard.members.count; i++)
	{
		QuorumNodeId id = node->hard.members.members[i].id;

		if (id == node->hard.node_id || node->peers[i].answered ||
			!quorum_members_votes(&node->hard.members, id))
			continue;
		pending = true;
		if (node->now.mono >= node->takeover.ask_at)
			(void) quorum_emit_message(node, update, QUORUM_MSG_PRE_VOTE_REQUEST, id);
	}
	if (node->now.mono >= node->takeover.ask_at)
		node->takeover.ask_at = node->now.mono + TAKEOVER_QUERY_RETRY_US;
	return pending;
}

void
quorum_takeover_tick(QuorumNode *node, QuorumUpdate *update)
{
	QuorumRefusal refusal;

	if (node->takeover.until == 0)
		return;
	refusal = check_takeover_allowed(node);
	if (refusal != QUORUM_REFUSAL_NONE)
		fail_takeover(node, refusal, node->leader);
	else if (node->now.mono >= node->takeover.until || !query_pending_voters(node, update))
	{
		node->takeover.until = 0;
		if (responders_can_elect(node))
			fail_takeover(node, QUORUM_REFUSAL_CAN_ELECT, QUORUM_NO_NODE);
		else if (node->takeover.act)
			quorum_force_leadership(node, update, true);
		else
			quorum_outcome_done(node, node->hard.node_id);
	}
}

QuorumTime
quorum_takeover_deadline(const QuorumNode *node)
{
	if (node->takeover.until == 0)
		return QUORUM_NEVER;
	return node->takeover.ask_at < node->takeover.until ? node->takeover.ask_at :
		node->takeover.until;
}
