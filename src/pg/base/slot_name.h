/*
 * slot_name.h
 *	  Names of the members' replication slots and WAL streams: quorum_<node id>.
 */
#ifndef PGQ_SLOT_NAME_H
#define PGQ_SLOT_NAME_H

#include "postgres.h"

#include "core/quorum_types.h"

#define PGQ_SLOT_PREFIX "quorum_"

extern void pgq_slot_name_for_node(QuorumNodeId id, char *name);

extern QuorumNodeId pgq_slot_name_to_node_id(const char *name);

#endif							/* PGQ_SLOT_NAME_H */
