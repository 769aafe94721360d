/*
 * quorum_failback.c
 *	  Return leadership to a preferred member by automatic switchover (failback).
 *
 * The time of the last failback is stored in the member set, so the rate limit survives any number
 * of leader changes.  It is stored before the switchover starts, so failed attempts are
 * rate-limited too.  Implements rule G6.
 */
#include <string.h>

#include "quorum_internal.h"

/*
 * Minimum time between two failbacks (automatic switchovers to a preferred member), and the timeout
 * of such a switchover.
 */
#define FAILBACK_MIN_INTERVAL_US	(INT64_C(600) * 1000000)
#define FAILBACK_TIMEOUT_US			5000000

/*
 * Return true if this leader may start an automatic switchover to a preferred member now.  It must
 * be accepting commits, and nothing must be in progress that a switchover would disturb, such as a
 * member set change, an operator request, a pause, a base backup, a rewind, a demotion or a site
 * takeover.
 */
static bool
can_fail_back_now(const QuorumNode *node)
{
	return node->leading.gate_open && node->transfer.target == QUORUM_NO_NODE &&
		node->change.step == QUORUM_CHANGE_NONE && !quorum_outcome_awaited(node) &&
		!quorum_paused(node) && !node->config.manual_failover &&
		!node->facts.occupied && !node->facts.stopping &&
		quorum_rewind_find_blocker(node) == QUORUM_NO_NODE &&
		!node->hard.members.standby_cluster &&
		!quorum_has_voters_at_other_site(node);
}

/*
 * Return true if the last failback was within FAILBACK_MIN_INTERVAL_US of now.  Its timestamp may
 * be in the future if our clock was set back or another member's clock is ahead.
 */
static bool
failed_back_recently(const QuorumNode *node)
{
	QuorumTime	ago = node->now.wall - node->hard.members.took_back_at;

	return node->hard.members.took_back_at != 0 && ago < FAILBACK_MIN_INTERVAL_US &&
		ago > -FAILBACK_MIN_INTERVAL_US;
}

/*
 * Return the index of a preferred member that could take over now, has all logical slots, and would
 * be no more degraded than this leader.  The highest priority wins, then the lowest index.  Returns
 * -1 if there is none, or if this leader is itself preferred.
 */
static int
find_preferred_successor(const QuorumNode *node)
{
	const QuorumMemberSet *set = &node->hard.members;
	int			successor = -1;

	if (set->members[quorum_members_find(set, node->hard.node_id)].preferred)
		return -1;
	for (int i = 0; i < set->count; i++)
	{
		if (set->members[i].preferred && quorum_transfer_possible(node, i) &&
			!quorum_member_lacks_slots(node, i) &&
			quorum_health_problems_after_handover(node, i) <=
			(node->facts.lacks & ~QUORUM_DEGRADED_LIMIT) &&
			(successor < 0 || node->peers[i].priority > node->peers[successor].priority))
			successor = i;
	}
	return successor;
}

static void
start_switchover(QuorumNode *node, QuorumUpdate *update, int index)
{
	QuorumAdmin admin = quorum_transfer_request(node, index, QUORUM_HANDOVER_PREFERRED,
												FAILBACK_TIMEOUT_US);

	admin.keeps_slots = true;
	(void) quorum_transfer_start(node, update, &admin);
}

/*
 * Switch over to a preferred member (fail back) once it has been ready for config.take_back_us.
 * Called periodically on the leader.
 *
 * This takes two calls.  The first records the time in a new member set, which limits how often
 * failbacks happen.  A later call starts the switchover once that set is stored.
 */
void
quorum_fail_back_to_preferred_if_ready(QuorumNode *node, QuorumUpdate *update)
{
	QuorumLeading *leading = &node->leading;
	const QuorumMemberSet *set = &node->hard.members;
	int			index = find_preferred_successor(node);
	QuorumNodeId successor = index < 0 ? QUORUM_NO_NODE : set->members[index].id;
	QuorumMemberSet next;

	if (successor != leading->preferred)
	{
		leading->preferred = successor;
		leading->preferred_since = node->now.mono;
		leading->takes_back = false;
	}
	if (successor == QUORUM_NO_NODE || !can_fail_back_now(node))
		return;

	/* Wait here, because a refused attempt would count for the rate limit (rules T14, T15). */
	if (quorum_transfer_awaits_replay(node, index) ||
		quorum_transfer_needs_old_leader(node, index))
		return;
	if (leading->takes_back)
	{
		leading->takes_back = false;
		start_switchover(node, update, index);
		return;
	}
	if (node->now.mono - leading->preferred_since < node->config.take_back_us ||
		failed_back_recently(node))
		return;
	next = *set;
	next.took_back_at = node->now.wall;
	leading->takes_back = true;
	quorum_publish_member_set(node, update, &next);
}
