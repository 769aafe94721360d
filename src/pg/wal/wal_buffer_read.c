/*
 * wal_buffer_read.c
 *	  Read inserted but possibly unwritten WAL from the shared WAL buffers.
 *
 * PostgreSQL offers functions for reading flushed WAL only (from version 17 on, also from the
 * buffers).  Walsenders use this file to send WAL earlier (see early_send.c).  It relies on the
 * following internals, which are the same in versions 15 to 19:
 *
 * - A process that reserves WAL space holds an insertion lock until it has copied its record.
 *   GetLastImportantRecPtr() acquires each of those locks in turn, so when it returns, all records
 *   reserved earlier are complete.
 * - The page at LSN p is in buffer p / XLOG_BLCKSZ % XLOGbuffers, and is replaced only after it has
 *   been written completely.
 * - XLogCtlData, which is private to xlog.c, contains a pointer to the first buffer.
 *
 * The buffers are read without a lock.  We verify the result instead of trusting these assumptions:
 * each page header must have the expected address, and each record a valid CRC.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogrecord.h"

#include "base/compat.h"
#include "base/try_catch.h"
#include "wal_buffer_read.h"

#define CONTROL_SIZE_MAX	4096	/* upper bound for sizeof(XLogCtlData), which is under 1 kB */
#define LOCKS_SIZE_MAX		(64 * 1024)	/* upper bound for the insertion locks and their padding */

static const char *buffers = NULL;

static const char *find_wal_buffers(XLogRecPtr lsn);
static bool is_page_for_lsn(const char *page, XLogRecPtr lsn);

static Size
page_header_size(XLogRecPtr lsn)
{
	return XLogSegmentOffset(lsn, wal_segment_size) < XLOG_BLCKSZ ?
		SizeOfXLogLongPHD : SizeOfXLogShortPHD;
}

/*
 * Wait for WAL insertions in progress, and return an LSN up to which all records are completely in
 * the buffers and will not change.  *next is set to the start of the next record.
 */
XLogRecPtr
pgq_walbuffers_wait_for_insertions(XLogRecPtr *next)
{
	XLogRecPtr	end = GetXLogInsertRecPtr();

	(void) GetLastImportantRecPtr();
	*next = end;

	/*
	 * If the position is just past a page header, that page may not be initialized yet.  Stop at
	 * the page boundary.
	 */
	if (end % XLOG_BLCKSZ == page_header_size(end))
		end -= end % XLOG_BLCKSZ;
	return end;
}

/*
 * Return true if the buffer of the page containing lsn may have been reused, which is possible once
 * the whole page has been written.
 */
static bool
may_be_evicted(XLogRecPtr lsn)
{
	XLogRecPtr	page_end = lsn - lsn % XLOG_BLCKSZ + XLOG_BLCKSZ;

	pg_read_barrier();
	return GetXLogWriteRecPtr() >= page_end;
}

/*
 * Copy the WAL between "from" and "end", including page headers, out of the WAL buffers.  The copy
 * is usable only if the result is PGQ_WALBUF_OK.  "end" must not exceed the result of
 * pgq_walbuffers_wait_for_insertions().
 */
PgqWalBufferResult
pgq_walbuffers_copy(char *to, XLogRecPtr from, XLogRecPtr end)
{
	XLogRecPtr	begin = from;

	/* After an XLOG_SWITCH record, the rest of the segment has neither records nor page headers. */
	if (from / wal_segment_size != end / wal_segment_size)
		return PGQ_WALBUF_SEGMENT_SWITCH;

	if (buffers == NULL)
		buffers = find_wal_buffers(from - from % XLOG_BLCKSZ);
	if (buffers == NULL)
		return may_be_evicted(from) ? PGQ_WALBUF_EVICTED : PGQ_WALBUF_INVALID;
	if (end - from > (Size) XLOG_BLCKSZ * (XLOGbuffers - 1))
		return PGQ_WALBUF_EVICTED;
	while (from < end)
	{
		Size		offset = from % XLOG_BLCKSZ;
		Size		size = Min(XLOG_BLCKSZ - offset, end - from);
		const char *page = buffers + from / XLOG_BLCKSZ % XLOGbuffers * XLOG_BLCKSZ;

		if (!is_page_for_lsn(page, from - offset))
			return may_be_evicted(from) ? PGQ_WALBUF_EVICTED : PGQ_WALBUF_INVALID;
		memcpy(to, page + offset, size);
		to += size;
		from += size;
	}

	/*
	 * Buffers are reused in LSN order, so if the first page is still there, all later ones are too.
	 */
	return may_be_evicted(begin) ? PGQ_WALBUF_EVICTED : PGQ_WALBUF_OK;
}

/* Return true if the buffer has a valid WAL page header with the given page address. */
static bool
is_page_for_lsn(const char *page, XLogRecPtr lsn)
{
	XLogPageHeader header = (XLogPageHeader) page;

	return header->xlp_magic == XLOG_PAGE_MAGIC && header->xlp_pageaddr == lsn;
}

/*
 * Store the address of XLogCtlData in *control.  ShmemInitStruct() raises an error if the size is
 * not as expected; the caller must catch it, because it would terminate the stream.
 */
static void
find_xlog_ctl(void *control)
{
	*(const char **) control = pgq_get_xlog_ctl();
}

/*
 * Return the address of the first WAL buffer, or NULL if it cannot be found.  "lsn" is the start of
 * a page that should be in the buffers.
 *
 * The layout of XLogCtlData is private, so we scan it for a plausible pointer: aligned to
 * XLOG_BLCKSZ, and pointing shortly after the struct, the insertion locks and the xlblocks array.
 * A candidate is accepted if the expected page is found through it.
 */
static const char *
find_wal_buffers(XLogRecPtr lsn)
{
	const char *control = NULL;
	bool		is_found = pgq_try_catch(find_xlog_ctl, &control) == NULL && control != NULL;
	uintptr_t	lowest = (uintptr_t) control;
	uintptr_t	highest = lowest + CONTROL_SIZE_MAX + LOCKS_SIZE_MAX + XLOG_BLCKSZ +
		(Size) XLOGbuffers * sizeof(uint64);
	Size		offset = lsn / XLOG_BLCKSZ % XLOGbuffers * XLOG_BLCKSZ;

	for (Size at = 0; is_found && at < CONTROL_SIZE_MAX; at += sizeof(uintptr_t))
	{
		uintptr_t	value = *(const uintptr_t *) (control + at);

		if (value % XLOG_BLCKSZ == 0 && value > lowest && value < highest &&
			is_page_for_lsn((const char *) value + offset, lsn))
			return (const char *) value;
	}
	return NULL;
}

/* ---- validating copied records ---- */

/* Cursor over WAL that was copied from the buffers. */
typedef struct RecordReader
{
	const char *copy;
	XLogRecPtr	from;			/* LSN of the first byte of the copy */
	XLogRecPtr	at;
	XLogRecPtr	end;
} RecordReader;

/*
 * Consume the next "size" bytes of record data, skipping page headers.  They are copied to "to" and
 * added to *crc, each unless NULL.  Returns false if the copy ends first.
 */
static bool
read_record_bytes(RecordReader *reader, char *to, Size size, pg_crc32c *crc)
{
	while (size > 0)
	{
		Size		chunk;
		const char *bytes;

		if (reader->at % XLOG_BLCKSZ == 0)
			reader->at += page_header_size(reader->at);
		if (reader->at >= reader->end)
			return false;
		chunk = Min(size, XLOG_BLCKSZ - reader->at % XLOG_BLCKSZ);
		chunk = Min(chunk, reader->end - reader->at);
		bytes = reader->copy + (reader->at - reader->from);
		if (to != NULL)
		{
			memcpy(to, bytes, chunk);
			to += chunk;
		}
		if (crc != NULL)
			COMP_CRC32C(*crc, bytes, chunk);
		reader->at += chunk;
		size -= chunk;
	}
	return true;
}

/*
 * Verify that the WAL from "record" to "end" consists of complete records with valid CRCs.  "copy"
 * holds the WAL starting at LSN "from".
 */
PgqWalBufferResult
pgq_walbuffers_validate_records(const char *copy, XLogRecPtr from, XLogRecPtr record,
								XLogRecPtr end)
{
	RecordReader reader = {.copy = copy,.from = from,.at = record,.end = end};

	while (reader.at < end)
	{
		XLogRecord	header;
		pg_crc32c	crc;

		if (!read_record_bytes(&reader, (char *) &header, SizeOfXLogRecord, NULL) ||
			header.xl_tot_len < SizeOfXLogRecord)
			return PGQ_WALBUF_INVALID;
		INIT_CRC32C(crc);
		if (!read_record_bytes(&reader, NULL, header.xl_tot_len - SizeOfXLogRecord, &crc))
			return PGQ_WALBUF_INVALID;
		COMP_CRC32C(crc, &header, offsetof(XLogRecord, xl_crc));
		FIN_CRC32C(crc);
		if (!EQ_CRC32C(crc, header.xl_crc))
			return PGQ_WALBUF_INVALID;
		reader.at = MAXALIGN(reader.at);
	}
	return reader.at == end ? PGQ_WALBUF_OK : PGQ_WALBUF_INVALID;
}
