/*
 * vacuum_stats_delta.h
 *	  Find the relations whose autovacuum counters have changed since the last WAL record.
 */
#ifndef PGQ_VACUUM_STATS_DELTA_H
#define PGQ_VACUUM_STATS_DELTA_H

#include "postgres.h"

#include "lib/stringinfo.h"

#include "varint_stats_encoding.h"

extern uint64 pgq_vacuum_stats_hash(const StringInfoData *encoded);
extern void pgq_vacuum_stats_append(StringInfo encoded, const PgqRelationCounters *counters,
									const PgqRelationCounters *previous);
extern void pgq_vacuum_stats_save_baseline(const StringInfoData *encoded);
extern bool pgq_vacuum_stats_encode_changes(const PgqRelationCounters *all, int count,
											StringInfo changes);

#endif							/* PGQ_VACUUM_STATS_DELTA_H */
