/*
 * recycled_segments.h
 *	  Spare a standby the work of creating and removing preallocated WAL segments.
 */
#ifndef PGQ_RECYCLED_SEGMENTS_H
#define PGQ_RECYCLED_SEGMENTS_H

#include "postgres.h"

#include "access/xlogdefs.h"

extern void pgq_recycled_segments_move_to_timeline(TimeLineID new_tli);
extern void pgq_recycled_segments_reserve(TimeLineID tli, XLogRecPtr lsn, XLogRecPtr sender_end);

#endif							/* PGQ_RECYCLED_SEGMENTS_H */
