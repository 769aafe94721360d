/*
 * quorum_zone_survival.h
 *	  Check whether a member set survives the loss of any one zone.
 */
#ifndef QUORUM_ZONE_SURVIVAL_H
#define QUORUM_ZONE_SURVIVAL_H

#include "quorum_types.h"

extern int	quorum_zone_count_votes(const QuorumMemberSet *set, const char *zone);

extern QuorumRefusal quorum_zones_check_survival(const QuorumMemberSet *set, QuorumNodeId *culprit);

extern QuorumRefusal quorum_zones_check_change_keeps_survival(const QuorumMemberSet *current,
															  const QuorumMemberSet *next,
															  QuorumNodeId *culprit);

#endif							/* QUORUM_ZONE_SURVIVAL_H */
