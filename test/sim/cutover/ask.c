/*
 * ask.c
 *	  Turns are given away, declined and taken by requests to the leader of a cluster.
 *
 * One request at a time is under way, as in the server.  Whoever has asked may be gone before the
 * answer comes: the request goes on.
 */
#include <string.h>

#include "cutover.h"

#define ASK_LIMIT	(3 * SIM_SECOND)

/* T6: transactions run on a leader that is about to give its turn away, some for long. */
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

/* src/pg/sql/mailbox.c: who asks for what is under way waits for it, anybody else is refused. */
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

/* Is this cluster about to give its turn away, for whoever asked? */
bool
cutover_is_asked_to_demote(const Side *side)
{
	const SimOperator *operator = &side->sim->operator;

	return side->request != 0 && operator->asked.request_id == side->request &&
		operator->asked.type == QUORUM_ADMIN_DEMOTE_CLUSTER;
}

/* Called until it says something else than that it waits. */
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

/* A command is killed, and its statement is on its way to the server. */
void
cutover_ask_late(Cutover *cutover, int number, QuorumAdminType type, uint32_t turn)
{
	Side	   *side = &cutover->sides[number];

	side->late = (QuorumAdmin) {.type = type,.turn = turn};
	side->late_for = cutover->command.sessions[number];
	side->late_at = cutover->now + cutover_draw(cutover, 0, SIM_SECOND);
}

/* There it arrives, however late: a server that was frozen goes on with it. */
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

/* After every event: whoever was asked is gone, and nobody knows what became of it. */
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
