/*
 * calm.c
 *	  Liveness check of the model checker: the cluster must recover from any reachable state.
 *
 * A connected majority must have a serving leader within a few leases, regardless of earlier
 * faults.  Starting from a sample of the explored states, the check runs the model without message
 * loss and with round-robin scheduling.  It does so with all voters, and with one of three voters
 * permanently down.  These runs reach states beyond the scope, in which the invariants must hold too.
 */
#include <stdlib.h>
#include <string.h>

#include "model.h"

#define ROUNDS		60			/* each round lasts a quarter of a lease */
#define STREAMS		12			/* maximum number of records streamed to a follower per round */
#define EXIT_BROKEN	3			/* as in main() */

/* The explored state from which the current run started. */
static const World *origin;

/* Print the transition that has violated an invariant, and exit. */
static void
fail(const World *before, Choice choice, const Outcome *outcome)
{
	printf("The liveness check started from:\n");
	print_world(origin, stdout);
	printf("Its last step was:\n");
	print_world(before, stdout);
	print_choice(before, choice, stdout);
	print_world(&outcome->world, stdout);
	printf("\nBROKEN %s: %s\n", outcome->broken, outcome->why);
	exit(EXIT_BROKEN);
}

/*
 * Apply one transition.  Returns false if it exceeds the bounds of the model; the liveness check is
 * then inconclusive.  Exits if it violates an invariant.
 */
static bool
apply(World *world, ChoiceKind kind, int node, int other)
{
	static Outcome outcome;
	Choice		choice = {(uint8_t) kind, (uint8_t) node, (uint8_t) other, 0, 0, 0};

	world_apply(world, choice, &outcome);
	if (outcome.broken != NULL)
		fail(world, choice, &outcome);
	if (outcome.beyond)
		return false;
	*world = outcome.world;
	return true;
}

/*
 * Rewind a diverged node as an operator would, if automatic rewinds are disabled.  Only the
 * diverged WAL is removed, so the node keeps its vote.
 */
static void
operator_rewinds(World *world, int node)
{
	const Shared *shared = core_shared(world->core[node]);
	Pg			pg = *world_pg(world, node);
	const Pg   *leader;

	if (scope.rewinds > 0 || pg.diverged == 0 || pg.diverged != shared->term || shared->leader == 0)
		return;
	leader = world_pg(world, shared->leader - 1);
	if (leader->phase != PG_PRIMARY)
		return;
	log_cut_to(pg.log, leader->log);
	pg.diverged = 0;
	world_set_pg(world, node, &pg);
}

/* Perform all pending steps of the node's server.  Returns false if a transition fails. */
static bool
server_goes_on(World *world, int node)
{
	const Pg   *pg = world_pg(world, node);
	bool		copies = pg->doomed && pg->rewind != 0 &&
		world_pg(world, pg->rewind - 1)->phase == PG_PRIMARY;

	if ((pg->phase == PG_DOWN || pg->doomed) && !apply(world, DO_RESTART, node, copies ? 1 : 0))
		return false;
	if ((world_pg(world, node)->phase == PG_STARTING || world_pg(world, node)->replaying) &&
		!apply(world, DO_READ_LOG, node, 0))
		return false;
	if (world_pg(world, node)->unflushed != 0 && !apply(world, DO_FLUSH, node, 0))
		return false;
	if (world_pg(world, node)->hand_over == 1 && !apply(world, DO_STOP, node, 0))
		return false;
	if (world_pg(world, node)->promoting != 0 && !apply(world, DO_PROMOTE, node, 0))
		return false;
	operator_rewinds(world, node);
	for (int i = 0; i < STREAMS; i++)
	{
		const Shared *shared = core_shared(world->core[node]);

		pg = world_pg(world, node);
		if (pg->phase != PG_STANDBY || node == scope.witness || pg->promoting != 0 || pg->doomed ||
			(pg->stream == 0 && (shared->leader == 0 || shared->leader == node + 1 ||
								 pg->diverged == shared->term)))
			break;
		if (!apply(world, DO_STREAM, node, 0))
			return false;
	}
	return true;
}

static bool
links_come_up(World *world, int node, int lost)
{
	for (int other = 0; other < scope.nodes; other++)
	{
		if (other == node)
			continue;
		if (other == lost)
		{
			if (!apply(world, DO_DEAD, node, other))
				return false;
		}
		else if (core_shared(world->core[node])->alive && world_may_connect(world, node, other) &&
				 !apply(world, DO_HELLO, node, other))
			return false;
	}
	return true;
}

/* Run one round.  Returns 1 if a leader serves, 0 if none does yet, or -1 if inconclusive. */
static int
goes_on(World *world, int lost, int turn, bool may_end)
{
	for (int i = 0; i < scope.nodes; i++)
	{
		if (i != lost && !server_goes_on(world, i))
			return -1;
	}
	for (int i = 0; i < scope.nodes; i++)
	{
		if (i != lost && !links_come_up(world, i, lost))
			return -1;
	}

	/* Fire the leader's heartbeat timer, and the election timer of one other node per round. */
	for (int i = 0; i < scope.nodes; i++)
	{
		const Shared *shared = core_shared(world->core[i]);

		if (i != lost && shared->alive && (shared->role == QUORUM_ROLE_LEADER || turn == i) &&
			!apply(world, DO_FIRE, i, 0))
			return -1;
		if (i != lost && may_end && world_serves(world, i))
			return 1;
	}
	return apply(world, DO_TIME, 0, 0) ? 0 : -1;
}

/* Return true if the other nodes are a majority of the newest member set that one of them has. */
static bool
rest_is_majority(const World *world, int lost)
{
	const Shared *newest = NULL;

	for (int i = 0; i < scope.nodes; i++)
	{
		const Shared *shared = core_shared(world->core[i]);

		if (i != lost && (newest == NULL || shared->set > newest->set))
			newest = shared;
	}
	return newest != NULL &&
		2 * __builtin_popcount(newest->voters & ~(1 << lost)) > __builtin_popcount(newest->voters);
}

/* M15: request the removal of the third node just after the loss.  Returns true if that was done. */
static bool
operator_removes(World *world, int lost)
{
	for (int i = 0; i < scope.nodes; i++)
	{
		if (i != lost && world_serves(world, i))
			return apply(world, DO_CHANGE, i, 32 + 3 - lost - i) && apply(world, DO_FACTS, i, 0);
	}
	return false;
}

bool
calm_serves(const World *from, int lost)
{
	Scope		before = scope;
	World		world = *from;
	int			result = 0;
	int			first = 0;		/* service counts from this round on */

	if (lost >= 0 && !rest_is_majority(from, lost))
		return true;
	origin = from;
	scope.terms = TERMS - 3;
	scope.step = 250;
	scope.lazy = 0;
	world.commits = world.switches = 0;
	world.crashes = 1;
	if (lost >= 0 && core_shared(world.core[lost])->alive && !apply(&world, DO_CRASH, lost, 0))
		result = -1;
	world.crashes = 0;
	if (lost >= 0 && world.changes > 0 && operator_removes(&world, lost))
		first = 8;				/* the lease from before the request has ended */
	for (int i = 0; i < ROUNDS && result == 0; i++)
		result = goes_on(&world, lost, i % scope.nodes, i >= first);
	scope = before;
	if (result == 0)
		print_world(&world, stdout);
	return result != 0;
}
