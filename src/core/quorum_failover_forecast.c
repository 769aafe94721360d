/*
 * quorum_failover_forecast.c
 *	  Predict whether a failover would succeed, and which member would win.
 *
 * The forecast is published as QuorumView.outlook, so that SQL views, checks, metrics and the
 * status page agree and need not count votes themselves.  It reflects only this node's knowledge; a
 * follower learns about the other members from the leader's heartbeats.  A leader with a fault
 * relies on it only if a voter is too old for a trial vote (see quorum_trial_vote.c).
 */
#include <string.h>

#include "quorum_internal.h"

/*
 * Return true if the member is reachable and could vote now.  A member that is still reading its
 * WAL after startup cannot.  A member that is being rewound can, using the WAL position that it had
 * before the rewind (rule W7).
 */
static bool
could_vote(const QuorumNode *node, int index)
{
	const QuorumPeer *peer = &node->peers[index];
	bool		witness = node->hard.members.members[index].kind == QUORUM_WITNESS;

	if (peer->id == node->hard.node_id)
		return node->facts_known && node->facts.phase != QUORUM_PHASE_STARTING &&
			(witness || quorum_walpos_known(quorum_wal_position_for_voting(node)));

	/*
	 * Skip a peer that is unreachable.  A leader counts a peer as reachable only if it has heard
	 * from that peer directly.  It uses the forecast to decide whether to resign, and must not base
	 * that on what the previous leader reported.
	 */
	if (node->role == QUORUM_ROLE_LEADER ? !quorum_peer_is_here(node, peer) :
		!quorum_is_heard(node, index))
		return false;
	if (peer->recovering)
		return peer->votes;
	return peer->log_read || witness ||
		(peer->gossip_heard_at > peer->heard_at && quorum_walpos_known(peer->position));
}

/* Return true if the member could run for election, as far as this node knows. */
static bool
could_be_candidate(const QuorumNode *node, int index)
{
	const QuorumPeer *peer = &node->peers[index];

	if (peer->id == node->hard.node_id)
		return quorum_may_stand(node, NULL);
	return quorum_members_is_in(&node->hard.members, peer->id) && !peer->recovering &&
		(peer->lacks & QUORUM_DEGRADED_STARTING) == 0;
}

/*
 * Return true if the cluster would keep working after the loss of the given zone, that is, if the
 * available voters outside it could elect a leader.  The same test applies if the current leader is
 * outside the zone, because it needs the same majority to keep its lease (rule Y11).
 */
static bool
survives_zone_loss(const QuorumNode *node, const char *zone)
{
	const QuorumMemberSet *set = &node->hard.members;
	int			votes = 0;
	int			sync_voters = 0;

	for (int i = 0; i < set->count; i++)
	{
		QuorumNodeId id = set->members[i].id;

		if (!quorum_members_votes(set, id) || !(id == node->leader || could_vote(node, i)) ||
			quorum_text_equal(set->members[i].zone, zone, QUORUM_ZONE_SIZE))
			continue;
		votes++;
		sync_voters += quorum_members_is_in(set, id);
	}
	return votes >= quorum_members_majority(set) && sync_voters >= quorum_members_read_need(set);
}

/*
 * If the cluster is configured to survive the loss of a zone, store in the forecast the first zone
 * whose loss would stop it now.
 */
static void
find_fatal_zone(const QuorumNode *node, QuorumOutlook *forecast)
{
	const QuorumMemberSet *set = &node->hard.members;

	for (int i = 0; i < set->count && set->survives_zone; i++)
	{
		const char *zone = set->members[i].zone;

		if (zone[0] == '\0' || survives_zone_loss(node, zone))
			continue;
		quorum_text_copy(forecast->fatal_zone, zone, QUORUM_ZONE_SIZE);
		return;
	}
}

/*
 * Return true if the member at "index" reports that it has no connection to the one at "other".
 * Only the leader receives current reports of the other members.
 */
static bool
reports_unreached(const QuorumNode *node, int index, int other)
{
	const QuorumPeer *peer = &node->peers[index];
	const QuorumFacts *facts = &node->facts;

	if (peer->id == node->hard.node_id)
		return quorum_member_mask(node, facts->unreached, facts->unreached_count) >> other & 1;
	return node->role == QUORUM_ROLE_LEADER && (peer->unreached >> other & 1) != 0 &&
		quorum_set_id_compare(peer->set_id, node->hard.members.id) == 0;
}

/*
 * Count the votes that the member at "index" could collect without the leader, and return true if
 * they would elect it.  An index of -1 stands for a candidate that reaches all voters.
 */
static bool
count_votes(const QuorumNode *node, int index, int *votes)
{
	const QuorumMemberSet *set = &node->hard.members;
	int			sync_voters = 0;

	*votes = 0;
	for (int i = 0; i < set->count; i++)
	{
		QuorumNodeId id = set->members[i].id;

		if (id == node->leader || !quorum_members_votes(set, id) || !could_vote(node, i) ||
			(index >= 0 && (reports_unreached(node, index, i) ||
							reports_unreached(node, i, index))))
			continue;
		(*votes)++;
		sync_voters += quorum_members_is_in(set, id);
	}
	return *votes >= quorum_members_majority(set) && sync_voters >= quorum_members_read_need(set);
}

/*
 * Return true if the reachable voters can elect no leader because some have lost WAL.  Those vote
 * again only after a leader has sent them that WAL (rule S8), so waiting does not help.
 */
static bool
is_blocked_by_wal_loss(const QuorumNode *node)
{
	const QuorumMemberSet *set = &node->hard.members;
	bool		any_lost = false;
	int			votes = 0;
	int			sync_voters = 0;

	for (int i = 0; i < set->count; i++)
	{
		QuorumNodeId id = set->members[i].id;
		bool		lost = !could_vote(node, i) &&
			(id == node->hard.node_id ? node->hard.recovering : node->peers[i].recovering);

		if (!quorum_members_votes(set, id) || !quorum_is_heard(node, i))
			continue;
		any_lost |= lost;
		votes += !lost;
		sync_voters += !lost && quorum_members_is_in(set, id);
	}
	return any_lost &&
		(votes < quorum_members_majority(set) || sync_voters < quorum_members_read_need(set));
}

/*
 * Compute what would happen if the current leader failed now: how many votes would be available,
 * which member would be elected, and whether the failover would succeed.
 */
void
quorum_failover_forecast(const QuorumNode *node, QuorumOutlook *forecast)
{
	const QuorumMemberSet *set = &node->hard.members;
	QuorumCandidate best = {.id = QUORUM_NO_NODE};
	bool		best_wins = false;

	memset(forecast, 0, sizeof(*forecast));
	forecast->voters = quorum_members_vote_count(set);
	forecast->needed = quorum_members_majority(set);
	(void) count_votes(node, -1, &forecast->votes);
	for (int i = 0; i < set->count; i++)
	{
		QuorumCandidate candidate = quorum_candidate(node, i);
		int			votes;
		bool		wins;

		if (!quorum_members_votes(set, candidate.id))
			continue;
		forecast->reachable += quorum_is_heard(node, i);
		if (candidate.id == node->leader || !could_vote(node, i) || !could_be_candidate(node, i))
			continue;
		wins = count_votes(node, i, &votes);
		if (best.id != QUORUM_NO_NODE &&
			(wins != best_wins ? best_wins : !quorum_stands_before(&candidate, &best)))
			continue;
		best = candidate;
		best_wins = wins;
		forecast->votes = votes;
	}
	forecast->heir = best.id;
	forecast->lacks = best.lacks;
	forecast->works = best_wins && !quorum_paused(node);
	forecast->wal_lost = node->leader == QUORUM_NO_NODE && is_blocked_by_wal_loss(node);
	find_fatal_zone(node, forecast);
}
