/*
 * slot_name.c
 *	  Names of the members' replication slots and WAL streams: quorum_<node id>.
 */
#include "postgres.h"

#include "slot_name.h"

/*
 * Write a member's slot name, which is also its application_name, into "name" (NAMEDATALEN bytes).
 */
void
pgq_slot_name_for_node(QuorumNodeId id, char *name)
{
	snprintf(name, NAMEDATALEN, PGQ_SLOT_PREFIX "%u", id);
}

/*
 * Return the node ID in a member's slot name.  Returns QUORUM_NO_NODE unless the name is exactly
 * what pgq_slot_name_for_node() would produce.
 */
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
