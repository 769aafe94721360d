/*
 * manual.c
 *	  Runs with manual failover: an operator who requests elections, and the checks of rule E16.
 *
 * Until the faults end, the operator asks random nodes at random times.  Afterwards it asks all
 * nodes, as "pg_quorum failover" does, and a leader must then serve in time.  Finally it turns
 * automatic failover on, so that the usual checks of liveness apply to the rest of the run.
 */
#include <string.h>

#include "quorum_members.h"
#include "sim.h"

#define REQUEST_ID		UINT32_MAX	/* distinct from the request IDs of change.c */

/* Return the time at which the operator turns automatic failover on. */
static SimTime
manual_until(const Sim *sim)
{
	return sim->options.heal_at + sim_liveness_bound(&sim->options);
}

/*
 * Start the operator of a run with manual failover.
 */
void
sim_manual_start(Sim *sim)
{
	/* Pretend that failover is paused, so that the other checks expect no automatic failover. */
	sim->operator.paused_until = manual_until(sim) + sim->options.lease;
	sim_after(sim, sim->options.lease, SIM_EV_MANUAL, NULL);
}

/* Call quorum.failover() on a node, if it can take the request. */
void
sim_manual_request_election(Sim *sim, SimNode *node, SimTime limit)
{
	if (!node->worker || node->deputy || sim_frozen(sim, node) || sim->now < node->busy_until ||
		node->core.leader != QUORUM_NO_NODE ||
		(node->core.outcome.request_id != 0 && !node->core.outcome.done))
		return;
	sim_trace(sim, node, "is asked to run for election");
	sim->oracle.may_stand[node->index] = true;
	memset(&sim->event.u.admin, 0, sizeof(sim->event.u.admin));
	sim->event.type = QUORUM_EVENT_ADMIN;
	sim->event.u.admin.type = QUORUM_ADMIN_FAILOVER;
	sim->event.u.admin.request_id = REQUEST_ID;
	sim->event.u.admin.limit_us = limit;
	sim_drive(sim, node);
}

/*
 * Return true if a member has a later term than the leader.  With manual failover, the leader does
 * not resign for such a member (E7).
 */
static bool
has_member_of_later_term(Sim *sim)
{
	const SimNode *leader = sim_leader(sim);

	for (int i = 0; i < sim->options.nodes && leader != NULL; i++)
	{
		if (sim->nodes[i].core.hard.term > leader->core.hard.term)
			return true;
	}
	return false;
}

static void
end_manual_mode(Sim *sim)
{
	if (sim->now - sim->oracle.acked_at > sim_election_bound(&sim->options) &&
		!sim_nobody_can_serve(sim) && !has_member_of_later_term(sim) &&
		sim->operator.pause_requests == 0)
		sim_fail(sim, SIM_LIVENESS, "E16: no leader serves although the operator asked all nodes");
	sim_trace(sim, NULL, "automatic failover is turned on");
	for (int i = 0; i < sim->options.nodes; i++)
	{
		SimNode    *node = &sim->nodes[i];

		node->config.manual_failover = node->core.config.manual_failover = false;
		sim_manual_request_election(sim, node, 1); /* any event makes the core notice the setting */
	}
}

/*
 * Let the operator act, and schedule its next action.
 */
void
sim_manual_operator(Sim *sim)
{
	SimTime		lease = sim->options.lease;

	if (sim->now >= manual_until(sim))
	{
		end_manual_mode(sim);
		return;
	}
	for (int i = 0; i < sim->options.nodes; i++)
	{
		if (sim->healed)
			sim_manual_request_election(sim, &sim->nodes[i], 4 * lease);
		else if (sim_chance(sim, 50000))
			sim_manual_request_election(sim, &sim->nodes[i],
										sim_draw(sim, (SimRange) {SIM_MS, 4 * lease}));
	}
	sim_after(sim, sim_draw(sim, (SimRange) {lease / 4, lease}), SIM_EV_MANUAL, NULL);
}

/*
 * Track who may be a candidate.  The target of a handover may, and only an operator may request
 * one.  A node loses the right when it follows a leader that is not handing over to it.
 */
void
sim_manual_on_note(Sim *sim, const SimNode *node, const QuorumNote *note)
{
	if (note->type == QUORUM_NOTE_LEADER_FOUND)
		sim->oracle.may_stand[node->index] = sim->oracle.named_in[node->index] >= note->term;

	/* A leader that hangs cannot hand over.  It resigns in favor of the operator's target (T9). */
	if (note->type == QUORUM_NOTE_RESIGNED && note->why == QUORUM_RESIGN_ORDERED)
	{
		for (int i = 0; i < sim->options.nodes; i++)
			sim->oracle.may_stand[i] |= sim->oracle.ordered[i];
	}
	if (note->type != QUORUM_NOTE_HAND_OVER)
		return;
	if (node->config.manual_failover && note->why != QUORUM_HANDOVER_REQUESTED &&
		note->why != QUORUM_HANDOVER_REQUESTED_REMOTELY)
		sim_fail(sim, SIM_SAFETY, "E16: node %u hands over by itself in manual mode", node->id);
	sim->oracle.may_stand[note->peer - 1] = true;
	sim->oracle.named_in[note->peer - 1] = note->term;
}

/*
 * Check that a node that has just been elected was allowed to be a candidate.
 */
void
sim_manual_check_winner(Sim *sim, const SimNode *node)
{
	if (node->config.manual_failover && !sim->oracle.may_stand[node->index] &&
		quorum_members_vote_count(&node->core.hard.members) > 1)
		sim_fail(sim, SIM_SAFETY, "E16: node %u was elected in manual mode without a request",
				 node->id);
	sim->oracle.may_stand[node->index] = true;
}
