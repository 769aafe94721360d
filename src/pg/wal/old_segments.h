/*
 * old_segments.h
 *	  Find and remove old WAL segments without a checkpoint.
 */
#ifndef PGQ_OLD_SEGMENTS_H
#define PGQ_OLD_SEGMENTS_H

#include "postgres.h"

#include "access/xlogdefs.h"

/*
 * Callback that returns true if the named segment must be kept, for example because it is not
 * archived yet.
 */
typedef bool (*PgqSegmentIsNeeded) (const char *segment);

extern int	pgq_wal_remove_segments_before(XLogSegNo keep_segno, PgqSegmentIsNeeded is_needed);

extern XLogSegNo pgq_wal_find_oldest_segment(void);

extern XLogSegNo pgq_oldest_available_segment(void);

#endif							/* PGQ_OLD_SEGMENTS_H */
