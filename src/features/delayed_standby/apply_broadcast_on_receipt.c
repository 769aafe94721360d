/*
 * apply_broadcast_on_receipt.c
 *	  Apply broadcast records on a delayed standby when they are received.
 *
 * Other members apply a broadcast record (broadcast/broadcast_record.c) when they replay it.  On a
 * delayed standby that is hours later, and a cluster secret that was replaced because it had leaked
 * would stay valid until then.
 *
 * The delayed standby's WAL receiver therefore searches the incoming bytes for the magic string of
 * such a record, which is cheap.  User data may contain the same bytes, so the WAL around a match
 * is then decoded properly.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "access/xlog_internal.h"

#include "broadcast/broadcast.h"
#include "delayed.h"
#include "wal/noop_record.h"

#define MAGIC_LENGTH	(sizeof(PGQ_BROADCAST_MAGIC) - 1)
#define RECORD_LIMIT	(2 * PGQ_BROADCAST_PAYLOAD_SIZE)

/* LSN range of the magic string matches not yet decoded; first_match_lsn = 0 means none. */
static XLogRecPtr first_match_lsn = InvalidXLogRecPtr;
static XLogRecPtr last_match_lsn = InvalidXLogRecPtr;

/* The last bytes searched so far.  The magic string may span two messages or two WAL pages. */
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

/* Remember each match of the magic string in WAL data that starts at lsn and has no page header. */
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
		/* The input is shorter than the tail buffer, so keep part of the previous tail as well. */
		more = Min(tail_length + length, sizeof(tail));
		memmove(tail, seam + tail_length + length - more, more);
		tail_length = more;
		return;
	}
	memcpy(tail, end - sizeof(tail), sizeof(tail));
	tail_length = sizeof(tail);
}

/*
 * Search newly received WAL, starting at lsn, for possible broadcast records, skipping page
 * headers.  Matches are remembered for pgq_delayed_apply_broadcasts().  Called in the delayed
 * standby's WAL receiver.
 */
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

/*
 * Decode the WAL between "from" and "end", and apply the broadcast records in it.  Decoding stops
 * after last_match_lsn, the last place where the magic string of such a record was found.  Returns
 * false if the readable WAL ended before a record after that LSN.
 */
static bool
apply_broadcasts_in_range(XLogRecPtr from, XLogRecPtr end)
{
	PgqWalReader wal = {0};
	XLogReaderState *record = NULL;

	if (pgq_delayed_reader_open(&wal, from, end))
	{
		while ((record = pgq_delayed_reader_next(&wal)) != NULL &&
			   record->ReadRecPtr <= last_match_lsn)
		{
			if (XLogRecGetRmid(record) == RM_XLOG_ID)
				pgq_broadcast_redo(record);
		}
	}
	pgq_wal_reader_close(&wal);
	return record != NULL;
}

/*
 * Apply the broadcast records that pgq_delayed_scan_for_broadcasts() has found.  WAL must be
 * flushed up to "end".  A record that is still incomplete is retried on the next call.  Called in
 * the delayed standby's WAL receiver.
 */
void
pgq_delayed_apply_broadcasts(XLogRecPtr end)
{
	XLogRecPtr	page = first_match_lsn - first_match_lsn % XLOG_BLCKSZ;

	if (first_match_lsn == InvalidXLogRecPtr)
		return;

	/*
	 * The record may start on the previous page.  Stay within this segment, because the previous
	 * segment may not exist here.
	 */
	if (XLogSegmentOffset(page, wal_segment_size) != 0)
		page -= XLOG_BLCKSZ;
	if (apply_broadcasts_in_range(page, end) || end > last_match_lsn + RECORD_LIMIT)
		first_match_lsn = InvalidXLogRecPtr;
}
