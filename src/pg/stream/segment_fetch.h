/*
 * segment_fetch.h
 *	  Fetch a missing WAL segment from another member.
 */
#ifndef PGQ_SEGMENT_FETCH_H
#define PGQ_SEGMENT_FETCH_H

#include "postgres.h"

#include "access/xlogdefs.h"

#include "core/quorum_types.h"

extern int	pgq_fetch_partial_wal_segment_to_fd(const QuorumMember *member, TimeLineID tli,
												XLogSegNo segno, int fd);

extern bool pgq_fetch_wal_segment_from_any_member(const char *name, const char *purpose);

#endif							/* PGQ_SEGMENT_FETCH_H */
