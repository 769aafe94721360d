/*
 * strike.c
 *	  Inject a failure of either cluster's leader during a cutover.
 *
 * A cutover takes only milliseconds, so the simulator's random faults rarely hit one.
 */
#include "cutover.h"

static void
isolate(Sim *sim, const SimNode *node, SimTime length)
{
	sim_trace(sim, node, "link: isolated");
	for (int i = 0; i < sim->options.nodes; i++)
	{
		sim_cut(sim, node->index, i);
		sim_cut(sim, i, node->index);
	}
	sim_after(sim, length, SIM_EV_LINKS_UP, NULL);
}

void
cutover_strike(Cutover *cutover)
{
	Sim		   *sim = cutover->sides[cutover_draw(cutover, 0, 1)].sim;
	SimNode    *leader = sim_leader(sim);
	SimTime		length = cutover_draw(cutover, sim->options.lease / 10, 3 * sim->options.lease);

	if (sim->healed || leader == NULL)
		return;
	switch (cutover_draw(cutover, 0, 7))
	{
		case 0:
			sim_kill_postmaster(sim, leader);
			break;
		case 1:
			sim_kill_all(sim, leader);
			break;
		case 2:
			sim_power_off(sim, leader);
			break;
		case 3:
			sim_freeze(sim, leader, length, false);
			break;
		case 4:
			sim_freeze(sim, leader, length, true);
			break;
		case 5:
			sim_worker_freeze(sim, leader, length);
			break;
		case 6:
			sim_worker_kill(sim, leader);
			break;
		default:
			isolate(sim, leader, length);
	}
}
