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

static const char *find_buffers(XLogRecPtr position);
static bool is_page(const char *page, XLogRecPtr position);

static Size
header_size(XLogRecPtr position)
{
	return XLogSegmentOffset(position, wal_segment_size) < XLOG_BLCKSZ ?
		SizeOfXLogLongPHD : SizeOfXLogShortPHD;
}

XLogRecPtr
pgq_walbuffers_complete(XLogRecPtr *next)
{
	XLogRecPtr	end = GetXLogInsertRecPtr();

	(void) GetLastImportantRecPtr();
	*next = end;

	/* right behind a page header: that page need not be there yet */
	if (end % XLOG_BLCKSZ == header_size(end))
		end -= end % XLOG_BLCKSZ;
	return end;
}

/* A buffer is used again when its page has been written, to its end. */
static bool
may_be_gone(XLogRecPtr position)
{
	XLogRecPtr	page_end = position - position % XLOG_BLCKSZ + XLOG_BLCKSZ;

	pg_read_barrier();
	return GetXLogWriteRecPtr() >= page_end;
}

PgqWalJudgement
pgq_walbuffers_copy(char *to, XLogRecPtr from, XLogRecPtr end)
{
	XLogRecPtr	begin = from;

	if (buffers == NULL)
		buffers = find_buffers(from - from % XLOG_BLCKSZ);
	if (buffers == NULL)
		return may_be_gone(from) ? PGQ_WAL_GONE : PGQ_WAL_BAD;
	if (end - from > (Size) XLOG_BLCKSZ * (XLOGbuffers - 1))
		return PGQ_WAL_GONE;
	while (from < end)
	{
		Size		offset = from % XLOG_BLCKSZ;
		Size		size = Min(XLOG_BLCKSZ - offset, end - from);
		const char *page = buffers + from / XLOG_BLCKSZ % XLOGbuffers * XLOG_BLCKSZ;

		if (!is_page(page, from - offset))
			return may_be_gone(from) ? PGQ_WAL_GONE : PGQ_WAL_BAD;
		memcpy(to, page + offset, size);
		to += size;
		from += size;
	}

	/* They are used again in order: while the first page has to stay, all have stayed. */
	return may_be_gone(begin) ? PGQ_WAL_GONE : PGQ_WAL_GOOD;
}

static bool
is_page(const char *page, XLogRecPtr position)
{
	XLogPageHeader header = (XLogPageHeader) page;

	return header->xlp_magic == XLOG_PAGE_MAGIC && header->xlp_pageaddr == position;
}

/* The server throws where the size is not the expected one, which would end the stream. */
static const char *
find_control(void)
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
find_buffers(XLogRecPtr position)
{
	const char *control = find_control();
	uintptr_t	lowest = (uintptr_t) control;
	uintptr_t	highest = lowest + CONTROL_SIZE_MAX + LOCKS_SIZE_MAX + XLOG_BLCKSZ +
		(Size) XLOGbuffers * sizeof(uint64);
	Size		offset = position / XLOG_BLCKSZ % XLOGbuffers * XLOG_BLCKSZ;

	for (Size at = 0; control != NULL && at < CONTROL_SIZE_MAX; at += sizeof(uintptr_t))
	{
		uintptr_t	value = *(const uintptr_t *) (control + at);

		if (value % XLOG_BLCKSZ == 0 && value > lowest && value < highest &&
			is_page((const char *) value + offset, position))
			return (const char *) value;
	}
	return NULL;
}

/* ---- records in a copy ------------------------------------------------------------------ */

typedef struct Reader
{
	const char *copy;
	XLogRecPtr	from;			/* where the copy begins */
	XLogRecPtr	at;
	XLogRecPtr	end;
} Reader;

/* The next `size` bytes of a record, which page headers interrupt. */
static bool
take(Reader *reader, char *to, Size size, pg_crc32c *crc)
{
	while (size > 0)
	{
		Size		piece;
		const char *bytes;

		if (reader->at % XLOG_BLCKSZ == 0)
			reader->at += header_size(reader->at);
		if (reader->at >= reader->end)
			return false;
		piece = Min(size, XLOG_BLCKSZ - reader->at % XLOG_BLCKSZ);
		piece = Min(piece, reader->end - reader->at);
		bytes = reader->copy + (reader->at - reader->from);
		if (to != NULL)
		{
			memcpy(to, bytes, piece);
			to += piece;
		}
		if (crc != NULL)
			COMP_CRC32C(*crc, bytes, piece);
		reader->at += piece;
		size -= piece;
	}
	return true;
}

PgqWalJudgement
pgq_walbuffers_judge(const char *copy, XLogRecPtr from, XLogRecPtr record, XLogRecPtr end)
{
	Reader		reader = {.copy = copy,.from = from,.at = record,.end = end};

	while (reader.at < end)
	{
		XLogRecord	header;
		pg_crc32c	crc;

		if (!take(&reader, (char *) &header, SizeOfXLogRecord, NULL) ||
			header.xl_tot_len < SizeOfXLogRecord)
			return PGQ_WAL_BAD;
		if (header.xl_rmid == RM_XLOG_ID && (header.xl_info & ~XLR_INFO_MASK) == XLOG_SWITCH)
			return PGQ_WAL_SWITCHED;
		INIT_CRC32C(crc);
		if (!take(&reader, NULL, header.xl_tot_len - SizeOfXLogRecord, &crc))
			return PGQ_WAL_BAD;
		COMP_CRC32C(crc, &header, offsetof(XLogRecord, xl_crc));
		FIN_CRC32C(crc);
		if (!EQ_CRC32C(crc, header.xl_crc))
			return PGQ_WAL_BAD;
		reader.at = MAXALIGN(reader.at);
	}
	return reader.at == end ? PGQ_WAL_GOOD : PGQ_WAL_BAD;
}
