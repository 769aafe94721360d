/*
 * compat_prewarm.h
 *	  Differences between PostgreSQL major versions in statistics and buffer internals.
 */
#ifndef PGQ_COMPAT_PREWARM_H
#define PGQ_COMPAT_PREWARM_H

#include "base/compat.h"

/*
 * Field names in the cumulative statistics.  PostgreSQL 16 renamed them and added the time of a
 * table's last scan; PostgreSQL 18 widened the object ID in the hash key.
 */
#if PG_VERSION_NUM >= 160000
#define PGQ_STAT_LIVE			live_tuples
#define PGQ_STAT_DEAD			dead_tuples
#define PGQ_STAT_CHANGED		mod_since_analyze
#define PGQ_STAT_INSERTED		ins_since_vacuum
#define PGQ_STAT_AUTOVACUUMS	autovacuum_count
#define PGQ_STAT_AUTOANALYZES	autoanalyze_count
#define PGQ_STAT_VACUUM_AT		last_vacuum_time
#define PGQ_STAT_AUTOVACUUM_AT	last_autovacuum_time
#define PGQ_STAT_ANALYZE_AT		last_analyze_time
#define PGQ_STAT_AUTOANALYZE_AT	last_autoanalyze_time
#define PGQ_STAT_SCAN_AT		lastscan
#define PGQ_STAT_FETCHED		blocks_fetched
#define PGQ_STAT_HIT			blocks_hit
#else
#define PGQ_STAT_LIVE			n_live_tuples
#define PGQ_STAT_DEAD			n_dead_tuples
#define PGQ_STAT_CHANGED		changes_since_analyze
#define PGQ_STAT_INSERTED		inserts_since_vacuum
#define PGQ_STAT_AUTOVACUUMS	autovac_vacuum_count
#define PGQ_STAT_AUTOANALYZES	autovac_analyze_count
#define PGQ_STAT_VACUUM_AT		vacuum_timestamp
#define PGQ_STAT_AUTOVACUUM_AT	autovac_vacuum_timestamp
#define PGQ_STAT_ANALYZE_AT		analyze_timestamp
#define PGQ_STAT_AUTOANALYZE_AT	autovac_analyze_timestamp
#define PGQ_STAT_FETCHED		n_blocks_fetched
#define PGQ_STAT_HIT			n_blocks_hit
#endif
#if PG_VERSION_NUM >= 180000
#define PGQ_STAT_OBJECT			objid
#else
#define PGQ_STAT_OBJECT			objoid
#endif

/* Relation file and fork of the page in a shared buffer. */
#if PG_VERSION_NUM >= 160000
#define pgq_buffer_files(buffer)	BufTagGetRelFileLocator(&(buffer)->tag)
#define pgq_buffer_fork(buffer)		BufTagGetForkNum(&(buffer)->tag)
#else
#define pgq_buffer_files(buffer)	((buffer)->tag.rnode)
#define pgq_buffer_fork(buffer)		((buffer)->tag.forkNum)
#endif

/* Clock-sweep usage count of a shared buffer.  PostgreSQL 19 widened the state word. */
#if PG_VERSION_NUM >= 190000
#define pgq_buffer_usage_count(buffer) \
	BUF_STATE_GET_USAGECOUNT(pg_atomic_read_u64(&(buffer)->state))
#else
#define pgq_buffer_usage_count(buffer) \
	BUF_STATE_GET_USAGECOUNT(pg_atomic_read_u32(&(buffer)->state))
#endif

#endif							/* PGQ_COMPAT_PREWARM_H */
