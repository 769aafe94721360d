/*
 * peer_info_files.h
 *	  Save the addresses and last known WAL positions of other members in files.
 */
#ifndef PGQ_PEER_INFO_FILES_H
#define PGQ_PEER_INFO_FILES_H

#include "postgres.h"

#include "core/quorum_types.h"

extern void pgq_peer_wal_positions_save_if_leaderless(const QuorumView *view);

extern void pgq_peer_wal_positions_load_if_leaderless(QuorumView *view);

extern void pgq_peer_addresses_save(const QuorumView *view);

#endif							/* PGQ_PEER_INFO_FILES_H */
