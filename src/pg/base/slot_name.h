/*
 * slot_name.h
 *	  The name of a member's slot and stream: quorum_<node id>.
 */
#ifndef PGQ_SLOT_NAME_H
#define PGQ_SLOT_NAME_H

#include "postgres.h"

#include "core/quorum_types.h"

#define PGQ_SLOT_PREFIX "quorum_"

/* Slot name and application_name of a member; name: NAMEDATALEN bytes. */
extern void pgq_slot_name_for_node(QuorumNodeId id, char *name);

/* Whose name it is, if it is written as above; QUORUM_NO_NODE = another one. */
extern QuorumNodeId pgq_slot_name_to_node_id(const char *name);

#endif							/* PGQ_SLOT_NAME_H */
