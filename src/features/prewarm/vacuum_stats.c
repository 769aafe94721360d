/*
 * vacuum_stats.c
 *	  The counters that drive autovacuum come to each member, in the WAL.
 *
 * PostgreSQL keeps them in the shared memory of one server.  Without them a new leader knows of no
 * dead row, so that autovacuum comes late in every table.  A record names each table and each index
 * of which there are statistics.
 *
 * Standbys set what the leader says, but for scans: they count their own, and an index that is in
 * use anywhere is in use.  They take no reference to an entry, as an error may end this half way.
 *
 * A table may be dropped while its counters are on their way.  Then standbys make an entry for a
 * table that is gone; the next record does not name it, so they remove it.
 */
#include "postgres.h"

#include <sys/mman.h>

#include "access/xlog.h"
#include "access/xlogdefs.h"
#include "common/hashfn.h"
#include "datatype/timestamp.h"
#include "lib/stringinfo.h"
#include "utils/memutils.h"
#include "utils/pgstat_internal.h"

#include "compat_prewarm.h"
#include "varint.h"
#include "prewarm.h"

/* Of each relation: 200 million bytes of memory for a moment, 10 to 20 million of WAL. */
#define RELATIONS_MAX	700000

/* More than one piece of PostgreSQL's shared memory for statistics. */
#define MAPPING_SIZE	(256 * 1024 * 1024)

typedef enum Way
{
	AS_TOLD,
	LARGER,						/* this server counts, too */
	TIME_AS_TOLD,				/* sent in seconds */
	TIME_LARGER
} Way;

/* The place of a field here is that in the record: new ones come last. */
static const struct
{
	Size		offset;
	Way			way;
}			fields[] = {
	{offsetof(PgStat_StatTabEntry, PGQ_STAT_LIVE), AS_TOLD},
	{offsetof(PgStat_StatTabEntry, PGQ_STAT_DEAD), AS_TOLD},
	{offsetof(PgStat_StatTabEntry, PGQ_STAT_CHANGED), AS_TOLD},
	{offsetof(PgStat_StatTabEntry, PGQ_STAT_INSERTED), AS_TOLD},
	{offsetof(PgStat_StatTabEntry, numscans), LARGER},
	{offsetof(PgStat_StatTabEntry, vacuum_count), AS_TOLD},
	{offsetof(PgStat_StatTabEntry, PGQ_STAT_AUTOVACUUMS), AS_TOLD},
	{offsetof(PgStat_StatTabEntry, analyze_count), AS_TOLD},
	{offsetof(PgStat_StatTabEntry, PGQ_STAT_AUTOANALYZES), AS_TOLD},
	{offsetof(PgStat_StatTabEntry, PGQ_STAT_VACUUM_AT), TIME_AS_TOLD},
	{offsetof(PgStat_StatTabEntry, PGQ_STAT_AUTOVACUUM_AT), TIME_AS_TOLD},
	{offsetof(PgStat_StatTabEntry, PGQ_STAT_ANALYZE_AT), TIME_AS_TOLD},
	{offsetof(PgStat_StatTabEntry, PGQ_STAT_AUTOANALYZE_AT), TIME_AS_TOLD},
#ifdef PGQ_STAT_SCAN_AT
	{offsetof(PgStat_StatTabEntry, PGQ_STAT_SCAN_AT), TIME_LARGER},
#endif
};

static int64 *
field_of(PgStat_StatTabEntry *entry, int i)
{
	return (int64 *) ((char *) entry + fields[i].offset);
}

/* ---- on the leader -------------------------------------------------------------------------- */

static int
by_name(const void *a, const void *b)
{
	return pgq_packed_compare(a, b);
}

static void
copy_out(PgStatShared_HashEntry *entry, PgqRelationCounters *counters)
{
	PgStatShared_Relation *shared = dsa_get_address(pgStatLocal.dsa, entry->body);
	PgStat_StatTabEntry stats;

	LWLockAcquire(&shared->header.lock, LW_SHARED);
	stats = shared->stats;
	LWLockRelease(&shared->header.lock);
	memset(counters, 0, sizeof(*counters));
	counters->database = entry->key.dboid;
	counters->object = (uint32) entry->key.PGQ_STAT_OBJECT;
	for (int i = 0; i < (int) lengthof(fields); i++)
	{
		int64		value = Max(*field_of(&stats, i), 0);

		counters->values[i] = fields[i].way >= TIME_AS_TOLD ? value / USECS_PER_SEC : value;
	}
}

static PgqRelationCounters *
collect(int *count)
{
	dshash_seq_status scan;
	PgStatShared_HashEntry *entry;
	Size		room = 1024;
	PgqRelationCounters *all = palloc(room * sizeof(*all));

	*count = 0;
	dshash_seq_init(&scan, pgStatLocal.shared_hash, false);
	while ((entry = dshash_seq_next(&scan)) != NULL)
	{
		if (entry->key.kind != PGSTAT_KIND_RELATION || entry->dropped ||
			!DsaPointerIsValid(entry->body) || *count >= RELATIONS_MAX)
			continue;
		if (*count == (int) room)
			all = repalloc(all, (room *= 2) * sizeof(*all));
		copy_out(entry, &all[(*count)++]);
	}
	dshash_seq_term(&scan);
	qsort(all, *count, sizeof(*all), by_name);
	return all;
}

void
pgq_counters_tell(bool last)
{
	static const PgqRelationCounters none = {0};
	MemoryContext scratch = AllocSetContextCreate(TopMemoryContext, "counters for the WAL",
												  ALLOCSET_DEFAULT_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(scratch);
	int			count;
	PgqRelationCounters *all = collect(&count);
	StringInfoData text;
	uint64		hash;

	initStringInfo(&text);
	for (int i = 0; i < count; i++)
	{
		enlargeStringInfo(&text, PGQ_PACKED_COUNTERS);
		text.len += pgq_packed_put_counters((unsigned char *) text.data + text.len, &all[i],
											i > 0 ? &all[i - 1] : &none);
	}
	hash = hash_bytes_extended((unsigned char *) text.data, text.len, 0);
	if (text.len > 0 && (last || hash != pg_atomic_read_u64(&pgq_warm->counters_hash) ||
						 pg_atomic_read_u64(&pgq_warm->counters_end) <= GetRedoRecPtr()))
	{
		XLogRecPtr	end = pgq_warm_record(PGQ_WARM_COUNTERS, text.data, text.len, last);

		pg_atomic_write_u64(&pgq_warm->counters_hash, hash);
		pg_atomic_write_u64(&pgq_warm->counters_end, end);
	}
	pg_atomic_write_u32(&pgq_warm->counters_size, text.len);
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(scratch);
}

/* ---- on a standby --------------------------------------------------------------------------- */

static PgStat_HashKey
key_of(uint32 database, uint32 object)
{
	PgStat_HashKey key;

	memset(&key, 0, sizeof(key));	/* it is compared byte by byte */
	key.kind = PGSTAT_KIND_RELATION;
	key.dboid = database;
	key.PGQ_STAT_OBJECT = object;
	return key;
}

/*
 * An entry without memory would crash each process that finds it.  Older minor releases leave one
 * behind when memory is short, so there has to be enough before it is made.
 */
static PgStatShared_HashEntry *
make_entry(const PgStat_HashKey *key)
{
	dsa_pointer room = dsa_allocate_extended(pgStatLocal.dsa, sizeof(PgStatShared_Relation),
											 DSA_ALLOC_NO_OOM);
	PgStatShared_HashEntry *entry;
	bool		found;

	if (!DsaPointerIsValid(room))
		ereport(ERROR,
				(errcode(ERRCODE_OUT_OF_MEMORY),
				 errmsg("out of shared memory")));
	dsa_free(pgStatLocal.dsa, room);
	entry = dshash_find_or_insert(pgStatLocal.shared_hash, key, &found);
	if (found || pgstat_init_entry(PGSTAT_KIND_RELATION, entry) != NULL)
		return entry;
	dshash_delete_entry(pgStatLocal.shared_hash, entry);
	return NULL;
}

static void
copy_in(const PgqRelationCounters *counters)
{
	PgStat_HashKey key = key_of(counters->database, counters->object);
	PgStatShared_HashEntry *entry = dshash_find(pgStatLocal.shared_hash, &key, false);
	PgStatShared_Relation *shared;

	if (entry == NULL)
		entry = make_entry(&key);
	if (entry == NULL)
		return;
	shared = dsa_get_address(pgStatLocal.dsa, entry->body);
	LWLockAcquire(&shared->header.lock, LW_EXCLUSIVE);
	for (int i = 0; i < (int) lengthof(fields); i++)
	{
		int64	   *value = field_of(&shared->stats, i);
		int64		told = Min(counters->values[i], PG_INT64_MAX / USECS_PER_SEC);

		if (fields[i].way >= TIME_AS_TOLD)
			told *= USECS_PER_SEC;
		if (fields[i].way == AS_TOLD || fields[i].way == TIME_AS_TOLD || told > *value)
			*value = told;
	}
	LWLockRelease(&shared->header.lock);
	dshash_release_lock(pgStatLocal.shared_hash, entry);
}

/*
 * Only when no process has a reference: then nothing is left of the entry.  Recovery would end with
 * an error if it dropped a table whose entry is marked as dropped.
 */
static void
forget(uint32 database, uint32 object)
{
	PgStat_HashKey key = key_of(database, object);
	PgStatShared_HashEntry *entry = dshash_find(pgStatLocal.shared_hash, &key, true);
	dsa_pointer body;

	if (entry == NULL)
		return;
	if (entry->dropped || pg_atomic_read_u32(&entry->refcount) != 1)
	{
		dshash_release_lock(pgStatLocal.shared_hash, entry);
		return;
	}
	body = entry->body;
	dshash_delete_entry(pgStatLocal.shared_hash, entry);
	dsa_free(pgStatLocal.dsa, body);
}

typedef struct Named
{
	uint32		database;
	uint32		object;
} Named;

/* The relations that a record has named, in order. */
typedef struct Names
{
	int			count;
	Named	   *list;
} Names;

/* An error when the record makes no sense: then nothing of it is taken. */
static void
read_names(const unsigned char *next, const unsigned char *end, Names *names)
{
	PgqRelationCounters counters = {0};
	Size		room = 0;

	names->count = 0;
	while (next < end)
	{
		if (!pgq_packed_get_counters(&next, end, &counters))
			ereport(ERROR,
					(errcode(ERRCODE_DATA_CORRUPTED),
					 errmsg("the record is damaged")));
		if (names->count == (int) room)
		{
			room = Max(1024, 2 * room);
			names->list = names->list != NULL ? repalloc(names->list, room * sizeof(Named)) :
				MemoryContextAlloc(TopMemoryContext, room * sizeof(Named));
		}
		names->list[names->count++] = (Named) {counters.database, counters.object};
	}
}

static void
forget_missing(const Names *before, const Names *now)
{
	int			next = 0;

	for (int i = 0; i < before->count; i++)
	{
		Named		name = before->list[i];

		while (next < now->count && (now->list[next].database < name.database ||
									 (now->list[next].database == name.database &&
									  now->list[next].object < name.object)))
			next++;
		if (next == now->count || now->list[next].database != name.database ||
			now->list[next].object != name.object)
			forget(name.database, name.object);
	}
}

/*
 * A process that could not map a piece of shared memory never gets it: dsm_attach() takes it for
 * there the next time.  Recovery needs it, too, when it drops a table, and would end with an error.
 */
static void
look_for_room(void)
{
	void	   *room = mmap(NULL, MAPPING_SIZE, PROT_NONE,
							MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);

	if (room == MAP_FAILED)
		ereport(ERROR,
				(errcode(ERRCODE_OUT_OF_MEMORY),
				 errmsg("out of memory")));
	(void) munmap(room, MAPPING_SIZE);
}

void
pgq_counters_take(const char *data, uint32 length)
{
	static Names names[2];		/* of this record and of the one before, by turns */
	static int	current = 0;
	const unsigned char *next = (const unsigned char *) data;
	const unsigned char *end = next + length;
	PgqRelationCounters counters = {0};

	look_for_room();
	read_names(next, end, &names[!current]);
	current = !current;
	forget_missing(&names[!current], &names[current]);
	while (next < end && pgq_packed_get_counters(&next, end, &counters))
		copy_in(&counters);
}
