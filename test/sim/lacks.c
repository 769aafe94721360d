/*
 * lacks.c
 *	  Inject degradation reports, which may be false: faults that affect clients (E14, G7), peers
 *	  from which a member cannot stream, and stalled replication (G2).
 *
 * A report comes either from one member or from all members, as with a faulty health check or a
 * hung directory service.  In the second case, no member is a better leader than another, and the
 * cluster must keep serving clients.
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

/* Draw the duration of a fault.  It can be long enough for several leaders to resign in turn. */
static SimTime
length(Sim *sim)
{
	return sim_draw(sim, (SimRange) {sim->options.lease / 10, 12 * sim->options.lease});
}

void
sim_lacks_one(Sim *sim, SimNode *node)
{
	Said		said = draw(sim);

	/*
	 * Do not really stall replication if majority.c checks availability.  Its time limit does not
	 * allow for the backoff that grows with each failed leader (G8).
	 */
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

/*
 * End the injected faults.  A false report by all members may remain, because the cluster must
 * tolerate it indefinitely.  Reports of stalled replication always end.
 */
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
	facts->pages_ahead = node->lacks == QUORUM_DEGRADED_DAMAGE && node->index % 2 == 0;
	/* A member that cannot stream from some peer never completes its test as a successor (G9). */
	facts->tested_for = node->refuses != 0 ? 0 : QUORUM_DEGRADED_CURABLE;
	facts->report.slots = node->slots;
	facts->wal_unheld = node->unheld && node->phase == QUORUM_PHASE_PRIMARY;
	for (int i = 0; i < SIM_NODES; i++)
	{
		if (((node->refuses | node->probe_failed) >> i & 1) != 0 && i != node->index)
			facts->refused_by[facts->refused_count++] = (QuorumNodeId) i + 1;
	}
}
