/*
 * fuzz_delayed_broadcast.c
 *	  Fuzz target: a delayed standby's search for broadcast records in received WAL
 *	  (src/features/delayed_standby/apply_broadcast_on_receipt.c).
 *
 * The input is laid out in WAL pages and delivered in chunks.  For any chunk size, the search must
 * find the same magic strings as a bytewise scan that skips the page headers.
 */
#include "server.h"

#include "../../src/features/delayed_standby/apply_broadcast_on_receipt.c"	/* NOLINT(bugprone-suspicious-include) */

static bool
is_header(XLogRecPtr at)
{
	return at % XLOG_BLCKSZ < (at % wal_segment_size < XLOG_BLCKSZ ? SizeOfXLogLongPHD :
							   SizeOfXLogShortPHD);
}

/* The first input byte selects the start LSN, and the second selects the chunk size. */
bool
fuzz_one(const uint8_t *bytes, size_t size)
{
	static char wal[FUZZ_INPUT_MAX + 8 * SizeOfXLogLongPHD];
	XLogRecPtr	begin;
	XLogRecPtr	expected[2] = {0, 0};
	size_t		length = 0;
	size_t		part;
	size_t		fits = 0;

	if (size < 2)
		return false;
	begin = UINT64CONST(0x5000000) - 2 * XLOG_BLCKSZ + bytes[0] * 97;
	part = 1 + bytes[1] * bytes[1] / 4;
	for (size_t i = 2; i < size; length++)
	{
		/* Fill page headers with the magic string, which the search must ignore there. */
		if (is_header(begin + length))
		{
			wal[length] = PGQ_BROADCAST_MAGIC[length % MAGIC_LENGTH];
			continue;
		}
		wal[length] = (char) bytes[i++];
		fits = wal[length] == PGQ_BROADCAST_MAGIC[fits] ? fits + 1 :
			wal[length] == PGQ_BROADCAST_MAGIC[0];
		if (fits == MAGIC_LENGTH)
		{
			expected[0] = expected[0] != 0 ? expected[0] : begin + length;
			expected[1] = begin + length;
			fits = 0;
		}
	}
	first_match_lsn = last_match_lsn = InvalidXLogRecPtr;
	for (size_t at = 0; at < length; at += part)
	{
		char	   *exact = malloc(Min(part, length - at));

		memcpy(exact, wal + at, Min(part, length - at));
		pgq_delayed_scan_for_broadcasts(exact, Min(part, length - at), begin + at);
		free(exact);
	}
	/* The first and last reported LSNs must lie within the expected matches. */
	for (int i = 0; i < 2; i++)
	{
		XLogRecPtr	found = i == 0 ? first_match_lsn : last_match_lsn;

		fuzz_require((found == 0) == (expected[i] == 0));
		fuzz_require(found <= expected[i] && found + MAGIC_LENGTH + SizeOfXLogLongPHD > expected[i]);
	}
	return first_match_lsn != InvalidXLogRecPtr;
}

size_t
fuzz_seed(int number, uint8_t *bytes)
{
	static const char magic[] = PGQ_BROADCAST_MAGIC;
	size_t		size = 2 + 200 * number;

	if (number >= 80)
		return 0;
	fuzz_dice((uint64_t) number);
	for (size_t i = 0; i < size; i++)
		bytes[i] = (uint8_t) fuzz_some(0, 255);
	/* Append one to three copies of the magic string. */
	for (int i = 0; i <= number % 3; i++)
	{
		memcpy(bytes + size, magic, MAGIC_LENGTH);
		size += MAGIC_LENGTH;
	}
	return size;
}

size_t
fuzz_refused(int number, uint8_t *bytes)
{
	static const char text[] = "ab" "pgqset" "pgqsetpgqset";

	memcpy(bytes, text, sizeof(text));
	return number == 0 ? sizeof(text) - 1 : 0;
}
