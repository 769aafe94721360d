/*
 * quorum_own_removal_state.c
 *	  Track whether this node has been removed from the cluster.
 *
 * A forced leader may remove a majority of the members (rule F1) and be able to notify only some of
 * them.  A notified node must not help the others to keep the abandoned cluster running.  It grants
 * them no votes and no leases, and it advertises the newer member set, which keeps them from
 * running for election (rule F9) and makes their leader resign (rule F5).
 *
 * Members that reject this node's connections repeat the removal notice about once a second.  If
 * the notices stop, the forced leader may be gone or may have been a copy of a server, so the
 * restriction expires and the others can continue.  The restriction also does not apply to terms
 * after that of the forced leader, which may never have reached any other member (rule M10).
 *
 * Implements rule M8.
 */
#include "quorum_internal.h"

/*
 * How long a peer's report that this node was removed from the cluster stays in effect unless it is
 * repeated.  This must be longer than a reboot of the sender's host.
 */
#define REMOVAL_NOTICE_TTL_US			INT64_C(600000000)

/*
 * Return true if this node knows of a member set that is newer than its own and does not include
 * it.
 */
bool
quorum_is_removed(const QuorumNode *node)
{
	return quorum_set_id_compare(node->removed_by, node->hard.members.id) > 0;
}

/*
 * Return the term of the member set that removed this node from the cluster.  The node must not
 * vote or accept a leader in terms up to that one.  Returns 0 if that term is not later than our
 * own, or if no peer has reported the removal within REMOVAL_NOTICE_TTL_US.
 */
QuorumTerm
quorum_removal_term(const QuorumNode *node)
{
	return node->now.mono < node->removed_told + REMOVAL_NOTICE_TTL_US &&
		node->removed_by.term > node->hard.term ? node->removed_by.term : 0;
}
