/*
 * short_timeline_segment.h
 *	  Provide the segment file of a timeline that began and ended within one segment.
 */
#ifndef PGQ_SHORT_TIMELINE_SEGMENT_H
#define PGQ_SHORT_TIMELINE_SEGMENT_H

#include "postgres.h"

extern void pgq_short_timeline_ensure_segments(void);

#endif							/* PGQ_SHORT_TIMELINE_SEGMENT_H */
