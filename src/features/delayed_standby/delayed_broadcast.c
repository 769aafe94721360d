/*
 * delayed_broadcast.c
 *	  A late member takes at once what the leader tells all members.
 *
 * Other members take that record (broadcast/record.c) when they replay it, which is hours later
 * here.  By then a secret that was replaced because a stranger has it would still let the stranger
 * in.
 *
 * The process that receives the WAL looks for the first bytes of such a record, which costs next to
 * nothing.  Where they are, the pages around are read as WAL: rows of users may have the same
 * bytes.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "access/xlog_internal.h"

#include "broadcast/broadcast.h"
#include "delayed.h"

#define MAGIC_LENGTH	(sizeof(PGQ_BROADCAST_MAGIC) - 1)
#define RECORD_LIMIT	(2 * PGQ_BROADCAST_PAYLOAD_SIZE)

/* Places where a record may be that was not read yet; 0 = none. */
static XLogRecPtr first_match_lsn = InvalidXLogRecPtr;
static XLogRecPtr last_match_lsn = InvalidXLogRecPtr;

/* The end of what came before, as the bytes may come in two parts, or on two pages. */
static char tail[MAGIC_LENGTH - 1];
static size_t tail_length = 0;
static XLogRecPtr tail_end_lsn = InvalidXLogRecPtr;

static void
remember_match(XLogRecPtr lsn)
{
	if (first_match_lsn == InvalidXLogRecPtr)
		first_match_lsn = lsn;
	last_match_lsn = lsn;
}

static void
search_for_magic(const char *bytes, size_t length, XLogRecPtr lsn)
{
	char		seam[2 * (MAGIC_LENGTH - 1)];
	size_t		more = Min(length, MAGIC_LENGTH - 1);
	const char *end = bytes + length;

	memcpy(seam, tail, tail_length);
	memcpy(seam + tail_length, bytes, more);
	if (memmem(seam, tail_length + more, PGQ_BROADCAST_MAGIC, MAGIC_LENGTH) != NULL)
		remember_match(lsn);
	for (const char *found = bytes;
		 (found = memmem(found, end - found, PGQ_BROADCAST_MAGIC, MAGIC_LENGTH)) != NULL; found++)
		remember_match(lsn + (found - bytes));
	if (length < sizeof(tail))
	{
		/* few bytes at the end of a page: with those before them */
		more = Min(tail_length + length, sizeof(tail));
		memmove(tail, seam + tail_length + length - more, more);
		tail_length = more;
		return;
	}
	memcpy(tail, end - sizeof(tail), sizeof(tail));
	tail_length = sizeof(tail);
}

void
pgq_delayed_scan_for_broadcasts(const char *bytes, size_t length, XLogRecPtr lsn)
{
	if (lsn != tail_end_lsn)
		tail_length = 0;
	tail_end_lsn = lsn + length;
	while (length > 0)
	{
		size_t		header = XLogSegmentOffset(lsn, wal_segment_size) < XLOG_BLCKSZ ?
			SizeOfXLogLongPHD : SizeOfXLogShortPHD;
		size_t		offset = lsn % XLOG_BLCKSZ;
		size_t		part = Min(length, (offset < header ? header : XLOG_BLCKSZ) - offset);

		if (offset >= header)
			search_for_magic(bytes, part, lsn);
		bytes += part;
		length -= part;
		lsn += part;
	}
}

/* True when all that was found has been read. */
static bool
apply_broadcasts_in_range(XLogRecPtr from, XLogRecPtr end)
{
	PgqDelayedReader	wal = {0};
	XLogReaderState *record = NULL;

	if (pgq_delayed_reader_open(&wal, from, end))
	{
		while ((record = pgq_delayed_reader_next(&wal)) != NULL && record->ReadRecPtr <= last_match_lsn)
		{
			if (XLogRecGetRmid(record) == RM_XLOG_ID)
				pgq_broadcast_redo(record);
		}
	}
	pgq_delayed_reader_close(&wal);
	return record != NULL;
}

void
pgq_delayed_apply_broadcasts(XLogRecPtr end)
{
	XLogRecPtr	page = first_match_lsn - first_match_lsn % XLOG_BLCKSZ;

	if (first_match_lsn == InvalidXLogRecPtr)
		return;
	/* the record may begin on the page before, which is not here if that is of another segment */
	if (XLogSegmentOffset(page, wal_segment_size) != 0)
		page -= XLOG_BLCKSZ;
	if (apply_broadcasts_in_range(page, end) || end > last_match_lsn + RECORD_LIMIT)
		first_match_lsn = InvalidXLogRecPtr;
}
