/*
 * old_segments.h
 *	  Removes WAL from before a checkpoint, where PostgreSQL would do so later or not at all.
 */
#ifndef PGQ_OLD_SEGMENTS_H
#define PGQ_OLD_SEGMENTS_H

#include "postgres.h"

#include "access/xlogdefs.h"

/* Somebody still has to get this one. */
typedef bool (*PgqSegmentIsNeeded) (const char *segment);

/* All segments before that number but those that wait: how many. */
extern int	pgq_wal_remove_segments_before(XLogSegNo keep_segno, PgqSegmentIsNeeded is_needed);

/* The oldest one that is here. */
extern XLogSegNo pgq_wal_find_oldest_segment(void);

#endif							/* PGQ_OLD_SEGMENTS_H */
