/*
 * outlook.c
 *	  Check the leader's failover forecast at the end of a run, by killing the leader.
 *
 * After all faults have ended, some members are shut down permanently, and another may be made to
 * restart or rewind.  The check then reads the forecast and kills the leader.  The remaining
 * members must elect a leader if and only if the forecast predicted it.  In an idle cluster,
 * the winner must be the member that the forecast has named.
 */
#include "quorum_members.h"
#include "quorum_walpos.h"
#include "sim.h"

#define FOR_EVER		(1000000 * SIM_SECOND)

static void
lose(Sim *sim, SimNode *node)
{
	node->down_until = sim->now + FOR_EVER;
	sim_power_off(sim, node);
}

/* Return the leader if it serves clients, otherwise NULL. */
static SimNode *
serving(Sim *sim)
{
	SimNode    *leader = sim_leader(sim);

	return leader != NULL && sim_pg_serves(sim, leader) ? leader : NULL;
}

/*
 * Return true if the node cannot vote because it lost WAL, but is streaming that WAL and will soon
 * vote again (S8).  On a slow disk, its first flush may still be in progress.
 */
static bool
is_about_to_vote(const Sim *sim, const SimNode *node)
{
	return node->core.hard.recovering && !quorum_walpos_known(node->core.hard.votes_by) &&
		(sim_stream_counts(sim, node) || node->stream.flushing);
}

/*
 * Return true if the available votes will not change: all running members follow the leader, and no
 * membership change is in progress.  Recovering members are accepted only with may_recover.
 */
static bool
is_settled(const Sim *sim, const SimNode *leader, bool may_recover)
{
	const QuorumMemberSet *set = &leader->core.hard.members;

	for (int i = 0; i < set->count; i++)
	{
		const SimNode *node = &sim->nodes[set->members[i].id - 1];

		if (node == leader || node->down_until > sim->now)
			continue;
		if (!node->worker || node->core.leader != leader->id || set->members[i].becomes != 0 ||
			node->core.hard.members.id.version != set->id.version || is_about_to_vote(sim, node))
			return false;
		if (node->replaying || (leader->core.peers[i].lacks & QUORUM_DEGRADED_STARTING) != 0)
			return false;
		if (node->core.hard.recovering ? !may_recover || node->phase == QUORUM_PHASE_STARTING :
			!node->witness && !sim_stream_counts(sim, node))
			return false;
	}
	return leader->core.change.step == QUORUM_CHANGE_NONE;
}

/*
 * Return true if the leader's information on each running member is current.  Otherwise its
 * forecast may be wrong.
 */
static bool
is_up_to_date(const Sim *sim, const SimNode *leader)
{
	const QuorumMemberSet *set = &leader->core.hard.members;

	for (int i = 0; i < set->count; i++)
	{
		const SimNode *node = &sim->nodes[set->members[i].id - 1];
		const QuorumPeer *heard = &leader->core.peers[i];

		if (node == leader || node->down_until > sim->now)
			continue;
		if (!node->worker || heard->recovering != node->core.hard.recovering ||
			(!node->witness && heard->log_read != (node->phase != QUORUM_PHASE_STARTING)))
			return false;
	}
	return true;
}

/*
 * Isolate and kill the leader, so that it returns with diverged WAL.  Then run for a random time,
 * which ends at an arbitrary stage of its restart or rewind.
 */
static void
let_leader_return(Sim *sim, SimNode *leader)
{
	const SimOptions *options = &sim->options;

	for (int i = 0; i < options->nodes; i++)
	{
		sim_cut(sim, leader->index, i);
		sim_cut(sim, i, leader->index);
	}
	sim_run_until(sim, sim->now + options->lease / 2);
	sim_kill_all(sim, leader);
	sim_links_up(sim);
	sim_run_until(sim, sim->now + options->lease +
				  sim_draw(sim, (SimRange) {0, 2 * options->restart.max + 2 * options->boot.max +
						   2 * options->rewind.max}));
}

/* Stop the clients and the jitter, and give a logical slot to the leader and to some others. */
static void
become_idle(Sim *sim, const SimNode *leader)
{
	sim->idle = true;
	sim->options.delay.max = sim->options.delay.min + 100;
	for (int i = 0; i < sim->options.nodes; i++)
	{
		sim->nodes[i].slots = &sim->nodes[i] == leader || sim_chance(sim, 500000);
		sim_facts_changed(sim, &sim->nodes[i]);
	}
}

/*
 * E5, E8: return true if only the ranking decides the next election, whatever the links.  If the
 * best voter is not needed, it has only a head start, which assumes equal clocks, settings and disks.
 */
static bool
ranking_decides(const Sim *sim, const SimNode *leader)
{
	const QuorumMemberSet *set = &leader->core.hard.members;
	const SimOptions *options = &sim->options;
	bool		alike = options->drift_ppm == 0 && options->lease_min == 0 && options->slow_disks == 0;

	if (!sim->idle || (quorum_members_vote_count(set) > 4 && !alike))
		return false;
	for (int i = 0; i < set->count; i++)
	{
		const SimNode *node = &sim->nodes[set->members[i].id - 1];

		if (node == leader || node->down_until > sim->now)
			continue;
		if (node->refuses != 0 || node->config.manual_failover ||
			(!node->witness &&
			 quorum_walpos_compare(leader->core.peers[i].position, leader->core.facts.position) != 0))
			return false;
		for (int j = 0; j < set->count; j++)
			if (node->core.peers[j].failed_at != 0)
				return false;	/* G13 */
	}
	return true;
}

/*
 * T3: on long links, hand over to the most distant voter, and check that it is the only one to be
 * elected.  If its vote is not needed, the old leader may restart once its resignation arrives.
 */
void
sim_switchover_trial(Sim *sim)
{
	SimNode    *leader = serving(sim);
	SimNode    *target = NULL;
	int			elections = sim->oracle.elections;
	SimTime		until = sim->now + sim->options.lease + 2 * SIM_SECOND;

	sim->over = true;
	if (leader == NULL || sim->options.longest_link == 0 || sim->forced ||
		!sim_head_start_suffices(&sim->options) || sim->operator.asked.request_id != 0 ||
		!is_settled(sim, leader, false))
		return;
	for (int i = 0; i < sim->options.nodes; i++)
	{
		SimNode    *node = &sim->nodes[i];
		const SimTime *link = sim->options.link[leader->index];

		if (node != leader && quorum_members_is_in(&leader->core.hard.members, node->id) &&
			(target == NULL || link[i] > link[target->index]))
			target = node;
	}
	if (target == NULL || !sim_ask(sim, QUORUM_ADMIN_SWITCHOVER, target, 2 * SIM_SECOND, QUORUM_VOTER))
		return;
	while (leader->core.role == QUORUM_ROLE_LEADER && sim->now < until)
		sim_run_until(sim, sim->now + SIM_MS);
	if (leader->core.handed_over == 0)
		return;
	sim_run_until(sim, sim->now + sim->options.longest_link + sim->options.delay.max);
	if (quorum_members_vote_count(&leader->core.hard.members) > 2 && sim_chance(sim, 500000))
		sim_backend_crash(sim, leader);
	sim_run_until(sim, sim->now + sim_election_bound(&sim->options));
	if (sim->oracle.elections != elections + 1 || sim_leader(sim) != target)
		sim_fail(sim, SIM_LIVENESS, "T3: the switchover to node %u did not stay", target->id);
}

void
sim_outlook_trial(Sim *sim)
{
	SimNode    *leader = serving(sim);
	QuorumOutlook outlook;
	bool		settled;
	bool		known;
	bool		ranked;
	int			elections;
	SimTime		until;

	sim->over = true;
	if (leader == NULL || sim->forced || sim->operator.paused_until > sim->now)
		return;
	if (sim_chance(sim, sim->options.longest_link > 0 ? 750000 : 100000))
		become_idle(sim, leader);
	for (int i = 0; i < sim->options.nodes; i++)
	{
		if (&sim->nodes[i] != leader && sim_chance(sim, sim->idle ? 50000 : 250000))
			lose(sim, &sim->nodes[i]);
	}
	sim_run_until(sim, sim->now + 3 * sim->options.lease);
	if (!sim->idle && sim_chance(sim, 500000) && serving(sim) != NULL)
		let_leader_return(sim, serving(sim));
	leader = serving(sim);
	if (leader == NULL)
		return;
	quorum_view(&leader->core, &sim->scratch->view);
	outlook = sim->scratch->view.outlook;
	settled = is_settled(sim, leader, outlook.votes < outlook.needed);
	known = is_up_to_date(sim, leader);
	ranked = settled && known && outlook.works && ranking_decides(sim, leader);
	elections = sim->oracle.elections;
	sim_trace(sim, leader, "a failover would %s: %d of %d votes, heir %u", outlook.works ? "work" :
			  "not work", outlook.votes, outlook.needed, outlook.heir);
	if (sim->idle && sim_chance(sim, 500000))
	{
		leader->down_until = sim->now + FOR_EVER;
		sim_kill_postmaster(sim, leader);
	}
	else
		lose(sim, leader);

	/* Allow extra time for two split votes in a row, which occur in about 1 of 200,000 runs. */
	until = sim->now + (outlook.works ? 2 : 1) * sim_election_bound(&sim->options);

	/* The first winner counts.  It may hand over at once, as it does if its disk is full (G3). */
	while (sim->oracle.elections == elections && sim->now < until)
		sim_run_until(sim, sim->now + (ranked ? SIM_MS : sim->options.lease / 2));
	if (outlook.works && known && sim->oracle.elections == elections)
		sim_fail(sim, SIM_LIVENESS, "nobody was elected, though a failover would work");
	if (ranked && sim->nodes[sim->oracle.newest_leader].id != outlook.heir)
		sim_fail(sim, SIM_LIVENESS, "E8: node %d was elected with equal WAL, though node %u was next",
				 sim->oracle.newest_leader + 1, outlook.heir);
	if (!outlook.works && known && settled && sim->oracle.elections > elections)
		sim_fail(sim, SIM_LIVENESS, "somebody was elected, though a failover would not work");
}

/* Return true if both nodes run without a leader, and the first reports the second as unreachable. */
static bool
misses_running_member(Sim *sim, const SimNode *node, const SimNode *other)
{
	const QuorumMemberView *member;

	if (!node->worker || !other->worker || node->core.closed || other->core.closed ||
		node->core.leader != QUORUM_NO_NODE || other->core.leader != QUORUM_NO_NODE)
		return false;
	quorum_view(&node->core, &sim->scratch->view);
	member = quorum_view_find(&sim->scratch->view, other->id);
	return member != NULL && !member->heard && !sim->scratch->view.removed &&
		member->member.kind != QUORUM_LEARNER && quorum_members_find(&other->core.hard.members,
																	 node->id) >= 0;
}

/*
 * Kill the leader with automatic failover off, and check that the remaining nodes still report each
 * other as reachable.  Otherwise "pg_quorum status" would wrongly advise forcing a leader.  Three
 * observations are needed, because one could coincide with a restart.
 */
void
sim_silence_trial(Sim *sim)
{
	int			misses[QUORUM_MAX_NODES][QUORUM_MAX_NODES] = {{0}};

	/* The operator of a run with manual failover would expect a leader. */
	if (sim->forced || sim->nodes[0].config.manual_failover)
		return;
	for (int i = 0; i < sim->options.nodes; i++)
		sim->nodes[i].core.config.manual_failover = true;
	if (sim_leader(sim) != NULL)
		lose(sim, sim_leader(sim));
	sim_run_until(sim, sim->now + 2 * sim->options.lease);
	for (int round = 0; round < 3; round++)
	{
		sim_run_until(sim, sim->now + sim->options.lease);
		for (int i = 0; i < sim->options.nodes; i++)
			for (int j = 0; j < sim->options.nodes; j++)
				if (misses_running_member(sim, &sim->nodes[i], &sim->nodes[j]) && ++misses[i][j] == 3)
					sim_fail(sim, SIM_LIVENESS, "node %d reports the running node %d as unreachable",
							 i + 1, j + 1);
	}
}
