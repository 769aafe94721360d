/*
 * quorum_upstream.h
 *	  From whom a member streams: the leader, or the member that passes its WAL on in this site.
 */
#ifndef QUORUM_UPSTREAM_H
#define QUORUM_UPSTREAM_H

#include "quorum_types.h"

/* A member this far behind the others of its site passes nothing on. */
#define QUORUM_UPSTREAM_MAX_LAG_BYTES	(UINT64_C(64) * 1024 * 1024)

/* Is it a learner of another site than that of the voters? */
extern bool quorum_is_remote_site_learner(const QuorumView *view, const QuorumMember *member);

/*
 * From whom this node streams; 0 = there is no leader.  refused: members that it could not stream
 * from, by their place in the view.
 */
extern QuorumNodeId quorum_upstream_choose(const QuorumView *view, const bool *refused);

#endif							/* QUORUM_UPSTREAM_H */
