/*
 * zones.h
 *	  Functions for simulating zones and their failures.
 */
#ifndef ZONES_H
#define ZONES_H

#define SIM_ZONES	4			/* zones are named 'a' to 'd' */

extern void sim_zones_draw(SimOptions *options, bool always);
extern void sim_zones_begin(const SimOptions *options, QuorumMemberSet *set);
extern bool sim_zones_ask(Sim *sim, const SimNode *leader);
extern bool sim_zones_fault(Sim *sim);
extern void sim_check_zones(Sim *sim, const SimNode *leader);

#endif							/* ZONES_H */
