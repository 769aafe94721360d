/*
 * clients.c
 *	  Clients write to whoever accepts, one row a transaction.
 *
 * A commit that was let through is written a moment later, and has an xid until its client knows.
 */
#include "cutover.h"

#define CUT_US		(200 * SIM_MS)	/* a commit that waits for its quorum so long is cut off */

/* The leader that would let a client commit now; NULL = none. */
SimNode *
cutover_accepting(const Side *side)
{
	for (int i = 0; i < side->sim->options.nodes; i++)
	{
		SimNode    *node = &side->sim->nodes[i];

		if (node->shared.clients_commit && sim_pg_serves(side->sim, node))
			return node;
	}
	return NULL;
}

/* All together they write half as fast as the other cluster can apply, one commit after the other. */
static void
think(Cutover *cutover, Client *client)
{
	SimTime		commit = 0;

	for (int i = 0; i < 2; i++)
	{
		const SimOptions *options = &cutover->sides[i].sim->options;
		SimTime		longest = 2 * (options->delay.max + options->fsync.max) + 5 * SIM_MS;

		commit = longest > commit ? longest : commit;
	}
	client->commits = false;
	client->at = cutover->now + cutover_draw(cutover, 0, 4 * CUTOVER_CLIENTS * commit);
}

static void
begin(Cutover *cutover, Client *client)
{
	int			first = (int) cutover_draw(cutover, 0, 1);

	think(cutover, client);
	if (cutover->quiet_since != 0 || cutover->rows + 1 == CUTOVER_ROWS)
		return;
	for (int i = 0; i < 2; i++)
	{
		int			side = first ^ i;
		const SimNode *node = cutover_accepting(&cutover->sides[side]);

		if (node == NULL || node->stopping)
			continue;
		*client = (Client) {.commits = true,.side = side,.node = node->index,.life = node->pg_life,
			.row = ++cutover->rows,.entry = -1,
			.at = cutover->now + (cutover_chance(cutover, 80) ? 0 : cutover_draw(cutover, 0, 50 * SIM_MS))};
		return;
	}
}

/* After every event, and when its time has come. */
void
cutover_client(Cutover *cutover, Client *client)
{
	Side	   *side = &cutover->sides[client->side];
	SimNode    *node = &side->sim->nodes[client->node];

	if (!client->commits)
	{
		if (cutover->now >= client->at)
			begin(cutover, client);
		return;
	}
	if (client->entry >= 0)
	{
		if (side->entries[client->entry].state == ENTRY_WAITS)
			return;
		if (side->entries[client->entry].state == ENTRY_TOLD)
		{
			cutover->told[client->row] = true;
			cutover->told_count++;
		}
		think(cutover, client);
	}
	else if (node->pg_life != client->life || !node->pg || node->phase != QUORUM_PHASE_PRIMARY)
		think(cutover, client);
	else if (cutover->now >= client->at && !sim_frozen(side->sim, node))
		client->entry = cutover_write(side, node, client->row, NULL);
}

/* Z4: how many commits are under way there?  After a moment those that only wait are cut off. */
int
cutover_drain(Cutover *cutover, int side, const SimNode *node, SimTime since)
{
	int			left = 0;

	for (int i = 0; i < CUTOVER_CLIENTS; i++)
	{
		Client	   *client = &cutover->clients[i];

		if (!client->commits || client->side != side || client->node != node->index ||
			client->life != node->pg_life)
			continue;
		if (client->entry >= 0 && cutover->now - since > CUT_US)
			think(cutover, client);
		else
			left++;
	}
	return left;
}
