/*
 * walbuffers.h
 *	  Reads WAL that has been inserted, but need not be written yet, from the server's WAL buffers.
 */
#ifndef PGQ_WALBUFFERS_H
#define PGQ_WALBUFFERS_H

#include "postgres.h"

#include "access/xlogdefs.h"

typedef enum PgqWalBufferResult
{
	PGQ_WALBUF_OK,
	PGQ_WALBUF_EVICTED,				/* a part of it may have made room for newer WAL */
	PGQ_WALBUF_SEGMENT_SWITCH,			/* the rest of the segment is empty: not for here */
	PGQ_WALBUF_INVALID					/* it is not as this release expects it */
} PgqWalBufferResult;

/*
 * Every record that ends here or before is in the buffers, and will never change.  It waits for
 * whoever is copying one.  *next: where the next record begins.
 */
extern XLogRecPtr pgq_walbuffers_wait_for_insertions(XLogRecPtr *next);

extern PgqWalBufferResult pgq_walbuffers_copy(char *to, XLogRecPtr from, XLogRecPtr end);

/* A copy that begins at `from`: are the records from `record` to `end` whole? */
extern PgqWalBufferResult pgq_walbuffers_validate_records(const char *copy, XLogRecPtr from, XLogRecPtr record,
											XLogRecPtr end);

#endif							/* PGQ_WALBUFFERS_H */
