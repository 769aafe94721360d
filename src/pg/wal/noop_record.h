/*
 * noop_record.h
 *	  Write and recognize the XLOG_NOOP records in which this extension sends data to standbys.
 *
 * PostgreSQL ignores the contents of such a record.  Ours begin with one of the magic strings
 * below, and a release ignores strings that it does not know.  A changed layout therefore needs a
 * new string.
 */
#ifndef PGQ_NOOP_RECORD_H
#define PGQ_NOOP_RECORD_H

#include "postgres.h"

#include "access/xlog.h"
#include "access/xloginsert.h"
#include "access/xlogreader.h"
#include "catalog/pg_control.h"

#define PGQ_MAGIC_SIZE				8	/* stored without a terminator */

#define PGQ_AHEAD_MAGIC				"pgqahead"	/* pages_ahead.c */
#define PGQ_ARCHIVE_MAGIC			"pgqarch1"	/* archive_progress.c */
#define PGQ_BROADCAST_MAGIC			"pgqsett"	/* broadcast_record.c, which adds a digit */
#define PGQ_CLOCK_MAGIC				"pgqclock"	/* cluster_clock.c */
#define PGQ_DRILL_MAGIC				"pgqdrill"	/* drill_history.c */
#define PGQ_LOST_SLOTS_MAGIC		"pgqlost1"	/* lost_slots.c */
#define PGQ_SLOT_MAGIC				"pgqslot1"	/* slot_logger.c */
#define PGQ_COUNTERS_MAGIC			"pgqcount"	/* prewarm_record.c */
#define PGQ_COUNTER_CHANGES_MAGIC	"pgqdelta"	/* prewarm_record.c */
#define PGQ_PAGES_MAGIC				"pgqpages"	/* prewarm_record.c */

/*
 * Insert a record that consists of "head", which must not be empty, and "rest".  Returns its end
 * LSN, and does not flush it.  "flags" is XLOG_MARK_UNIMPORTANT or 0.
 */
static inline XLogRecPtr
pgq_noop_insert(const void *head, int head_size, const void *rest, int rest_size, uint8 flags)
{
	XLogBeginInsert();
	XLogRegisterData((char *) head, head_size);
	if (rest_size > 0)
		XLogRegisterData((char *) rest, rest_size);
	XLogSetRecordFlags(flags);
	return XLogInsert(RM_XLOG_ID, XLOG_NOOP);
}

/* Return true if an RM_XLOG_ID record is an XLOG_NOOP with this magic string and minimum size. */
static inline bool
pgq_noop_match(XLogReaderState *record, const char *magic, size_t min_size)
{
	return (XLogRecGetInfo(record) & ~XLR_INFO_MASK) == XLOG_NOOP &&
		XLogRecGetDataLen(record) >= Max(min_size, PGQ_MAGIC_SIZE) &&
		memcmp(XLogRecGetData(record), magic, strlen(magic)) == 0;
}

#endif							/* PGQ_NOOP_RECORD_H */
