/*
 * quorum_transfer.c
 *	  A switchover: the leader hands its term over to a member of the operator's choice.
 *
 * While the leader still serves, the target replays the WAL that it has received (T11).
 * The leader then drains: transactions that run may end, no other begins (T6).  Then the
 * gate shuts and the log is held: what is flushed by then is all there will ever be of this term.
 * As soon as the target confirms it, the term is given up, with the target named as successor:
 * nobody waits for the old leader to stop.  That one votes for its successor if asked within a
 * moment, restarts in place when the successor serves, and follows without a rewind, as its log
 * ends where it did (T1-T4).  Until the target has confirmed, the leader can go back to service.
 */
#include <string.h>

#include "quorum_internal.h"
#include "quorum_replay_backlog.h"

/* A target further behind than this would keep everybody waiting. */
#define QUORUM_TRANSFER_LAG_MAX		(UINT64_C(16) * 1024 * 1024)

/* How long the old leader waits to vote and for its successor, and how often it looks around. */
#define QUORUM_LINGER_US			250000
#define QUORUM_LINGER_STEP_US		3000

/* Whoever comes back to a successor that serves is served before this server restarts. */
#define QUORUM_LINGER_SERVED_US		100000

/* How often the leader checks whether the transactions have ended. */
#define QUORUM_REST_STEP_US			1000

/* How often the leader asks the target for its replay position while it waits for replay. */
#define QUORUM_CATCH_UP_STEP_US		10000

/* How long it waits with a closed gate for the target to replay the WAL of the drain. */
#define QUORUM_LAST_REPLAY_US		2000000

static QuorumRefusal
not_ready(const QuorumNode *node, int index)
{
	const QuorumMember *member = &node->hard.members.members[index];
	const QuorumPeer *peer = &node->peers[index];

	if (member->id == node->hard.node_id)
		return QUORUM_REFUSAL_TARGET_LEADS;
	if (member->kind != QUORUM_VOTER)
		return QUORUM_REFUSAL_TARGET_NO_VOTER;
	if (member->left_out)
		return QUORUM_REFUSAL_TARGET_LEFT_OUT;
	if (!quorum_peer_is_here(node, peer))
		return QUORUM_REFUSAL_TARGET_SILENT;
	if (peer->recovering || (peer->lacks & QUORUM_DEGRADED_STARTING) != 0)
		return QUORUM_REFUSAL_TARGET_RECOVERS;
	if (peer->report.space_low)
		return QUORUM_REFUSAL_TARGET_FULL;
	if (peer->term != node->hard.term || peer->stream_term != node->hard.term)
		return QUORUM_REFUSAL_TARGET_IDLE;
	if (peer->stream_flush + QUORUM_TRANSFER_LAG_MAX < node->facts.position.lsn)
		return QUORUM_REFUSAL_TARGET_BEHIND;
	return QUORUM_REFUSAL_NONE;
}

bool
quorum_transfer_possible(const QuorumNode *node, int index)
{
	return not_ready(node, index) == QUORUM_REFUSAL_NONE;
}

/*
 * Return true if an optional handover to the member at this index must wait for its replay (rule
 * T14).  No handover is optional for a leader that has a fault or has to stop.
 */
bool
quorum_transfer_awaits_replay(const QuorumNode *node, int index)
{
	return (node->facts.lacks & QUORUM_DEGRADED_CURABLE) == 0 && !node->facts.report.space_low &&
		!node->facts.stopping && quorum_replay_estimate(node, index).must_wait;
}

/*
 * Return true if, after a handover to the member at this index, commits would wait for the restart
 * of this leader because a standby is absent (rule T15).
 */
bool
quorum_transfer_needs_old_leader(const QuorumNode *node, int index)
{
	QuorumSyncRule rule;
	int			available = 0;
	bool		absent = false;

	quorum_members_sync_rule(&node->hard.members, node->peers[index].id, &rule);
	for (int i = 0; i < rule.count; i++)
	{
		int			other = quorum_members_find(&node->hard.members, rule.ids[i]);

		if (rule.ids[i] == node->leader)
			continue;
		if (quorum_is_heard(node, other) && node->peers[other].stream_term == node->hard.term)
			available++;
		else
			absent = true;
	}
	return absent && available < rule.need;
}

static bool
is_better_target(const QuorumNode *node, int index, int than)
{
	const QuorumPeer *a = &node->peers[index];
	const QuorumPeer *b = &node->peers[than];
	int			backlog_a = quorum_replay_backlog_class(a->position.lsn, a->replay_lsn);
	int			backlog_b = quorum_replay_backlog_class(b->position.lsn, b->replay_lsn);

	if (quorum_member_health_problem_flags(node, index) !=
		quorum_member_health_problem_flags(node, than))
		return quorum_member_health_problem_flags(node, index) <
			quorum_member_health_problem_flags(node, than);
	if (backlog_a != backlog_b)
		return backlog_a < backlog_b;
	return a->priority != b->priority ? a->priority > b->priority :
		a->stream_flush > b->stream_flush;
}

/*
 * Of the ready members the one with which clients miss least (E14), then the one with less to
 * replay (E15), then that of the highest priority, then the one with the most WAL; -1 = none.
 */
static int
best_target(const QuorumNode *node)
{
	int			best = -1;

	for (int i = 0; i < node->hard.members.count; i++)
	{
		if (not_ready(node, i) == QUORUM_REFUSAL_NONE &&
			(best < 0 || is_better_target(node, i, best)))
			best = i;
	}
	return best;
}

bool
quorum_transfer_loses_slots(const QuorumNode *node)
{
	int			best = best_target(node);

	return best >= 0 && quorum_member_lacks_slots(node, best);
}

static void
give_up(QuorumNode *node, QuorumUpdate *update, QuorumRefusal why)
{
	if (!node->transfer.catch_up_only)
		quorum_emit_note(update, QUORUM_NOTE_HAND_OVER_FAILED, node->hard.term,
						 node->transfer.target, 0);
	memset(&node->transfer, 0, sizeof(node->transfer));
	quorum_outcome_failed(node, why);
}

/*
 * Return true if a handover would interrupt a rewind or clone, and name that member in the outcome
 * (rule T13).  A permission that was sent earlier can still start one during the handover.
 */
static bool
interrupts_repair(QuorumNode *node)
{
	QuorumNodeId repairing = quorum_rewind_find_blocker(node);

	if (repairing != QUORUM_NO_NODE)
		node->outcome.in_the_way = repairing;
	return repairing != QUORUM_NO_NODE;
}

/* A fault or a shutdown cannot wait.  An operator can skip this check with that of the slots. */
static bool
must_spare_repairs(const QuorumAdmin *admin)
{
	return admin->keeps_slots &&
		(admin->cause == QUORUM_HANDOVER_REQUESTED || admin->cause == QUORUM_HANDOVER_PREFERRED ||
		 admin->cause == QUORUM_HANDOVER_REQUESTED_REMOTELY);
}

/* T6.  The target may be lost meanwhile: then nothing was shut. */
static void
come_to_rest(QuorumNode *node, QuorumUpdate *update)
{
	QuorumRefusal why;

	if (node->facts.busy && node->now.mono < node->transfer.rest_until)
	{
		quorum_emit_action(update, QUORUM_ACTION_REST, node->hard.term, QUORUM_NO_NODE);
		return;
	}
	why = not_ready(node, quorum_members_find(&node->hard.members, node->transfer.target));
	if (why != QUORUM_REFUSAL_NONE)
	{
		give_up(node, update, why);
		return;
	}
	node->transfer.rest_until = 0;
	node->transfer.replay_until = node->now.mono + QUORUM_LAST_REPLAY_US;
	node->leading.heartbeat_at = node->now.mono;
	quorum_close_gate(node, update);
}

/*
 * Wait until the target has replayed the WAL that it has, or until the time for that is over (rule
 * T11).  Then begin to drain the sessions, unless the request was only to catch up, or the rest of
 * the replay is too long for an optional handover (rule T14).
 */
static void
await_replay(QuorumNode *node, QuorumUpdate *update)
{
	QuorumTransfer *transfer = &node->transfer;
	int			index = quorum_members_find(&node->hard.members, transfer->target);
	const QuorumPeer *peer = &node->peers[index];
	QuorumTime	half_of_time_left = (transfer->give_up_at - node->now.mono) / 2;
	bool		too_long = transfer->optional && quorum_transfer_awaits_replay(node, index);

	if (node->now.mono < transfer->catch_up_until && quorum_transfer_possible(node, index) &&
		(too_long || !quorum_replay_is_current(peer->position.lsn, peer->replay_lsn)))
	{
		quorum_poll_members(node, QUORUM_CATCH_UP_STEP_US);
		return;
	}
	if (too_long)
	{
		QuorumRefusal why = not_ready(node, index);

		node->outcome.in_the_way = transfer->target;
		give_up(node, update, why != QUORUM_REFUSAL_NONE ? why : QUORUM_REFUSAL_TARGET_REPLAYS);
		return;
	}
	if (transfer->catch_up_only)
	{
		quorum_outcome_done(node, transfer->target);
		memset(transfer, 0, sizeof(*transfer));
		node->leading.heartbeat_at = node->now.mono;
		return;
	}
	transfer->catch_up_until = 0;
	transfer->rest_until = node->now.mono +
		(half_of_time_left < QUORUM_REST_US ? half_of_time_left : QUORUM_REST_US);
	come_to_rest(node, update);
}

/*
 * Return the request for a handover that the leader starts without a local caller.  An index of -1
 * leaves the choice of the target to quorum_transfer_start().
 */
QuorumAdmin
quorum_transfer_request(const QuorumNode *node, int index, QuorumHandoverCause cause,
						QuorumTime limit_us)
{
	QuorumAdmin admin = {.type = QUORUM_ADMIN_SWITCHOVER, .cause = cause};

	admin.limit_us = limit_us + quorum_write_allowance(node);
	if (index >= 0)
		memcpy(admin.name, node->hard.members.members[index].name, sizeof(admin.name));
	return admin;
}

QuorumRefusal
quorum_transfer_start(QuorumNode *node, QuorumUpdate *update, const QuorumAdmin *admin)
{
	int			index;
	QuorumRefusal why;

	quorum_assert(node->role == QUORUM_ROLE_LEADER);
	quorum_assert(node->leading.gate_open);
	index = admin->name[0] == '\0' ? best_target(node) :
		quorum_members_find_name(&node->hard.members, admin->name);
	if (index < 0)
		return admin->name[0] == '\0' ? QUORUM_REFUSAL_NO_TARGET :
			QUORUM_REFUSAL_NO_MEMBER;
	why = not_ready(node, index);
	if (why == QUORUM_REFUSAL_NONE && admin->keeps_slots && !admin->catch_up_only &&
		quorum_member_lacks_slots(node, index))
		why = QUORUM_REFUSAL_TARGET_SLOTS;
	if (why != QUORUM_REFUSAL_NONE)
	{
		node->outcome.in_the_way = node->hard.members.members[index].id;
		return why;
	}
	if (must_spare_repairs(admin) && interrupts_repair(node))
		return QUORUM_REFUSAL_REPAIR_RUNNING;

	memset(&node->transfer, 0, sizeof(node->transfer));
	node->transfer.target = node->hard.members.members[index].id;
	node->transfer.keeps_slots = admin->keeps_slots;
	node->transfer.optional = must_spare_repairs(admin);
	node->transfer.spares_repairs = node->transfer.optional && !admin->catch_up_only;
	node->transfer.give_up_at = node->now.mono + admin->limit_us;
	node->transfer.rest_until = node->transfer.give_up_at;
	node->transfer.catch_up_only = admin->catch_up_only;

	/* A leader that cannot serve its clients gains nothing by waiting. */
	if (admin->cause != QUORUM_HANDOVER_DISK_SPACE && admin->cause != QUORUM_HANDOVER_HEALTH)
		node->transfer.catch_up_until = node->now.mono + admin->limit_us / 2;
	quorum_outcome_is_about(node, node->transfer.target);
	node->leading.heartbeat_at = node->now.mono;
	if (!admin->catch_up_only)
		quorum_emit_note(update, QUORUM_NOTE_HAND_OVER, node->hard.term, node->transfer.target,
						 (int) admin->cause);
	await_replay(node, update);
	return QUORUM_REFUSAL_NONE;
}

/* The log is held: what is flushed is what the target needs. */
void
quorum_transfer_facts(QuorumNode *node)
{
	if (node->role == QUORUM_ROLE_LEADER && node->transfer.target != QUORUM_NO_NODE &&
		node->transfer.rest_until == 0 && node->transfer.lsn == 0 && node->facts.wal_held)
		node->transfer.lsn = node->facts.position.lsn;
}

void
quorum_transfer_tick(QuorumNode *node, QuorumUpdate *update)
{
	QuorumTransfer *transfer = &node->transfer;
	const QuorumPeer *peer;
	bool		lacks_slots;

	if (transfer->spares_repairs && interrupts_repair(node))
		give_up(node, update, QUORUM_REFUSAL_REPAIR_RUNNING);
	else if (transfer->catch_up_until != 0)
		await_replay(node, update);
	else if (transfer->target != QUORUM_NO_NODE && transfer->rest_until != 0)
		come_to_rest(node, update);
	if (transfer->target == QUORUM_NO_NODE || transfer->rest_until != 0)
		return;
	quorum_assert(!node->leading.gate_open);
	peer = quorum_peer_find(node, transfer->target);

	/* T14: the transactions that ran during the drain may have written a new backlog. */
	if (peer != NULL && transfer->optional &&
		quorum_transfer_awaits_replay(node, (int) (peer - node->peers)))
	{
		quorum_poll_members(node, QUORUM_CATCH_UP_STEP_US);
		if (node->now.mono >= transfer->replay_until || node->now.mono >= transfer->give_up_at)
			give_up(node, update, QUORUM_REFUSAL_TARGET_BEHIND);
		return;
	}

	/* T8: a slot may have been created since the handover began. */
	lacks_slots = peer != NULL && transfer->keeps_slots &&
		quorum_member_lacks_slots(node, (int) (peer - node->peers));
	if (peer != NULL && transfer->lsn != 0 && peer->stream_term == node->hard.term &&
		peer->stream_flush >= transfer->lsn && !lacks_slots)
	{
		quorum_outcome_done(node, transfer->target);
		node->handed_over = node->hard.term;
		node->linger_until = node->now.mono + QUORUM_LINGER_US + quorum_write_allowance(node);
		quorum_step_down(node, update, QUORUM_LOSS_RESIGNED, QUORUM_RESIGN_HANDED_OVER);
		return;
	}

	/* A silent target must not stop commits for longer than any other silent member (Y4). */
	if (node->now.mono < transfer->give_up_at && peer != NULL && quorum_peer_is_here(node, peer))
		return;
	give_up(node, update,
			lacks_slots ? QUORUM_REFUSAL_TARGET_SLOTS : QUORUM_REFUSAL_TARGET_TIMEOUT);
}

bool
quorum_transfer_holds(const QuorumNode *node)
{
	return (node->transfer.target != QUORUM_NO_NODE && node->transfer.rest_until == 0) ||
		node->handed_over != 0;
}

QuorumTime
quorum_transfer_deadline(const QuorumNode *node)
{
	if (node->transfer.catch_up_until != 0)
		return node->now.mono + QUORUM_CATCH_UP_STEP_US;
	return node->transfer.rest_until == 0 ? QUORUM_NEVER : node->now.mono + QUORUM_REST_STEP_US;
}

/* The rule of the successor's commits, and of its gate, cannot be met by the others alone. */
static bool
successor_needs_us(const QuorumNode *node)
{
	QuorumSyncRule rule;
	int			others = 0;

	quorum_members_sync_rule(&node->hard.members, node->hard.vote, &rule);
	for (int i = 0; i < rule.count; i++)
	{
		int			index = quorum_members_find(&node->hard.members, rule.ids[i]);
		const QuorumPeer *peer = index < 0 ? NULL : &node->peers[index];

		if (rule.ids[i] != node->hard.node_id && peer != NULL && !peer->gone &&
			peer->stream_term == node->handed_over && quorum_peer_is_here(node, peer))
			others++;
	}
	return others < rule.need;
}

/*
 * Return true if this node has handed over, and its elected successor is still being promoted and
 * will not need this node to accept commits.  A later restart then delays no client (rule T4).
 */
bool
quorum_transfer_may_linger(const QuorumNode *node)
{
	int			index = quorum_members_find(&node->hard.members, node->leader);

	return index >= 0 && !node->following.gate_open && !node->facts.stopping &&
		node->peers[index].position.tli < node->hard.term && !successor_needs_us(node);
}

/*
 * The vote for the successor leaves in one step, the server stops in a later one; when others
 * follow the successor, only when it has served for a moment: a restart keeps the machine busy.
 */
void
quorum_leave_primary(QuorumNode *node, QuorumUpdate *update)
{
	if (node->role == QUORUM_ROLE_LEADER || !node->facts_known ||
		node->facts.phase != QUORUM_PHASE_PRIMARY)
		return;
	if (node->following.gate_open &&
		node->linger_until > node->now.mono + QUORUM_LINGER_SERVED_US)
		node->linger_until = node->now.mono + QUORUM_LINGER_SERVED_US;
	if (node->handed_over == 0)
		quorum_emit_action(update, QUORUM_ACTION_DEMOTE, node->hard.term, QUORUM_NO_NODE);
	else if ((node->hard.term > node->handed_over && !node->hard_dirty &&
			  successor_needs_us(node)) || node->now.mono >= node->linger_until)
		quorum_emit_action(update, QUORUM_ACTION_HAND_OVER, node->handed_over, QUORUM_NO_NODE);
	else
		quorum_emit_action(update, QUORUM_ACTION_REST, node->handed_over, QUORUM_NO_NODE);
}

/* Both are asked for again until the server stops. */
QuorumTime
quorum_leave_deadline(const QuorumNode *node)
{
	if (node->handed_over == 0 || node->facts.phase != QUORUM_PHASE_PRIMARY)
		return QUORUM_NEVER;
	return node->now.mono + QUORUM_LINGER_STEP_US;
}
