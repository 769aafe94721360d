/*
 * varint_stats_encoding.c
 *	  Variable-length encoding of the numbers in prewarm WAL records.
 *
 * An integer is stored in groups of 7 bits, least significant first.  The high bit is set in every
 * byte except the last.
 *
 * The counters of a relation are encoded as the difference between its OID and the previous
 * relation's, a bit mask of the nonzero values, and those values.  A difference of 0 cannot occur,
 * so 0 is used to introduce the OID of the next database.
 */
#include "postgres.h"

#include "varint_stats_encoding.h"

/*
 * Encode a value into "to", which must have room for PGQ_VARINT_MAX_BYTES.  Returns the number of
 * bytes written.
 */
size_t
pgq_varint_encode(unsigned char *to, uint64 value)
{
	size_t		length = 0;

	for (; value >= 0x80; value >>= 7)
		to[length++] = (unsigned char) (value | 0x80);
	to[length++] = (unsigned char) value;
	return length;
}

/*
 * Decode one value and advance *next.  Returns false if the input ends first or the value overflows
 * 64 bits.
 */
bool
pgq_varint_decode(const unsigned char **next, const unsigned char *end, uint64 *value)
{
	*value = 0;
	for (int shift = 0; *next < end && shift < 64; shift += 7)
	{
		unsigned char byte = *(*next)++;

		if (shift == 63 && byte > 1)
			return false;
		*value |= (uint64) (byte & 0x7f) << shift;
		if (byte < 0x80)
			return true;
	}
	return false;
}

/*
 * Compare two relations by database and OID, with a qsort-style result.  This is the order in which
 * counters must be encoded.
 */
int
pgq_vacuum_stats_compare_relation_oids(const PgqRelationCounters *one,
									   const PgqRelationCounters *other)
{
	if (one->database != other->database)
		return one->database < other->database ? -1 : 1;
	return one->object < other->object ? -1 : one->object > other->object;
}

/*
 * Encode the counters of a relation into "to", which must have room for
 * PGQ_VARINT_COUNTERS_MAX_BYTES.  Returns the number of bytes written.
 *
 * Relations must be encoded in the order of pgq_vacuum_stats_compare_relation_oids().  "previous" is the
 * relation encoded last, or all zeros for the first.
 */
size_t
pgq_vacuum_stats_encode_relation(unsigned char *to, const PgqRelationCounters *counters,
								 const PgqRelationCounters *previous)
{
	bool		same = previous->database == counters->database;
	size_t		length = 0;
	uint64		nonzero_mask = 0;

	for (int i = 0; i < PGQ_COUNTERS_FIELDS; i++)
		nonzero_mask |= (uint64) (counters->values[i] != 0) << i;
	if (!same)
	{
		length += pgq_varint_encode(to, 0);
		length += pgq_varint_encode(to + length, counters->database);
	}
	length += pgq_varint_encode(to + length, counters->object - (same ? previous->object : 0));
	length += pgq_varint_encode(to + length, nonzero_mask);
	for (int i = 0; i < PGQ_COUNTERS_FIELDS; i++)
	{
		if (counters->values[i] != 0)
			length += pgq_varint_encode(to + length, counters->values[i]);
	}
	return length;
}

/*
 * Decode the counters of the next relation and advance *next.  On entry, *counters must hold the
 * previous relation, or all zeros for the first.  Returns false if the input is exhausted or
 * malformed.
 */
bool
pgq_vacuum_stats_decode_relation(const unsigned char **next, const unsigned char *end,
								 PgqRelationCounters *counters)
{
	uint64		distance;
	uint64		database;
	uint64		nonzero_mask;

	if (!pgq_varint_decode(next, end, &distance))
		return false;
	if (distance == 0)
	{
		if (!pgq_varint_decode(next, end, &database) || !pgq_varint_decode(next, end, &distance) ||
			database <= counters->database || database > PG_UINT32_MAX)
			return false;
		counters->database = (uint32) database;
		counters->object = 0;
	}
	if (distance == 0 || distance > PG_UINT32_MAX - counters->object ||
		!pgq_varint_decode(next, end, &nonzero_mask) || nonzero_mask >> PGQ_COUNTERS_FIELDS != 0)
		return false;
	counters->object += (uint32) distance;
	memset(counters->values, 0, sizeof(counters->values));
	for (int i = 0; i < PGQ_COUNTERS_FIELDS; i++)
	{
		if ((nonzero_mask >> i & 1) != 0 && !pgq_varint_decode(next, end, &counters->values[i]))
			return false;
	}
	return true;
}
