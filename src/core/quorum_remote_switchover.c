/*
 * quorum_remote_switchover.c
 *	  A switchover that an operator orders on another node than the leader.
 *
 * PostgreSQL of the leader may hang while its worker has a lease: then no session there can ask for
 * a hand-over.  The order travels in the answers to its heartbeats until another node leads.
 *
 * Rules (docs/internals/protocol.md): T9.
 */
#include <string.h>

#include "quorum_internal.h"

/* How long the hand-over may take before a leader that hangs gives its term up. */
#define REMOTE_SWITCHOVER_TIMEOUT_US	2500000

/* ---- where it was given ------------------------------------------------- */

static QuorumRefusal
check_switchover_target(const QuorumNode *node, int index)
{
	if (node->role == QUORUM_ROLE_LEADER || node->leader == QUORUM_NO_NODE)
		return QUORUM_REFUSAL_NOT_LEADER;
	if (index < 0)
		return QUORUM_REFUSAL_NO_MEMBER;
	if (node->hard.members.members[index].kind != QUORUM_VOTER)
		return QUORUM_REFUSAL_TARGET_NO_VOTER;
	if (node->hard.members.members[index].id == node->leader)
		return QUORUM_REFUSAL_TARGET_LEADS;
	return quorum_is_heard(node, index) ? QUORUM_REFUSAL_NONE : QUORUM_REFUSAL_TARGET_SILENT;
}

void
quorum_remote_switchover_request(QuorumNode *node, QuorumUpdate *update, const QuorumAdmin *admin)
{
	int			index = quorum_members_find_name(&node->hard.members, admin->name);
	QuorumRefusal refusal = check_switchover_target(node, index);

	memset(&node->order, 0, sizeof(node->order));
	if (refusal != QUORUM_REFUSAL_NONE)
	{
		node->outcome.in_the_way = index < 0 ? QUORUM_NO_NODE :
			node->hard.members.members[index].id;
		quorum_outcome_failed(node, refusal);
		return;
	}
	node->order.successor = node->hard.members.members[index].id;
	node->order.term = node->hard.term;
	quorum_emit_ack(node, update, QUORUM_MSG_HEARTBEAT_ACK, node->leader, 0);
}

/* Whoever leads in a later term is what the operator wanted, also if others elected another one. */
void
quorum_remote_switchover_tick(QuorumNode *node)
{
	if (node->order.successor == QUORUM_NO_NODE)
		return;
	if (node->leader != QUORUM_NO_NODE && node->hard.term > node->order.term)
	{
		quorum_outcome_is_about(node, node->leader);
		quorum_outcome_done(node, node->leader);
	}
	else if (node->now.mono >= node->outcome_until)
	{
		node->outcome.in_the_way = node->leader;
		quorum_outcome_failed(node, QUORUM_REFUSAL_LEADER_TIMEOUT);
	}
	if (!quorum_outcome_awaited(node))
		memset(&node->order, 0, sizeof(node->order));
}

QuorumTime
quorum_remote_switchover_deadline(const QuorumNode *node)
{
	return node->order.successor == QUORUM_NO_NODE ? QUORUM_NEVER : node->outcome_until;
}

/* ---- on the leader ------------------------------------------------------ */

/* The place of the member that shall lead instead; -1 = there is no order. */
static int
find_requested_successor(const QuorumNode *node)
{
	for (int i = 0; i < node->hard.members.count; i++)
	{
		if (node->peers[i].ordered != QUORUM_NO_NODE &&
			quorum_peer_is_here(node, &node->peers[i]))
			return quorum_members_find(&node->hard.members, node->peers[i].ordered);
	}
	return -1;
}

/* Its server does not do what a leader has to, so nobody loses anything with it. */
static bool
is_server_hung(const QuorumNode *node)
{
	return node->facts.postmaster_hangs || node->facts.wal_stalled || node->leading.log_stuck;
}

/* As an operator would here; it may be refused, as the successor is not ready. */
static void
start_switchover(QuorumNode *node, QuorumUpdate *update, int successor)
{
	QuorumAdmin admin;

	memset(&admin, 0, sizeof(admin));
	admin.type = QUORUM_ADMIN_SWITCHOVER;
	admin.limit_us = REMOTE_SWITCHOVER_TIMEOUT_US;
	admin.keeps_slots = !is_server_hung(node);
	memcpy(admin.name, node->hard.members.members[successor].name, sizeof(admin.name));
	quorum_outcome_failed(node, QUORUM_REFUSAL_HANDS_OVER);
	(void) quorum_transfer_start(node, update, &admin);
}

bool
quorum_remote_switchover_execute(QuorumNode *node, QuorumUpdate *update)
{
	int			successor = find_requested_successor(node);
	QuorumOutlook forecast;

	quorum_assert(node->role == QUORUM_ROLE_LEADER);
	if (successor < 0 || node->hard.members.members[successor].id == node->hard.node_id)
	{
		node->leading.obeyed = false;
		return false;
	}
	if (node->transfer.target != QUORUM_NO_NODE)
		node->leading.log_stuck = node->transfer.rest_until == 0 && node->transfer.lsn == 0;
	if (node->transfer.target != QUORUM_NO_NODE || node->change.step != QUORUM_CHANGE_NONE)
		return false;
	if (!node->leading.obeyed && node->leading.gate_open)
	{
		node->leading.obeyed = true;
		node->leading.log_stuck = false;
		start_switchover(node, update, successor);
		if (node->transfer.target != QUORUM_NO_NODE)
			return false;
	}

	/* One that works stays, as it does when it is asked itself: whoever gave the order hears so. */
	if (!is_server_hung(node))
		return false;
	quorum_failover_forecast(node, &forecast);
	if (!forecast.works)
		return false;
	node->transfer.target = node->hard.members.members[successor].id;
	quorum_step_down(node, update, QUORUM_LOSS_FACTS, QUORUM_RESIGN_ORDERED);
	return true;
}
