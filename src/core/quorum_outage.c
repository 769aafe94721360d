/*
 * quorum_outage.c
 *	  Measure for how long no leader accepted writes.  The result is only displayed.
 *
 * Each node counts the time since it last knew of a leader that accepted writes (node->outage).  A
 * candidate may have been down, so it also learns what its voters know.  When the new leader opens
 * its gate, it stores the result (node->last_outage), and repeats it in its heartbeats.  Every
 * member therefore reports the same figure.  No wall clocks of different hosts are compared.
 */
#include "quorum_internal.h"

/* Record that the leader of the current term accepted writes until length_us ago. */
static void
begin_outage(QuorumNode *node, QuorumTime length_us)
{
	int			leader = quorum_members_find(&node->hard.members, node->leader);

	node->outage = (QuorumOutage) {.term = node->hard.term,
								   .length_us = length_us > 0 ? length_us : 0};
	if (leader >= 0)
		quorum_text_copy(node->outage.leader, node->hard.members.members[leader].name,
						 QUORUM_NAME_SIZE);
}

/*
 * Account for the time since the previous event.  A leader accepts no writes while it drains its
 * sessions.  If a majority misses a heartbeat, we assume that commits wait too.
 */
void
quorum_outage_advance(QuorumNode *node, QuorumTime elapsed_us)
{
	bool		drains = node->transfer.target != QUORUM_NO_NODE &&
		node->transfer.catch_up_until == 0;
	QuorumTime	overdue_us;

	if (elapsed_us < QUORUM_NEVER - node->outage.length_us)
		node->outage.length_us += elapsed_us;
	if (!node->leading.gate_open || drains)
		return;
	overdue_us = node->now.boot - quorum_lease_confirmed_at(node) - node->config.heartbeat_us;
	if (overdue_us < node->outage.length_us)
		begin_outage(node, overdue_us);
}

/* Called when this leader opens its gate.  The first leader of a cluster has no predecessor. */
void
quorum_outage_end(QuorumNode *node)
{
	if (node->outage.term != 0 && !node->leading.opened)
	{
		node->last_outage = node->outage;
		node->last_outage.term = node->hard.term;
		node->last_outage.ended_at = node->now.wall;
	}
	begin_outage(node, 0);
}

/*
 * Take the news from a heartbeat or the resignation of our leader.  The message may have waited in
 * a queue while this node was frozen, so we convert the leader's clock as for the loss estimate.
 */
void
quorum_outage_learn_from_leader(QuorumNode *node, const QuorumMessage *message)
{
	QuorumTime	served_at = message->served_at;

	if (served_at != 0 && served_at < QUORUM_NEVER / 2 && node->trail.leader.tli == message->term)
		begin_outage(node, node->now.mono - node->trail.way - served_at);
	if (message->outage.term == message->term)
		node->last_outage = message->outage;
}

/* Adopt a voter's outage if it began later than ours.  Retain a known reason. */
void
quorum_outage_learn_from_voter(QuorumNode *node, const QuorumOutage *other)
{
	QuorumOutage *own = &node->outage;

	if (other->term > own->term)
		*own = *other;
	if (other->term == own->term && other->length_us < own->length_us)
		own->length_us = other->length_us;
	if (other->term == own->term && own->why == 0)
		own->why = other->why;
}
