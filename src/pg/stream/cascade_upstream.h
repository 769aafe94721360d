/*
 * cascade_upstream.h
 *	  Select the upstream server of this standby: the leader, or a member of the same site.
 */
#ifndef PGQ_CASCADE_UPSTREAM_H
#define PGQ_CASCADE_UPSTREAM_H

#include "postgres.h"

#include "core/quorum_types.h"

extern QuorumNodeId pgq_upstream_select(const QuorumView *view);

extern void pgq_upstream_mark_failed(QuorumNodeId id, const char *reason);

extern void pgq_upstream_clear_failure(QuorumNodeId id);

#endif							/* PGQ_CASCADE_UPSTREAM_H */
