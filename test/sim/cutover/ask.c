/*
 * ask.c
 *	  Send the cutover command's requests to a leader: demote the cluster, promote it, or decline a
 *	  cutover number ("turn").
 *
 * As in the server, only one request is in progress at a time.  A request continues even if the
 * command that sent it is killed.
 */
#include <string.h>

#include "cutover.h"

#define ASK_LIMIT	(3 * SIM_SECOND)

/* Sometimes simulate running transactions, which the leader must drain before a demotion (T6). */
static void
let_work(Cutover *cutover, Sim *sim, SimNode *leader)
{
	if (!cutover_chance(cutover, 40))
		return;
	leader->works_until = sim->now + cutover_draw(cutover, 0, 1500 * SIM_MS);
	sim->event.type = QUORUM_EVENT_FACTS;
	sim_facts(sim, leader, &sim->event.u.facts);
	sim_drive(sim, leader);
}

/*
 * Return true if the same request is already in progress, so that the caller can wait for it.  As
 * in src/pg/sql/mailbox.c, a different request is refused meanwhile.
 */
static bool
join(const Cutover *cutover, Side *side, const SimNode *node, QuorumAdminType type, uint32_t turn)
{
	const SimOperator *operator = &side->sim->operator;

	return side->request == operator->asked.request_id && side->asked == node->index &&
		side->asked_life == node->life && operator->asked.type == type &&
		(operator->asked.turn == turn || cutover->broken == CUTOVER_BREAK_JOIN);
}

static void
ask(Side *side, SimNode *node, QuorumAdminType type, uint32_t turn)
{
	SimOperator *operator = &side->sim->operator;
	QuorumAdmin *admin = &operator->asked;

	memset(admin, 0, sizeof(*admin));
	admin->type = type;
	admin->request_id = ++operator->requests;
	admin->turn = turn;
	admin->limit_us = ASK_LIMIT;
	operator->about = node->id;
	operator->leader = node->index;
	operator->life = node->life;
	operator->asked_at = side->sim->now;
	side->request = admin->request_id;
	side->asked = node->index;
	side->asked_life = node->life;
	sim_trace(side->sim, node, "is asked about turn %u", turn);
	side->sim->event.type = QUORUM_EVENT_ADMIN;
	side->sim->event.u.admin = *admin;
	sim_drive(side->sim, node);
}

/* Return true if a request to demote this cluster is in progress. */
bool
cutover_is_asked_to_demote(const Side *side)
{
	const SimOperator *operator = &side->sim->operator;

	return side->request != 0 && operator->asked.request_id == side->request &&
		operator->asked.type == QUORUM_ADMIN_DEMOTE_CLUSTER;
}

/* Send a request, or poll its result.  Call this again while it returns RESULT_WAITS. */
Result
cutover_ask(Cutover *cutover, int number, QuorumAdminType type, uint32_t turn)
{
	Side	   *side = &cutover->sides[number];
	Command    *command = &cutover->command;
	SimNode    *node = &side->sim->nodes[command->sessions[number].node];
	const QuorumOutcome *outcome = &node->core.outcome;

	if (command->request == 0)
	{
		if (!node->worker)
			return RESULT_FAILED;
		if (sim_frozen(side->sim, node) || side->sim->now < node->busy_until)
			return RESULT_WAITS;
		if (side->sim->operator.asked.request_id != 0)
		{
			if (!join(cutover, side, node, type, turn))
				return RESULT_FAILED;
			command->request = side->request;
			return RESULT_WAITS;
		}
		if (type == QUORUM_ADMIN_DEMOTE_CLUSTER)
			let_work(cutover, side->sim, node);
		if (!node->worker)
			return RESULT_FAILED;
		ask(side, node, type, turn);
		command->request = side->request;
		return RESULT_WAITS;
	}
	if (side->sim->operator.asked.request_id == command->request)
		return RESULT_WAITS;
	return node->worker && node->life == side->asked_life &&
		outcome->request_id == command->request && outcome->done && !outcome->failed ?
		RESULT_DONE : RESULT_FAILED;
}

/* Schedule a request that was still in transit when its command was killed. */
void
cutover_ask_late(Cutover *cutover, int number, QuorumAdminType type, uint32_t turn)
{
	Side	   *side = &cutover->sides[number];

	side->late = (QuorumAdmin) {.type = type,.turn = turn};
	side->late_for = cutover->command.sessions[number];
	side->late_at = cutover->now + cutover_draw(cutover, 0, SIM_SECOND);
}

/* Deliver the delayed request of a killed command once it is due and the server responds. */
void
cutover_arrive(Cutover *cutover, Side *side)
{
	SimNode    *node = &side->sim->nodes[side->late_for.node];

	if (side->late.turn == 0 || cutover->now < side->late_at || sim_frozen(side->sim, node) ||
		side->sim->now < node->busy_until)
		return;
	if (node->worker && node->pg && node->pg_life == side->late_for.life &&
		side->sim->operator.asked.request_id == 0)
		ask(side, node, side->late.type, side->late.turn);
	side->late.turn = 0;
}

/* Drop the pending request if the worker that received it has exited.  Runs after every event. */
void
cutover_forget_request(Side *side)
{
	const SimNode *node = &side->sim->nodes[side->asked];
	SimOperator *operator = &side->sim->operator;

	if (side->request == 0 || (node->worker && node->life == side->asked_life))
		return;
	if (operator->asked.request_id == side->request)
		memset(&operator->asked, 0, sizeof(operator->asked));
	side->request = 0;
}
