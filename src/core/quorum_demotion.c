/*
 * quorum_demotion.c
 *	  Make a cluster read-only for a major upgrade, or writable again.
 *
 * A demoted cluster is a "standby cluster": it has a leader, but rejects commits by clients.  That
 * status is stored in the member set, so every later leader knows it.
 *
 * Each demotion and promotion has a number, the "turn", which must be higher than the last one.  A
 * request of a killed command that arrives late therefore cannot undo a later one.
 *
 * Implements rules Z1 and Z2.
 */
#include "quorum_internal.h"

/*
 * Return true if this node may accept commits from clients.  It must be the leader with commits
 * enabled (gate_open), and its cluster must not be a standby cluster.  A former standby cluster
 * accepts commits only after a majority has stored the member set that promoted it (rule Z1).
 */
bool
quorum_clients_may_commit(const QuorumNode *node)
{
	return node->leading.gate_open && !node->hard.members.standby_cluster &&
		(node->change.step != QUORUM_CHANGE_WAIT_SET || !node->change.old.standby_cluster);
}

static QuorumRefusal
check_request(const QuorumMemberSet *set, const QuorumAdmin *admin)
{
	if (admin->turn <= set->turn)
		return QUORUM_REFUSAL_STALE_TURN;
	if (admin->type == QUORUM_ADMIN_PROMOTE_CLUSTER && !set->standby_cluster)
		return QUORUM_REFUSAL_NO_STANDBY_CLUSTER;
	return QUORUM_REFUSAL_NONE;
}

/*
 * Handle a DEMOTE_CLUSTER or PROMOTE_CLUSTER request on the leader.  The result is reported in
 * node->outcome, when a majority has stored the new member set.  A caller that has lost the
 * response may repeat its request.
 */
void
quorum_demotion_handle_request(QuorumNode *node, QuorumUpdate *update, const QuorumAdmin *admin)
{
	QuorumMemberSet next = node->hard.members;
	bool		demotes = admin->type == QUORUM_ADMIN_DEMOTE_CLUSTER;
	bool		is_repeated = admin->turn == next.turn && next.standby_cluster == demotes;
	QuorumRefusal refusal = is_repeated ? QUORUM_REFUSAL_NONE : check_request(&next, admin);

	if (refusal != QUORUM_REFUSAL_NONE)
	{
		quorum_outcome_failed(node, refusal);
		return;
	}
	quorum_outcome_is_about(node, node->hard.node_id);
	if (is_repeated)
	{
		quorum_outcome_done(node, node->hard.node_id);
		return;
	}
	next.standby_cluster = demotes;
	next.turn = admin->turn;
	quorum_emit_note(update, demotes ? QUORUM_NOTE_CLUSTER_DEMOTED : QUORUM_NOTE_CLUSTER_PROMOTED,
					 node->hard.term, QUORUM_NO_NODE, (int) admin->turn);
	quorum_publish_member_set(node, update, &next);
}
