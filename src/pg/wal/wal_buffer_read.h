/*
 * wal_buffer_read.h
 *	  Read inserted but possibly unwritten WAL from the shared WAL buffers.
 */
#ifndef PGQ_WAL_BUFFER_READ_H
#define PGQ_WAL_BUFFER_READ_H

#include "postgres.h"

#include "access/xlogdefs.h"

/* Result of copying WAL from the buffers, or of validating the copy. */
typedef enum PgqWalBufferResult
{
	PGQ_WALBUF_OK,
	PGQ_WALBUF_EVICTED,			/* a buffer may have been reused for newer WAL */
	PGQ_WALBUF_SEGMENT_SWITCH,	/* the WAL reaches the end of a segment */
	PGQ_WALBUF_INVALID			/* the buffers or records are not laid out as we expect */
} PgqWalBufferResult;

extern XLogRecPtr pgq_walbuffers_wait_for_insertions(XLogRecPtr *next);

extern PgqWalBufferResult pgq_walbuffers_copy(char *to, XLogRecPtr from, XLogRecPtr end);

extern PgqWalBufferResult pgq_walbuffers_validate_records(const char *copy, XLogRecPtr from,
														  XLogRecPtr record, XLogRecPtr end);

#endif							/* PGQ_WAL_BUFFER_READ_H */
