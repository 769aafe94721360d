/*
 * segment_fetch.h
 *	  Gets a whole segment that this server lacks from any member that has it.
 */
#ifndef PGQ_SEGMENT_FETCH_H
#define PGQ_SEGMENT_FETCH_H

#include "postgres.h"

/* Whole and durable in pg_wal when it returns true.  It may take as long as a segment does. */
extern bool pgq_segment_fetch(const char *name, const char *purpose);

#endif							/* PGQ_SEGMENT_FETCH_H */
