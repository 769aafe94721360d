/*
 * timeline.h
 *	  Parse timeline history files, and look up WAL positions in them.
 *
 * Unlike readTimeLineHistory(), these functions report a damaged file by returning false instead of
 * terminating the process.
 */
#ifndef PGQ_TIMELINE_H
#define PGQ_TIMELINE_H

#include "postgres.h"

#include "access/xlogdefs.h"

#include "core/quorum_types.h"

/* In a history file, this precedes the 16 hexadecimal digits of a tag, and ")" follows them. */
#define PGQ_TIMELINE_TAG_PREFIX	"promotion ("

/*
 * The LSN range that one timeline contributes to a history.  For the newest timeline, end is
 * InvalidXLogRecPtr.
 */
typedef struct PgqTimelinePart
{
	TimeLineID	tli;
	XLogRecPtr	begin;
	XLogRecPtr	end;
	uint64		tag;			/* tells timelines with the same ID and begin apart; 0 if none */
} PgqTimelinePart;

/*
 * A timeline history.  A zeroed struct is a valid empty history.  "parts" is allocated with
 * malloc(), so that it is independent of memory contexts and allocation never raises an error; the
 * caller must free() it.
 */
typedef struct PgqTimelines
{
	int			count;			/* number of parts, oldest first; 0 if not loaded */
	int			capacity;
	PgqTimelinePart *parts;
} PgqTimelines;

/*
 * Read a history file into a malloc'd, NUL-terminated buffer.  Returns NULL if it cannot be read.
 */
extern char *pgq_history_file_read(const char *path, size_t *length);

/*
 * Parse the contents of timeline tli's history file.  Returns false if they are invalid, or if out
 * of memory.
 */
extern bool pgq_timeline_parse(PgqTimelines *history, TimeLineID tli, const char *text,
							   size_t length);

/*
 * Load timeline tli's history from pg_wal.  Timeline 1 needs no file.  Returns false if the file is
 * missing or invalid.
 */
extern bool pgq_timeline_load(PgqTimelines *history, TimeLineID tli);

/*
 * Load timeline tli's history from the given directory instead of pg_wal.  Returns false if the
 * file is missing or invalid.
 */
extern bool pgq_timeline_load_from(PgqTimelines *history, const char *directory, TimeLineID tli);

/*
 * Return the part of timeline tli in this history, or NULL.  This compares only the timeline ID.
 * For a position in the local WAL, use pgq_timeline_contains_ours().
 */
extern const PgqTimelinePart *pgq_timeline_find(const PgqTimelines *history, TimeLineID tli);

/*
 * Return true if the local WAL up to (tli, lsn) is a prefix of this history.  This compares the
 * switch points and tags with the local history file, because two leaders may have used one
 * timeline ID: after a forced promotion (rule F10), or after members were reset to a snapshot.
 */
extern bool pgq_timeline_contains_ours(const PgqTimelines *history, TimeLineID tli, XLogRecPtr lsn);

/*
 * Return true if the timeline IDs after "tli" make a jump, as they do when an operator has chosen a
 * leader without a majority (rules F2 and F3).
 */
extern bool pgq_timeline_was_forced_after(const PgqTimelines *history, TimeLineID tli);

/* Return the last position that "local", whose WAL ends at "end", shares with "other", or zeros. */
extern QuorumWalPos pgq_timeline_fork_point(const PgqTimelines *local, XLogRecPtr end,
											const PgqTimelines *other);

/* Return the timeline that the byte at lsn - 1 belongs to, or 0 if the history is empty. */
extern TimeLineID pgq_timeline_of(const PgqTimelines *history, XLogRecPtr lsn);

/* Return true if tli is the newest timeline of this history or one of its ancestors. */
static inline bool
pgq_timeline_has(const PgqTimelines *history, TimeLineID tli)
{
	return pgq_timeline_find(history, tli) != NULL;
}

/*
 * Return true if the history names a parent timeline.  That is false for a placeholder history
 * file, which is written for a timeline ID that was skipped because its election produced no leader
 * (rule R15).
 */
static inline bool
pgq_timeline_has_parent(const PgqTimelines *history)
{
	return history->count > 1;
}

#endif							/* PGQ_TIMELINE_H */
