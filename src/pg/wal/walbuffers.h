/*
 * walbuffers.h
 *	  Reads WAL that has been inserted, but need not be written yet, from the server's WAL buffers.
 */
#ifndef PGQ_WALBUFFERS_H
#define PGQ_WALBUFFERS_H

#include "postgres.h"

#include "access/xlogdefs.h"

typedef enum PgqWalJudgement
{
	PGQ_WAL_GOOD,
	PGQ_WAL_GONE,				/* a part of it may have made room for newer WAL */
	PGQ_WAL_SWITCHED,			/* the rest of the segment is empty: not for here */
	PGQ_WAL_BAD					/* it is not as this release expects it */
} PgqWalJudgement;

/*
 * Every record that ends here or before is in the buffers, and will never change.  It waits for
 * whoever is copying one.  *next: where the next record begins.
 */
extern XLogRecPtr pgq_walbuffers_complete(XLogRecPtr *next);

extern PgqWalJudgement pgq_walbuffers_copy(char *to, XLogRecPtr from, XLogRecPtr end);

/* A copy that begins at `from`: are the records from `record` to `end` whole? */
extern PgqWalJudgement pgq_walbuffers_judge(const char *copy, XLogRecPtr from, XLogRecPtr record,
											XLogRecPtr end);

#endif							/* PGQ_WALBUFFERS_H */
