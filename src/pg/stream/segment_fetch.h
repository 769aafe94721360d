/*
 * segment_fetch.h
 *	  Fetch a missing WAL segment from another member.
 */
#ifndef PGQ_SEGMENT_FETCH_H
#define PGQ_SEGMENT_FETCH_H

#include "postgres.h"

extern bool pgq_segment_fetch(const char *name, const char *purpose);

#endif							/* PGQ_SEGMENT_FETCH_H */
