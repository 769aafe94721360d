/*
 * quorum_leader_health_text.c
 *	  Pass the leader's description of a health problem on to the other members.
 *
 * Some problems are visible only to the leader, such as a failing WAL archive or a standby that
 * does not stream.  While there is one, the leader repeats it in a status message, so that
 * every member reports the same cluster health.  No election or commit depends on it.
 */
#include "quorum_internal.h"

#define REPORT_INTERVAL_US		1000000

/*
 * Send facts.reason to all members, at most once per REPORT_INTERVAL_US, and once more after it has
 * become empty.  Called on the leader before a regular heartbeat.
 */
void
quorum_leader_send_problem_text(QuorumNode *node, QuorumUpdate *update)
{
	QuorumLeading *leading = &node->leading;
	bool		has_problem = node->facts.reason.text[0] != '\0';

	/* Wait for a step without other messages, so that the update cannot overflow. */
	if (!leading->gate_open || update->message_count > 0)
		return;
	if (has_problem ? node->now.mono < leading->reported_at + REPORT_INTERVAL_US :
		leading->reported_at == 0)
		return;
	leading->reported_at = has_problem ? node->now.mono : 0;
	quorum_emit_status_to_all(node, update);
}

/*
 * Store the text of a status message if it comes from our leader.  Before its gate opens, a leader
 * may still describe its former WAL stream there.  The text expires, because the message that
 * withdraws it can be lost.
 */
void
quorum_store_leader_problem_text(QuorumNode *node, const QuorumMessage *message)
{
	if (message->from != node->leader || message->term != node->hard.term ||
		message->role != QUORUM_ROLE_LEADER || !node->following.gate_open)
		return;
	node->following.report = message->reason;
	node->following.report_until = node->now.mono + 2 * REPORT_INTERVAL_US + node->config.lease_us;
}
