/*
 * quorum_wal_loss.c
 *	  What a node that lost WAL may still say, and when it is whole again.
 *
 * A log gets shorter by a rewind, a clone, or because somebody restored an older copy.  Such
 * a node recovers: it does not stand (quorum_standing.c).  Which one may rewind itself, and
 * when, is its leader's decision (quorum_rewind.c).
 *
 * Rules (docs/internals/protocol.md):
 *	S8	Who may lack what it acknowledged does not vote as if it had it.
 *	W3	A rewind that was allowed and never began has cost nothing.
 *	W7	Who rewinds itself votes by the end that its log had before, until its data are
 *		consistent again.
 */
#include "quorum_internal.h"

/* The log has grown this much since ack_floor was last made durable: one WAL segment. */
#define ACK_FLOOR_STEP_BYTES	(UINT64_C(16) * 1024 * 1024)

static void
set_recovering(QuorumNode *node, QuorumWalPos votes_by)
{
	node->hard.recovering = true;
	node->hard.votes_by = votes_by;
	node->hard_dirty = true;
}

static void
clear_recovering(QuorumNode *node)
{
	node->hard.recovering = false;
	node->hard.votes_by = (QuorumWalPos) {0, 0};
	node->hard_dirty = true;
}

QuorumWalPos
quorum_voting_position(const QuorumNode *node)
{
	return node->hard.recovering ? node->hard.votes_by : node->facts.position;
}

/*
 * W7: before its data are consistent a node acknowledges nothing (W4), so until then its old
 * end covers all that it ever acknowledged.  From then on its log does: it is a part of that
 * of a leader elected since, which has every commit.  Nor has anything been lost when the
 * rewind failed before it began.  What comes from a stream counts when it is replayed, for it
 * has been flushed then: a power cut could take away what is only written.
 */
static bool
is_caught_up_after_rewind(const QuorumNode *node, QuorumWalPos replayed)
{
	return quorum_walpos_known(node->hard.votes_by) && node->facts.consistent &&
		quorum_walpos_compare(node->facts.streaming ? replayed : node->facts.position,
							  node->hard.votes_by) >= 0;
}

/*
 * R14: nothing says what the lost part held.  Whole again is who holds all that the quorum of
 * the current term can hold: commits are acknowledged by walsenders, ahead of what heartbeats
 * tell, but never beyond the leader's own flush.
 */
static bool
is_caught_up_after_loss(const QuorumNode *node)
{
	return node->facts.stream_term == node->hard.term && node->leader != QUORUM_NO_NODE &&
		node->following.gate_open && node->leader_lsn != 0 &&
		node->facts.stream_flush >= node->leader_lsn;
}

/* A log that ends before what it is known to have held has lost something. */
static void
detect_wal_loss_at_boot(QuorumNode *node)
{
	if (node->floor_checked)
		return;
	node->floor_checked = true;
	if (!node->hard.recovering &&
		quorum_walpos_compare(node->facts.position, node->hard.ack_floor) < 0)
		set_recovering(node, (QuorumWalPos) {0, 0});
}

/* The floor follows the log, a segment or a timeline behind. */
static void
advance_ack_floor(QuorumNode *node, QuorumWalPos replayed)
{
	const QuorumWalPos *floor = &node->hard.ack_floor;

	/* R13: the server starts anew, and the log that it finds then is compared with this. */
	if (node->facts.log_damaged && quorum_walpos_compare(node->facts.position, *floor) > 0)
	{
		node->hard.ack_floor = node->facts.position;
		node->hard_dirty = true;
	}
	if (!node->hard.recovering && quorum_walpos_known(replayed) &&
		quorum_walpos_compare(replayed, *floor) > 0 &&
		(replayed.tli != floor->tli || replayed.lsn - floor->lsn >= ACK_FLOOR_STEP_BYTES))
	{
		node->hard.ack_floor = replayed;
		node->hard_dirty = true;
	}
}

/*
 * A rewind that has been asked for takes WAL away when the server restarts, even if the log fits
 * that of another leader by then: who waits for one is not whole (W2).
 */
static void
update_recovering_state(QuorumNode *node)
{
	QuorumWalPos replayed = {node->facts.replay_tli, node->facts.replay_lsn};

	if (node->facts.phase != QUORUM_PHASE_STANDBY ||
		!quorum_walpos_known(node->facts.position))
		return;
	detect_wal_loss_at_boot(node);
	if (node->hard.recovering && !node->rewind_awaited && !node->facts.rewind_begun &&
		(is_caught_up_after_rewind(node, replayed) || is_caught_up_after_loss(node)))
	{
		clear_recovering(node);
		node->hard.ack_floor = replayed;
	}
	advance_ack_floor(node, replayed);
}

/*
 * W3: what was granted can be over before the server has begun: its leader is gone, or the
 * server has a reason to wait.  Asked with fresh facts only, which tell of a beginning.
 */
static void
cancel_unstarted_rewind(QuorumNode *node)
{
	if (node->facts.rewind_begun)
		node->rewind_awaited = false;
	if (!node->rewind_awaited || (node->following.rewind_granted && node->leader != QUORUM_NO_NODE))
		return;
	node->rewind_awaited = false;
	if (node->hard.recovering)
		clear_recovering(node);
}

void
quorum_wal_loss_on_facts(QuorumNode *node)
{
	cancel_unstarted_rewind(node);
	update_recovering_state(node);
}

void
quorum_rewind_if_granted(QuorumNode *node, QuorumUpdate *update)
{
	if (!node->facts_known || !node->facts.diverged || !node->config.auto_rewind ||
		node->role != QUORUM_ROLE_FOLLOWER || node->leader == QUORUM_NO_NODE ||
		!node->following.rewind_granted || node->following.closing)
		return;
	if (!node->hard.recovering)
	{
		node->rewind_awaited = node->rewind_awaited || node->floor_checked;
		set_recovering(node, node->floor_checked ? node->facts.position : (QuorumWalPos) {0, 0});
	}

	/* W1: the leader must not let another one go while nothing is heard of this one. */
	quorum_emit_ack(node, update, QUORUM_MSG_HEARTBEAT_ACK, node->leader, 0);
	quorum_emit_action(update, QUORUM_ACTION_REWIND, node->hard.term, node->leader);
}
