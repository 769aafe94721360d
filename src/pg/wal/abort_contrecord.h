/*
 * abort_contrecord.h
 *	  Tells recovery that a record does not go on.
 */
#ifndef PGQ_ABORT_CONTRECORD_H
#define PGQ_ABORT_CONTRECORD_H

#include "postgres.h"

#include "access/xlogdefs.h"

/*
 * Recovery waits for the segment that begins at `start`, in which a record should go on that it has
 * read the beginning of: let it find there, on timeline tli, that the record does not.  False when
 * there is such a segment, or the file could not be written.
 */
extern bool pgq_contrecord_create_abort_page(TimeLineID tli, XLogRecPtr start);

/* Remove what the function above has made, in this boot or an earlier one. */
extern void pgq_contrecord_remove_abort_pages(void);

#endif							/* PGQ_ABORT_CONTRECORD_H */
