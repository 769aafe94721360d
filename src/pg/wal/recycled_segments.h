/*
 * recycled_segments.h
 *	  Carry preallocated WAL segments over to the new timeline at a promotion.
 */
#ifndef PGQ_RECYCLED_SEGMENTS_H
#define PGQ_RECYCLED_SEGMENTS_H

#include "postgres.h"

#include "access/xlogdefs.h"

extern void pgq_recycled_segments_move_to_timeline(TimeLineID new_tli);

#endif							/* PGQ_RECYCLED_SEGMENTS_H */
