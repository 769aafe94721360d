/*
 * varint_stats_encoding.h
 *	  Variable-length encoding of the numbers in prewarm WAL records.
 */
#ifndef PGQ_VARINT_STATS_ENCODING_H
#define PGQ_VARINT_STATS_ENCODING_H

#include "postgres.h"

/* Number of counters per relation that the format allows; more than any release sends. */
#define PGQ_COUNTERS_FIELDS	32

/* Maximum encoded size of a 64-bit integer. */
#define PGQ_VARINT_MAX_BYTES	10

/* Statistics counters of one table or index. */
typedef struct PgqRelationCounters
{
	uint32		database;		/* 0 for a shared relation */
	uint32		object;
	uint64		values[PGQ_COUNTERS_FIELDS];
} PgqRelationCounters;

#define PGQ_VARINT_COUNTERS_MAX_BYTES	((PGQ_COUNTERS_FIELDS + 4) * PGQ_VARINT_MAX_BYTES)

extern size_t pgq_varint_encode(unsigned char *to, uint64 value);

extern bool pgq_varint_decode(const unsigned char **next, const unsigned char *end, uint64 *value);

extern size_t pgq_vacuum_stats_encode_relation(unsigned char *to,
											   const PgqRelationCounters *counters,
											   const PgqRelationCounters *previous);

extern bool pgq_vacuum_stats_decode_relation(const unsigned char **next, const unsigned char *end,
											 PgqRelationCounters *counters);

extern int	pgq_vacuum_stats_compare_relation_oids(const PgqRelationCounters *one,
												   const PgqRelationCounters *other);

#endif							/* PGQ_VARINT_STATS_ENCODING_H */
