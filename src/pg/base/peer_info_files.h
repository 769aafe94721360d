/*
 * peer_info_files.h
 *	  Where PostgreSQL of each member listens, in a file for the command pg_quorum on this host.
 */
#ifndef PGQ_PEER_INFO_FILES_H
#define PGQ_PEER_INFO_FILES_H

#include "postgres.h"

#include "core/quorum_types.h"

/* In the worker, while no majority is reachable or there is a leader.  Cheap if nothing is new. */
extern void pgq_peer_positions_save(const QuorumView *view);

/* Of a member that was not heard since this server started: what was noted. */
extern void pgq_peer_positions_load(QuorumView *view);

/* In the worker, now and then. */
extern void pgq_peer_addresses_save(const QuorumView *view);

#endif							/* PGQ_PEER_INFO_FILES_H */
