/*
 * prewarm.h
 *	  Prewarm the next leader with the current leader's cached pages and autovacuum counters.
 *
 * The leader writes two kinds of WAL records: the statistics counters that drive autovacuum
 * (vacuum_stats_transfer.c), and a page list, which names the 128 kB chunks of relation files that
 * it has cached (prewarm_list_cached_pages.c).  Standbys that could become leader read those chunks
 * into the operating system's page cache (prewarm_load_os_cache.c).
 */
#ifndef PGQ_PREWARM_H
#define PGQ_PREWARM_H

#include "postgres.h"

#include "access/xlogreader.h"
#include "port/atomics.h"

#include "check/check.h"
#include "core/quorum_types.h"

/* Shared state of the prewarm processes.  Accessed without a lock. */
typedef struct PgqPrewarmShared
{
	pg_atomic_uint64 counters_end;	/* end LSN of the last WAL record with autovacuum counters; 0 =
									 * none */
	pg_atomic_uint64 counters_hash;	/* hash of all counters as of that record, encoded */
	pg_atomic_uint32 counters_size;	/* size of that encoding, in bytes */
	pg_atomic_uint32 counters_applied;	/* 1 once the previous leader's counters are in force */
	pg_atomic_uint64 pages_end;	/* end LSN of the last WAL record that lists the leader's cached
								 * pages */
	pg_atomic_uint32 pages_size;
	pg_atomic_uint32 scan_duration_us;	/* time taken to build the last page list */
	pg_atomic_uint32 pages_truncated;	/* 1 if the last periodic page list was incomplete */

	/*
	 * The remaining fields are used on a standby.  "level" tells how many of the leader's cached
	 * pages this standby has in memory; for its encoding, see PGQ_PREWARM_LOADING.
	 */
	pg_atomic_uint32 level;
	pg_atomic_uint32 latest_list;	/* sequence number of the newest page list */
	pg_atomic_uint32 started_list;	/* number of the list that the loader last started */
	pg_atomic_uint32 urgent_list;	/* number of the last list sent because this standby is about to
									 * take over in a switchover */
	pg_atomic_uint64 session_bytes_total;	/* bytes that local sessions had read as of the last
											 * list */
	pg_atomic_uint64 session_bytes_recent;	/* decaying sum of their recent reads */
} PgqPrewarmShared;

extern PgqPrewarmShared *pgq_prewarm;

/* GUCs quorum.keep_warm and quorum.transfer_stats */
extern bool pgq_keep_warm;
extern bool pgq_transfer_stats;

/* ---- prewarm_schedule.c ------------------------------------------------------------ */

extern void pgq_prewarm_init(void);

extern void pgq_prewarm_launch_wal_logger_if_due(const QuorumView *view);

extern void pgq_prewarm_wal_log_final_vacuum_stats(void);

extern void pgq_prewarm_switchover_target_and_wait(const char *successor, uint64 deadline);

/*
 * A standby's prewarm level (QuorumReport.warm) tells how much of the data cached on the leader it
 * has in memory too.  The level is 0 if unknown, otherwise 1 plus that percentage.
 * PGQ_PREWARM_LOADING is ORed into it while the standby is still reading pages.
 */
#define PGQ_PREWARM_LOADING	0x80

extern uint8 pgq_prewarm_start_loader_and_get_level(void);

extern int	pgq_prewarm_level_to_percent(uint8 level);

/* ---- check_prewarm.c ------------------------------------------------------ */

extern void pgq_check_successor_prewarm_percent(PgqReportFinding found, const QuorumView *view);

/* Task flags, passed as the argument of the prewarm background worker. */
#define PGQ_PREWARM_LOG_COUNTERS	1
#define PGQ_PREWARM_LOG_PAGES		2
#define PGQ_PREWARM_LOAD_PAGES		4
#define PGQ_PREWARM_ONLY_IF_WRITTEN	8	/* log the page list only if WAL was written since the last
										 * one */
#define PGQ_PREWARM_APPLY_COUNTERS	16

/* prewarm_worker.c */
extern PGDLLEXPORT void pgq_prewarm_main(Datum arg);

/* ---- prewarm_record.c ----------------------------------------------------- */

typedef enum PgqPrewarmRecordKind
{
	PGQ_PREWARM_RECORD_COUNTERS,	/* of all relations */
	PGQ_PREWARM_RECORD_COUNTER_CHANGES,	/* vacuum counters of changed relations */
	PGQ_PREWARM_RECORD_PAGES
} PgqPrewarmRecordKind;

extern XLogRecPtr pgq_prewarm_write_record(PgqPrewarmRecordKind kind, const char *data, int length,
										   bool flush);

extern void pgq_prewarm_redo(XLogReaderState *record);

/* ---- vacuum_stats_transfer.c -------------------------------------------------------- */

extern void pgq_vacuum_stats_wal_log(bool force);

extern bool pgq_vacuum_stats_enabled(void);
extern void pgq_vacuum_stats_redo(char *data, uint32 length, bool is_full);
extern void pgq_vacuum_stats_apply_saved(void);

/* ---- os_cache_residency.c ---------------------------------------------------------- */

/* Files are tracked in chunks of this size, which matches the kernel's default readahead. */
#define PGQ_CHUNK_SIZE		(128 * 1024)
#define PGQ_CHUNK_BLOCKS	(PGQ_CHUNK_SIZE / BLCKSZ)

/* An open file, with a snapshot of which of its pages are in the OS page cache. */
typedef struct PgqFileResidency
{
	int			fd;
	int			chunk_count;
	int			pages_per_chunk;	/* OS memory pages per chunk */
	int			page_count;
	unsigned char *cached;		/* mincore() result: bit 0 is set for each cached page */
} PgqFileResidency;

extern bool pgq_page_cache_map_open(PgqFileResidency *residency, const char *path);

extern int	pgq_page_cache_map_chunk_size(const PgqFileResidency *residency, int chunk);
extern int	pgq_page_cache_map_chunk_cached_percent(const PgqFileResidency *residency, int chunk);

extern void pgq_page_cache_map_close(PgqFileResidency *residency);

/* ---- available_memory.c ---------------------------------------------------------- */

extern bool pgq_memory_is_under_pressure(void);

extern int64 pgq_memory_available_for_cache(void);

/* ---- standby_cache_reserve.c ----------------------------------------------------- */

extern uint64 pgq_prewarm_bytes_to_leave_for_sessions(uint64 memory);

/* ---- prewarm_list_cached_pages.c ----------------------------------------------------------- */

/*
 * Maximum encoded size of a page list, the WAL record in which the leader lists its cached file
 * chunks.  Consecutive chunks are encoded as one range, so this is enough for any amount of
 * contiguous data, or for about 100 GB of scattered chunks.
 */
#define PGQ_PAGE_LIST_MAX_BYTES	(2 * 1024 * 1024)

extern XLogRecPtr pgq_prewarm_wal_log_cached_page_list(uint32 target_id, uint64 deadline,
													   uint64 *bytes);

/* ---- prewarm_load_os_cache.c ------------------------------------------------------------ */

extern void pgq_prewarm_load_pages(void);

extern void pgq_prewarm_redo_save_page_list(const char *data, uint32 length);

#endif							/* PGQ_PREWARM_H */
