/*
 * quorum_loss_estimate.c
 *	  What would be lost if the leader were, and this node led next (F8).
 *
 * Each heartbeat says where the log of the leader ended.  The last one that says no more than what
 * is here marks a moment up to which nothing is missing.  All of that is on the clock of this node.
 * A lease covers what this clock cannot tell: the way of a heartbeat, and what the leader did after
 * its last one.  It cannot cover a leader that went on behind a cut.
 */
#include <string.h>

#include "quorum_internal.h"

/* How many of the last marks are at or below the end of this log?  The latest of them counts. */
static int
count_reached_samples(const QuorumNode *node)
{
	int			count = 0;

	while (count < node->trail.count &&
		   quorum_walpos_compare(node->trail.marks[count].position, node->facts.position) <= 0)
		count++;
	return count;
}

/* Fewer marks make what is reckoned larger, never smaller. */
static void
halve_samples(QuorumTrail *trail)
{
	int			kept = 0;

	for (int i = 0; i < trail->count; i += i == 0 || i + 2 < trail->count ? 2 : 1)
		trail->marks[kept++] = trail->marks[i];
	trail->count = kept;
}

/*
 * When did a heartbeat leave?  A node that was frozen reads old ones all at once, so the moment of
 * reading says nothing.  The leader's clock tells, moved by the shortest delay that was seen in
 * its term.  When a shorter one is seen, the marks of this term were earlier, too.
 */
static QuorumTime
estimate_send_time(QuorumTrail *trail, const QuorumMessage *beat, QuorumTime now)
{
	QuorumTime	offset = now - beat->sent_at;
	QuorumTime	max_offset = trail->way + (now - trail->read_at) / QUORUM_TRAIL_DRIFT;

	if (beat->position.tli == trail->leader.tli && offset > max_offset)
		offset = max_offset;
	for (int i = 0; i < trail->count && offset < trail->way; i++)
	{
		if (trail->marks[i].position.tli == beat->position.tli)
			trail->marks[i].at -= trail->way - offset;
	}
	trail->way = offset;
	trail->read_at = now;
	return beat->sent_at + offset;
}

void
quorum_loss_record_heartbeat(QuorumNode *node, const QuorumMessage *beat)
{
	QuorumTrail *trail = &node->trail;
	int			reached;

	/* Elected and not promoted yet: it has acknowledged nothing in this term. */
	if (beat->position.tli != beat->term || !node->facts_known)
		return;
	if (trail->count > 0 && trail->leader.tli == beat->position.tli &&
		beat->position.lsn > trail->leader.lsn)
	{
		QuorumLsn	written = beat->position.lsn - trail->leader.lsn;
		QuorumLsn	decayed = trail->burst - trail->burst / 64;

		trail->burst = written > decayed ? written : decayed;
	}
	trail->heard_at = estimate_send_time(trail, beat, node->now.mono);

	/* One that was forced may have led beside the last one: what that said proves nothing. */
	if (beat->position.tli >= trail->leader.tli + QUORUM_FORCE_TERM_GAP)
		trail->count = 0;
	trail->leader = beat->position;
	trail->lease_us = beat->lease_us;
	reached = count_reached_samples(node);
	if (reached > 1)
	{
		trail->count -= reached - 1;
		memmove(trail->marks, trail->marks + reached - 1,
				sizeof(trail->marks[0]) * (size_t) trail->count);
	}
	if (trail->count == QUORUM_TRAIL_MARKS)
		halve_samples(trail);
	trail->marks[trail->count++] = (QuorumMark) {trail->heard_at, beat->position};
}

/* Commits wait for this site when it is further behind than this; 0 = they do not. */
static QuorumTime
enforced_site_lag_limit(const QuorumNode *node)
{
	const QuorumSiteBound *reported = &node->bound;
	const QuorumMemberSet *set = &node->hard.members;
	const char *site = set->members[quorum_members_find(set, node->hard.node_id)].site;

	if (reported->timeout_us != 0 && node->now.mono - node->trail.heard_at >= reported->timeout_us)
		return 0;
	for (int i = 0; i < reported->count; i++)
	{
		if (quorum_text_equal(reported->sites[i].site, site, QUORUM_SITE_SIZE))
			return reported->sites[i].given_up_at == 0 ? reported->max_lag_us : 0;
	}
	return 0;
}

void
quorum_estimate_loss(const QuorumNode *node, QuorumLoss *loss)
{
	const QuorumTrail *trail = &node->trail;
	int			reached = count_reached_samples(node);

	memset(loss, 0, sizeof(*loss));

	/* The set of one that was forced has come without a heartbeat: that one may have led beside. */
	if (node->hard.members.id.term >= trail->leader.tli + QUORUM_FORCE_TERM_GAP)
	{
		loss->heard_ago_us = QUORUM_NEVER;
		return;
	}
	loss->heard_ago_us = trail->heard_at == 0 ? QUORUM_NEVER : node->now.mono - trail->heard_at;
	loss->time_us = trail->heard_at == 0 ? 0 : enforced_site_lag_limit(node);
	loss->certain = loss->time_us > 0;
	loss->known = loss->certain || reached > 0;
	if (reached == 0)
		return;
	loss->known = true;
	if (!loss->certain)
		loss->time_us = trail->heard_at - trail->marks[reached - 1].at + trail->lease_us;
	loss->bytes = QUORUM_TRAIL_BEATS * trail->burst;
	if (trail->leader.lsn > node->facts.position.lsn)
		loss->bytes += trail->leader.lsn - node->facts.position.lsn;
}
