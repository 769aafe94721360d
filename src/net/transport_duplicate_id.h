/*
 * transport_duplicate_id.h
 *	  Detect two servers that use the same node ID.
 */
#ifndef PGQ_TRANSPORT_DUPLICATE_ID_H
#define PGQ_TRANSPORT_DUPLICATE_ID_H

#include "transport_peers.h"

extern PgqVerdict pgq_handshake_check_duplicate_node_id(const PgqIdentity *identity,
														const PgqSocket *sock, const char *from,
														uint64 now);

#endif							/* PGQ_TRANSPORT_DUPLICATE_ID_H */
