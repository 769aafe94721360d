/*
 * timeline.h
 *	  Reads timeline history files into a table that can be asked about positions.
 */
#ifndef PGQ_TIMELINE_H
#define PGQ_TIMELINE_H

#include "postgres.h"

#include "access/xlogdefs.h"

/* One part of the log, from begin to end; the last part has no end (InvalidXLogRecPtr). */
typedef struct PgqTimelinePart
{
	TimeLineID	tli;
	XLogRecPtr	begin;
	XLogRecPtr	end;
} PgqTimelinePart;

/* Zeroed = empty.  Owns its memory (malloc: it must survive contexts and never throws). */
typedef struct PgqTimelines
{
	int			count;			/* parts, oldest first; 0 = not loaded */
	int			capacity;
	PgqTimelinePart *parts;
} PgqTimelines;

/* A history file, from malloc, with a NUL behind it; NULL when it cannot be read. */
extern char *pgq_history_file_read(const char *path, size_t *length);

/* Parse the text of tli's history file.  False when damaged or out of memory. */
extern bool pgq_timeline_parse(PgqTimelines *history, TimeLineID tli, const char *text,
							   size_t length);

/* Read it from pg_wal; timeline 1 needs no file.  False when missing or damaged. */
extern bool pgq_timeline_load(PgqTimelines *history, TimeLineID tli);

/* The same from a directory to which WAL was moved. */
extern bool pgq_timeline_load_from(PgqTimelines *history, const char *directory, TimeLineID tli);

/* Does the log that ends at (tli, lsn) lie wholly inside this history? */
extern bool pgq_timeline_contains(const PgqTimelines *history, TimeLineID tli, XLogRecPtr lsn);

/*
 * The same of the log of this node, of which pg_wal has the history.  The number of a timeline says
 * too little: on two sides of a cut two leaders may have had one term (F10).
 */
extern bool pgq_timeline_contains_ours(const PgqTimelines *history, TimeLineID tli, XLogRecPtr lsn);

/* Is tli this timeline or an ancestor of it? */
extern bool pgq_timeline_has(const PgqTimelines *history, TimeLineID tli);

/* The timeline byte lsn - 1 belongs to; 0 when history is empty. */
extern TimeLineID pgq_timeline_of(const PgqTimelines *history, XLogRecPtr lsn);

/* Placeholders (R15) name no parent. */
static inline bool
pgq_timeline_has_parent(const PgqTimelines *history)
{
	return history->count > 1;
}

#endif							/* PGQ_TIMELINE_H */
