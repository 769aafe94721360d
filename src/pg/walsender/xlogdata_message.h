/*
 * xlogdata_message.h
 *	  The XLogData message of the replication protocol, for the wrappers of PqCommMethods.
 */
#ifndef PGQ_XLOGDATA_MESSAGE_H
#define PGQ_XLOGDATA_MESSAGE_H

#include "postgres.h"

#include "access/xlogdefs.h"

#include "base/libpq_backend.h"
#include "base/replication_message.h"

/* Return true if this is an XLogData message that is not empty, and set the range of its WAL. */
static inline bool
pgq_xlogdata_parse(char type, const char *data, size_t size, XLogRecPtr *start, XLogRecPtr *end)
{
	if (type != 'd' || size <= PGQ_XLOGDATA_HEADER_SIZE || data[0] != 'w')
		return false;
	*start = pgq_message_uint64(data + 1);
	*end = *start + (size - PGQ_XLOGDATA_HEADER_SIZE);
	return true;
}

/* Queue a message with the WAL between "from" and "to" of a message that begins at "start". */
static inline void
pgq_xlogdata_put_part(const PQcommMethods *methods, const char *data, XLogRecPtr start,
					  XLogRecPtr from, XLogRecPtr to)
{
	size_t		size = PGQ_XLOGDATA_HEADER_SIZE + (to - from);
	uint64		position = pg_hton64(from);
	char	   *part;

	if (from == start)
	{
		methods->putmessage_noblock('d', data, size);
		return;
	}
	part = palloc(size);
	memcpy(part, data, PGQ_XLOGDATA_HEADER_SIZE);
	memcpy(part + 1, &position, sizeof(position));
	memcpy(part + PGQ_XLOGDATA_HEADER_SIZE, data + PGQ_XLOGDATA_HEADER_SIZE + (from - start),
		   to - from);
	methods->putmessage_noblock('d', part, size);
	pfree(part);
}

#endif							/* PGQ_XLOGDATA_MESSAGE_H */
