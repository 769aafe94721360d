/*
 * quorum_leader_health_text.c
 *	  Pass the leader's description of a health problem on to the other members.
 *
 * Some problems are visible only to the leader, such as a failing WAL archive or a standby that
 * does not stream.  The leader repeats them in status messages, so that every member reports the
 * same problems.  No election or commit depends on them.
 *
 * A message has room for one problem, so the leader's server supplies them in turn, in the order of
 * the members' IDs.  A member that is skipped therefore has no problem any more.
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
	leading->reported = node->facts.reason.member;
	quorum_emit_status_to_all(node, update);
}

/* Return true if the turn of a member came after that of "previous" and before that of "next". */
static bool
is_skipped(QuorumNodeId id, QuorumNodeId previous, QuorumNodeId next)
{
	return previous < next ? id > previous && id < next : id > previous || id < next;
}

/*
 * Store the text of a status message if it comes from our leader.  Before its gate opens, a leader
 * may still describe its former WAL stream there.  The text expires, because the message that
 * withdraws it can be lost.
 */
void
quorum_store_leader_problem_text(QuorumNode *node, const QuorumMessage *message)
{
	QuorumFollowing *following = &node->following;
	QuorumNodeId member = message->reason.member;
	bool		forgets_all = member == QUORUM_NO_NODE || node->now.mono >= following->report_until;

	if (message->from != node->leader || message->term != node->hard.term ||
		message->role != QUORUM_ROLE_LEADER || !following->gate_open)
		return;
	for (QuorumPeer *peer = node->peers; peer < node->peers + node->hard.members.count; peer++)
	{
		if (peer->id == member)
			peer->leader_report = message->reason;
		else if (forgets_all || is_skipped(peer->id, following->reported, member))
			peer->leader_report = (QuorumReason) {0};
	}
	following->reported = member;
	following->report_until = node->now.mono + 2 * REPORT_INTERVAL_US + node->config.lease_us;
}
