/*
 * replication_message.h
 *	  The layout of the messages of PostgreSQL's streaming replication protocol.
 */
#ifndef PGQ_REPLICATION_MESSAGE_H
#define PGQ_REPLICATION_MESSAGE_H

#include "port/pg_bswap.h"

#define PGQ_XLOGDATA_HEADER_SIZE	25	/* 'w', start LSN, end of the sender's WAL, send time */
#define PGQ_KEEPALIVE_SIZE			18	/* 'k', end of the sender's WAL, send time, reply wanted */

/* Return the LSN or time at this position of a message, which need not be aligned. */
static inline uint64
pgq_message_uint64(const char *bytes)
{
	uint64		value;

	memcpy(&value, bytes, sizeof(value));
	return pg_ntoh64(value);
}

#endif							/* PGQ_REPLICATION_MESSAGE_H */
