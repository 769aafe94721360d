/*
 * quorum_manual_failover.c
 *	  Manual failover mode: no other member becomes the leader unless an operator asks for it.
 *
 * Leases and commits work as in automatic mode, and no safety rule depends on this file.  It
 * only keeps members from becoming candidates.  A member that has lost its leader still runs the
 * pre-vote, which changes no term.  If it wins, it has proved that a failover would have happened,
 * and records that instead of requesting votes.  Implements rules E16 and E17.
 */
#include "quorum_internal.h"

/*
 * Return true if manual mode keeps this node from becoming a candidate.  It does not apply to the
 * last leader, to the target of its switchover, to the only voter, or while an operator's request
 * is in force.
 */
bool
quorum_manual_failover_forbids_candidacy(const QuorumNode *node)
{
	return node->config.manual_failover && !node->chosen &&
		node->now.mono >= node->standing.requested_until &&
		quorum_members_vote_count(&node->hard.members) > 1;
}

/*
 * Return true if this node has no leader, knows that one could be elected, and waits for an
 * operator or for the return of the last leader.
 */
bool
quorum_manual_failover_awaits_operator(const QuorumNode *node)
{
	return node->standing.withheld && quorum_manual_failover_forbids_candidacy(node);
}

/*
 * Record that this node has won a pre-vote, but may not become a candidate.
 */
void
quorum_manual_failover_withhold_election(QuorumNode *node, QuorumUpdate *update)
{
	quorum_emit_note(update, QUORUM_NOTE_ELECTION_WITHHELD, node->hard.term, node->hard.node_id, 0);
	node->standing.withheld = true;
}

/*
 * Handle an operator's request for an election: for admin->limit_us, this node may become a
 * candidate in spite of manual mode.  The request is refused while there is a leader.
 */
void
quorum_manual_failover_request(QuorumNode *node, const QuorumAdmin *admin)
{
	if (node->leader != QUORUM_NO_NODE)
	{
		quorum_outcome_failed(node, QUORUM_REFUSAL_NOT_LEADER);
		return;
	}
	if (quorum_manual_failover_awaits_operator(node))
		node->standing.election_at = QUORUM_NEVER;	/* plan it again, by rank */
	node->standing.requested_until = node->now.mono + admin->limit_us;
	quorum_outcome_is_about(node, node->hard.node_id);
	quorum_outcome_done(node, node->hard.node_id);
}
