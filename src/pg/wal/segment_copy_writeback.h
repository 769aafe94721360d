/*
 * segment_copy_writeback.h
 *	  Write the first segment of a new timeline to disk while PostgreSQL is still copying it.
 */
#ifndef PGQ_SEGMENT_COPY_WRITEBACK_H
#define PGQ_SEGMENT_COPY_WRITEBACK_H

extern void pgq_segment_writeback_start(void);

#endif							/* PGQ_SEGMENT_COPY_WRITEBACK_H */
