/*
 * quorum_clock.c
 *	  What time it is, as most members say, and up to which moment a follower has all commits.
 *
 * Each answer to a heartbeat has two clocks of its sender.  The one that nobody sets comes back
 * with the next heartbeat: so a follower knows, on its own clock, which moment the end of the
 * leader's log covers (Q6).  Of the others the leader takes the median, which one wrong host does
 * not move.  It is kept as a distance from the clock that nobody sets, so no step of the own clock
 * shows in it, and the members that are told it go on from there when one of them leads next (Q7).
 */
#include "quorum_internal.h"

void
quorum_clock_fill_heartbeat(const QuorumNode *node, const QuorumPeer *peer, QuorumMessage *beat)
{
	beat->clock = peer->clock;
	beat->wall = node->clock_offset != 0 ? node->now.boot + node->clock_offset : 0;
}

void
quorum_clock_fill_ack(const QuorumNode *node, QuorumMessage *ack)
{
	ack->clock = node->now.boot;
	ack->wall = node->now.wall;
}

/* It was read between the heartbeat and now.  An answer that took long says too little. */
void
quorum_clock_on_ack(const QuorumNode *node, QuorumPeer *peer, const QuorumMessage *ack)
{
	QuorumTime	delay = node->now.boot - ack->sent_at;

	peer->clock = ack->clock;
	if (ack->sent_at > 0 && delay >= 0 && delay < node->config.lease_us && ack->wall > 0 &&
		ack->wall < QUORUM_NEVER / 2)
		peer->clock_offset = ack->wall + delay / 2 - node->now.boot;
}

static QuorumTime
abs_difference(QuorumTime a, QuorumTime b)
{
	return a < b ? b - a : a - b;
}

/* Of an even number of clocks two are in the middle: that one which fits the time until now. */
void
quorum_clock_compute_median(QuorumNode *node)
{
	QuorumTime	offsets[QUORUM_MAX_NODES];
	int			count = 0;
	QuorumTime	low;
	QuorumTime	high;

	for (int i = 0; i < node->hard.members.count; i++)
	{
		QuorumTime	offset = node->peers[i].clock_offset;
		int			pos = count;

		if (node->peers[i].id == node->hard.node_id && node->now.wall > 0)
			offset = node->now.wall - node->now.boot;
		if (offset == 0 || !quorum_members_votes(&node->hard.members, node->peers[i].id))
			continue;
		for (; pos > 0 && offsets[pos - 1] > offset; pos--)
			offsets[pos] = offsets[pos - 1];
		offsets[pos] = offset;
		count++;
	}

	/*
	 * A new leader has heard too few: what the last one told is better than its own clock.  If
	 * nobody has told it, too: what it gave out could not be taken back.
	 */
	if (count == 0 || count < quorum_members_majority(&node->hard.members))
		return;
	low = offsets[(count - 1) / 2];
	high = offsets[count / 2];
	node->clock_offset = node->clock_offset != 0 &&
		abs_difference(high, node->clock_offset) < abs_difference(low, node->clock_offset) ? high : low;
}

/* The trail has found out when the heartbeat left. */
void
quorum_clock_on_heartbeat(QuorumNode *node, const QuorumMessage *beat)
{
	if (beat->position.tli != beat->term || !node->facts_known)
		return;
	if (beat->wall > 0 && beat->wall < QUORUM_NEVER / 2)
		node->clock_offset = beat->wall - node->trail.heard_at - (node->now.boot - node->now.mono);

	/* The lease was valid: nobody else can have acknowledged anything before that answer left. */
	if (beat->gate_open && beat->clock > node->following.shown_at && beat->clock <= node->now.boot)
	{
		node->following.shown_at = beat->clock;
		node->following.shown_lsn = beat->position.lsn;
	}
}
