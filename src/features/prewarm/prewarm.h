/*
 * prewarm.h
 *	  The next leader is as fast as this one: it knows what only the memory of the leader had.
 */
#ifndef PGQ_PREWARM_H
#define PGQ_PREWARM_H

#include "postgres.h"

#include "access/xlogreader.h"
#include "port/atomics.h"

#include "check/check.h"
#include "core/quorum_types.h"

/* What the processes of this folder tell each other.  No lock. */
typedef struct PgqPrewarmShared
{
	pg_atomic_uint64 counters_end;	/* where the last record with counters ends; 0 = none */
	pg_atomic_uint64 counters_hash; /* of what it says */
	pg_atomic_uint32 counters_size; /* how long such a record is */
	pg_atomic_uint64 pages_end; /* the same of a list of pages */
	pg_atomic_uint32 pages_size;
	pg_atomic_uint32 scan_duration_us;	/* how long it takes to list the pages */
	pg_atomic_uint32 pages_truncated; /* 1: there are more than it has room for */

	/* of a standby: QuorumFacts.warm, and what leads to it */
	pg_atomic_uint32 level;
	pg_atomic_uint32 latest_list;		/* the number of the last one that is to be read */
	pg_atomic_uint32 started_list;		/* ... that a process has begun with */
	pg_atomic_uint32 urgent_list;		/* ... with which this server was about to lead */
	pg_atomic_uint64 session_bytes_total;	/* bytes that its sessions had read at the last list */
	pg_atomic_uint64 session_bytes_recent;	/* ... and how many of them still count */
} PgqPrewarmShared;

extern PgqPrewarmShared *pgq_prewarm;

/* quorum.keep_warm */
extern bool pgq_keep_warm;

/* ---- prewarm.c ------------------------------------------------------------ */

/* From _PG_init. */
extern void pgq_prewarm_init(void);

/* From the worker, once a second. */
extern void pgq_prewarm_tick(const QuorumView *view);

/* From the worker, right before no more WAL of this leader reaches the disk. */
extern void pgq_prewarm_log_final_counters(void);

/*
 * In a backend of the leader: before it hands over to that member (empty: the one that would win)
 * this one reads what is in use here, for as long as it may.  Clients are served meanwhile.
 */
extern void pgq_prewarm_before_switchover(const char *successor, uint64 deadline);

/* How warm this standby is: QuorumFacts.warm, and this bit while it reads more.  For the worker. */
#define PGQ_PREWARM_LOADING	0x80

extern uint8 pgq_prewarm_poll_level(void);

/* What a member says of itself with it; -1 = it does not know. */
extern int	pgq_prewarm_level_to_percent(uint8 level);

/* ---- check_prewarm.c ------------------------------------------------------ */

extern void pgq_check_prewarm(PgqReportFinding found, const QuorumView *view);

/* What the background worker does. */
#define PGQ_PREWARM_LOG_COUNTERS	1
#define PGQ_PREWARM_LOG_PAGES		2
#define PGQ_PREWARM_LOAD_PAGES			4
#define PGQ_PREWARM_ONLY_IF_WRITTEN		8	/* ... else no pages */

/* prewarm_worker.c */
extern PGDLLEXPORT void pgq_warm_main(Datum arg);

/* ---- prewarm_record.c ----------------------------------------------------- */

typedef enum PgqPrewarmRecordKind
{
	PGQ_PREWARM_RECORD_COUNTERS,
	PGQ_PREWARM_RECORD_PAGES
} PgqPrewarmRecordKind;

/* On a primary.  Returns where it ends; flush: it is on the disk then. */
extern XLogRecPtr pgq_prewarm_write_record(PgqPrewarmRecordKind kind, const char *data, int length, bool flush);

/* In the startup process, behind PostgreSQL's own function.  Never throws. */
extern void pgq_prewarm_redo(XLogReaderState *record);

/* ---- vacuum_stats.c -------------------------------------------------------- */

/* On a primary.  last: also when nothing has changed, and flushed. */
extern void pgq_vacuum_stats_log(bool force);

/* In the startup process; may throw. */
extern void pgq_vacuum_stats_redo(const char *data, uint32 length);

/* ---- file_residency.c ---------------------------------------------------------- */

/* The system reads so much ahead. */
#define PGQ_CHUNK_SIZE		(128 * 1024)
#define PGQ_CHUNK_BLOCKS	(PGQ_CHUNK_SIZE / BLCKSZ)

typedef struct PgqFileResidency
{
	int			fd;
	int			chunk_count;
	int			pages_per_chunk;			/* pages of memory in one */
	int			page_count;
	unsigned char *cached;		/* of each page: bit 0 */
} PgqFileResidency;

/* False, and nothing to close, when there is nothing to read. */
extern bool pgq_residency_open(PgqFileResidency *residency, const char *path);

/* The bytes of memory that a piece takes, and how many percent of them are in the cache. */
extern int	pgq_residency_chunk_bytes(const PgqFileResidency *residency, int chunk);
extern int	pgq_residency_cached_percent(const PgqFileResidency *residency, int chunk);

extern void pgq_residency_close(PgqFileResidency *residency);

/* ---- memory_limit.c ---------------------------------------------------------- */

/* Somebody waited for memory lately. */
extern bool pgq_memory_is_under_pressure(void);

/* So many bytes of files this server may read into the system's cache. */
extern int64 pgq_memory_available_for_cache(void);

/* ---- cache_share.c ----------------------------------------------------- */

/* So many of these bytes are left to the readers of this standby.  Once for each list. */
extern uint64 pgq_prewarm_reserve_for_sessions(uint64 memory);

/* ---- prewarm_scan.c ----------------------------------------------------------- */

/* A list is not longer: any size in one piece, or some 100 GB in single pieces. */
#define PGQ_PAGE_LIST_MAX_BYTES	(2 * 1024 * 1024)

/*
 * On a primary.  whom: that member reads them at once; 0 = each that could lead, by and by.  until:
 * the list has what was found by then.
 */
extern XLogRecPtr pgq_prewarm_log_pages(uint32 target_id, uint64 deadline, uint64 *bytes);

/* ---- prewarm_load.c ------------------------------------------------------------ */

/* In a background worker of a standby. */
extern void pgq_prewarm_load_pages(void);

/* In the worker, with each heartbeat: starts the former for a new list. */
extern void pgq_prewarm_start_loader_if_needed(void);

/* In the startup process; may throw. */
extern void pgq_prewarm_redo_pages(const char *data, uint32 length);

#endif							/* PGQ_PREWARM_H */
