/*
 * segment_boundary.h
 *	  End the old leader's timeline at a WAL segment boundary in a switchover.
 */
#ifndef PGQ_SEGMENT_BOUNDARY_H
#define PGQ_SEGMENT_BOUNDARY_H

#include "postgres.h"

#include "access/xlogreader.h"

extern void pgq_segment_boundary_approach(int64 time_left_us);
extern void pgq_segment_boundary_redo(XLogReaderState *record);
extern void pgq_segment_boundary_switch_if_near(void);
extern void pgq_segment_boundary_allocate_first_segment(TimeLineID new_tli);

#endif							/* PGQ_SEGMENT_BOUNDARY_H */
