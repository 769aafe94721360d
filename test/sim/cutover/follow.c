/*
 * follow.c
 *	  Model of PostgreSQL's logical replication between the two clusters.
 *
 * The walsender sends only commits that a quorum has flushed (Z5).  The apply worker commits each
 * row together with its position, and resumes there after a failover.  Replicated rows are
 * published like any others, so only the start LSN of the reverse subscription prevents them from
 * returning to their origin.
 */
#include "cutover.h"

/* Return the LSN up to which a quorum has flushed this leader's WAL. */
static QuorumLsn
held_by_quorum(const SimNode *source)
{
	const QuorumSyncRule *rule = &source->shared.sync;
	QuorumLsn	best = 0;

	if (rule->need == 0)
		return source->log.flush;
	for (int i = 0; i < rule->count; i++)
	{
		QuorumLsn	flush = source->held[rule->ids[i] - 1].flush;
		int			holders = 0;

		for (int j = 0; j < rule->count; j++)
			holders += source->held[rule->ids[j] - 1].flush >= flush ? 1 : 0;
		if (holders >= rule->need && flush > best)
			best = flush;
	}
	return best < source->log.flush ? best : source->log.flush;
}

static void
stop(Cutover *cutover, Worker *worker)
{
	worker->runs = false;
	worker->at = cutover->now + cutover_draw(cutover, SIM_MS, 100 * SIM_MS);
}

/* Start the apply worker if its subscription is enabled and both clusters have a serving leader. */
static void
start(Cutover *cutover, int side)
{
	Side	   *own = &cutover->sides[side];
	Worker	   *worker = &own->worker;
	const Side *other = &cutover->sides[1 - side];
	const SimNode *node = sim_leader(own->sim);
	const SimNode *source = sim_leader(other->sim);
	Subscription subscription;

	worker->at = cutover->now + cutover_draw(cutover, SIM_MS, 20 * SIM_MS);
	if (node == NULL || source == NULL || !sim_pg_serves(own->sim, node) ||
		!sim_pg_serves(other->sim, source))
		return;
	subscription = cutover_subscription(own, node);
	if (!subscription.exists || !subscription.enabled || !other->slot)
		return;
	*worker = (Worker) {.runs = true,.node = node->index,.life = node->pg_life,
		.source = source->index,.source_life = source->pg_life,.applies = -1,.at = worker->at,
		.read = subscription.origin > other->slot_at ? subscription.origin : other->slot_at};
}

/* Return the first commit with a row after LSN "read" and up to LSN "held", or NULL. */
static const Entry *
next_commit(const Side *source_side, const SimNode *source, QuorumLsn read, QuorumLsn held)
{
	const Entry *next = NULL;

	for (int i = source_side->count - 1; i >= 0; i--)
	{
		const Entry *entry = &source_side->entries[i];

		if (!cutover_holds(source, entry))
			continue;
		if (entry->at.end <= read)
			break;
		if (entry->row != 0 && entry->at.end <= held)
			next = entry;
	}
	return next;
}

/* Apply the next commit, or stop the worker if its subscription was disabled or dropped. */
static void
work(Cutover *cutover, int side, SimNode *node, const SimNode *source)
{
	Side	   *own = &cutover->sides[side];
	Worker	   *worker = &own->worker;
	Subscription subscription = cutover_subscription(own, node);
	QuorumLsn	held = cutover->broken == CUTOVER_BREAK_HELD ? source->log.flush : held_by_quorum(source);
	const Entry *next = next_commit(&cutover->sides[1 - side], source, worker->read, held);

	worker->at = cutover->now + cutover_draw(cutover, 100, 2 * SIM_MS);
	if (!subscription.exists || !subscription.enabled)
		stop(cutover, worker);
	else if (next == NULL)
	{
		/* There is nothing to apply, so only advance the confirmed position. */
		if (held > worker->read)
			worker->read = held;
	}
	else if (!sim_pg_serves(own->sim, node))
		stop(cutover, worker);
	else
	{
		worker->applies_end = next->at.end;
		worker->applies = cutover_apply(own, node, next->row, next->at.end);
	}
}

/* Advance the apply worker of a cluster, starting or stopping it as needed. */
void
cutover_follow(Cutover *cutover, int side)
{
	Side	   *own = &cutover->sides[side];
	Side	   *other = &cutover->sides[1 - side];
	Worker	   *worker = &own->worker;
	SimNode    *node = &own->sim->nodes[worker->node];
	SimNode    *source = &other->sim->nodes[worker->source];

	if (!worker->runs)
	{
		if (cutover->now >= worker->at)
			start(cutover, side);
		return;
	}
	if (node->pg_life != worker->life || !node->pg)
	{
		stop(cutover, worker);
		return;
	}
	if (worker->applies >= 0)
	{
		if (own->entries[worker->applies].state == ENTRY_WAITS)
			return;
		worker->read = worker->applies_end;
		worker->applies = -1;
	}
	if (worker->read > other->slot_at)
		other->slot_at = worker->read;
	if (cutover->now < worker->at || sim_frozen(own->sim, node))
		return;
	if (source->pg_life != worker->source_life || !source->pg || !source->postmaster)
		stop(cutover, worker);
	else if (!sim_frozen(other->sim, source))
		work(cutover, side, node, source);
}

/* Create the logical slot at the current WAL position, unless it exists. */
void
cutover_make_slot(Side *side, const SimNode *node)
{
	if (!side->slot)
		side->slot_at = held_by_quorum(node);
	side->slot = true;
}

/* Return the LSN that the subscriber has confirmed to this node, or 0 if it is not connected. */
QuorumLsn
cutover_confirmed(const Cutover *cutover, int source, const SimNode *node)
{
	const Worker *worker = &cutover->sides[1 - source].worker;

	return worker->runs && worker->source == node->index && worker->source_life == node->pg_life ?
		worker->read : 0;
}
