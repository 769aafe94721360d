/*
 * quorum_cutover.c
 *	  Two clusters that follow each other, as in a major upgrade: clients write to one of them.
 *
 * The other one is a standby cluster: it has a leader and commits what it gets from the first, and
 * refuses the commits of clients.  Its member set says so, hence every later leader knows it.
 *
 * Each change of direction has a number, chosen above those that either cluster knows.  The cluster
 * that gives up writes notes it first, the other one takes it then, once.  So whoever carries a
 * change out may die between the two, and another one may begin anew: of two clusters at most one
 * accepts writes.
 *
 * Rules (docs/internals/protocol.md): Z1-Z4.
 */
#include "quorum_internal.h"

/* What runs may end, as before a switchover (T6). */
#define CUTOVER_DRAIN_TIMEOUT_US			1000000
#define CUTOVER_DRAIN_POLL_US	1000

bool
quorum_clients_may_commit(const QuorumNode *node)
{
	return node->leading.gate_open && !node->hard.members.standby_cluster &&
		(node->change.step != QUORUM_CHANGE_WAIT_SET || !node->change.old.standby_cluster);
}

/* Z3: would a member drop what the set is to say? */
QuorumRefusal
quorum_check_member_versions(QuorumNode *node)
{
	for (int i = 0; i < node->hard.members.count; i++)
	{
		const QuorumMember *member = &node->hard.members.members[i];

		if (member->id == node->hard.node_id ||
			(quorum_member_joined(member) && quorum_members_turn_known(node->peers[i].minor)))
			continue;
		node->outcome.in_the_way = member->id;
		return QUORUM_REFUSAL_OLDER_RELEASE;
	}
	return QUORUM_REFUSAL_NONE;
}

/* The number says that the other cluster has been asked first. */
static QuorumRefusal
check_cutover_request(QuorumNode *node, const QuorumAdmin *admin)
{
	const QuorumMemberSet *set = &node->hard.members;

	if (admin->turn == 0)
		return QUORUM_REFUSAL_CUTOVER_ZERO;
	if (admin->type == QUORUM_ADMIN_DECLINE_TURN && !set->standby_cluster)
		return QUORUM_REFUSAL_NO_STANDBY_CLUSTER;
	if (admin->turn <= set->turn)
		return QUORUM_REFUSAL_CUTOVER_STALE;
	if (admin->type == QUORUM_ADMIN_PROMOTE_CLUSTER && !set->standby_cluster)
		return QUORUM_REFUSAL_NO_STANDBY_CLUSTER;

	/* Later none has joined.  So who is lost in the middle of a change is in nobody's way. */
	return set->turn != 0 ? QUORUM_REFUSAL_NONE : quorum_check_member_versions(node);
}

/* The same request once more, since its answer was lost. */
static bool
is_already_applied(const QuorumMemberSet *set, const QuorumAdmin *admin)
{
	return admin->turn != 0 && admin->turn == set->turn &&
		set->standby_cluster == (admin->type != QUORUM_ADMIN_PROMOTE_CLUSTER);
}

/*
 * Only now the request is about this node: what else changes while transactions end does not answer
 * it.  Its caller may have had enough meanwhile, and somebody else asks for something.
 */
static void
publish_cutover(QuorumNode *node, QuorumUpdate *update, bool standby_cluster, uint32_t cutover_number)
{
	QuorumMemberSet next = node->hard.members;

	if (node->outcome.node_id == QUORUM_NO_NODE)
		quorum_outcome_is_about(node, node->hard.node_id);
	next.standby_cluster = standby_cluster;
	next.turn = cutover_number;
	quorum_emit_note(update, standby_cluster ? QUORUM_NOTE_CLUSTER_DEMOTED :
					 QUORUM_NOTE_CLUSTER_PROMOTED, node->hard.term, QUORUM_NO_NODE, (int) cutover_number);
	quorum_publish_member_set(node, update, &next);
}

void
quorum_cutover_request(QuorumNode *node, QuorumUpdate *update, const QuorumAdmin *admin)
{
	QuorumRefusal refusal;

	if (is_already_applied(&node->hard.members, admin))
	{
		quorum_outcome_is_about(node, node->hard.node_id);
		quorum_outcome_done(node, node->hard.node_id);
		return;
	}
	refusal = check_cutover_request(node, admin);
	if (refusal != QUORUM_REFUSAL_NONE)
		quorum_outcome_failed(node, refusal);
	else if (node->hard.members.standby_cluster)
		publish_cutover(node, update, admin->type != QUORUM_ADMIN_PROMOTE_CLUSTER, admin->turn);
	else
	{
		node->leading.gives_turn = admin->turn;
		node->leading.rests_until = node->now.mono + CUTOVER_DRAIN_TIMEOUT_US;
	}
}

/* The cluster gives up writes: transactions that run may end first, no other one begins. */
void
quorum_cutover_tick(QuorumNode *node, QuorumUpdate *update)
{
	uint32_t	cutover_number = node->leading.gives_turn;

	if (cutover_number == 0 || !node->leading.gate_open || node->change.step != QUORUM_CHANGE_NONE)
		return;
	if (node->facts.busy && node->now.mono < node->leading.rests_until)
	{
		quorum_emit_action(update, QUORUM_ACTION_REST, node->hard.term, QUORUM_NO_NODE);
		return;
	}
	node->leading.gives_turn = 0;
	publish_cutover(node, update, true, cutover_number);
}

QuorumTime
quorum_cutover_deadline(const QuorumNode *node)
{
	return node->leading.gives_turn == 0 ? QUORUM_NEVER : node->now.mono + CUTOVER_DRAIN_POLL_US;
}
