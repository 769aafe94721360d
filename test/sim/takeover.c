/*
 * takeover.c
 *	  The oracle on a site that takes over without the first one.
 *
 *	F4	not while a voter that can be asked follows a leader that serves
 *	F5	who led the first site serves no longer than until it can have heard of the next leader
 *	F8	no more is lost than the command said
 *	M12	only a takeover gives a vote to a member of the other site
 *
 * From then on nothing is demanded of the first site but F5: its members are *old* until they store
 * the set of the next leader, or a later one.
 */
#include "quorum_members.h"
#include "sim.h"

/* A clock of a node is off by so much, in percent (L2). */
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

/* How long both have run, reaching each other; 0 = they do not.  A server that stops ends its worker first. */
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

/* A heartbeat, its answer, and before them a connection that is made anew. */
static SimTime
hears_within(const SimOptions *options)
{
	return options->lease / 2 + 2 * options->heartbeat + 4 * (options->delay.max + options->line) +
		2 * options->fsync.max;
}

/* A voter that this one asked follows a leader, and has for long. */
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

/* Its fence goes up: is it for a term in which it leads without a majority? */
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

/* One of the first site would serve a client. */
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

/* M12: the operator hears that this member is a voter. */
void
sim_check_vote(Sim *sim, QuorumNodeId id, const QuorumAdmin *asked)
{
	const SimNode *leader = sim_leader(sim);

	if (sim->options.sites && asked->kind == QUORUM_VOTER && !asked->on && leader != NULL &&
		sim->options.site[id - 1] != sim->options.site[leader->index])
		sim_fail(sim, SIM_SAFETY, "M12: node %u of the other site has a vote without a takeover", id);
}
