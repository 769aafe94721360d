/*
 * elect.c
 *	  The oracle on elections: who may win, and that nobody can win without what was
 *	  acknowledged.
 *
 *	Y3	a leader has the votes of a majority, and of so many data voters that are in (not
 *		left out), itself among them, that every commit set of its member set is met
 *	and when a client is told that its commit is safe, and whenever a state file changes:
 *	whoever lacks the commit finds no such votes among those that lack it
 */
#include <string.h>

#include "quorum_members.h"
#include "quorum_walpos.h"
#include "sim.h"

/* Are these votes enough in that set? */
static bool
wins(const SimSet *set, uint32_t votes)
{
	return sim_bits(votes & set->votes) >= sim_set_majority(set) &&
		sim_bits(votes & set->in) >= sim_bits(set->in) - sim_set_need(set);
}

/* Y3, at the moment when a node says for the first time that it leads the term. */
void
sim_check_winner(Sim *sim, const SimNode *node, const QuorumView *view)
{
	SimSet		set = sim_set_of(&node->core.hard.members);
	uint32_t	votes = 0;

	for (int i = 0; i < sim->options.nodes; i++)
	{
		if (sim->oracle.vote[view->term][i] == node->id)
			votes |= UINT32_C(1) << i;
	}

	/* Alone, it asks nobody. */
	votes |= UINT32_C(1) << node->index;
	if ((set.in >> node->index & 1) == 0 || !wins(&set, votes))
		sim_fail(sim, SIM_SAFETY, "Y3: node %u leads term %u with the votes of %x, in a set of "
				 "votes %x, in %x", node->id, view->term, votes, set.votes, set.in);
}

/* Its log holds all that it acknowledged, whether its worker has written so already or not. */
static bool
is_whole(const SimNode *node)
{
	return !node->disk_recovering ||
		(quorum_walpos_known(node->disk_votes_by) && !quorum_walpos_known(node->needs) &&
		 !node->rewinding && quorum_walpos_compare(sim_log_raw(&node->log, node->log.write),
												   node->disk_votes_by) >= 0);
}

/* W16: a replay of rewound data may fail at any moment, and a claim that is still stored then counts. */
static bool
votes_by_its_wal(const SimNode *node)
{
	return is_whole(node) && !(node->unproven && quorum_walpos_known(node->disk_votes_by));
}

/* W7: who recovers votes by what its log was; without such a claim, for nobody. */
static bool
recovering_votes_for(const SimNode *node, const SimNode *candidate)
{
	return quorum_walpos_known(node->disk_votes_by) &&
		quorum_walpos_compare(sim_log_raw(&candidate->log, candidate->log.flush),
							  node->disk_votes_by) >= 0;
}

/*
 * Could anybody be elected who lacks this commit?  Judged by what is on the disks alone:
 * a vote goes to whoever has a set at least as new, and whoever holds the commit votes for
 * nobody who lacks it.  Promises and terms may still prevent it; they need not.
 */
void
sim_check_outvoted(Sim *sim, const SimCommit *commit)
{
	uint32_t	lacking = 0;

	if (commit->end == 0 || sim->forced)
		return;
	for (int i = 0; i < sim->options.nodes; i++)
	{
		const SimNode *node = &sim->nodes[i];

		if (node->state_size > 0 && votes_by_its_wal(node) &&
			!sim_log_holds(&node->log, node->log.flush, commit))
			lacking |= UINT32_C(1) << i;
	}
	for (int i = 0; i < sim->options.nodes; i++)
	{
		const SimNode *node = &sim->nodes[i];
		const SimSet *set = &node->disk_set;
		uint32_t	votes = 0;

		if ((lacking & set->in & UINT32_C(1) << i) == 0)
			continue;
		for (int j = 0; j < sim->options.nodes; j++)
		{
			const SimNode *voter = &sim->nodes[j];

			if (((lacking >> j & 1) != 0 ||
				 (voter->state_size > 0 && !votes_by_its_wal(voter) &&
				  recovering_votes_for(voter, node))) &&
				quorum_set_id_compare(voter->disk_set.id, set->id) <= 0)
				votes |= UINT32_C(1) << j;
		}
		if (wins(set, votes))
			sim_fail(sim, SIM_SAFETY, "the commit at %llX is acknowledged; node %u lacks it and "
					 "can be elected in set %u.%u (votes %x, in %x) by %x",
					 (unsigned long long) commit->end, node->id, set->id.term, set->id.version,
					 set->votes, set->in, votes & set->votes);
	}
}

/* Can this one be elected by that group, sooner or later? */
static bool
can_lead(const Sim *sim, const SimNode *node, const SimSet *newest, uint32_t group)
{
	uint32_t	votes = 0;

	if (!is_whole(node) || (newest->in & group & UINT32_C(1) << node->index) == 0)
		return false;
	for (int i = 0; i < sim->options.nodes; i++)
	{
		const SimNode *voter = &sim->nodes[i];

		/* Of those that are whole the one with the longest log wins. */
		if ((group >> i & 1) != 0 && (is_whole(voter) || recovering_votes_for(voter, node)))
			votes |= UINT32_C(1) << i;
	}
	return wins(newest, votes);
}

/*
 * Can these nodes elect somebody, and hold what he writes?  Who has lost its log by hand does
 * not vote.  Who rewinds itself votes, but cannot lead: when its source is lost before it is
 * whole, two are.  Someone who is gone may be left out when there is a witness for it.  They
 * elect by the newest set that one of them has: a leader may be lost before another one stores its.
 */
bool
sim_can_serve(const Sim *sim, uint32_t group)
{
	SimSet		newest;
	bool		heir = false;
	int			spare;

	memset(&newest, 0, sizeof(newest));
	for (int i = 0; i < sim->options.nodes; i++)
	{
		const SimNode *node = &sim->nodes[i];

		if ((group >> i & 1) != 0 && node->state_size > 0 && !node->retired &&
			quorum_set_id_compare(node->disk_set.id, newest.id) > 0)
			newest = node->disk_set;
	}
	for (int i = 0; i < sim->options.nodes; i++)
		heir = heir || can_lead(sim, &sim->nodes[i], &newest, group);
	spare = sim->options.strict ? 0 :
		sim_bits(newest.votes & ~newest.data) - sim_bits(newest.data & ~newest.in);
	for (uint32_t gone = newest.in & ~group; gone != 0 && spare > 0; gone &= gone - 1, spare--)
		newest.in &= ~(gone & -gone);
	return heir && sim_bits(group & newest.in) - 1 >= sim_set_need(&newest);
}

/* Who is dead for good does not vote, and a witness without its state is no witness. */
bool
sim_nobody_can_serve(Sim *sim)
{
	uint32_t	alive = 0;

	for (int i = 0; i < sim->options.nodes; i++)
	{
		if (sim->nodes[i].state_size > 0 && !sim->nodes[i].retired)
			alive |= UINT32_C(1) << i;
	}
	return !sim_can_serve(sim, alive);
}
