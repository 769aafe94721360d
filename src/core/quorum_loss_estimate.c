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
reached(const QuorumNode *node)
{
	int			count = 0;

	while (count < node->trail.count &&
		   quorum_walpos_compare(node->trail.marks[count].position, node->facts.position) <= 0)
		count++;
	return count;
}

/* Fewer marks make what is reckoned larger, never smaller. */
static void
thin_out(QuorumTrail *trail)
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
left_at(QuorumTrail *trail, const QuorumMessage *beat, QuorumTime now)
{
	QuorumTime	way = now - beat->sent_at;
	QuorumTime	longest = trail->way + (now - trail->read_at) / QUORUM_TRAIL_DRIFT;

	if (beat->position.tli == trail->leader.tli && way > longest)
		way = longest;
	for (int i = 0; i < trail->count && way < trail->way; i++)
	{
		if (trail->marks[i].position.tli == beat->position.tli)
			trail->marks[i].at -= trail->way - way;
	}
	trail->way = way;
	trail->read_at = now;
	return beat->sent_at + way;
}

void
quorum_trail_note(QuorumNode *node, const QuorumMessage *beat)
{
	QuorumTrail *trail = &node->trail;
	int			passed;

	/* Elected and not promoted yet: it has acknowledged nothing in this term. */
	if (beat->position.tli != beat->term || !node->facts_known)
		return;
	if (trail->count > 0 && trail->leader.tli == beat->position.tli &&
		beat->position.lsn > trail->leader.lsn)
	{
		QuorumLsn	written = beat->position.lsn - trail->leader.lsn;
		QuorumLsn	faded = trail->burst - trail->burst / 64;

		trail->burst = written > faded ? written : faded;
	}
	trail->heard_at = left_at(trail, beat, node->now.mono);

	/* One that was forced may have led beside the last one: what that said proves nothing. */
	if (beat->position.tli >= trail->leader.tli + QUORUM_FORCE_TERM_GAP)
		trail->count = 0;
	trail->leader = beat->position;
	trail->lease_us = beat->lease_us;
	passed = reached(node);
	if (passed > 1)
	{
		trail->count -= passed - 1;
		memmove(trail->marks, trail->marks + passed - 1,
				sizeof(trail->marks[0]) * (size_t) trail->count);
	}
	if (trail->count == QUORUM_TRAIL_MARKS)
		thin_out(trail);
	trail->marks[trail->count++] = (QuorumMark) {trail->heard_at, beat->position};
}

/* Commits wait for this site when it is further behind than this; 0 = they do not. */
static QuorumTime
bound(const QuorumNode *node)
{
	const QuorumSiteBound *told = &node->bound;
	const QuorumMemberSet *set = &node->hard.members;
	const char *site = set->members[quorum_members_find(set, node->hard.node_id)].site;

	if (told->timeout_us != 0 && node->now.mono - node->trail.heard_at >= told->timeout_us)
		return 0;
	for (int i = 0; i < told->count; i++)
	{
		if (quorum_text_equal(told->sites[i].site, site, QUORUM_SITE_SIZE))
			return told->sites[i].given_up_at == 0 ? told->max_lag_us : 0;
	}
	return 0;
}

void
quorum_trail_loss(const QuorumNode *node, QuorumLoss *loss)
{
	const QuorumTrail *trail = &node->trail;
	int			passed = reached(node);

	memset(loss, 0, sizeof(*loss));

	/* The set of one that was forced has come without a heartbeat: that one may have led beside. */
	if (node->hard.members.id.term >= trail->leader.tli + QUORUM_FORCE_TERM_GAP)
	{
		loss->heard_ago_us = QUORUM_NEVER;
		return;
	}
	loss->heard_ago_us = trail->heard_at == 0 ? QUORUM_NEVER : node->now.mono - trail->heard_at;
	loss->time_us = trail->heard_at == 0 ? 0 : bound(node);
	loss->certain = loss->time_us > 0;
	loss->known = loss->certain || passed > 0;
	if (passed == 0)
		return;
	loss->known = true;
	if (!loss->certain)
		loss->time_us = trail->heard_at - trail->marks[passed - 1].at + trail->lease_us;
	loss->bytes = QUORUM_TRAIL_BEATS * trail->burst;
	if (trail->leader.lsn > node->facts.position.lsn)
		loss->bytes += trail->leader.lsn - node->facts.position.lsn;
}
