/*
 * abort_contrecord.h
 *	  Make recovery abandon an incomplete WAL record.
 */
#ifndef PGQ_ABORT_CONTRECORD_H
#define PGQ_ABORT_CONTRECORD_H

#include "postgres.h"

#include "access/xlogdefs.h"

extern bool pgq_contrecord_create_abort_page(TimeLineID tli, XLogRecPtr start);

extern void pgq_contrecord_remove_abort_pages(void);

#endif							/* PGQ_ABORT_CONTRECORD_H */
