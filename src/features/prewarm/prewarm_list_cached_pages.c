/*
 * prewarm_list_cached_pages.c
 *	  On the leader: build the list of cached chunks of relation files.
 *
 * A chunk is 128 kB, the kernel's readahead size.  It is listed if half of it is in the OS page
 * cache or one of its pages is in shared buffers.  The latter matters because the kernel evicts the
 * hottest pages, which PostgreSQL never has to read again.
 *
 * The record consists of varints (varint_stats_encoding.c) and paths.  It starts with the target's
 * node ID.  Each file entry has the length of the path, the path, and pairs of (chunks to skip,
 * chunks to load), ending with a pair whose second number is 0.
 *
 * Large files are scanned first, since they hold nearly all the data and a hundred thousand small
 * files would not fit into the list.
 *
 * A standby loads the list from the start until its memory is full.  The list therefore has the
 * hottest chunks of large files first, such as indexes; then the small files, some of which every
 * new session reads; and last the other chunks of large files.  A file may appear twice.
 *
 * Runs in the prewarm background worker, or in the backend that requests a switchover.
 */
#include "postgres.h"

#include <sys/stat.h>

#include "access/xlogdefs.h"
#include "catalog/pg_tablespace_d.h"
#include "common/relpath.h"
#include "lib/stringinfo.h"
#include "miscadmin.h"
#include "postmaster/interrupt.h"
#include "storage/buf_internals.h"
#include "storage/bufmgr.h"
#include "utils/memutils.h"

#include "base/server_layout.h"
#include "compat_prewarm.h"
#include "net/clock.h"
#include "prewarm.h"
#include "shared/directory_scan.h"
#include "varint_stats_encoding.h"

/* Maximum number of shared buffers to examine.  With more buffers, every nth one is sampled. */
#define BUFFERS_MAX 1000000

/* Percentage of a chunk that must be in the OS page cache for it to be warm, or hot. */
#define WARM_CACHED_PERCENT	50
#define HOT_CACHED_PERCENT	75

/* How heavily a chunk is used.  The page list has the hot chunks first, then the warm ones. */
typedef enum Tier
{
	TIER_HOT,
	TIER_WARM,
	TIER_COLD					/* not listed */
} Tier;

/* Identifies the chunk that contains a page found in shared buffers. */
typedef struct ChunkTag
{
	Oid			tablespace;
	Oid			database;
	uint32		relation;
	uint32		fork;
	uint32		chunk;			/* chunk number within the fork, across all its segments */
	uint32		tier;			/* TIER_HOT if the usage count exceeds 1, otherwise TIER_WARM */
} ChunkTag;

/* State of building one page list. */
typedef struct PageScan
{
	StringInfoData tiers[TIER_COLD];
	ChunkTag   *buffered;
	int			buffered_count;
	uint64		chunk_count;	/* chunks listed so far */
	bool		large_files;	/* this round scans files larger than one chunk; otherwise the
								 * rest */
	uint64		deadline;		/* monotonic time at which to stop scanning */
	bool		truncated;		/* the scan stopped early, for lack of space or time */
} PageScan;

static int
compare_chunk_tags(const void *a, const void *b)
{
	return memcmp(a, b, sizeof(ChunkTag));	/* any consistent order will do */
}

/*
 * Build a sorted array of the chunks that have pages in shared buffers.  Buffer headers are read
 * without a lock; a concurrent change only yields one wrong chunk among thousands.
 */
static void
sample_shared_buffers(PageScan *scan)
{
	int			step = NBuffers / BUFFERS_MAX + 1;

	scan->buffered = palloc(sizeof(ChunkTag) * (NBuffers / step + 1));
	scan->buffered_count = 0;
	for (int i = 0; i < NBuffers && pgq_layout_buffers_match; i += step)
	{
		BufferDesc *buffer = GetBufferDescriptor(i);
		PgqRelFileLocator files;

		files = pgq_buffer_files(buffer);
		if (pgq_locator_relnumber(&files) == 0)
			continue;
		scan->buffered[scan->buffered_count++] = (ChunkTag) {
			pgq_locator_tablespace(&files), pgq_locator_database(&files),
			pgq_locator_relnumber(&files),
			pgq_buffer_fork(buffer), buffer->tag.blockNum / PGQ_CHUNK_BLOCKS,
			pgq_buffer_usage_count(buffer) > 1 ? TIER_HOT : TIER_WARM
		};
	}
	qsort(scan->buffered, scan->buffered_count, sizeof(ChunkTag), compare_chunk_tags);
}

/*
 * Parse a file name into the relfilenode, fork and first chunk number.  Returns false if it is not
 * a relation file.
 */
static bool
parse_relation_file_name(const char *name, ChunkTag *first)
{
	char	   *end;
	unsigned long number = strtoul(name, &end, 10);

	if (end == name || number == 0 || number > PG_UINT32_MAX)
		return false;
	first->relation = (uint32) number;
	first->fork = MAIN_FORKNUM;
	for (int fork = FSM_FORKNUM; fork <= MAX_FORKNUM && *end == '_'; fork++)
	{
		size_t		length = strlen(forkNames[fork]);

		if (strncmp(end + 1, forkNames[fork], length) != 0)
			continue;
		first->fork = fork;
		end += length + 1;
	}
	number = *end == '.' ? strtoul(end + 1, &end, 10) : 0;
	first->chunk = (uint32) (number * (RELSEG_SIZE / PGQ_CHUNK_BLOCKS));
	return *end == '\0';
}

static void
append_varint(StringInfo list, uint64 value)
{
	enlargeStringInfo(list, PGQ_VARINT_MAX_BYTES);
	list->len += pgq_varint_encode((unsigned char *) list->data + list->len, value);
}

static bool
is_in_shared_buffers(const PageScan *scan, ChunkTag chunk, Tier tier)
{
	chunk.tier = tier;
	return bsearch(&chunk, scan->buffered, scan->buffered_count, sizeof(ChunkTag),
				   compare_chunk_tags) != NULL;
}

/*
 * Classify a chunk as hot, warm or cold, given the percentage of it that is in the OS page cache.
 * A chunk of a small file that would be warm is classified as hot, so that standbys load it before
 * the warm chunks of large files.
 */
static Tier
classify_chunk(const PageScan *scan, ChunkTag chunk, int cached)
{
	if (cached >= HOT_CACHED_PERCENT || is_in_shared_buffers(scan, chunk, TIER_HOT))
		return TIER_HOT;
	if (cached >= WARM_CACHED_PERCENT || is_in_shared_buffers(scan, chunk, TIER_WARM))
		return scan->large_files ? TIER_WARM : TIER_HOT;
	return TIER_COLD;
}

/*
 * Append a file's entry to the list of one tier, if it has chunks in that tier.  tiers[] has the
 * tier of each chunk.
 */
static void
append_chunk_runs(PageScan *scan, Tier tier, const char *path, const char *tiers, int count)
{
	StringInfo	list = &scan->tiers[tier];
	int			before = 0;		/* chunks skipped before the current run */
	int			used = 0;
	bool		named = false;

	for (int i = 0; i <= count; i++)
	{
		if (i < count && tiers[i] == (char) tier)
		{
			used++;
			scan->chunk_count++;
			continue;
		}
		if (used > 0)
		{
			if (!named)
			{
				append_varint(list, strlen(path));
				appendStringInfoString(list, path);
			}
			named = true;
			append_varint(list, before);
			append_varint(list, used);
			before = used = 0;
		}
		before++;
	}
	if (named)
	{
		append_varint(list, 0);
		append_varint(list, 0);
	}
}

static void
scan_file(PageScan *scan, const char *path, ChunkTag chunk)
{
	PgqFileResidency residency;
	char	   *tiers;

	if (!pgq_page_cache_map_open(&residency, path))
		return;
	tiers = palloc(residency.chunk_count);
	for (int i = 0; i < residency.chunk_count; i++, chunk.chunk++)
		tiers[i] = (char) classify_chunk(scan, chunk,
										 pgq_page_cache_map_chunk_cached_percent(&residency, i));
	append_chunk_runs(scan, TIER_HOT, path, tiers, residency.chunk_count);
	append_chunk_runs(scan, TIER_WARM, path, tiers, residency.chunk_count);
	pfree(tiers);
	pgq_page_cache_map_close(&residency);
}

/*
 * Scan the relation files in the directory of one database, or in "global".  Sets scan->truncated
 * when a limit is reached.
 */
static void
scan_relation_files(PageScan *scan, const char *directory, ChunkTag first)
{
	char		path[MAXPGPATH];

	foreach_readable_dir_entry(entry, directory)
	{
		struct stat file;

		if (scan->truncated || ShutdownRequestPending)
			break;
		snprintf(path, sizeof(path), "%s/%s", directory, entry->d_name);
		if (!parse_relation_file_name(entry->d_name, &first) || stat(path, &file) != 0 ||
			(file.st_size > PGQ_CHUNK_SIZE) != scan->large_files)
			continue;
		scan_file(scan, path, first);
		scan->truncated =
			scan->tiers[TIER_HOT].len + scan->tiers[TIER_WARM].len >= PGQ_PAGE_LIST_MAX_BYTES / 2 ||
			QueryCancelPending || ProcDiePending || pgq_now_mono() >= scan->deadline;
	}
}

/* Scan each database directory within a tablespace directory. */
static void
scan_databases(PageScan *scan, const char *directory, Oid tablespace)
{
	char		path[MAXPGPATH];

	foreach_readable_dir_entry(entry, directory)
	{
		ChunkTag	first = {tablespace, (Oid) strtoul(entry->d_name, NULL, 10), 0, 0, 0, 0};

		snprintf(path, sizeof(path), "%s/%s", directory, entry->d_name);
		if (first.database != 0)
			scan_relation_files(scan, path, first);
	}
}

static void
scan_tablespaces(PageScan *scan)
{
	char		path[MAXPGPATH];

	foreach_readable_dir_entry(entry, "pg_tblspc")
	{
		snprintf(path, sizeof(path), "pg_tblspc/%s/%s", entry->d_name, TABLESPACE_VERSION_DIRECTORY);
		if (entry->d_name[0] != '.')
			scan_databases(scan, path, (Oid) strtoul(entry->d_name, NULL, 10));
	}
}

/*
 * Write a WAL record that lists the file chunks cached on this server.  Returns the record's end
 * LSN and sets *bytes to the total size of those chunks.  Must be called on a primary.
 *
 * target_id is the member about to take over in a switchover: the record is then flushed, and that
 * member reads the chunks without throttling.  If target_id is 0, every electable standby reads
 * them in the background.
 *
 * The scan stops at "deadline" (monotonic), or when the list reaches half of
 * PGQ_PAGE_LIST_MAX_BYTES.  The size is checked only after each file, whose entry can add up to 50
 * kB.
 */
XLogRecPtr
pgq_prewarm_wal_log_cached_page_list(uint32 target_id, uint64 deadline, uint64 *bytes)
{
	MemoryContext scratch = AllocSetContextCreate(TopMemoryContext, "pages for the WAL",
												  ALLOCSET_DEFAULT_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(scratch);
	uint64		began = pgq_now_mono();
	PageScan	scan = {.deadline = deadline};
	StringInfo	list = &scan.tiers[TIER_HOT];
	XLogRecPtr	end;

	initStringInfo(list);
	initStringInfo(&scan.tiers[TIER_WARM]);
	append_varint(list, target_id);
	sample_shared_buffers(&scan);
	for (int round = 0; round < 2; round++)
	{
		scan.large_files = round == 0;
		scan_relation_files(&scan, "global", (ChunkTag) {GLOBALTABLESPACE_OID, 0, 0, 0, 0, 0});
		scan_databases(&scan, "base", DEFAULTTABLESPACE_OID);
		scan_tablespaces(&scan);
	}
	appendBinaryStringInfo(list, scan.tiers[TIER_WARM].data, scan.tiers[TIER_WARM].len);
	end = pgq_prewarm_write_record(PGQ_PREWARM_RECORD_PAGES, list->data, list->len, target_id != 0);
	*bytes = scan.chunk_count * PGQ_CHUNK_SIZE;
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(scratch);
	pg_atomic_write_u64(&pgq_prewarm->pages_end, end);
	pg_atomic_write_u32(&pgq_prewarm->pages_size, list->len);
	if (target_id == 0)
		pg_atomic_write_u32(&pgq_prewarm->pages_truncated, scan.truncated);
	pg_atomic_write_u32(&pgq_prewarm->scan_duration_us, (uint32) (pgq_now_mono() - began));
	return end;
}
