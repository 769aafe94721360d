/*
 * short_timeline.h
 *	  Keeps the segment of a timeline that ended in the segment in which it began.
 */
#ifndef PGQ_SHORT_TIMELINE_H
#define PGQ_SHORT_TIMELINE_H

#include "postgres.h"

/*
 * P8: see to it that the end of each timeline in our history can be sent, also when the next one
 * ended in the same segment.  In the startup process, before a promotion; a failure is logged.
 */
extern void pgq_short_timeline_ensure_segments(void);

#endif							/* PGQ_SHORT_TIMELINE_H */
