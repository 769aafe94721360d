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
typedef struct PgqWarm
{
	pg_atomic_uint64 counters_end;	/* where the last record with counters ends; 0 = none */
	pg_atomic_uint64 counters_hash; /* of what it says */
	pg_atomic_uint32 counters_size; /* how long such a record is */
	pg_atomic_uint64 pages_end; /* the same of a list of pages */
	pg_atomic_uint32 pages_size;
	pg_atomic_uint32 pages_us;	/* how long it takes to list the pages */
	pg_atomic_uint32 pages_cut; /* 1: there are more than it has room for */

	/* of a standby: QuorumFacts.warm, and what leads to it */
	pg_atomic_uint32 level;
	pg_atomic_uint32 lists;		/* the number of the last one that is to be read */
	pg_atomic_uint32 begun;		/* ... that a process has begun with */
	pg_atomic_uint32 hurry;		/* ... with which this server was about to lead */
	pg_atomic_uint64 readers_read;	/* bytes that its sessions had read at the last list */
	pg_atomic_uint64 readers_lately;	/* ... and how many of them still count */
} PgqWarm;

extern PgqWarm *pgq_warm;

/* quorum.keep_warm */
extern bool pgq_keep_warm;

/* ---- prewarm.c ------------------------------------------------------------ */

/* From _PG_init. */
extern void pgq_warm_init(void);

/* From the worker, once a second. */
extern void pgq_warm_step(const QuorumView *view);

/* From the worker, right before no more WAL of this leader reaches the disk. */
extern void pgq_warm_last(void);

/*
 * In a backend of the leader: before it hands over to that member (empty: the one that would win)
 * this one reads what is in use here, for as long as it may.  Clients are served meanwhile.
 */
extern void pgq_warm_up(const char *successor, uint64 give_up_at);

/* How warm this standby is: QuorumFacts.warm, and this bit while it reads more.  For the worker. */
#define PGQ_WARM_READS	0x80

extern uint8 pgq_warm_level(void);

/* What a member says of itself with it; -1 = it does not know. */
extern int	pgq_warm_percent(uint8 level);

/* ---- check_prewarm.c ------------------------------------------------------ */

extern void pgq_check_warm(PgqReportFinding found, const QuorumView *view);

/* What the background worker does. */
#define PGQ_WARM_TELL_COUNTERS	1
#define PGQ_WARM_TELL_PAGES		2
#define PGQ_WARM_KEEP			4
#define PGQ_WARM_IF_WRITTEN		8	/* ... else no pages */

/* prewarm_worker.c */
extern PGDLLEXPORT void pgq_warm_main(Datum arg);

/* ---- prewarm_record.c ----------------------------------------------------- */

typedef enum PgqWarmRecord
{
	PGQ_WARM_COUNTERS,
	PGQ_WARM_PAGES
} PgqWarmRecord;

/* On a primary.  Returns where it ends; flush: it is on the disk then. */
extern XLogRecPtr pgq_warm_record(PgqWarmRecord kind, const char *data, int length, bool flush);

/* In the startup process, behind PostgreSQL's own function.  Never throws. */
extern void pgq_warm_after_xlog(XLogReaderState *record);

/* ---- vacuum_stats.c -------------------------------------------------------- */

/* On a primary.  last: also when nothing has changed, and flushed. */
extern void pgq_counters_tell(bool last);

/* In the startup process; may throw. */
extern void pgq_counters_take(const char *data, uint32 length);

/* ---- file_residency.c ---------------------------------------------------------- */

/* The system reads so much ahead. */
#define PGQ_PIECE_SIZE		(128 * 1024)
#define PGQ_PIECE_BLOCKS	(PGQ_PIECE_SIZE / BLCKSZ)

typedef struct PgqPieces
{
	int			fd;
	int			count;
	int			each;			/* pages of memory in one */
	int			pages;
	unsigned char *cached;		/* of each page: bit 0 */
} PgqPieces;

/* False, and nothing to close, when there is nothing to read. */
extern bool pgq_pieces_open(PgqPieces *pieces, const char *path);

/* The bytes of memory that a piece takes, and how many percent of them are in the cache. */
extern int	pgq_pieces_size(const PgqPieces *pieces, int piece);
extern int	pgq_pieces_cached(const PgqPieces *pieces, int piece);

extern void pgq_pieces_close(PgqPieces *pieces);

/* ---- memory_limit.c ---------------------------------------------------------- */

/* Somebody waited for memory lately. */
extern bool pgq_memory_is_short(void);

/* So many bytes of files this server may read into the system's cache. */
extern int64 pgq_memory_for_files(void);

/* ---- cache_share.c ----------------------------------------------------- */

/* So many of these bytes are left to the readers of this standby.  Once for each list. */
extern uint64 pgq_readers_share(uint64 memory);

/* ---- prewarm_scan.c ----------------------------------------------------------- */

/* A list is not longer: any size in one piece, or some 100 GB in single pieces. */
#define PGQ_PAGES_MAX	(2 * 1024 * 1024)

/*
 * On a primary.  whom: that member reads them at once; 0 = each that could lead, by and by.  until:
 * the list has what was found by then.
 */
extern XLogRecPtr pgq_pages_tell(uint32 whom, uint64 until, uint64 *bytes);

/* ---- prewarm_load.c ------------------------------------------------------------ */

/* In a background worker of a standby. */
extern void pgq_pages_keep(void);

/* In the worker, with each heartbeat: starts the former for a new list. */
extern void pgq_pages_step(void);

/* In the startup process; may throw. */
extern void pgq_pages_take(const char *data, uint32 length);

#endif							/* PGQ_PREWARM_H */
