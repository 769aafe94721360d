/*
 * quorum_stepdown.c
 *	  Transitions to the follower role, including a leader's resignation.
 *
 * Any part of the state machine may need to leave the current role, so this file depends only on
 * its lowest layers.  Candidacy and elections are in quorum_standing.c and quorum_election.c.
 */
#include <string.h>

#include "quorum_internal.h"

/*
 * Forget the current leader and everything that it reported, none of which applies to the next
 * leader.
 */
void
quorum_clear_leader(QuorumNode *node)
{
	node->leader = QUORUM_NO_NODE;
	memset(&node->following, 0, sizeof(node->following));
}

/*
 * Become a follower in the given term, which must not be older than the current one.  A later term
 * also clears the vote, any pending vote request and the known leader.  A leader must call
 * quorum_step_down() instead.
 */
void
quorum_become_follower(QuorumNode *node, QuorumTerm term)
{
	quorum_assert(term >= node->hard.term);
	quorum_assert(node->role != QUORUM_ROLE_LEADER);
	node->role = QUORUM_ROLE_FOLLOWER;
	node->standing.round_ends_at = QUORUM_NEVER;
	if (term > node->hard.term)
	{
		node->hard.term = term;
		node->hard.vote = QUORUM_NO_NODE;
		node->hard_dirty = true;

		/*
		 * A leader that announced its shutdown (following.closing) has released us from our promise
		 * not to vote for another leader (rule L5).  quorum_clear_leader() resets that flag, so
		 * clear the promise itself first.  Otherwise it would apply again.
		 */
		if (node->following.closing)
			node->promise_until = 0;
		quorum_clear_leader(node);
		node->pending_vote.candidate = QUORUM_NO_NODE;
	}
}

/*
 * Stop accepting commits as the leader (close the commit gate), and report the event if they were
 * being accepted.
 */
void
quorum_close_gate(QuorumNode *node, QuorumUpdate *update)
{
	if (node->leading.gate_open)
		quorum_emit_note(update, QUORUM_NOTE_GATE_CLOSED, node->hard.term, QUORUM_NO_NODE, 0);
	node->leading.gate_open = false;
}

/*
 * A leader failure is a resignation because clients or standbys could not work with the leader,
 * although it had its lease.  Failures count as consecutive if they are less than this far apart.
 */
#define LEADER_FAILURE_WINDOW_US	(INT64_C(600) * 1000000)
#define MAX_LEADER_FAILURES			5	/* limits the doubling of the wait before the next
										 * resignation */

/*
 * Return true if, within LEADER_FAILURE_WINDOW_US, a leader resigned because clients or standbys
 * could not work with it (rule G8).
 */
bool
quorum_unusable_leader_resigned_recently(const QuorumNode *node)
{
	return node->failed_leaders > 0 && node->now.mono - node->failed_at < LEADER_FAILURE_WINDOW_US;
}

/* Return true if this member was such a leader. */
bool
quorum_peer_failed_as_leader_recently(const QuorumNode *node, const QuorumPeer *peer)
{
	return peer->failed_at != 0 && node->now.mono - peer->failed_at < LEADER_FAILURE_WINDOW_US;
}

/*
 * Count a leader that resigned because clients or standbys could not work with it.  Each
 * consecutive failure doubles the time before the next leader resigns for such a reason (rule G8).
 *
 * prior_failures is the number of earlier failures that the resigning leader reported.  We use it
 * if it exceeds our own count, since a server restarts after resigning and loses its count.
 */
void
quorum_record_unusable_leader_resigned(QuorumNode *node, int prior_failures)
{
	if (!quorum_unusable_leader_resigned_recently(node))
		node->failed_leaders = 0;
	if (node->failed_leaders < prior_failures)
		node->failed_leaders = prior_failures;
	if (node->failed_leaders < MAX_LEADER_FAILURES)
		node->failed_leaders++;
	else
		node->failed_leaders = MAX_LEADER_FAILURES;
	node->failed_at = node->now.mono;
}

/*
 * Map a resignation reason to one that the message format has.  A receiver drops a message with any
 * other reason, and would wait for the lease to end.
 */
static QuorumResignReason
compatible_resign_reason(QuorumResignReason resign)
{
	switch (resign)
	{
		case QUORUM_RESIGN_POSTMASTER_HANGS:
		case QUORUM_RESIGN_ORDERED:
			return QUORUM_RESIGN_POSTMASTER_DIED;
		case QUORUM_RESIGN_REPLAYS:
			return QUORUM_RESIGN_PROMOTION;
		case QUORUM_RESIGN_SAME_TERM:
			return QUORUM_RESIGN_LATER_TERM;
		case QUORUM_RESIGN_FAILS_CLIENTS:
			return QUORUM_RESIGN_UNFOLLOWED;
		default:
			return resign;
	}
}

/*
 * Give up leadership: stop accepting commits, become a follower, and fail any pending operator
 * request.  If resign is not 0, all other members are sent a resignation with that reason, so they
 * need not wait for the lease to expire.  Otherwise we only log "reason".
 */
void
quorum_step_down(QuorumNode *node, QuorumUpdate *update, QuorumLossReason reason,
				 QuorumResignReason resign)
{
	bool		failed = compatible_resign_reason(resign) == QUORUM_RESIGN_UNFOLLOWED ||
		(resign == QUORUM_RESIGN_HANDED_OVER && node->transfer.fails_clients);

	quorum_assert(node->role == QUORUM_ROLE_LEADER);
	quorum_close_gate(node, update);
	node->role = QUORUM_ROLE_FOLLOWER;
	quorum_clear_leader(node);
	memset(&node->leading, 0, sizeof(node->leading));
	node->change.step = QUORUM_CHANGE_NONE;
	node->standing.election_at = QUORUM_NEVER;
	node->promise_until = 0;
	quorum_outcome_failed(node, QUORUM_REFUSAL_LEADS_NO_MORE);
	if (failed)
		quorum_record_unusable_leader_resigned(node, 0);
	if (resign != 0)
	{
		quorum_emit_note(update, QUORUM_NOTE_RESIGNED, node->hard.term, QUORUM_NO_NODE,
						 (int) resign);
		for (int i = 0; i < node->hard.members.count; i++)
		{
			QuorumNodeId id = node->hard.members.members[i].id;

			if (id != node->hard.node_id)
			{
				QuorumMessage *message = quorum_emit_message(node, update, QUORUM_MSG_RESIGN, id);

				message->resign = compatible_resign_reason(resign);
				message->node_id = node->transfer.target;
				message->failed_leaders = failed ? node->failed_leaders : 0;
			}
		}
	}
	else
		quorum_emit_note(update, QUORUM_NOTE_STEPPED_DOWN, node->hard.term, QUORUM_NO_NODE,
						 (int) reason);
	memset(&node->transfer, 0, sizeof(node->transfer));
}

/*
 * Step down because a leader of a later term has published a member set that we have not stored
 * (rule F5).  The followers get no resignation, since they would hold an election under the old
 * set.
 */
void
quorum_step_down_for_later_set(QuorumNode *node, QuorumUpdate *update)
{
	quorum_step_down(node, update, QUORUM_LOSS_HIGHER_TERM, 0);

	/*
	 * The server now restarts as a standby, possibly before the set arrives.  A sole voter would
	 * then elect itself again, so it durably concedes the next term (rule F11).  Its vote in the
	 * current term must not change: at startup, that vote shows that it was entitled to write WAL.
	 */
	if (quorum_members_vote_count(&node->hard.members) == 1)
	{
		quorum_become_follower(node, node->hard.term + 1);
		node->hard.vote = QUORUM_VOTE_LOST;
	}
}
