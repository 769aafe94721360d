/*
 * clients.c
 *	  Simulate clients that insert one row per transaction into the cluster that accepts writes.
 *
 * A commit may be written some time after it has passed the permission check.  It counts as in
 * progress until the client has the result.
 */
#include "cutover.h"

#define CUT_US		(200 * SIM_MS)	/* a drain terminates commits that wait longer than this */

/* Return the node of this cluster that accepts client commits now, or NULL. */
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

/*
 * End the client's transaction and draw its think time.  Together, the clients write half as fast
 * as the other cluster can apply their commits.
 */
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

/* Advance a client: begin a transaction, write its commit, or collect the result. */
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

/*
 * Return the number of commits in progress on the node (Z4).  After CUT_US, terminate those that
 * only wait for their quorum.
 */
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
