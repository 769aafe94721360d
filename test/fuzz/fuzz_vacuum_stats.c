/*
 * fuzz_vacuum_stats.c
 *	  Fuzz target: the encoding of per-relation vacuum counters, which the leader writes to WAL
 *	  (src/features/prewarm/varint_stats_encoding.c).
 *
 * Decoded relations must be in strictly ascending order.  Encoding them again must preserve the
 * values, and must not take more bytes.
 */
#include "server.h"

#include "../../src/features/prewarm/varint_stats_encoding.c"	/* NOLINT(bugprone-suspicious-include) */

/* Check that the counters survive encoding and decoding.  Returns the encoded length. */
static size_t
check_round_trip(const PgqRelationCounters *counters, const PgqRelationCounters *before)
{
	unsigned char *packed = malloc(PGQ_VARINT_COUNTERS_MAX_BYTES);
	size_t		length = pgq_vacuum_stats_encode_relation(packed, counters, before);
	const unsigned char *next = packed;
	PgqRelationCounters again = *before;

	fuzz_require(length <= PGQ_VARINT_COUNTERS_MAX_BYTES);
	fuzz_require(pgq_vacuum_stats_decode_relation(&next, packed + length, &again));
	fuzz_require(next == packed + length);
	fuzz_require(memcmp(&again, counters, sizeof(again)) == 0);
	free(packed);
	return length;
}

bool
fuzz_one(const uint8_t *bytes, size_t size)
{
	const unsigned char *next = bytes;
	const unsigned char *begin = bytes;
	PgqRelationCounters now = {0};
	PgqRelationCounters before = {0};

	while (next < bytes + size && pgq_vacuum_stats_decode_relation(&next, bytes + size, &now))
	{
		fuzz_require(next <= bytes + size);
		fuzz_require(now.object != 0 && pgq_vacuum_stats_compare_relation_oids(&before, &now) < 0);
		fuzz_require(check_round_trip(&now, &before) <= (size_t) (next - begin));
		before = now;
		begin = next;
	}
	return size > 0 && begin == bytes + size;
}

size_t
fuzz_seed(int number, uint8_t *bytes)
{
	PgqRelationCounters before = {0};
	size_t		size = 0;

	if (number >= 20)
		return 0;
	fuzz_dice((uint64_t) number);
	for (int i = 0; i <= number; i++)
	{
		PgqRelationCounters now = before;
		bool		next_database = fuzz_some(0, 4) == 0;

		now.database += next_database ? (uint32) fuzz_some(1, 70000) : 0;
		now.object = (next_database ? 0 : before.object) + (uint32) fuzz_some(1, 70000);
		for (int field = 0; field < PGQ_COUNTERS_FIELDS; field++)
			now.values[field] = fuzz_some(0, 2) == 0 ? fuzz_some(0, UINT64_MAX) >> fuzz_some(0, 63) : 0;
		size += pgq_vacuum_stats_encode_relation(bytes + size, &now, &before);
		before = now;
	}
	return size;
}

size_t
fuzz_refused(int number, uint8_t *bytes)
{
	/* Truncation, a database OID that does not increase, a 65-bit number, and an unknown field. */
	static const char *const texts[] = {
		"\x05\x01", "\x00\x00\x05\x00", "\xff\xff\xff\xff\xff\xff\xff\xff\xff\x02",
		"\x05\xff\xff\xff\xff\x1f"
	};
	static const size_t sizes[] = {2, 4, 10, 6};

	if (number >= (int) lengthof(texts))
		return 0;
	memcpy(bytes, texts[number], sizes[number]);
	return sizes[number];
}
