/*
 * zones.c
 *	  Assign nodes to zones, inject failures of entire zones, and check the sync set.
 *
 *	Y10	The leader removes no more members from the sync set than necessary.
 *		test/core/test_zones.c shows that each commit then reaches two zones, if two are alive.
 *
 * Zone parameters use a separate random generator, so they do not affect the other parameters of a
 * seed.
 */
#include <string.h>

#include "quorum_members.h"
#include "quorum_zone_survival.h"
#include "sim.h"

/* Number of leases for which a member may stay outside the sync set unnecessarily. */
#define PATIENCE_LEASES	4

static int
between(QuorumRandom *random, int low, int high)
{
	return (int) quorum_random_between(random, low, high);
}

/* Assign members to random zones, with at most "most" members in each zone if possible. */
static void
spread(SimOptions *options, QuorumRandom *random, int most)
{
	int			votes[SIM_ZONES] = {0};

	for (int i = 0; i < options->members; i++)
	{
		int			zone = between(random, 0, SIM_ZONES - 1);

		for (int tries = 1; tries < SIM_ZONES && votes[zone] >= most; tries++)
			zone = (zone + 1) % SIM_ZONES;
		votes[zone]++;
		options->zone[i] = (char) ('a' + zone);
	}
}

/*
 * Draw the zone parameters.  Unless "always" is set, zones are used in a third of the runs, and in
 * all runs with four servers and a witness.
 */
void
sim_zones_draw(SimOptions *options, bool always)
{
	QuorumRandom drawn;
	QuorumRandom *random = &drawn;
	int			voters;

	quorum_random_seed(random, options->seed ^ UINT64_C(0x20e520e520e5));
	if (always && options->members < 5 && options->change_every == 0 && between(random, 1, 2) == 1)
	{
		options->members = options->nodes = 5;
		options->witnesses = between(random, 0, 2);
		options->learners = 0;
	}
	voters = options->members - options->learners;
	if (voters < 3 || (!always && between(random, 1, 3) != 1 &&
					   (options->witnesses != 1 || voters != 5)))
		return;
	options->zones = true;
	options->zone_every = between(random, 1, 10) * SIM_SECOND;
	for (int i = 0; i < options->nodes; i++)
		options->zone[i] = (char) ('a' + between(random, 0, SIM_ZONES - 1));
	if (between(random, 1, 4) > 1)
		spread(options, random, (voters - 1) / 2);
	options->survives_zone = between(random, 1, 4) > 1;
}

/* Store the zones in the initial member set.  Enable survives_zone only if the layout allows it. */
void
sim_zones_begin(const SimOptions *options, QuorumMemberSet *set)
{
	QuorumNodeId about;

	for (int i = 0; i < set->count; i++)
		set->members[i].zone[0] = options->zone[i];
	set->survives_zone = options->survives_zone &&
		quorum_zones_check_survival(set, &about) == QUORUM_REFUSAL_NONE;
}

/* Occasionally send a random operator request about zones.  Returns true if one was sent. */
bool
sim_zones_ask(Sim *sim, const SimNode *leader)
{
	const QuorumMemberSet *set = &leader->core.hard.members;

	if (!sim->options.zones || !sim_chance(sim, 250000))
		return false;
	if (sim_chance(sim, 400000))
		(void) sim_ask(sim, QUORUM_ADMIN_SURVIVE_ZONE, NULL, 0,
					   set->survives_zone ? QUORUM_LEARNER : QUORUM_VOTER);
	else
		(void) sim_ask(sim, QUORUM_ADMIN_SET_ZONE,
					   &sim->nodes[set->members[sim_below(sim, set->count)].id - 1], 0, QUORUM_VOTER);
	return true;
}

/* ---- Zone failures --------------------------------------------------------------------------- */

static uint32_t
nodes_of(const Sim *sim, char zone)
{
	uint32_t	nodes = 0;

	for (int i = 0; i < sim->options.nodes; i++)
		nodes |= sim->options.zone[i] == zone ? UINT32_C(1) << i : 0;
	return nodes;
}

static void
cut_off(Sim *sim, uint32_t nodes)
{
	for (int i = 0; i < sim->options.nodes; i++)
	{
		for (int j = 0; j < sim->options.nodes; j++)
		{
			if ((nodes >> i & 1) != (nodes >> j & 1))
				sim_cut(sim, i, j);
		}
	}
	sim_after(sim, sim_draw(sim, (SimRange) {sim->options.lease / 2, 6 * sim->options.lease}),
			  SIM_EV_LINKS_UP, NULL);
}

static void
strike(Sim *sim, uint32_t nodes, int how)
{
	for (int i = 0; i < sim->options.nodes; i++)
	{
		SimNode    *node = &sim->nodes[i];

		if ((nodes >> i & 1) == 0)
			continue;
		sim_hurt(sim, node);
		if (how == 1)
			sim_power_off(sim, node);
		else if (how == 2)
			sim_long_loss(sim, node);
		else if (how == 3)
			sim_freeze(sim, node, sim_draw(sim, (SimRange) {SIM_MS, 3 * sim->options.lease}), false);
	}
}

/*
 * Inject a zone failure if one is due.  Returns true if it replaces the next ordinary fault.  With
 * minority_only, the zone must be a minority, and other nodes are spared for a while afterwards.
 */
bool
sim_zones_fault(Sim *sim)
{
	char		zone = (char) ('a' + sim_below(sim, SIM_ZONES));
	uint32_t	nodes = nodes_of(sim, zone);
	int			how = sim_below(sim, 4);

	if (!sim->options.zones || sim->now < sim->zone_at || nodes == 0)
		return false;
	if (sim->options.minority_only)
	{
		if (sim->now < sim->victims_until ||
			sim_bits(nodes) > (sim->options.members - sim->options.learners - 1) / 2)
			return false;
		sim->victims = nodes;
		sim->victims_until = sim->now +
			sim_draw(sim, (SimRange) {SIM_SECOND, 2 * sim_majority_bound(&sim->options)});
	}
	sim->zone_at = sim->now + sim_draw(sim, (SimRange) {SIM_MS, 2 * sim->options.zone_every});
	sim_trace(sim, NULL, "zone %c, of nodes %x, is %s", zone, nodes, how == 0 ? "cut off" :
			  how == 3 ? "frozen" : "lost");
	if (how == 0)
		cut_off(sim, nodes);
	else
		strike(sim, nodes, how);
	return true;
}

/* ---- Check of the sync set (Y10) --------------------------------------------------------------- */

/*
 * Fail if the leader keeps a member outside the sync set for too long, although enough standbys
 * stream for a larger commit quorum.  Runs at each acknowledged commit.  An election or an outage
 * restarts the time limit.
 */
void
sim_check_zones(Sim *sim, const SimNode *leader)
{
	const SimSet *set = &leader->shared.set;
	uint32_t	out = set->data & ~set->in;
	uint32_t	well;
	int			able = 0;

	if (!sim->options.zones || !sim_majority_is_asked(&sim->options))
		return;
	well = sim_well_since(sim, sim->now - sim->options.lease);
	for (int i = 0; i < sim->options.nodes; i++)
	{
		const SimNode *node = &sim->nodes[i];

		if ((set->in & well & UINT32_C(1) << i) != 0 && sim_stream_counts(sim, node) &&
			node->stream.source == leader->index)
			able++;
	}
	if (sim->oracle.elected_at > sim->spare_since ||
		sim->now - sim->oracle.acked_at > sim->options.lease)
		sim->spare_since = sim->now;

	/* An injected report of stalled replication keeps the leader from counting on its standbys. */
	if (leader->unheld)
		sim->spare_since = sim->now;
	if (out == 0 || able <= sim_set_need(set) || !leader->core.hard.members.survives_zone ||
		leader->core.change.step != QUORUM_CHANGE_NONE || (well >> leader->index & 1) == 0)
		sim->spare_since = sim->now;
	else if (sim->now - sim->spare_since > PATIENCE_LEASES * sim->options.lease)
		sim_fail(sim, SIM_SAFETY, "Y10: node %u leaves out %x for %lld ms, and %d others hold its WAL",
				 leader->id, out, (long long) ((sim->now - sim->spare_since) / SIM_MS), able);
}
