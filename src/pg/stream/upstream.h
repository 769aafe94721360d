/*
 * upstream.h
 *	  Keeps in shared memory from whom this node streams: its leader, or a member of its own site.
 */
#ifndef PGQ_UPSTREAM_H
#define PGQ_UPSTREAM_H

#include "postgres.h"

#include "core/quorum_types.h"

/* From the worker: from whom this node streams by this view; 0 = there is no leader. */
extern QuorumNodeId pgq_upstream_select(const QuorumView *view);

/* From whoever streams, or tries to: not from that member of this site, for a while. */
extern void pgq_upstream_mark_failed(QuorumNodeId id, const char *reason);

/* A stream from that member has begun. */
extern void pgq_upstream_clear_failure(QuorumNodeId id);

#endif							/* PGQ_UPSTREAM_H */
