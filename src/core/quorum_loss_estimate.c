/*
 * quorum_loss_estimate.c
 *	  Estimate how much data would be lost if this node replaced a failed leader.
 *
 * Each heartbeat reports the end of the leader's WAL.  A follower stores samples of that position
 * with the time at which the heartbeat was sent (node->trail).  The newest sample that the local
 * WAL has reached gives a time up to which no commit is missing.  All times are on this node's
 * monotonic clock.
 *
 * One lease duration is added for what we cannot observe: the transit time of a heartbeat, and
 * commits after the last heartbeat.  The estimate does not cover a leader that keeps running on the
 * other side of a network partition.  Implements rule F8.
 */
#include <string.h>

#include "quorum_internal.h"

/*
 * node->trail holds samples of the leader's WAL position, oldest first.  Return how many of them
 * the local WAL has reached.
 */
static int
count_reached_samples(const QuorumNode *node)
{
	int			count = 0;

	while (count < node->trail.count &&
		   quorum_walpos_compare(node->trail.marks[count].position, node->facts.position) <= 0)
		count++;
	return count;
}

/*
 * Discard every second sample of the leader's WAL position.  That is safe: with fewer samples the
 * estimated data loss can only be larger, never smaller.
 */
static void
halve_samples(QuorumTrail *trail)
{
	int			kept = 0;

	for (int i = 0; i < trail->count; i += i == 0 || i + 2 < trail->count ? 2 : 1)
		trail->marks[kept++] = trail->marks[i];
	trail->count = kept;
}

/*
 * Estimate when a heartbeat was sent, on this node's monotonic clock.
 *
 * The time of receipt is misleading, because a node that was frozen reads all queued heartbeats at
 * once.  We convert the leader's timestamp to our clock instead.  The offset that we add
 * (trail->way) is the smallest difference between receipt and send time seen in this term, with an
 * allowance for clock drift.  If this heartbeat shows a smaller offset, the times of the term's
 * existing samples are moved back accordingly.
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

/*
 * Add the leader's WAL position from a heartbeat to the samples, and discard those that are no
 * longer needed.  Also tracks the largest recent amount of WAL written between two heartbeats.
 * Called on followers.
 */
void
quorum_loss_sample_leader_wal_position(QuorumNode *node, const QuorumMessage *beat)
{
	QuorumTrail *trail = &node->trail;
	int			reached;

	/* A leader that has not been promoted yet cannot have acknowledged commits in its term. */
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

	/*
	 * A large jump in the term means that an operator forced this leader without a majority.  It
	 * may have run concurrently with the previous leader, so discard that leader's samples: they no
	 * longer bound what could be lost.
	 */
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

/*
 * Return the maximum lag that the leader enforces for this node's site by delaying commits.
 * Returns 0 if there is no limit, or if the leader may have stopped waiting for the site.
 */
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

/*
 * Estimate the commits, in time and in bytes of WAL, that would be lost if the leader failed and
 * this node took over.  Sets loss->known to false if no estimate is possible.  loss->certain is set
 * if the time is guaranteed by quorum.site_max_lag.
 */
void
quorum_estimate_loss(const QuorumNode *node, QuorumLoss *loss)
{
	const QuorumTrail *trail = &node->trail;
	int			reached = count_reached_samples(node);

	memset(loss, 0, sizeof(*loss));

	/*
	 * A member set from a much later term comes from a leader that an operator forced, and we have
	 * had no heartbeat from that leader.  It may have run concurrently with the leader whose WAL
	 * positions we sampled, so no estimate is possible.
	 */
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
	if (!loss->certain)
		loss->time_us = trail->heard_at - trail->marks[reached - 1].at + trail->lease_us;
	loss->bytes = QUORUM_TRAIL_BEATS * trail->burst;
	if (trail->leader.lsn > node->facts.position.lsn)
		loss->bytes += trail->leader.lsn - node->facts.position.lsn;
}
