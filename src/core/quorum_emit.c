/*
 * quorum_emit.c
 *	  Putting messages, actions and notes into an update.
 */
#include <string.h>

#include "quorum_internal.h"
#include "quorum_message.h"

QuorumMessage *
quorum_emit_message(QuorumNode *node, QuorumUpdate *update, QuorumMessageType type,
					QuorumNodeId to)
{
	QuorumMessage *message;

	quorum_assert(update->message_count < QUORUM_MAX_MESSAGES);
	quorum_assert(to != node->hard.node_id);
	message = &update->messages[update->message_count++];
	quorum_message_clear(message);
	message->type = type;
	message->from = node->hard.node_id;
	message->to = to;
	message->term = node->hard.term;
	message->role = node->role;
	message->set_id = quorum_removal_term(node) != 0 ? node->removed_by : node->hard.members.id;

	/* The codec omits these fields if the type lacks them. */
	message->outage = message->type == QUORUM_MSG_HEARTBEAT ? node->last_outage : node->outage;
	if (node->outage.term == node->hard.term && node->outage.length_us < node->now.boot)
		message->served_at = node->now.boot - node->outage.length_us;

	/* A position that was not read since boot is no position (R5). */
	if (node->facts_known && node->facts.phase != QUORUM_PHASE_STARTING)
		message->position = node->facts.position;
	message->position.lsn -= node->facts.incomplete_bytes;	/* E19 */
	return message;
}

void
quorum_emit_action(QuorumUpdate *update, QuorumActionType type, QuorumTerm term,
				   QuorumNodeId peer)
{
	QuorumAction *action;

	for (int i = 0; i < update->action_count; i++)
	{
		if (update->actions[i].type == type)
			return;
	}
	quorum_assert(update->action_count < QUORUM_MAX_ACTIONS);
	action = &update->actions[update->action_count++];
	action->type = type;
	action->term = term;
	action->peer = peer;
}

void
quorum_emit_note(QuorumUpdate *update, QuorumNoteType type, QuorumTerm term, QuorumNodeId peer,
				 int why)
{
	QuorumNote *note;

	/* Notes tell a story; losing the end of an impossibly long one harms nobody. */
	if (update->note_count >= QUORUM_MAX_NOTES)
		return;
	note = &update->notes[update->note_count++];
	note->type = type;
	note->term = term;
	note->peer = peer;
	note->why = why;
}

void
quorum_emit_ack(QuorumNode *node, QuorumUpdate *update, QuorumMessageType type, QuorumNodeId to,
				QuorumTime sent_at)
{
	QuorumMessage *ack = quorum_emit_message(node, update, type, to);

	/* a made-up next version says something that this one has no word for */
#ifdef QUORUM_NEXT_MINOR
	if (type == QUORUM_MSG_STATUS)
		(void) quorum_emit_message(node, update, (QuorumMessageType) 12, to);
#endif
	ack->sent_at = sent_at;
	if (type == QUORUM_MSG_HEARTBEAT_ACK)
		quorum_clock_fill_ack(node, ack);
	ack->priority = node->config.priority;
	ack->pg_port = node->config.pg_port;
	ack->recovering = node->hard.recovering ||
		(node->facts.lacked_checkpoint && !node->floor_checked);
	ack->votes = node->hard.recovering && quorum_walpos_known(node->hard.votes_by);
	ack->deputy = node->config.deputy;
	if (!node->facts_known)
		return;
	ack->replay_lsn = node->facts.replay_lsn;
	ack->diverged = node->facts.diverged;
	ack->report = node->facts.report;
	ack->lacks = quorum_own_degraded_flags_to_report(node);
	ack->refused_by = quorum_member_mask(node, node->facts.refused_by, node->facts.refused_count);
	ack->unreached = quorum_member_mask(node, node->facts.unreached, node->facts.unreached_count);
	ack->reason = node->facts.reason;
	ack->copy = node->facts.copy;
	ack->trial = node->now.mono < node->following.won_trial_until;
	ack->failed_leaders = node->following.failed_leaders;
	if (node->leader == to && node->order.term == node->hard.term)
		ack->ordered = node->order.successor;

	/* what came from one leader tells another one nothing, also in the same term (F10) */
	if (node->facts.stream_term != 0 && node->facts.stream_term == node->hard.term &&
		node->leader == to)
	{
		ack->stream_term = node->facts.stream_term;
		ack->stream_flush = node->facts.stream_flush;
	}
}

void
quorum_emit_status_to_all(QuorumNode *node, QuorumUpdate *update)
{
	for (int i = 0; i < node->hard.members.count; i++)
	{
		if (node->hard.members.members[i].id != node->hard.node_id)
			quorum_emit_ack(node, update, QUORUM_MSG_STATUS, node->hard.members.members[i].id, 0);
	}
}
