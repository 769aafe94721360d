/*
 * quorum_wal_loss_voting.c
 *	  Voting rules for a node that has lost WAL.
 *
 * A node's WAL can become shorter through a rewind, a clone or a restore of an older copy.  Until
 * it has caught up, the node is "recovering" (hard.recovering; unrelated to PostgreSQL's recovery).
 * It must not vote as if it still had everything that it acknowledged (rule S8), and it does not
 * run for election (see quorum_standing.c).
 *
 * A node that rewinds itself votes with the WAL position that it had before, until its data is
 * consistent again (rule W7).  If a permitted rewind never starts, nothing was lost (rule W3).  The
 * leader decides which node may rewind, and when (see quorum_rewind.c).
 *
 * To detect other losses, the node persists hard.ack_floor, a position that its WAL is known to
 * have reached, and compares its WAL with that position after each start (rule P15).
 */
#include "quorum_internal.h"

/*
 * Mark the node as having lost WAL.  votes_by is the position to use in elections meanwhile; if it
 * is zero, the node does not vote.
 */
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

/*
 * Return the WAL position that this node compares with a candidate's when voting.  That is the end
 * of its WAL or, after a rewind, the end that it had before.  Returns a zero position if the node
 * cannot vote on that basis.
 *
 * A final record that is known to be incomplete does not count (rule E19).  It contains no commit,
 * and a leader that has restarted no longer counts its own copy of it.
 */
QuorumWalPos
quorum_wal_position_for_voting(const QuorumNode *node)
{
	QuorumWalPos end = node->facts.position;

	end.lsn -= node->facts.incomplete_bytes;
	return node->hard.recovering ? node->hard.votes_by : end;
}

/*
 * Return true if a rewound node is consistent and its WAL has reached the position that it had
 * before the rewind (rule W7).  It can then vote with its real WAL position again.
 *
 * Until then it votes with the old position.  That covers everything that it ever acknowledged,
 * because a node acknowledges nothing until it is consistent (rules W4 and W16).  Afterwards its
 * new WAL covers all that too, because it comes from a later leader, which has all commits.  The
 * test also succeeds if the rewind failed before it changed anything.
 *
 * While streaming, we count only WAL that is known to be flushed.  WAL that is merely written could
 * be lost in a power failure.
 */
static bool
is_caught_up_after_rewind(const QuorumNode *node)
{
	QuorumWalPos flushed = {node->facts.replay_tli, node->facts.replay_lsn};

	if (quorum_walpos_compare(node->facts.acked_record_end, flushed) > 0)
		flushed = node->facts.acked_record_end;
	return quorum_walpos_known(node->hard.votes_by) && node->facts.consistent &&
		quorum_walpos_compare(node->facts.streaming ? flushed : node->facts.position,
							  node->hard.votes_by) >= 0;
}

/*
 * Return true if a node that lost an unknown amount of WAL has caught up (rule R14).  It must have
 * flushed every commit that the current leader can have acknowledged.
 *
 * We compare with the leader's own flush position, beyond which no commit is acknowledged.  The
 * quorum's flush position in the last heartbeat would not be enough, because commits can be
 * acknowledged ahead of it.
 */
static bool
is_caught_up_after_loss(const QuorumNode *node)
{
	return node->facts.stream_term == node->hard.term && node->leader != QUORUM_NO_NODE &&
		node->following.gate_open && node->leader_lsn != 0 &&
		node->facts.stream_flush >= node->leader_lsn;
}

/*
 * Once after each start, compare the end of the WAL with ack_floor, the persisted position that it
 * is known to have reached.  If the WAL is shorter, the node has lost WAL and must not vote until
 * it has caught up.  A node that lacked even its checkpoint gets a position only from a stream, so
 * that position proves nothing.
 */
static void
detect_wal_loss_at_boot(QuorumNode *node, QuorumUpdate *update)
{
	QuorumWalPos end = node->facts.lacked_checkpoint ? (QuorumWalPos) {0, 0} : node->facts.position;

	if (node->floor_checked)
		return;
	node->floor_checked = true;
	if (!node->hard.recovering && quorum_walpos_compare(end, node->hard.ack_floor) < 0)
	{
		set_recovering(node, (QuorumWalPos) {0, 0});
		node->found_wal_loss = true;
		quorum_emit_status_to_all(node, update);
	}
}

/*
 * Move ack_floor up to the last acknowledged record.  No promise depends on that, so the state does
 * not become dirty: the host saves ack_floor in the background.
 *
 * The replay position would not do.  It may be far behind, or ahead of the flushed WAL (rule P10).
 */
static void
advance_ack_floor(QuorumNode *node)
{
	const QuorumWalPos *floor = &node->hard.ack_floor;
	QuorumWalPos reached = node->facts.acked_record_end;

	/*
	 * Recovery stopped at damaged WAL before the end position that we have reported to the other
	 * members, and the server will restart.  Persist that end position, so that the WAL is found to
	 * be too short after the restart (rule R13).
	 */
	if (node->facts.log_damaged && quorum_walpos_compare(node->facts.position, *floor) > 0)
	{
		node->hard.ack_floor = node->facts.position;
		node->hard_dirty = true;
	}
	if (!node->hard.recovering && !node->facts.fsync_off && reached.lsn != 0 &&
		node->facts.phase != QUORUM_PHASE_STARTING && quorum_walpos_compare(reached, *floor) > 0)
		node->hard.ack_floor = reached;
}

/*
 * Set or clear hard.recovering, which says that this node has lost WAL and has not caught up yet.
 *
 * The flag stays set while a rewind is pending: the rewind will remove WAL at the next restart,
 * even if that WAL matches a new leader's history by then (rule W2).  A failed replay of rewound
 * data makes a clone pending without any request of ours, and sets the flag again (rule W16).
 */
static void
update_recovering_state(QuorumNode *node, QuorumUpdate *update)
{
	if (node->facts.phase != QUORUM_PHASE_STANDBY ||
		!quorum_walpos_known(node->facts.position))
		return;
	detect_wal_loss_at_boot(node, update);
	if (node->facts.rewind_begun && !node->hard.recovering)
		set_recovering(node, node->facts.position);
	if (node->hard.recovering && !node->rewind_awaited && !node->facts.rewind_begun &&
		(is_caught_up_after_rewind(node) || is_caught_up_after_loss(node)))
	{
		clear_recovering(node);
		node->hard.ack_floor = node->facts.acked_record_end;
	}
}

/*
 * If a permitted rewind will not take place after all, clear hard.recovering, because no WAL was
 * lost (rule W3).  That happens if the permission is withdrawn, or the leader that gave it is lost,
 * before the rewind has started.  node->facts must be current, since it tells whether the rewind
 * has started.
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

/*
 * Reevaluate whether this node has lost WAL or has caught up again, after node->facts has been
 * refreshed from the local server.
 */
void
quorum_update_recovering_and_ack_floor(QuorumNode *node, QuorumUpdate *update)
{
	cancel_unstarted_rewind(node);
	update_recovering_state(node, update);
	advance_ack_floor(node);
}

/*
 * Request a rewind of the local server if its WAL has diverged, automatic rewind is enabled, and
 * the leader has given permission.  The node is durably marked as recovering before it loses any
 * WAL.
 */
void
quorum_request_rewind_if_permitted(QuorumNode *node, QuorumUpdate *update)
{
	if (!node->facts_known || !node->facts.diverged || !node->config.auto_rewind ||
		node->role != QUORUM_ROLE_FOLLOWER || node->leader == QUORUM_NO_NODE ||
		!node->following.rewind_granted || node->following.closing || node->facts.keeps_commits)
		return;
	if (!node->hard.recovering)
	{
		node->rewind_awaited = node->rewind_awaited || node->floor_checked;
		set_recovering(node, node->floor_checked ? node->facts.position : (QuorumWalPos) {0, 0});
	}

	/*
	 * Tell the leader now that we are recovering.  It must not permit a second member to rewind
	 * while this one is down (rule W1).
	 */
	quorum_emit_ack(node, update, QUORUM_MSG_HEARTBEAT_ACK, node->leader, 0);
	quorum_emit_action(update, QUORUM_ACTION_REWIND, node->hard.term, node->leader);
}
