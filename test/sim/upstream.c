/*
 * upstream.c
 *	  Simulate cascading replication at a remote site, where one member streams from the leader and
 *	  the others stream from that member.
 *
 * The core chooses the upstream (quorum_upstream.c).  This file models
 * src/pg/stream/cascade_upstream.c, which avoids an upstream for a while after streaming from it
 * has failed (I3).
 */
#include "quorum_upstream.h"
#include "sim.h"

#define REFUSED_FOR		(30 * SIM_SECOND)
#define BRINGS_NOTHING	(5 * SIM_SECOND)

QuorumNodeId
sim_upstream(const Sim *sim, const SimNode *node, const QuorumView *view)
{
	bool		refused[QUORUM_MAX_NODES] = {false};

	if (!sim->options.sites || node->witness)
		return view->leader;
	for (int i = 0; i < view->member_count; i++)
		refused[i] = sim->now < node->refused_until[view->members[i].member.id - 1];
	return quorum_upstream_choose(view, refused);
}

void
sim_upstream_facts(const Sim *sim, const SimNode *node, QuorumFacts *facts)
{
	if (!sim->options.sites)
		return;
	facts->report.source = node->stream.state == SIM_STREAM_LIVE ?
		(QuorumNodeId) node->stream.source + 1 : node->facts_told.report.source;
	facts->report.passes_on = node->phase == QUORUM_PHASE_STANDBY && !node->replaying;
}

/*
 * Return true if the standby "source" can forward WAL of the term, because its own stream has
 * reached that timeline (I4).
 */
bool
sim_passes_on(const Sim *sim, const SimNode *source, QuorumTerm term)
{
	return sim->options.sites && source->phase == QUORUM_PHASE_STANDBY && !source->replaying &&
		source->stream.state == SIM_STREAM_LIVE && source->stream.term == term &&
		source->log.count > 0 && source->log.records[source->log.count - 1].tli == term;
}

/* Avoid the node's current upstream for a while, and fall back to the leader. */
void
sim_upstream_refuse(Sim *sim, SimNode *node)
{
	QuorumNodeId upstream = node->shared.upstream;

	if (upstream == node->shared.leader || upstream == QUORUM_NO_NODE)
		return;
	sim_trace(sim, node, "streams no more from %u", upstream);
	node->refused_until[upstream - 1] = sim->now + REFUSED_FOR;
	node->shared.upstream = node->shared.leader;
}

/* Abandon an upstream that has sent no WAL for too long although the leader has more. */
void
sim_upstream_look(Sim *sim, SimNode *node)
{
	if (!sim->options.sites || node->shared.upstream == node->shared.leader ||
		node->log.write != node->brought || node->core.leader_lsn <= node->log.write)
	{
		node->brought = node->log.write;
		node->brought_at = sim->now;
	}
	else if (sim->now - node->brought_at > BRINGS_NOTHING)
	{
		node->brought_at = sim->now;
		sim_upstream_refuse(sim, node);
		sim_stream_follow(sim, node);
	}
}
