/*
 * quorum_site_takeover.c
 *	  Let a remote site take over after the site of the voters is lost.
 *
 * Before it forces itself to become leader, the node queries all voters whether a leader may still
 * have a valid lease.  The query is a pre-vote request with a proposed term of 0.  A single voter
 * that says yes prevents the takeover.  A missing reply proves nothing, so the operator is shown
 * which voters have replied.
 *
 * Implements rules F4 and F7.
 */
#include "quorum_internal.h"

/* How long to wait for the voters' replies, and how often to repeat the query. */
#define TAKEOVER_QUERY_TIMEOUT_US	1500000
#define TAKEOVER_QUERY_RETRY_US		250000

/*
 * Reply to a node at a remote site that wants to take over without a majority, and asks whether a
 * leader is still alive.  The reply is QUORUM_REFUSED_PROMISE if, as far as this node knows, a
 * leader may still have a valid lease.
 */
void
quorum_takeover_reply_to_query(QuorumNode *node, QuorumUpdate *update, const QuorumMessage *query)
{
	QuorumMessage *reply = quorum_emit_message(node, update, QUORUM_MSG_PRE_VOTE_REPLY,
											   query->from);

	reply->verdict = quorum_leader_may_have_lease(node) ? QUORUM_REFUSED_PROMISE : QUORUM_GRANTED;
}

/* Return why this node's own state rules out a takeover, or QUORUM_REFUSAL_NONE if it does not. */
static QuorumRefusal
check_takeover_allowed(const QuorumNode *node)
{
	if (node->role == QUORUM_ROLE_LEADER)
		return QUORUM_REFUSAL_LEADS_ALREADY;
	if (node->leader != QUORUM_NO_NODE)
		return QUORUM_REFUSAL_LEADER_ALIVE;
	if (quorum_leader_may_have_lease(node))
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

/*
 * Handle a TAKE_OVER request by starting to query the voters; see
 * quorum_takeover_force_leadership_if_ready().  If admin->on is false, the request is a dry run.
 * The result is reported in node->outcome.
 */
void
quorum_takeover_start_querying_voters(QuorumNode *node, const QuorumAdmin *admin)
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

/*
 * Record a voter's reply to our query whether a leader is still alive.  Our site's takeover fails
 * if the voter reports that a leader may still have a valid lease.
 */
void
quorum_takeover_record_voter_reply(QuorumNode *node, const QuorumMessage *reply)
{
	QuorumPeer *peer = quorum_peer_find(node, reply->from);

	if (peer == NULL || node->takeover.until == 0)
		return;
	peer->answered = true;
	if (reply->verdict == QUORUM_REFUSED_PROMISE)
		fail_takeover(node, QUORUM_REFUSAL_LEADER_ALIVE, reply->from);
}

/*
 * Return true if this node and the voters that have replied could elect a leader.  A regular
 * election is then preferable, because it loses no commits.  A voter that has lost an unknown
 * amount of WAL does not vote (rule S8).
 */
static bool
responders_can_elect(const QuorumNode *node)
{
	const QuorumMemberSet *set = &node->hard.members;
	int			votes = 0;
	int			sync_voters = 0;

	for (int i = 0; i < set->count; i++)
	{
		if (!quorum_members_votes(set, node->peers[i].id) ||
			(node->peers[i].recovering && !node->peers[i].votes) ||
			!(node->peers[i].answered || node->peers[i].id == node->hard.node_id))
			continue;
		votes++;
		sync_voters += quorum_members_is_in(set, node->peers[i].id);
	}
	return votes >= quorum_members_majority(set) && sync_voters >= quorum_members_read_need(set);
}

/*
 * Ask the voters that have not replied yet whether a leader is still alive, if the retry interval
 * has elapsed.  Returns true if any reply is still missing.
 */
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

/*
 * Advance a pending takeover.  Once all voters have replied or the timeout has expired, this node
 * forces itself to become leader, unless the request was a dry run or the reachable voters could
 * hold a regular election.
 */
void
quorum_takeover_force_leadership_if_ready(QuorumNode *node, QuorumUpdate *update)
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

/*
 * Return the monotonic time at which quorum_takeover_force_leadership_if_ready() is due, or
 * QUORUM_NEVER if no takeover is pending.
 */
QuorumTime
quorum_takeover_deadline(const QuorumNode *node)
{
	if (node->takeover.until == 0)
		return QUORUM_NEVER;
	return node->takeover.ask_at < node->takeover.until ? node->takeover.ask_at :
		node->takeover.until;
}
