/*
 * transitions.c
 *	  What each choice does to the world.
 */
#include <stdlib.h>
#include <string.h>

#include "model.h"

#define SLOW_PERMILLE	991		/* of the time that passes for the others */

/* ---- time and messages ---------------------------------------------------- */

static int64_t
time_step(int node)
{
	int64_t		step = LEASE / 1000 * scope.step;

	return node == scope.slow ? step / 1000 * SLOW_PERMILLE : step;
}

static void
sort_net(World *world)
{
	for (int i = 1; i < scope.net; i++)
	{
		for (int j = i; j > 0; j--)
		{
			uint32_t	a = world->net[j - 1];
			uint32_t	b = world->net[j];

			if (b == 0 || (a != 0 && a <= b))
				break;
			world->net[j - 1] = b;
			world->net[j] = a;
		}
	}
}

static void
pass_time(Outcome *outcome)
{
	World	   *world = &outcome->world;

	for (int i = 0; i < scope.nodes; i++)
		world_core(outcome, i, CORE_AGE, (uint32_t) time_step(i), false);
	for (int i = 0; i < scope.net && world->net[i] != 0; i++)
	{
		const Ends *ends = message_ends(world->net[i]);
		int			clock = ends->type == QUORUM_MSG_HEARTBEAT ? ends->from : ends->to;

		world->net[i] = message_age(world->net[i], time_step(clock));
	}
	sort_net(world);

	/* Two that only their age told apart are one now. */
	for (int i = 0; i + 1 < scope.net; i++)
	{
		if (world->net[i] != 0 && world->net[i] == world->net[i + 1])
			world->net[i] = 0;
	}
	sort_net(world);
}

/* Messages to it, or from it, are lost. */
static void
lose_messages(World *world, int node, bool from)
{
	for (int i = 0; i < scope.net; i++)
	{
		const Ends *ends;

		if (world->net[i] == 0)
			continue;
		ends = message_ends(world->net[i]);
		if ((from ? ends->from : ends->to) == node)
			world->net[i] = 0;
	}
	sort_net(world);
}

static void
deliver(Outcome *outcome, int place, bool torn)
{
	World	   *world = &outcome->world;
	uint32_t	number = world->net[place];

	world->net[place] = 0;
	sort_net(world);
	world_core(outcome, message_ends(number)->to, CORE_MESSAGE, number, torn);
}

/* ---- life and death --------------------------------------------------------- */

/* Every process of the node is gone. */
static void
node_dies(Outcome *outcome, int node)
{
	World	   *world = &outcome->world;
	Pg			pg = *world_pg(world, node);
	Pg			dead;

	if (core_shared(world->core[node])->alive)
		world_core(outcome, node, CORE_DIE, 0, false);
	memset(&dead, 0, sizeof(dead));
	dead.phase = PG_DOWN;
	memcpy(dead.log, pg.log, sizeof(dead.log));
	dead.log[log_tli(pg.log)] = (uint8_t) (dead.log[log_tli(pg.log)] - pg.unflushed - pg.unsynced);
	dead.hidden = pg.hidden;
	dead.rewound = pg.rewound;
	memcpy(dead.needs, pg.needs, sizeof(dead.needs));
	world_set_pg(world, node, &dead);
	lose_messages(world, node, false);
	for (int i = 0; i < scope.nodes; i++)
	{
		if (i == node)
			continue;
		world->link &= (uint16_t) ~world_pair(i, node);
		world->knew &= ~(UINT32_C(1) << (node * NODES + i));
		if (core_shared(world->core[i])->alive)
			world->knew |= UINT32_C(1) << (i * NODES + node);
	}
}

static void
crash(Outcome *outcome, int node, Crash kind)
{
	Pg			pg;
	int			tli;

	outcome->world.crashes--;
	node_dies(outcome, node);
	pg = *world_pg(&outcome->world, node);
	tli = log_tli(pg.log);
	if (kind == CRASH_UNSYNCED)
	{
		pg.log[tli]++;
		pg.unsynced = 1;
	}
	else if (kind == CRASH_TORN)
		pg.hidden = (uint8_t) tli;
	else if (kind == CRASH_DAMAGED)
		pg.log[tli] = pg.hidden = 0;
	else if (kind == CRASH_SHORTENED)
		pg.log[tli]--;
	world_set_pg(&outcome->world, node, &pg);
}

static void
restart(Outcome *outcome, int node, int variant)
{
	World	   *world = &outcome->world;
	Pg			pg = *world_pg(world, node);
	int			source = pg.rewind - 1;
	bool		rewound = variant > 0 && source >= 0;

	if (pg.phase != PG_DOWN)
		node_dies(outcome, node);
	lose_messages(world, node, true);
	pg = *world_pg(world, node);
	if (rewound)
		memcpy(pg.needs, world_pg(world, source)->log, sizeof(pg.needs));
	pg.rewound |= rewound && scope.scans != 0;
	if (rewound && variant == 1)
		log_cut_to(pg.log, world_pg(world, source)->log);
	else if (rewound)
	{
		/* as far back as the first checkpoint, whatever was acknowledged since */
		memset(pg.log, 0, sizeof(pg.log));
		pg.log[1] = 1;
	}
	pg.phase = node == scope.witness ? PG_STANDBY : PG_STARTING;
	world_set_pg(world, node, &pg);
	world_core(outcome, node, scope.broken == BREAK_STATE_LOST && scope_begun ?
			   CORE_BOOT_LOST : CORE_BOOT, 0, false);
}

static void
hello(Outcome *outcome, int a, int b)
{
	World	   *world = &outcome->world;

	world->link |= (uint16_t) world_pair(a, b);
	for (int side = 0; side < 2; side++)
	{
		int			node = side == 0 ? a : b;
		int			peer = side == 0 ? b : a;
		uint32_t	knew = UINT32_C(1) << (node * NODES + peer);
		uint32_t	rejected_in = world_offers_set(world, node, peer) ?
			(uint32_t) (core_shared(world->core[peer])->set >> 32) : 0;

		if ((world->knew & knew) != 0)
			world_core(outcome, node, CORE_RESTARTED, (uint32_t) peer, false);
		world->knew &= ~knew;
		world_core(outcome, node, CORE_CONNECTED, rejected_in * NODES + (uint32_t) peer, false);
	}
}

/* ---- PostgreSQL ---------------------------------------------------------------- */

static void
promote(Outcome *outcome, int node)
{
	World	   *world = &outcome->world;
	const Shared *shared = core_shared(world->core[node]);
	Pg			pg = *world_pg(world, node);
	int			term = pg.promoting;

	pg.promoting = 0;
	if (!shared->alive || shared->role != QUORUM_ROLE_LEADER || shared->term != term ||
		shared->fence != term)
	{
		/* its guard ends the startup process, the server with it (V8) */
		pg.doomed = 1;
		world_set_pg(world, node, &pg);
		return;
	}
	if ((world->promoted & 1 << term) != 0 || pg.log[term] != 0 || log_tli(pg.log) > term)
	{
		outcome->broken = "S4";
		snprintf(outcome->why, sizeof(outcome->why), "node %d begins timeline %d again", node + 1,
				 term);
	}
	world->promoted |= (uint8_t) (1 << term);
	pg.log[term]++;
	pg.tail = 0;
	pg.phase = PG_PRIMARY;
	memset(pg.held, 0, sizeof(pg.held));
	world_set_pg(world, node, &pg);
}

/* Connects, if it is not; a record comes; what may be acknowledged is. */
static void
stream(Outcome *outcome, int node)
{
	World	   *world = &outcome->world;
	const Shared *shared = core_shared(world->core[node]);
	Pg			pg = *world_pg(world, node);
	int			source_node = pg.stream != 0 ? pg.stream - 1 : shared->leader - 1;
	Pg			source = *world_pg(world, source_node);
	uint8_t		available[TERMS];

	memcpy(available, source.log, sizeof(available));
	if (pg.stream == 0)
	{
		if (source.phase != PG_PRIMARY || log_tli(source.log) != shared->term ||
			shared->fence != shared->term || source.hand_over == 2)
			return;
		if (!log_fits(pg.log, source.log) || !log_holds(source.log, pg.needs))
		{
			pg.diverged = pg.replaying ? 0 : shared->term;	/* P10: it replays first */
			world_set_pg(world, node, &pg);
			return;
		}
		pg.diverged = 0;
		pg.stream = (uint8_t) (source_node + 1);
		pg.stream_term = shared->term;
		pg.acked = 0;
		source.held[node] = 0;
	}

	/* U2: what is not flushed leaves for those that commits wait for. */
	if ((core_shared(world->core[source_node])->rule & 1 << node) == 0)
		available[log_tli(source.log)] = (uint8_t) (available[log_tli(source.log)] - source.unflushed);
	for (int t = 1; t < TERMS; t++)
	{
		if (pg.log[t] < available[t])
		{
			pg.log[t] = (uint8_t) (pg.log[t] + (pg.replaying && pg.hidden == t ? 2 : 1));
			pg.hidden = pg.unscanned = pg.tail = 0;
			break;
		}
	}

	/* P13: the stream has repaired a torn record, and the one after it is not the leader's. */
	if (pg.replaying && !log_fits(pg.log, source.log) && scope.broken != BREAK_SCAN_HIDDEN)
		pg.stream = pg.stream_term = pg.acked = 0;
	if (log_holds(pg.log, pg.needs))
		memset(pg.needs, 0, sizeof(pg.needs));
	if ((shared->fence == pg.stream_term || scope.broken == BREAK_ACK_FENCE) &&
		log_tli(pg.log) == pg.stream_term && log_holds(pg.log, pg.needs))
	{
		pg.acked = (uint8_t) log_count(pg.log);
		source.held[node] = pg.acked;
	}
	world_set_pg(world, node, &pg);
	world_set_pg(world, source_node, &source);
}

static void
receive_part_of_record(World *world, int node)
{
	Pg			pg = *world_pg(world, node);

	pg.tail = 1;
	world_set_pg(world, node, &pg);
}

static void
commit(World *world, int node)
{
	Pg			pg = *world_pg(world, node);

	pg.log[log_tli(pg.log)]++;
	pg.unflushed = (uint8_t) (pg.unflushed + scope.early);
	world_set_pg(world, node, &pg);
	world->commits--;
}

static void
flush(World *world, int node)
{
	Pg			pg = *world_pg(world, node);

	pg.unflushed = 0;
	world_set_pg(world, node, &pg);
}

static void
finish_replay(World *world, int node)
{
	Pg			pg = *world_pg(world, node);

	pg.phase = PG_STANDBY;
	pg.replaying = pg.unsynced = pg.unscanned = pg.rewound = pg.hidden = 0;
	world_set_pg(world, node, &pg);
}

static void
scan(World *world, int node)
{
	Pg			pg = *world_pg(world, node);

	pg.phase = PG_STANDBY;
	pg.replaying = 1;
	pg.unsynced = pg.unsynced && scope.broken == BREAK_SCAN_UNSYNCED;
	pg.unscanned = pg.log[log_tli(pg.log)] > 1 && scope.broken == BREAK_SCAN_SHORT;
	world_set_pg(world, node, &pg);
}

/* H65: the rewound data are unusable.  A clone of "source" replaces them and their WAL (W10). */
static void
fail_replay(Outcome *outcome, int node, int source)
{
	Pg			pg;

	node_dies(outcome, node);
	world_core(outcome, node, CORE_UNUSABLE, 0, false); /* W16, without a new claim */
	pg = *world_pg(&outcome->world, node);
	memcpy(pg.log, world_pg(&outcome->world, source)->log, sizeof(pg.log));
	memset(pg.needs, 0, sizeof(pg.needs));
	pg.rewound = pg.hidden = 0;
	world_set_pg(&outcome->world, node, &pg);
}

static bool
holds_log(const Shared *shared)
{
	return shared->hold_wal && scope.broken != BREAK_STOP_HELD;
}

/* ---- all of them ------------------------------------------------------------------- */

static void
transition_of_worker(Outcome *outcome, Choice choice, int node)
{
	static const CoreEvent events[DO_KINDS] = {
		[DO_FIRE] = CORE_FIRE, [DO_GIVE_UP] = CORE_GIVE_UP,
		[DO_FACTS] = CORE_FACTS, [DO_DEAD] = CORE_DEAD, [DO_CHANGE] = CORE_ADMIN,
		[DO_SWITCH] = CORE_SWITCH
	};

	if (choice.kind == DO_CHANGE)
		outcome->world.changes--;
	if (choice.kind == DO_SWITCH)
		outcome->world.switches--;
	world_core(outcome, node, events[choice.kind], choice.other, choice.torn);
}

/* H241: the postmaster keeps the signal while its worker has a lease, or holds the log. */
static void
tell_to_stop(World *world, int node)
{
	const Shared *shared = core_shared(world->core[node]);
	Pg			pg = *world_pg(world, node);

	pg.told = shared->leads_now || holds_log(shared) ? TOLD_WORKER : TOLD_SERVER;
	world_set_pg(world, node, &pg);
	world->stops--;
}

/* It ends at once where the log is held: nothing more is written (T5). */
static void
stop_as_planned(Outcome *outcome, int node)
{
	bool		held = holds_log(core_shared(outcome->world.core[node]));
	Pg			pg;

	world_core(outcome, node, CORE_STOPPING, 0, false);
	pg = *world_pg(&outcome->world, node);
	pg.hand_over = 2;
	pg.doomed = 1;
	if (held)
		pg.told = TOLD_NOTHING;
	world_set_pg(&outcome->world, node, &pg);
}

/* A record that nobody waits for, while others may have elected for long. */
static void
write_shutdown_checkpoint(Outcome *outcome, int node)
{
	Pg			pg = *world_pg(&outcome->world, node);

	pg.log[log_tli(pg.log)]++;
	pg.told = TOLD_WRITTEN;
	world_set_pg(&outcome->world, node, &pg);
	if (core_shared(outcome->world.core[node])->handed_over)
	{
		outcome->broken = "T5";
		snprintf(outcome->why, sizeof(outcome->why),
				 "node %d has handed over, and writes a record that its successor lacks", node + 1);
	}
}

static void
transition_of_node(Outcome *outcome, Choice choice, int node)
{
	World	   *world = &outcome->world;

	switch ((ChoiceKind) choice.kind)
	{
		case DO_COMMIT:
			commit(world, node);
			break;
		case DO_FLUSH:
			flush(world, node);
			break;
		case DO_STREAM:
			if (choice.other == 0)
				stream(outcome, node);
			else
				receive_part_of_record(world, node);
			break;
		case DO_PROMOTE:
			promote(outcome, node);
			break;
		case DO_READ_LOG:
			finish_replay(world, node);
			break;
		case DO_SCAN:
			scan(world, node);
			break;
		case DO_REPLAY_FAILS:
			fail_replay(outcome, node, choice.other);
			break;
		case DO_HELLO:
			hello(outcome, node, choice.other);
			break;
		case DO_CLOSE:
			world_core(outcome, node, CORE_CLOSING, 0, false);
			/* FALLTHROUGH */
		case DO_CRASH:
			crash(outcome, node, (Crash) choice.other);
			break;
		case DO_RESTART:
			restart(outcome, node, choice.other);
			break;
		case DO_STOP:
			stop_as_planned(outcome, node);
			break;
		case DO_TELL:
			tell_to_stop(world, node);
			break;
		case DO_CHECKPOINT:
			write_shutdown_checkpoint(outcome, node);
			break;
		default:
			transition_of_worker(outcome, choice, node);
			break;
	}
}

void
transition(Outcome *outcome, Choice choice, const World *before)
{
	int			node = choice.node;

	if (choice.kind == DO_MESSAGE)
	{
		node = message_ends(before->net[choice.other])->to;
		deliver(outcome, choice.other, choice.torn);
	}
	else if (choice.kind == DO_TIME)
		pass_time(outcome);
	else
		transition_of_node(outcome, choice, node);
	if (choice.torn)
	{
		outcome->world.crashes--;
		node_dies(outcome, node);
	}
}
