/*
 * prewarm_scan.c
 *	  On the leader: which pieces of its files the system has in memory.
 *
 * A piece is 128 kB, as much as the system reads at once.  It is in use when half of it is in the
 * system's cache, or a page of it in PostgreSQL's own: what is read most stays there, so that the
 * system forgets it.
 *
 * The list is text and numbers (varint.c): for each file the length of its name and the name, then
 * how many pieces follow that are not in use, and how many that are, up to a 0 for the latter.
 *
 * Nearly all bytes are in few large files, so these are looked at first: a hundred thousand small
 * ones have no room in the list.
 *
 * A standby reads the beginning of the list, as far as its memory goes.  So the list begins with
 * what is used most, such as indexes.  Then come the small files, of which each new session reads
 * some, and last the other pieces of the large ones.  A file may be named twice.
 */
#include "postgres.h"

#include <dirent.h>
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

#include "compat_prewarm.h"
#include "net/clock.h"
#include "prewarm.h"
#include "varint.h"

/* Of PostgreSQL's buffers so many are looked at: with more of them every second one, and so on. */
#define BUFFERS_MAX 1000000

/* So many percent of a piece are in the system's cache, if it is in use, and if it is used most. */
#define WARM_CACHED_PERCENT 50
#define HOT_CACHED_PERCENT 75

/* The parts of the list, in their order. */
typedef enum Tier
{
	TIER_HOT,
	TIER_WARM,
	TIER_COLD						/* in none of them */
} Tier;

/* A page in shared buffers, by its file and its piece of that. */
typedef struct ChunkTag
{
	Oid			tablespace;
	Oid			database;
	uint32		relation;
	uint32		fork;
	uint32		chunk;			/* of the whole relation */
	uint32		tier;			/* TIER_HOT, if the page was asked for more than once */
} ChunkTag;

typedef struct PageScan
{
	StringInfoData tiers[TIER_COLD];
	ChunkTag	   *buffered;
	int			buffered_count;
	uint64		chunk_count;			/* in use */
	bool		large_files;			/* files of more than one piece, else the others */
	uint64		deadline;			/* then the list ends */
	bool		truncated;			/* there was no room, or no time, for all */
} PageScan;

static int
compare_chunk_tags(const void *a, const void *b)
{
	return memcmp(a, b, sizeof(ChunkTag));	/* any order does */
}

/* No lock: a buffer that changes just then is a wrong piece among thousands. */
static void
sample_shared_buffers(PageScan *scan)
{
	int			step = NBuffers / BUFFERS_MAX + 1;

	scan->buffered = palloc(sizeof(ChunkTag) * (NBuffers / step + 1));
	scan->buffered_count = 0;
	for (int i = 0; i < NBuffers; i += step)
	{
		BufferDesc *buffer = GetBufferDescriptor(i);
		PgqRelFileLocator	files;

		files = pgq_buffer_files(buffer);
		if (pgq_locator_relnumber(&files) == 0)
			continue;
		scan->buffered[scan->buffered_count++] = (ChunkTag) {
			pgq_locator_tablespace(&files), pgq_locator_database(&files), pgq_locator_relnumber(&files),
			pgq_buffer_fork(buffer), buffer->tag.blockNum / PGQ_CHUNK_BLOCKS,
			pgq_buffer_usage_count(buffer) > 1 ? TIER_HOT : TIER_WARM
		};
	}
	qsort(scan->buffered, scan->buffered_count, sizeof(ChunkTag), compare_chunk_tags);
}

/* The relation, its fork and the number of the first piece, out of the name of a file. */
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
	return bsearch(&chunk, scan->buffered, scan->buffered_count, sizeof(ChunkTag), compare_chunk_tags) != NULL;
}

static Tier
classify_chunk(const PageScan *scan, ChunkTag chunk, int cached)
{
	if (cached >= HOT_CACHED_PERCENT || is_in_shared_buffers(scan, chunk, TIER_HOT))
		return TIER_HOT;
	if (cached >= WARM_CACHED_PERCENT || is_in_shared_buffers(scan, chunk, TIER_WARM))
		return scan->large_files ? TIER_WARM : TIER_HOT;
	return TIER_COLD;
}

/* Those pieces of a file that belong to this part. */
static void
append_chunk_runs(PageScan *scan, Tier tier, const char *path, const char *tiers, int count)
{
	StringInfo	list = &scan->tiers[tier];
	int			before = 0;		/* pieces that do not */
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
	PgqFileResidency	residency;
	char	   *tiers;

	if (!pgq_residency_open(&residency, path))
		return;
	tiers = palloc(residency.chunk_count);
	for (int i = 0; i < residency.chunk_count; i++, chunk.chunk++)
		tiers[i] = (char) classify_chunk(scan, chunk, pgq_residency_cached_percent(&residency, i));
	append_chunk_runs(scan, TIER_HOT, path, tiers, residency.chunk_count);
	append_chunk_runs(scan, TIER_WARM, path, tiers, residency.chunk_count);
	pfree(tiers);
	pgq_residency_close(&residency);
}

/* The files of one database, or those that all share. */
static void
scan_relation_files(PageScan *scan, const char *directory, ChunkTag first)
{
	DIR		   *dir = opendir(directory);
	struct dirent *entry;
	char		path[MAXPGPATH];

	while (dir != NULL && !scan->truncated && (entry = readdir(dir)) != NULL && !ShutdownRequestPending)
	{
		struct stat file;

		snprintf(path, sizeof(path), "%s/%s", directory, entry->d_name);
		if (!parse_relation_file_name(entry->d_name, &first) || stat(path, &file) != 0 ||
			(file.st_size > PGQ_CHUNK_SIZE) != scan->large_files)
			continue;
		scan_file(scan, path, first);
		scan->truncated = scan->tiers[TIER_HOT].len + scan->tiers[TIER_WARM].len >= PGQ_PAGE_LIST_MAX_BYTES / 2 ||
			QueryCancelPending || ProcDiePending || pgq_now_mono() >= scan->deadline;
	}
	if (dir != NULL)
		closedir(dir);
}

/* Each directory below that one is a database. */
static void
scan_databases(PageScan *scan, const char *directory, Oid tablespace)
{
	DIR		   *dir = opendir(directory);
	struct dirent *entry;
	char		path[MAXPGPATH];

	while (dir != NULL && (entry = readdir(dir)) != NULL)
	{
		ChunkTag		first = {tablespace, (Oid) strtoul(entry->d_name, NULL, 10), 0, 0, 0, 0};

		snprintf(path, sizeof(path), "%s/%s", directory, entry->d_name);
		if (first.database != 0)
			scan_relation_files(scan, path, first);
	}
	if (dir != NULL)
		closedir(dir);
}

static void
scan_tablespaces(PageScan *scan)
{
	DIR		   *dir = opendir("pg_tblspc");
	struct dirent *entry;
	char		path[MAXPGPATH];

	while (dir != NULL && (entry = readdir(dir)) != NULL)
	{
		snprintf(path, sizeof(path), "pg_tblspc/%s/%s", entry->d_name, TABLESPACE_VERSION_DIRECTORY);
		if (entry->d_name[0] != '.')
			scan_databases(scan, path, (Oid) strtoul(entry->d_name, NULL, 10));
	}
	if (dir != NULL)
		closedir(dir);
}

/* Numbers of one file take 50 kB at most. */
XLogRecPtr
pgq_prewarm_log_pages(uint32 target_id, uint64 deadline, uint64 *bytes)
{
	MemoryContext scratch = AllocSetContextCreate(TopMemoryContext, "pages for the WAL",
												  ALLOCSET_DEFAULT_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(scratch);
	uint64		began = pgq_now_mono();
	PageScan		scan = {.deadline = deadline};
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
