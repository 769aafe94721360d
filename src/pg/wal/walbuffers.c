/*
 * walbuffers.c
 *	  Reads WAL that has been inserted, but need not be written yet, from the server's WAL buffers.
 *
 * The server has functions for WAL that is flushed only (17 reads that from the buffers, too).
 * What this rests on is the same in 15 to 19:
 *
 * - Whoever reserves space in the log holds one of the insertion locks until its record is copied.
 *	 GetLastImportantRecPtr() takes all of them, one after the other.  So when it returns,
 *	 everything that was reserved before is complete.
 * - The page at position p lies in buffer p / XLOG_BLCKSZ % XLOGbuffers, and gives way to another
 *	 one only when all of it has been written.
 * - XLogCtlData, which no header declares, has a pointer to the first buffer.
 *
 * None of it is taken on trust: the pages name their position, and records have a checksum.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogrecord.h"
#include "catalog/pg_control.h"

#include "base/compat.h"
#include "walbuffers.h"

#define CONTROL_SIZE_MAX	4096	/* XLogCtlData has less than 1 kB */
#define LOCKS_SIZE_MAX		(64 * 1024) /* insertion locks, and what aligns them */

static const char *buffers = NULL;

static const char *find_wal_buffers(XLogRecPtr lsn);
static bool is_page_for_lsn(const char *page, XLogRecPtr lsn);

static Size
page_header_size(XLogRecPtr lsn)
{
	return XLogSegmentOffset(lsn, wal_segment_size) < XLOG_BLCKSZ ?
		SizeOfXLogLongPHD : SizeOfXLogShortPHD;
}

XLogRecPtr
pgq_walbuffers_wait_for_insertions(XLogRecPtr *next)
{
	XLogRecPtr	end = GetXLogInsertRecPtr();

	(void) GetLastImportantRecPtr();
	*next = end;

	/* right behind a page header: that page need not be there yet */
	if (end % XLOG_BLCKSZ == page_header_size(end))
		end -= end % XLOG_BLCKSZ;
	return end;
}

/* A buffer is used again when its page has been written, to its end. */
static bool
may_be_evicted(XLogRecPtr lsn)
{
	XLogRecPtr	page_end = lsn - lsn % XLOG_BLCKSZ + XLOG_BLCKSZ;

	pg_read_barrier();
	return GetXLogWriteRecPtr() >= page_end;
}

PgqWalBufferResult
pgq_walbuffers_copy(char *to, XLogRecPtr from, XLogRecPtr end)
{
	XLogRecPtr	begin = from;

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

	/* They are used again in order: while the first page has to stay, all have stayed. */
	return may_be_evicted(begin) ? PGQ_WALBUF_EVICTED : PGQ_WALBUF_OK;
}

static bool
is_page_for_lsn(const char *page, XLogRecPtr lsn)
{
	XLogPageHeader header = (XLogPageHeader) page;

	return header->xlp_magic == XLOG_PAGE_MAGIC && header->xlp_pageaddr == lsn;
}

/* The server throws where the size is not the expected one, which would end the stream. */
static const char *
find_xlog_ctl(void)
{
	const char *volatile control = NULL;
	MemoryContext memory = CurrentMemoryContext;

	PG_TRY();
	{
		control = pgq_get_xlog_ctl();
	}
	PG_CATCH();
	{
		MemoryContextSwitchTo(memory);
		FlushErrorState();
	}
	PG_END_TRY();
	return control;
}

/*
 * The first buffer begins at a multiple of the page size, shortly behind XLogCtlData and the
 * array with the end of each page.  The pointer to it is the one at which the right page lies.
 */
static const char *
find_wal_buffers(XLogRecPtr lsn)
{
	const char *control = find_xlog_ctl();
	uintptr_t	lowest = (uintptr_t) control;
	uintptr_t	highest = lowest + CONTROL_SIZE_MAX + LOCKS_SIZE_MAX + XLOG_BLCKSZ +
		(Size) XLOGbuffers * sizeof(uint64);
	Size		offset = lsn / XLOG_BLCKSZ % XLOGbuffers * XLOG_BLCKSZ;

	for (Size at = 0; control != NULL && at < CONTROL_SIZE_MAX; at += sizeof(uintptr_t))
	{
		uintptr_t	value = *(const uintptr_t *) (control + at);

		if (value % XLOG_BLCKSZ == 0 && value > lowest && value < highest &&
			is_page_for_lsn((const char *) value + offset, lsn))
			return (const char *) value;
	}
	return NULL;
}

/* ---- records in a copy ------------------------------------------------------------------ */

typedef struct RecordReader
{
	const char *copy;
	XLogRecPtr	from;			/* where the copy begins */
	XLogRecPtr	at;
	XLogRecPtr	end;
} RecordReader;

/* The next `size` bytes of a record, which page headers interrupt. */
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

PgqWalBufferResult
pgq_walbuffers_validate_records(const char *copy, XLogRecPtr from, XLogRecPtr record, XLogRecPtr end)
{
	RecordReader		reader = {.copy = copy,.from = from,.at = record,.end = end};

	while (reader.at < end)
	{
		XLogRecord	header;
		pg_crc32c	crc;

		if (!read_record_bytes(&reader, (char *) &header, SizeOfXLogRecord, NULL) ||
			header.xl_tot_len < SizeOfXLogRecord)
			return PGQ_WALBUF_INVALID;
		if (header.xl_rmid == RM_XLOG_ID && (header.xl_info & ~XLR_INFO_MASK) == XLOG_SWITCH)
			return PGQ_WALBUF_SEGMENT_SWITCH;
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
