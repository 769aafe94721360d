/*
 * old_segments.h
 *	  Removes WAL from before a checkpoint, where PostgreSQL would do so later or not at all.
 */
#ifndef PGQ_OLD_SEGMENTS_H
#define PGQ_OLD_SEGMENTS_H

#include "postgres.h"

#include "access/xlogdefs.h"

/* Somebody still has to get this one. */
typedef bool (*PgqSegmentWaits) (const char *segment);

/* All segments before that number but those that wait: how many. */
extern int	pgq_old_segments_remove(XLogSegNo keep, PgqSegmentWaits waits);

/* The oldest one that is here. */
extern XLogSegNo pgq_old_segments_first(void);

#endif							/* PGQ_OLD_SEGMENTS_H */
