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
#define RECORD_LIMIT	(2 * PGQ_BROADCAST_SIZE)

/* Places where a record may be that was not read yet; 0 = none. */
static XLogRecPtr first_found = InvalidXLogRecPtr;
static XLogRecPtr last_found = InvalidXLogRecPtr;

/* The end of what came before, as the bytes may come in two parts, or on two pages. */
static char rest[MAGIC_LENGTH - 1];
static size_t rest_length = 0;
static XLogRecPtr rest_end = InvalidXLogRecPtr;

static void
note(XLogRecPtr at)
{
	if (first_found == InvalidXLogRecPtr)
		first_found = at;
	last_found = at;
}

static void
look(const char *bytes, size_t length, XLogRecPtr at)
{
	char		seam[2 * (MAGIC_LENGTH - 1)];
	size_t		more = Min(length, MAGIC_LENGTH - 1);
	const char *end = bytes + length;

	memcpy(seam, rest, rest_length);
	memcpy(seam + rest_length, bytes, more);
	if (memmem(seam, rest_length + more, PGQ_BROADCAST_MAGIC, MAGIC_LENGTH) != NULL)
		note(at);
	for (const char *found = bytes;
		 (found = memmem(found, end - found, PGQ_BROADCAST_MAGIC, MAGIC_LENGTH)) != NULL; found++)
		note(at + (found - bytes));
	if (length < sizeof(rest))
	{
		/* few bytes at the end of a page: with those before them */
		more = Min(rest_length + length, sizeof(rest));
		memmove(rest, seam + rest_length + length - more, more);
		rest_length = more;
		return;
	}
	memcpy(rest, end - sizeof(rest), sizeof(rest));
	rest_length = sizeof(rest);
}

void
pgq_late_listen(const char *bytes, size_t length, XLogRecPtr at)
{
	if (at != rest_end)
		rest_length = 0;
	rest_end = at + length;
	while (length > 0)
	{
		size_t		header = XLogSegmentOffset(at, wal_segment_size) < XLOG_BLCKSZ ?
			SizeOfXLogLongPHD : SizeOfXLogShortPHD;
		size_t		offset = at % XLOG_BLCKSZ;
		size_t		part = Min(length, (offset < header ? header : XLOG_BLCKSZ) - offset);

		if (offset >= header)
			look(bytes, part, at);
		bytes += part;
		length -= part;
		at += part;
	}
}

/* True when all that was found has been read. */
static bool
read_from(XLogRecPtr from, XLogRecPtr end)
{
	PgqLateWal	wal = {0};
	XLogReaderState *record = NULL;

	if (pgq_late_wal_open(&wal, from, end))
	{
		while ((record = pgq_late_wal_next(&wal)) != NULL && record->ReadRecPtr <= last_found)
		{
			if (XLogRecGetRmid(record) == RM_XLOG_ID)
				pgq_broadcast_after_xlog(record);
		}
	}
	pgq_late_wal_close(&wal);
	return record != NULL;
}

void
pgq_late_hear(XLogRecPtr end)
{
	XLogRecPtr	page = first_found - first_found % XLOG_BLCKSZ;

	if (first_found == InvalidXLogRecPtr)
		return;
	/* the record may begin on the page before, which is not here if that is of another segment */
	if (XLogSegmentOffset(page, wal_segment_size) != 0)
		page -= XLOG_BLCKSZ;
	if (read_from(page, end) || end > last_found + RECORD_LIMIT)
		first_found = InvalidXLogRecPtr;
}
