/*
 * quorum_removed.c
 *	  Whether this node was removed from the cluster, as far as it knows.
 *
 * A forced leader may have removed a majority (F1), and reach only some of them.  Whoever knows
 * does not help the others to lead a cluster that was given up: it gives them no vote and no
 * promise, and to them it is one that has the later set, so they do not stand (F9), nor go on
 * leading (F5).
 *
 * Whoever refuses its connections says so about once a second.  When nobody does any more, that
 * leader may be gone for good, or was a copy, and the others have to go on without it.  Terms
 * beyond that one are none of this either: the leader may have reached nobody else (M10).
 *
 * Rules: M8.
 */
#include "quorum_internal.h"

/* Longer than a host needs to boot. */
#define REMOVAL_NOTICE_TTL_US			INT64_C(600000000)

bool
quorum_is_removed(const QuorumNode *node)
{
	return quorum_set_id_compare(node->removed_by, node->hard.members.id) > 0;
}

QuorumTerm
quorum_removal_term(const QuorumNode *node)
{
	return node->now.mono < node->removed_told + REMOVAL_NOTICE_TTL_US &&
		node->removed_by.term > node->hard.term ? node->removed_by.term : 0;
}
