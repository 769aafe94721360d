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
#define CACHED_USED 50
#define CACHED_MOST 75

/* The parts of the list, in their order. */
typedef enum Part
{
	USED_MOST,
	USED,
	UNUSED						/* in none of them */
} Part;

/* A page in shared buffers, by its file and its piece of that. */
typedef struct Held
{
	Oid			tablespace;
	Oid			database;
	uint32		relation;
	uint32		fork;
	uint32		piece;			/* of the whole relation */
	uint32		part;			/* USED_MOST, if the page was asked for more than once */
} Held;

typedef struct Walk
{
	StringInfoData parts[UNUSED];
	Held	   *held;
	int			held_count;
	uint64		pieces;			/* in use */
	bool		large;			/* files of more than one piece, else the others */
	uint64		until;			/* then the list ends */
	bool		cut;			/* there was no room, or no time, for all */
} Walk;

static int
by_place(const void *a, const void *b)
{
	return memcmp(a, b, sizeof(Held));	/* any order does */
}

/* No lock: a buffer that changes just then is a wrong piece among thousands. */
static void
collect_buffers(Walk *walk)
{
	int			step = NBuffers / BUFFERS_MAX + 1;

	walk->held = palloc(sizeof(Held) * (NBuffers / step + 1));
	walk->held_count = 0;
	for (int i = 0; i < NBuffers; i += step)
	{
		BufferDesc *buffer = GetBufferDescriptor(i);
		PgqRelFileLocator	files;

		files = pgq_buffer_files(buffer);
		if (pgq_locator_relnumber(&files) == 0)
			continue;
		walk->held[walk->held_count++] = (Held) {
			pgq_locator_tablespace(&files), pgq_locator_database(&files), pgq_locator_relnumber(&files),
			pgq_buffer_fork(buffer), buffer->tag.blockNum / PGQ_PIECE_BLOCKS,
			pgq_buffer_uses(buffer) > 1 ? USED_MOST : USED
		};
	}
	qsort(walk->held, walk->held_count, sizeof(Held), by_place);
}

/* The relation, its fork and the number of the first piece, out of the name of a file. */
static bool
read_name(const char *name, Held *first)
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
	first->piece = (uint32) (number * (RELSEG_SIZE / PGQ_PIECE_BLOCKS));
	return *end == '\0';
}

static void
append_number(StringInfo list, uint64 value)
{
	enlargeStringInfo(list, PGQ_PACKED_NUMBER);
	list->len += pgq_packed_put((unsigned char *) list->data + list->len, value);
}

static bool
is_held(const Walk *walk, Held piece, Part part)
{
	piece.part = part;
	return bsearch(&piece, walk->held, walk->held_count, sizeof(Held), by_place) != NULL;
}

static Part
part_of(const Walk *walk, Held piece, int cached)
{
	if (cached >= CACHED_MOST || is_held(walk, piece, USED_MOST))
		return USED_MOST;
	if (cached >= CACHED_USED || is_held(walk, piece, USED))
		return walk->large ? USED : USED_MOST;
	return UNUSED;
}

/* Those pieces of a file that belong to this part. */
static void
append_pieces(Walk *walk, Part part, const char *path, const char *parts, int count)
{
	StringInfo	list = &walk->parts[part];
	int			before = 0;		/* pieces that do not */
	int			used = 0;
	bool		named = false;

	for (int i = 0; i <= count; i++)
	{
		if (i < count && parts[i] == (char) part)
		{
			used++;
			walk->pieces++;
			continue;
		}
		if (used > 0)
		{
			if (!named)
			{
				append_number(list, strlen(path));
				appendStringInfoString(list, path);
			}
			named = true;
			append_number(list, before);
			append_number(list, used);
			before = used = 0;
		}
		before++;
	}
	if (named)
	{
		append_number(list, 0);
		append_number(list, 0);
	}
}

static void
append_file(Walk *walk, const char *path, Held piece)
{
	PgqPieces	pieces;
	char	   *parts;

	if (!pgq_pieces_open(&pieces, path))
		return;
	parts = palloc(pieces.count);
	for (int i = 0; i < pieces.count; i++, piece.piece++)
		parts[i] = (char) part_of(walk, piece, pgq_pieces_cached(&pieces, i));
	append_pieces(walk, USED_MOST, path, parts, pieces.count);
	append_pieces(walk, USED, path, parts, pieces.count);
	pfree(parts);
	pgq_pieces_close(&pieces);
}

/* The files of one database, or those that all share. */
static void
walk_directory(Walk *walk, const char *directory, Held first)
{
	DIR		   *dir = opendir(directory);
	struct dirent *entry;
	char		path[MAXPGPATH];

	while (dir != NULL && !walk->cut && (entry = readdir(dir)) != NULL && !ShutdownRequestPending)
	{
		struct stat file;

		snprintf(path, sizeof(path), "%s/%s", directory, entry->d_name);
		if (!read_name(entry->d_name, &first) || stat(path, &file) != 0 ||
			(file.st_size > PGQ_PIECE_SIZE) != walk->large)
			continue;
		append_file(walk, path, first);
		walk->cut = walk->parts[USED_MOST].len + walk->parts[USED].len >= PGQ_PAGES_MAX / 2 ||
			QueryCancelPending || ProcDiePending || pgq_now_mono() >= walk->until;
	}
	if (dir != NULL)
		closedir(dir);
}

/* Each directory below that one is a database. */
static void
walk_databases(Walk *walk, const char *directory, Oid tablespace)
{
	DIR		   *dir = opendir(directory);
	struct dirent *entry;
	char		path[MAXPGPATH];

	while (dir != NULL && (entry = readdir(dir)) != NULL)
	{
		Held		first = {tablespace, (Oid) strtoul(entry->d_name, NULL, 10), 0, 0, 0, 0};

		snprintf(path, sizeof(path), "%s/%s", directory, entry->d_name);
		if (first.database != 0)
			walk_directory(walk, path, first);
	}
	if (dir != NULL)
		closedir(dir);
}

static void
walk_tablespaces(Walk *walk)
{
	DIR		   *dir = opendir("pg_tblspc");
	struct dirent *entry;
	char		path[MAXPGPATH];

	while (dir != NULL && (entry = readdir(dir)) != NULL)
	{
		snprintf(path, sizeof(path), "pg_tblspc/%s/%s", entry->d_name, TABLESPACE_VERSION_DIRECTORY);
		if (entry->d_name[0] != '.')
			walk_databases(walk, path, (Oid) strtoul(entry->d_name, NULL, 10));
	}
	if (dir != NULL)
		closedir(dir);
}

/* Numbers of one file take 50 kB at most. */
XLogRecPtr
pgq_pages_tell(uint32 whom, uint64 until, uint64 *bytes)
{
	MemoryContext scratch = AllocSetContextCreate(TopMemoryContext, "pages for the WAL",
												  ALLOCSET_DEFAULT_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(scratch);
	uint64		began = pgq_now_mono();
	Walk		walk = {.until = until};
	StringInfo	list = &walk.parts[USED_MOST];
	XLogRecPtr	end;

	initStringInfo(list);
	initStringInfo(&walk.parts[USED]);
	append_number(list, whom);
	collect_buffers(&walk);
	for (int round = 0; round < 2; round++)
	{
		walk.large = round == 0;
		walk_directory(&walk, "global", (Held) {GLOBALTABLESPACE_OID, 0, 0, 0, 0, 0});
		walk_databases(&walk, "base", DEFAULTTABLESPACE_OID);
		walk_tablespaces(&walk);
	}
	appendBinaryStringInfo(list, walk.parts[USED].data, walk.parts[USED].len);
	end = pgq_warm_record(PGQ_WARM_PAGES, list->data, list->len, whom != 0);
	*bytes = walk.pieces * PGQ_PIECE_SIZE;
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(scratch);
	pg_atomic_write_u64(&pgq_warm->pages_end, end);
	pg_atomic_write_u32(&pgq_warm->pages_size, list->len);
	if (whom == 0)
		pg_atomic_write_u32(&pgq_warm->pages_cut, walk.cut);
	pg_atomic_write_u32(&pgq_warm->pages_us, (uint32) (pgq_now_mono() - began));
	return end;
}
