/*
 * quorum_zones.h
 *	  Pure functions on zones: would the members survive the loss of any one of them?
 */
#ifndef QUORUM_ZONES_H
#define QUORUM_ZONES_H

#include "quorum_types.h"

extern int	quorum_zone_count_votes(const QuorumMemberSet *set, const char *zone);

/* Why the others could not elect after the loss of some zone; *about: a member that shows it. */
extern QuorumRefusal quorum_zones_check_survival(const QuorumMemberSet *set, QuorumNodeId *culprit);

/* The same for a change of a set that is to survive it, and does; else any change is as good. */
extern QuorumRefusal quorum_zones_check_change(const QuorumMemberSet *current, const QuorumMemberSet *next,
									   QuorumNodeId *culprit);

#endif							/* QUORUM_ZONES_H */
