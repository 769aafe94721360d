/*
 * lacks.c
 *	  What members say of themselves, right or wrong: what clients would miss (E14, G7), whom they
 *	  could not follow, and WAL that the quorum does not get (G2).
 *
 * For a while one of them lacks something, or all lack the same: a test that is wrong, or a
 * directory service that hangs.  Then nobody is any better, and whoever could serve has to.
 */
#include "sim.h"

#define SLOTS	UINT64_C(0x5107)

enum
{
	OVER_ONE,
	OVER_ALL
};

typedef struct Said
{
	QuorumDegradation lacks;
	uint32_t	refuses;
	uint64_t	slots;
	bool		unheld;
	bool		stuck;
} Said;

static Said
draw(Sim *sim)
{
	static const QuorumDegradation kinds[] = {
		0, QUORUM_DEGRADED_SESSIONS, QUORUM_DEGRADED_FILES, QUORUM_DEGRADED_DATABASE,
		QUORUM_DEGRADED_DAMAGE, QUORUM_DEGRADED_LIMIT,
		QUORUM_DEGRADED_SESSIONS | QUORUM_DEGRADED_REPLAY, QUORUM_DEGRADED_SETTINGS, QUORUM_DEGRADED_SPACE
	};
	Said		said = {.lacks = kinds[sim_below(sim, (int) (sizeof(kinds) / sizeof(kinds[0])))]};

	if (sim_chance(sim, 300000))
		said.refuses = (uint32_t) sim_below(sim, 1 << SIM_NODES);
	if (sim_chance(sim, 300000))
		said.slots = SLOTS;
	said.unheld = sim_chance(sim, 300000);
	return said;
}

static void
say(Sim *sim, SimNode *node, const Said *said)
{
	node->lacks = said->lacks;
	node->refuses = said->refuses;
	node->slots = said->slots;
	node->unheld = said->unheld;
	node->stuck = said->stuck;
	sim_facts_changed(sim, node);
	if (node->pg)
		sim_stream_send(sim, node);
}

static void
all_say(Sim *sim, const Said *said)
{
	for (int i = 0; i < sim->options.nodes; i++)
	{
		sim->nodes[i].lacks_alone = false;
		say(sim, &sim->nodes[i], said);
	}
}

/* Long enough for a leader after a leader to give up. */
static SimTime
length(Sim *sim)
{
	return sim_draw(sim, (SimRange) {sim->options.lease / 10, 12 * sim->options.lease});
}

void
sim_lacks_one(Sim *sim, SimNode *node)
{
	Said		said = draw(sim);

	/* How long that may take grows with each leader that gives up (G8): majority.c has no such bound. */
	said.stuck = said.unheld && !sim_majority_is_asked(&sim->options);
	sim_trace(sim, node, "lacks %04x, could not follow %x%s%s%s", said.lacks, said.refuses,
			  said.slots != 0 ? ", has slots" : "", said.unheld ? ", its WAL does not arrive" : "",
			  said.stuck ? ", really" : "");
	node->lacks_alone = true;
	say(sim, node, &said);
	sim_after(sim, length(sim), SIM_EV_LACKS_OVER, node)->number = OVER_ONE;
}

void
sim_lacks_all(Sim *sim)
{
	Said		said = draw(sim);

	sim_trace(sim, NULL, "all lack %04x, could not follow %x%s", said.lacks, said.refuses,
			  said.unheld ? ", and their WAL does not arrive" : "");
	all_say(sim, &said);
	sim_after(sim, length(sim), SIM_EV_LACKS_OVER, NULL)->number = OVER_ALL;
}

void
sim_lacks_over(Sim *sim, SimNode *node, int what)
{
	static const Said nothing;

	if (sim->healed)
		return;
	if (what == OVER_ALL)
		all_say(sim, &nothing);
	else
	{
		node->lacks_alone = false;
		say(sim, node, &nothing);
	}
}

/* A test that is wrong everywhere may stay so for good; that WAL arrives is no guess. */
void
sim_lacks_heal(Sim *sim)
{
	Said		said = {.lacks = 0};

	if (sim->options.weight[SIM_FAULT_ALL_LACK] > 0)
		said = draw(sim);
	said.unheld = false;
	all_say(sim, &said);
}

void
sim_lacks_facts(const SimNode *node, QuorumFacts *facts)
{
	facts->lacks = node->lacks;
	/* A member that could not follow some other one also never finishes its test (G9). */
	facts->tested_for = node->refuses != 0 ? 0 : QUORUM_DEGRADED_CURABLE;
	facts->slots = node->slots;
	facts->wal_unheld = node->unheld && node->phase == QUORUM_PHASE_PRIMARY;
	for (int i = 0; i < SIM_NODES; i++)
	{
		if (((node->refuses | node->probe_failed) >> i & 1) != 0 && i != node->index)
			facts->refused_by[facts->refused_count++] = (QuorumNodeId) i + 1;
	}
}
