/*
 * command.c
 *	  What src/bin/upgrade/cutover.c does, statement by statement, for one database.
 *
 * It may be killed in any step, and what it has asked for goes on.  The next run, by somebody else,
 * finds what there is.
 */
#include <string.h>

#include "turns.h"

#define PATIENCE	(3 * SIM_SECOND)	/* then its user presses Ctrl-C */

typedef Result (*Step) (Turns *turns, Command *command);

/* ---- statements --------------------------------------------------------- */

/* The leader that this session has found. */
static SimNode *
node_of(const Turns *turns, const Command *command, int side)
{
	return &turns->sides[side].sim->nodes[command->sessions[side].node];
}

/* A session ends with its server; one that is frozen does not answer. */
static Result
session(const Turns *turns, const Command *command, int side)
{
	const SimNode *node = node_of(turns, command, side);

	if (node->pg_life != command->sessions[side].life || !node->pg)
		return RESULT_FAILED;
	return sim_frozen(turns->sides[side].sim, node) ? RESULT_WAITS : RESULT_DONE;
}

/* alter NULL: a message, which changes nothing. */
static Result
run(Turns *turns, Command *command, int number, const Subscription *alter)
{
	Side	   *side = &turns->sides[number];
	SimNode    *node = node_of(turns, command, number);
	Result		result = session(turns, command, number);

	if (command->entry >= 0)
	{
		const Entry *entry = &side->entries[command->entry];

		if (entry->state == ENTRY_WAITS)
			return RESULT_WAITS;
		command->end = entry->at.end;
		command->entry = -1;
		return entry->state == ENTRY_TOLD ? RESULT_DONE : RESULT_FAILED;
	}
	if (result != RESULT_DONE)
		return result;
	if (!sim_pg_serves(side->sim, node))
		return RESULT_FAILED;
	if (alter != NULL && turns_is_altered(side, node))
		return RESULT_WAITS;
	command->entry = turns_write(side, node, 0, alter);
	return RESULT_WAITS;
}

static Subscription
subscription_of(const Turns *turns, const Command *command, int side)
{
	return turns_subscription(&turns->sides[side], node_of(turns, command, side));
}

static Result
drop(Turns *turns, Command *command, int side)
{
	Worker	   *worker = &turns->sides[side].worker;
	Result		result = session(turns, command, side);

	if (result != RESULT_DONE ||
		(command->entry < 0 && !subscription_of(turns, command, side).exists))
		return result;
	if (worker->node == command->sessions[side].node && worker->life == command->sessions[side].life)
		worker->runs = false;
	return run(turns, command, side, &(Subscription) {.origin = SIM_LSN_START});
}

/* ---- ahead of the change ------------------------------------------------ */

static Result
look(Turns *turns, Command *command)
{
	for (int i = 0; i < 2; i++)
	{
		const Side *side = &turns->sides[i];
		const SimNode *leader = sim_leader(side->sim);

		if (leader == NULL || !sim_pg_serves(side->sim, leader) || side->older[leader->index])
			return RESULT_FAILED;
		command->sessions[i] = (Session) {leader->index, leader->pg_life};
		command->known[i] = leader->core.hard.members.turn;
		command->standby[i] = leader->core.hard.members.standby_cluster || turns_is_asked_to_demote(side);
	}
	return RESULT_DONE;
}

static Result
drop_way_back(Turns *turns, Command *command)
{
	return drop(turns, command, command->from);
}

/* A run that was killed made it, and another one has dropped its slot since. */
static Result
drop_lame_way(Turns *turns, Command *command)
{
	return command->entry < 0 && turns->sides[command->to].slot ? RESULT_DONE :
		drop(turns, command, command->from);
}

static Result
enable_way(Turns *turns, Command *command)
{
	Subscription now = subscription_of(turns, command, command->to);

	if (!now.exists)
		return RESULT_FAILED;
	return run(turns, command, command->to, &(Subscription) {.exists = true,.enabled = true});
}

static Result
make_way_back(Turns *turns, Command *command)
{
	Result		result = session(turns, command, command->to);

	if (command->entry < 0 && subscription_of(turns, command, command->from).exists)
		return RESULT_DONE;
	if (result != RESULT_DONE)
		return result;
	turns_make_slot(&turns->sides[command->to], node_of(turns, command, command->to));
	return run(turns, command, command->from,
			   &(Subscription) {.exists = true,.origin = SIM_LSN_START});
}

/* ---- the change --------------------------------------------------------- */

static Result
reach_end(Turns *turns, Command *command)
{
	Result		result;

	if (command->end == 0)
	{
		result = run(turns, command, command->from, NULL);
		return result == RESULT_DONE ? RESULT_WAITS : result;
	}
	result = session(turns, command, command->from);
	if (result != RESULT_DONE)
		return result;
	return turns_confirmed(turns, command->from, node_of(turns, command, command->from)) >=
		command->end ? RESULT_DONE : RESULT_WAITS;
}

static uint32_t
newest_turn(const Command *command)
{
	return command->known[0] > command->known[1] ? command->known[0] : command->known[1];
}

static Result
demote(Turns *turns, Command *command)
{
	if (command->turn == 0)
		command->turn = newest_turn(command) + 1;
	return turns_ask(turns, command->from, QUORUM_ADMIN_DEMOTE_CLUSTER, command->turn);
}

static Result
drain(Turns *turns, Command *command)
{
	Result		result = session(turns, command, command->from);

	if (result != RESULT_DONE || turns->broken == TURNS_BREAK_DRAIN)
		return result;
	return turns_drain(turns, command->from, node_of(turns, command, command->from),
					   command->since) == 0 ? RESULT_DONE : RESULT_WAITS;
}

/* Whoever was killed may have altered it in a commit that waits: whoever reads it waits, too. */
static bool
is_locked(const Turns *turns, const Command *command, int side)
{
	return command->entry < 0 && turns->broken != TURNS_BREAK_LOCK &&
		turns_is_altered(&turns->sides[side], node_of(turns, command, side));
}

/* Disabled by an earlier run means that this one had found everything there. */
static Result
end_forth(Turns *turns, Command *command)
{
	Result		result = session(turns, command, command->to);

	if (command->entry < 0 && command->end == 0)
	{
		if (result != RESULT_DONE)
			return result;
		if (is_locked(turns, command, command->to))
			return RESULT_WAITS;
		if (!subscription_of(turns, command, command->to).enabled)
			return RESULT_DONE;
	}
	return reach_end(turns, command);
}

static Result
disable_way(Turns *turns, Command *command)
{
	if (command->entry < 0 && !subscription_of(turns, command, command->to).enabled)
		return session(turns, command, command->to);
	return run(turns, command, command->to, &(Subscription) {.exists = true});
}

/* From where on the other log comes back: no worker may write there any more. */
static Result
take_position(Turns *turns, Command *command)
{
	Side	   *side = &turns->sides[command->to];
	SimNode    *to = node_of(turns, command, command->to);
	Result		result = session(turns, command, command->from);

	if (result != RESULT_DONE)
		return result;
	if (is_locked(turns, command, command->from))
		return RESULT_WAITS;
	result = session(turns, command, command->to);
	if (result != RESULT_DONE || subscription_of(turns, command, command->from).enabled)
		return result;
	if (side->worker.runs && side->worker.node == to->index && side->worker.life == to->pg_life)
		return RESULT_WAITS;
	/* autovacuum, or an index that is built: more than its followers have */
	for (int i = turns_chance(turns, 20) ? (int) turns_draw(turns, 10, 300) : 0;
		 i > 0 && sim_pg_serves(side->sim, to); i--)
		sim_pg_write(side->sim, to, false);
	command->position = to->log.records[to->log.count - 1].end;
	return RESULT_DONE;
}

/* A commit behind it is held by a quorum, and so is the position. */
static Result
hold_position(Turns *turns, Command *command)
{
	return turns->broken == TURNS_BREAK_POSITION ? RESULT_DONE : run(turns, command, command->to, NULL);
}

/* What clients write from now on comes back. */
static Result
turn_round(Turns *turns, Command *command)
{
	if (command->entry < 0 && subscription_of(turns, command, command->from).enabled)
		return session(turns, command, command->from);
	return run(turns, command, command->from,
			   &(Subscription) {.exists = true,.enabled = true,.origin = command->position});
}

static Result
promote(Turns *turns, Command *command)
{
	return turns_ask(turns, command->to, QUORUM_ADMIN_PROMOTE_CLUSTER, command->turn);
}

static Result
complete(Turns *turns, Command *command)
{
	return turns_ask(turns, command->from, QUORUM_ADMIN_DECLINE_TURN, command->turn);
}

static Result
drop_old_way(Turns *turns, Command *command)
{
	Result		result = drop(turns, command, command->to);

	if (result == RESULT_DONE)
		turns->sides[command->from].slot = false;
	return result;
}

/* ---- back, if something fails ------------------------------------------- */

static Result
decline(Turns *turns, Command *command)
{
	return turns_ask(turns, command->to, QUORUM_ADMIN_DECLINE_TURN, command->turn + 1);
}

/* It may have refused before, and accept writes still. */
static Result
demote_again(Turns *turns, Command *command)
{
	return demote(turns, command) == RESULT_WAITS ? RESULT_WAITS : RESULT_DONE;
}

static Result
take_back(Turns *turns, Command *command)
{
	const SimNode *from = node_of(turns, command, command->from);
	Result		result = session(turns, command, command->from);

	if (result != RESULT_DONE || (command->request == 0 && !from->core.hard.members.standby_cluster))
		return result;
	return turns_ask(turns, command->from, QUORUM_ADMIN_PROMOTE_CLUSTER, command->turn + 1);
}

/* ---- the whole ---------------------------------------------------------- */

static const struct
{
	const char *name;
	Step		step;
	bool		ahead;			/* only if clients write in the first cluster */
	bool		goes_back;		/* if it fails */
}			steps[] = {
	{"looks at both clusters", look, false, false},
	{"drops the way back", drop_way_back, true, false},
	{"enables the way forth", enable_way, true, false},
	{"waits until both are level", reach_end, true, false},
	{"makes a way back", make_way_back, true, false},
	{"waits until both are level", reach_end, true, false},
	{"gives the turn away", demote, false, true},
	{"waits for commits", drain, false, true},
	{"waits for the last change", end_forth, false, true},
	{"ends the way forth", disable_way, false, true},
	{"needs a way back with its slot", drop_lame_way, false, true},
	{"needs a way back", make_way_back, false, true},
	{"takes the position", take_position, false, true},
	{"holds the position", hold_position, false, true},
	{"turns round", turn_round, false, true},
	{"takes the turn", promote, false, false},
	{"completes it", complete, false, false},
	{"drops the old way", drop_old_way, false, false}
};

static const struct
{
	const char *name;
	Step		step;
}			back[] = {
	{"goes back: no way back", drop_way_back},
	{"goes back: the way forth", enable_way},
	{"goes back: the other one declines", decline},
	{"goes back: asks once more", demote_again},
	{"goes back: takes the turn back", take_back}
};

#define STEPS		((int) (sizeof(steps) / sizeof(steps[0])))
#define BACK_STEPS	((int) (sizeof(back) / sizeof(back[0])))
#define COMPLETE	(STEPS - 2)

static void
enter(Turns *turns, Command *command, int step)
{
	command->step = step;
	command->since = turns->now;
	command->at = turns->now + turns_draw(turns, 100, 3 * SIM_MS);
	command->fate_at = turns->now + (turns_chance(turns, 50) ? 0 : turns_draw(turns, 0, 20 * SIM_MS));
	command->entry = -1;
	command->request = 0;
	command->end = 0;
	if (command->goes_back ? step < BACK_STEPS : step < STEPS)
		sim_trace(turns->sides[command->from].sim, NULL, "command to %c %s", 'A' + command->to,
				  command->goes_back ? back[step].name : steps[step].name);
}

/* fated: it may be killed, or a leader may be lost meanwhile. */
void
turns_command_begin(Turns *turns, int to, bool fated)
{
	Command    *command = &turns->command;

	memset(command, 0, sizeof(*command));
	command->runs = true;
	command->to = to;
	command->from = 1 - to;
	command->dies_in = fated && turns_chance(turns, 50) ? (int) turns_draw(turns, 0, STEPS - 1) : -1;
	command->strikes_in = fated && turns_chance(turns, 40) ?
		(int) turns_draw(turns, 0, STEPS - 1) : -1;
	turns->commands++;
	enter(turns, command, 0);
}

/* It has ended, and clients write where they shall. */
static void
finish(Turns *turns, Command *command)
{
	command->runs = false;
	turns->finished++;
	if (turns->last_since != 0 && turns->quiet_since == 0)
		turns->quiet_since = turns->now;
}

static void
go_on(Turns *turns, Command *command)
{
	int			next = command->step + 1;

	if (command->goes_back)
	{
		if (next < BACK_STEPS)
			enter(turns, command, next);
		else
			command->runs = false;
		return;
	}
	while (next < STEPS && steps[next].ahead && command->standby[command->from])
		next++;
	if (command->step == 0 && !command->standby[command->to])
	{
		/* Clients write there already: what is left of an earlier change. */
		command->turn = newest_turn(command);
		next = command->known[command->to] == 0 ? STEPS : COMPLETE;
	}
	if (next < STEPS)
		enter(turns, command, next);
	else
		finish(turns, command);
}

/* What it asks for may be on its way when it is killed. */
static void
leave_statement(Turns *turns, Command *command)
{
	Step		step = steps[command->step].step;

	if (command->goes_back || command->request != 0 || turns_chance(turns, 50))
		return;
	if (step == demote)
		turns_ask_late(turns, command->from, QUORUM_ADMIN_DEMOTE_CLUSTER, newest_turn(command) + 1);
	else if (step == promote)
		turns_ask_late(turns, command->to, QUORUM_ADMIN_PROMOTE_CLUSTER, command->turn);
}

static void
meet_fate(Turns *turns, Command *command)
{
	if (command->strikes_in == command->step && turns->now >= command->fate_at)
	{
		command->strikes_in = -1;
		turns_strike(turns);
	}
	if (command->dies_in == command->step && turns->now >= command->fate_at)
	{
		sim_trace(turns->sides[command->from].sim, NULL, "command killed");
		leave_statement(turns, command);
		command->runs = false;
	}
}

void
turns_command(Turns *turns)
{
	Command    *command = &turns->command;
	Result		result;

	meet_fate(turns, command);
	if (!command->runs || turns->now < command->at)
		return;
	result = (command->goes_back ? back[command->step].step :
			  steps[command->step].step) (turns, command);
	if (result == RESULT_WAITS && turns->now - command->since < PATIENCE)
		return;
	if (result == RESULT_DONE)
		go_on(turns, command);
	else if (!command->goes_back && steps[command->step].goes_back && !command->standby[command->from])
	{
		command->goes_back = true;
		enter(turns, command, 0);
	}
	else
	{
		sim_trace(turns->sides[command->from].sim, NULL, "command failed");
		command->runs = false;
	}
}
