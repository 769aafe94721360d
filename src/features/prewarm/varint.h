/*
 * varint.h
 *	  What a leader tells the next one, as bytes of its WAL.
 */
#ifndef PGQ_VARINT_H
#define PGQ_VARINT_H

#include "postgres.h"

/* More than any release sends. */
#define PGQ_COUNTERS_FIELDS	32

/* A number takes so many bytes at most. */
#define PGQ_VARINT_MAX_BYTES	10

/* Of a table or an index. */
typedef struct PgqRelationCounters
{
	uint32		database;		/* 0 = shared by all */
	uint32		object;
	uint64		values[PGQ_COUNTERS_FIELDS];
} PgqRelationCounters;

#define PGQ_VARINT_COUNTERS_MAX_BYTES	((PGQ_COUNTERS_FIELDS + 4) * PGQ_VARINT_MAX_BYTES)

/* Writes a number, and returns how many bytes it takes. */
extern size_t pgq_varint_encode(unsigned char *to, uint64 value);

/* False at the end, and when there is no such number. */
extern bool pgq_varint_decode(const unsigned char **next, const unsigned char *end, uint64 *value);

/*
 * The same with the counters of a relation.  They come in the order of pgq_varint_compare_relations(); before
 * is the one that was written last, zeros for the first.
 */
extern size_t pgq_varint_encode_counters(unsigned char *to, const PgqRelationCounters *counters,
									  const PgqRelationCounters *previous);

/* counters has the one that was read last, and gets the next one. */
extern bool pgq_varint_decode_counters(const unsigned char **next, const unsigned char *end,
									PgqRelationCounters *counters);

/* < 0: one comes before the other. */
extern int	pgq_varint_compare_relations(const PgqRelationCounters *one, const PgqRelationCounters *other);

#endif							/* PGQ_VARINT_H */
