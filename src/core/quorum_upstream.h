/*
 * quorum_upstream.h
 *	  Choose the member from which this node streams WAL.
 */
#ifndef QUORUM_UPSTREAM_H
#define QUORUM_UPSTREAM_H

#include "quorum_types.h"

/*
 * A member that lags the most advanced member of its site by more than this is not chosen as the
 * site's cascading standby.
 */
#define QUORUM_UPSTREAM_MAX_LAG_BYTES	(UINT64_C(64) * 1024 * 1024)

extern bool quorum_is_remote_site_learner(const QuorumView *view, const QuorumMember *member);

extern QuorumNodeId quorum_upstream_choose(const QuorumView *view, const bool *refused);

#endif							/* QUORUM_UPSTREAM_H */
