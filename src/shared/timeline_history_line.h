/*
 * timeline_history_line.h
 *	  Parse a line of a timeline history file, in the server and in the command.
 */
#ifndef PGQ_TIMELINE_HISTORY_LINE_H
#define PGQ_TIMELINE_HISTORY_LINE_H

#include "c.h"

typedef struct PgqHistoryLine
{
	uint32		parent;			/* the timeline that ends at switch_lsn */
	uint64		switch_lsn;
	const char *reason;			/* points into the line, and may be empty */
} PgqHistoryLine;

/*
 * Parse "<parent timeline> <switch point> <reason>", as readTimeLineHistory() does.  Returns false
 * for any other line, including a blank one and a comment.
 */
pg_nodiscard static inline bool
pgq_history_line_parse(const char *line, PgqHistoryLine *entry)
{
	uint32		high;
	uint32		low;
	int			length = 0;

	if (sscanf(line, "%u %X/%X %n", &entry->parent, &high, &low, &length) != 3)
		return false;
	entry->switch_lsn = (uint64) high << 32 | low;
	entry->reason = line + length;
	return true;
}

#endif							/* PGQ_TIMELINE_HISTORY_LINE_H */
