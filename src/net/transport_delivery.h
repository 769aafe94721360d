/*
 * transport_delivery.h
 *	  Frames that carry a new cluster secret to a node, and its answer.
 */
#ifndef PGQ_TRANSPORT_DELIVERY_H
#define PGQ_TRANSPORT_DELIVERY_H

#include "transport_peers.h"

extern bool pgq_delivery_handle_frame(const PgqLink *link, PgqFrameType type, const uint8 *payload,
									  size_t size);

#endif							/* PGQ_TRANSPORT_DELIVERY_H */
