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
#define ADDRESS_SPACE_PROBE_BYTES	(256 * 1024 * 1024)

typedef enum MergeMode
{
	MERGE_REPLACE,
	MERGE_MAX,						/* this server counts, too */
	MERGE_TIME_REPLACE,				/* sent in seconds */
	MERGE_TIME_MAX
} MergeMode;

/* The place of a field here is that in the record: new ones come last. */
static const struct
{
	Size		offset;
	MergeMode			merge;
}			fields[] = {
	{offsetof(PgStat_StatTabEntry, PGQ_STAT_LIVE), MERGE_REPLACE},
	{offsetof(PgStat_StatTabEntry, PGQ_STAT_DEAD), MERGE_REPLACE},
	{offsetof(PgStat_StatTabEntry, PGQ_STAT_CHANGED), MERGE_REPLACE},
	{offsetof(PgStat_StatTabEntry, PGQ_STAT_INSERTED), MERGE_REPLACE},
	{offsetof(PgStat_StatTabEntry, numscans), MERGE_MAX},
	{offsetof(PgStat_StatTabEntry, vacuum_count), MERGE_REPLACE},
	{offsetof(PgStat_StatTabEntry, PGQ_STAT_AUTOVACUUMS), MERGE_REPLACE},
	{offsetof(PgStat_StatTabEntry, analyze_count), MERGE_REPLACE},
	{offsetof(PgStat_StatTabEntry, PGQ_STAT_AUTOANALYZES), MERGE_REPLACE},
	{offsetof(PgStat_StatTabEntry, PGQ_STAT_VACUUM_AT), MERGE_TIME_REPLACE},
	{offsetof(PgStat_StatTabEntry, PGQ_STAT_AUTOVACUUM_AT), MERGE_TIME_REPLACE},
	{offsetof(PgStat_StatTabEntry, PGQ_STAT_ANALYZE_AT), MERGE_TIME_REPLACE},
	{offsetof(PgStat_StatTabEntry, PGQ_STAT_AUTOANALYZE_AT), MERGE_TIME_REPLACE},
#ifdef PGQ_STAT_SCAN_AT
	{offsetof(PgStat_StatTabEntry, PGQ_STAT_SCAN_AT), MERGE_TIME_MAX},
#endif
};

static int64 *
stats_field_ptr(PgStat_StatTabEntry *entry, int i)
{
	return (int64 *) ((char *) entry + fields[i].offset);
}

/* ---- on the leader -------------------------------------------------------------------------- */

static int
compare_by_relation(const void *a, const void *b)
{
	return pgq_varint_compare_relations(a, b);
}

static void
read_shared_counters(PgStatShared_HashEntry *entry, PgqRelationCounters *counters)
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
		int64		value = Max(*stats_field_ptr(&stats, i), 0);

		counters->values[i] = fields[i].merge >= MERGE_TIME_REPLACE ? value / USECS_PER_SEC : value;
	}
}

static PgqRelationCounters *
collect_relation_counters(int *count)
{
	dshash_seq_status scan;
	PgStatShared_HashEntry *entry;
	Size		capacity = 1024;
	PgqRelationCounters *all = palloc(capacity * sizeof(*all));

	*count = 0;
	dshash_seq_init(&scan, pgStatLocal.shared_hash, false);
	while ((entry = dshash_seq_next(&scan)) != NULL)
	{
		if (entry->key.kind != PGSTAT_KIND_RELATION || entry->dropped ||
			!DsaPointerIsValid(entry->body) || *count >= RELATIONS_MAX)
			continue;
		if (*count == (int) capacity)
			all = repalloc(all, (capacity *= 2) * sizeof(*all));
		read_shared_counters(entry, &all[(*count)++]);
	}
	dshash_seq_term(&scan);
	qsort(all, *count, sizeof(*all), compare_by_relation);
	return all;
}

void
pgq_vacuum_stats_log(bool force)
{
	static const PgqRelationCounters none = {0};
	MemoryContext scratch = AllocSetContextCreate(TopMemoryContext, "counters for the WAL",
												  ALLOCSET_DEFAULT_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(scratch);
	int			count;
	PgqRelationCounters *all = collect_relation_counters(&count);
	StringInfoData payload;
	uint64		hash;

	initStringInfo(&payload);
	for (int i = 0; i < count; i++)
	{
		enlargeStringInfo(&payload, PGQ_VARINT_COUNTERS_MAX_BYTES);
		payload.len += pgq_varint_encode_counters((unsigned char *) payload.data + payload.len, &all[i],
											i > 0 ? &all[i - 1] : &none);
	}
	hash = hash_bytes_extended((unsigned char *) payload.data, payload.len, 0);
	if (payload.len > 0 && (force || hash != pg_atomic_read_u64(&pgq_prewarm->counters_hash) ||
						 pg_atomic_read_u64(&pgq_prewarm->counters_end) <= GetRedoRecPtr()))
	{
		XLogRecPtr	end = pgq_prewarm_write_record(PGQ_PREWARM_RECORD_COUNTERS, payload.data, payload.len, force);

		pg_atomic_write_u64(&pgq_prewarm->counters_hash, hash);
		pg_atomic_write_u64(&pgq_prewarm->counters_end, end);
	}
	pg_atomic_write_u32(&pgq_prewarm->counters_size, payload.len);
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(scratch);
}

/* ---- on a standby --------------------------------------------------------------------------- */

static PgStat_HashKey
make_stats_key(uint32 database, uint32 object)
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
create_stats_entry(const PgStat_HashKey *key)
{
	dsa_pointer probe = dsa_allocate_extended(pgStatLocal.dsa, sizeof(PgStatShared_Relation),
											 DSA_ALLOC_NO_OOM);
	PgStatShared_HashEntry *entry;
	bool		found;

	if (!DsaPointerIsValid(probe))
		ereport(ERROR,
				(errcode(ERRCODE_OUT_OF_MEMORY),
				 errmsg("out of shared memory")));
	dsa_free(pgStatLocal.dsa, probe);
	entry = dshash_find_or_insert(pgStatLocal.shared_hash, key, &found);
	if (found || pgstat_init_entry(PGSTAT_KIND_RELATION, entry) != NULL)
		return entry;
	dshash_delete_entry(pgStatLocal.shared_hash, entry);
	return NULL;
}

static void
merge_into_shared_stats(const PgqRelationCounters *counters)
{
	PgStat_HashKey key = make_stats_key(counters->database, counters->object);
	PgStatShared_HashEntry *entry = dshash_find(pgStatLocal.shared_hash, &key, false);
	PgStatShared_Relation *shared;

	if (entry == NULL)
		entry = create_stats_entry(&key);
	if (entry == NULL)
		return;
	shared = dsa_get_address(pgStatLocal.dsa, entry->body);
	LWLockAcquire(&shared->header.lock, LW_EXCLUSIVE);
	for (int i = 0; i < (int) lengthof(fields); i++)
	{
		int64	   *value = stats_field_ptr(&shared->stats, i);
		int64		received = Min(counters->values[i], PG_INT64_MAX / USECS_PER_SEC);

		if (fields[i].merge >= MERGE_TIME_REPLACE)
			received *= USECS_PER_SEC;
		if (fields[i].merge == MERGE_REPLACE || fields[i].merge == MERGE_TIME_REPLACE || received > *value)
			*value = received;
	}
	LWLockRelease(&shared->header.lock);
	dshash_release_lock(pgStatLocal.shared_hash, entry);
}

/*
 * Only when no process has a reference: then nothing is left of the entry.  Recovery would end with
 * an error if it dropped a table whose entry is marked as dropped.
 */
static void
drop_unreferenced_entry(uint32 database, uint32 object)
{
	PgStat_HashKey key = make_stats_key(database, object);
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

typedef struct RelationKey
{
	uint32		database;
	uint32		object;
} RelationKey;

/* The relations that a record has named, in order. */
typedef struct RelationKeyList
{
	int			count;
	RelationKey	   *list;
} RelationKeyList;

/* An error when the record makes no sense: then nothing of it is taken. */
static void
decode_relation_keys(const unsigned char *next, const unsigned char *end, RelationKeyList *keys)
{
	PgqRelationCounters counters = {0};
	Size		capacity = 0;

	keys->count = 0;
	while (next < end)
	{
		if (!pgq_varint_decode_counters(&next, end, &counters))
			ereport(ERROR,
					(errcode(ERRCODE_DATA_CORRUPTED),
					 errmsg("the record is damaged")));
		if (keys->count == (int) capacity)
		{
			capacity = Max(1024, 2 * capacity);
			keys->list = keys->list != NULL ? repalloc(keys->list, capacity * sizeof(RelationKey)) :
				MemoryContextAlloc(TopMemoryContext, capacity * sizeof(RelationKey));
		}
		keys->list[keys->count++] = (RelationKey) {counters.database, counters.object};
	}
}

static void
drop_unlisted_entries(const RelationKeyList *before, const RelationKeyList *now)
{
	int			next = 0;

	for (int i = 0; i < before->count; i++)
	{
		RelationKey		relation = before->list[i];

		while (next < now->count && (now->list[next].database < relation.database ||
									 (now->list[next].database == relation.database &&
									  now->list[next].object < relation.object)))
			next++;
		if (next == now->count || now->list[next].database != relation.database ||
			now->list[next].object != relation.object)
			drop_unreferenced_entry(relation.database, relation.object);
	}
}

/*
 * A process that could not map a piece of shared memory never gets it: dsm_attach() takes it for
 * there the next time.  Recovery needs it, too, when it drops a table, and would end with an error.
 */
static void
require_address_space(void)
{
	void	   *mapping = mmap(NULL, ADDRESS_SPACE_PROBE_BYTES, PROT_NONE,
							MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);

	if (mapping == MAP_FAILED)
		ereport(ERROR,
				(errcode(ERRCODE_OUT_OF_MEMORY),
				 errmsg("out of memory")));
	(void) munmap(mapping, ADDRESS_SPACE_PROBE_BYTES);
}

void
pgq_vacuum_stats_redo(const char *data, uint32 length)
{
	static RelationKeyList keys[2];		/* of this record and of the one before, by turns */
	static int	current = 0;
	const unsigned char *next = (const unsigned char *) data;
	const unsigned char *end = next + length;
	PgqRelationCounters counters = {0};

	require_address_space();
	decode_relation_keys(next, end, &keys[!current]);
	current = !current;
	drop_unlisted_entries(&keys[!current], &keys[current]);
	while (next < end && pgq_varint_decode_counters(&next, end, &counters))
		merge_into_shared_stats(&counters);
}
