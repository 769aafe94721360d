/*
 * takeover.c
 *	  Check the invariants of a forced takeover, in which the previous site is unreachable.
 *
 *	F4	No takeover succeeds while a reachable voter follows a serving leader.
 *	F5	The previous leader stops serving as soon as it can learn of the new leader.
 *	F8	The actual loss does not exceed the estimate that the command printed.
 *	M12	Only a takeover makes a member of the other site a voter.
 *
 * After a takeover, a member is "old" until it stores the new leader's member set or a later one.
 * Only F5 is checked for old members.
 */
#include "quorum_members.h"
#include "sim.h"

/* Tolerance for the rate error of a node's clock, in percent (L2). */
#define CLOCKS		2

bool
sim_is_old(const Sim *sim, const SimNode *node)
{
	return sim->sites.forced_term != 0 &&
		node->core.hard.members.id.term < sim->sites.forced_term;
}

void
sim_told(Sim *sim, const SimCommit *commit)
{
	SimSites   *sites = &sim->sites;

	if (sim->options.sites && sites->told_count < SIM_TOLD_MAX)
		sites->told[sites->told_count++] = (SimTold) {*commit, sim->now};
}

/*
 * Return how long both nodes have been running and connected, or 0 if they are not.  A node whose
 * worker has shut down counts as stopped.
 */
static SimTime
in_touch(const Sim *sim, const SimNode *a, const SimNode *b)
{
	SimTime		since = sim->sites.up_at[a->index][b->index];

	if (!a->worker || !b->worker || a->core.closed || b->core.closed ||
		!sim_link_works(sim, a, b) || sim_frozen(sim, a) || sim_frozen(sim, b))
		return 0;
	since = a->awake_at > since ? a->awake_at : since;
	since = b->awake_at > since ? b->awake_at : since;
	return sim->now - since;
}

/* Return the maximum time for a reconnection, a heartbeat and its reply. */
static SimTime
hears_within(const SimOptions *options)
{
	return options->lease / 2 + 2 * options->heartbeat + 4 * (options->delay.max + options->line) +
		2 * options->fsync.max;
}

/* Fail if the node that takes over could reach a voter that has a stable, serving leader. */
static void
check_asked(Sim *sim, const SimNode *taker)
{
	SimTime		long_ago = sim->now - sim->sites.asked_at + 2 * sim->options.lease;

	for (int i = 0; i < sim->options.nodes; i++)
	{
		const SimNode *node = &sim->nodes[i];
		const SimNode *leader = &sim->nodes[node->core.leader == 0 ? 0 : node->core.leader - 1];

		if (node == taker || (taker->disk_set.votes >> i & 1) == 0 || node->core.leader == 0 ||
			!sim_pg_serves(sim, leader) || in_touch(sim, node, taker) < long_ago ||
			(node != leader && in_touch(sim, node, leader) < long_ago) ||
			sim->now - sim->oracle.elected_at < long_ago)
			continue;
		sim_fail(sim, SIM_SAFETY, "F4: node %u takes over, and could ask node %u, whose leader %u serves",
				 taker->id, node->id, leader->id);
	}
}

/*
 * Compare the lost commits with the estimate.  Commits acknowledged before the last heartbeat always
 * count.  Later ones count only if the member could have received further heartbeats, that is, if no
 * link was cut and the member kept running.  The command reports this limit of its estimate.
 */
static void
check_loss(Sim *sim, const SimNode *taker)
{
	SimSites   *sites = &sim->sites;
	SimTime		said = sites->loss.time_us + sites->loss.time_us * CLOCKS / 100;
	bool		listening = sites->cut_at + 8 * sim->options.lease < sites->heard_at &&
		taker->awake_at <= sites->heard_at;
	SimTime		first = -1;
	SimTime		last = -1;

	for (int i = 0; i < sites->told_count; i++)
	{
		const SimTold *told = &sites->told[i];

		if (sim_log_holds(&taker->log, UINT64_MAX, &told->commit))
			continue;
		sites->lost++;
		first = first < 0 ? told->at : first;
		if (told->at <= sites->heard_at || listening)
			last = told->at;
	}
	if (first >= 0)
		sim_trace(sim, taker, "has lost the commits of %lld ms", (long long) ((last - first) / SIM_MS));
	if (sites->loss.known && last >= 0 && last - first > said)
		sim_fail(sim, SIM_SAFETY, "F8: node %u said that %lld ms are lost at most, and %lld ms are",
				 taker->id, (long long) (sites->loss.time_us / SIM_MS),
				 (long long) ((last - first) / SIM_MS));
}

/* Check and record a forced takeover, if that is why the node is entering a new term. */
void
sim_check_takeover(Sim *sim, const SimNode *node)
{
	SimSites   *sites = &sim->sites;
	const QuorumMemberSet *set = &node->core.hard.members;

	if (sites->taker != node->index || !sites->acts ||
		set->id.term < node->disk_set.id.term + QUORUM_FORCE_TERM_GAP ||
		quorum_members_vote_count(set) != 1)
		return;
	sites->acts = false;
	sites->taker = -1;
	check_asked(sim, node);
	check_loss(sim, node);
	sites->forced++;
	sites->forced_term = set->id.term;
	sites->forced_at = sim->now;
	sites->told_count = 0;
	sim_give_up_lost(sim);
}

/*
 * Fail if a leader that a takeover has replaced still serves after it could have learned of its
 * successor.
 */
void
sim_check_old(Sim *sim, const SimNode *node)
{
	for (int i = 0; i < sim->options.nodes; i++)
	{
		const SimNode *other = &sim->nodes[i];
		SimTime		since = sim->now - other->shared.set_at;
		SimTime		both = in_touch(sim, node, other);

		if (other == node || sim_is_old(sim, other))
			continue;
		if ((since < both ? since : both) > hears_within(&sim->options))
			sim_fail(sim, SIM_SAFETY, "F5: node %u serves in term %u, %lld ms after node %u could have "
					 "told it of term %u", node->id, node->shared.term,
					 (long long) ((since < both ? since : both) / SIM_MS), other->id,
					 sim->sites.forced_term);
	}
}

/*
 * Check that a successful request did not make a member of the other site a voter, except in a
 * takeover (M12).
 */
void
sim_check_vote(Sim *sim, QuorumNodeId id, const QuorumAdmin *asked)
{
	const SimNode *leader = sim_leader(sim);

	if (sim->options.sites && asked->kind == QUORUM_VOTER && !asked->on && leader != NULL &&
		sim->options.site[id - 1] != sim->options.site[leader->index])
		sim_fail(sim, SIM_SAFETY, "M12: node %u of the other site has a vote without a takeover", id);
}
