/*
 * slot_name.c
 *	  The name of a member's slot and stream: quorum_<node id>.
 */
#include "postgres.h"

#include "slot_name.h"

void
pgq_slot_name_for_node(QuorumNodeId id, char *name)
{
	snprintf(name, NAMEDATALEN, PGQ_SLOT_PREFIX "%u", id);
}

QuorumNodeId
pgq_slot_name_to_node_id(const char *name)
{
	char		canonical[NAMEDATALEN];
	QuorumNodeId id;

	if (name == NULL || strncmp(name, PGQ_SLOT_PREFIX, strlen(PGQ_SLOT_PREFIX)) != 0)
		return QUORUM_NO_NODE;
	id = (QuorumNodeId) strtoul(name + strlen(PGQ_SLOT_PREFIX), NULL, 10);
	pgq_slot_name_for_node(id, canonical);
	return strcmp(canonical, name) == 0 ? id : QUORUM_NO_NODE;
}
