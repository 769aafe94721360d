/*
 * vacuum_stats_transfer.c
 *	  Replicate the statistics counters that drive autovacuum through the WAL.
 *
 * PostgreSQL keeps these counters in the shared memory of one server.  A new leader would otherwise
 * know of no dead tuples, and autovacuum would start late on every table.  A full record, written
 * after each checkpoint and before a switchover, contains all tables and indexes that have
 * statistics.  The periodic records in between contain only those that have changed.
 *
 * A standby's startup process overwrites its counters with the leader's.  For scans it keeps the
 * larger value, because standbys count their own scans and an index used on any member is in use.
 * It accesses the shared hash table directly and takes no reference to an entry, since an error may
 * interrupt it at any point.
 *
 * A table may be dropped while its counters are in transit, so that the standby creates an entry
 * for a table that no longer exists.  That entry is removed when the next full record omits it.
 */
#include "postgres.h"

#include <sys/mman.h>

#include "access/xlog.h"
#include "access/xlogdefs.h"
#include "datatype/timestamp.h"
#include "lib/qunique.h"
#include "lib/stringinfo.h"
#include "utils/memutils.h"
#include "utils/pgstat_internal.h"

#include "base/server_layout.h"
#include "compat_prewarm.h"
#include "prewarm.h"
#include "vacuum_stats_delta.h"

/*
 * Maximum number of relations per record.  That many briefly need 200 MB of memory and produce 10
 * to 20 MB of WAL.
 */
#define RELATIONS_MAX	700000

/*
 * How much address space must be free before we replay a record with autovacuum counters.  This is
 * more than one DSM segment of the cumulative statistics needs.
 */
#define ADDRESS_SPACE_PROBE_BYTES	(256 * 1024 * 1024)

/* How a standby combines a value from the leader with its own.  MERGE_REPLACE overwrites it. */
typedef enum MergeMode
{
	MERGE_REPLACE,
	MERGE_MAX,					/* keep the larger value, since standbys count too */
	MERGE_TIME_REPLACE,			/* the TIME modes are for timestamps, which are sent in seconds */
	MERGE_TIME_MAX
} MergeMode;

/*
 * The replicated fields.  The array index is part of the WAL format, so add new fields at the end.
 */
static const struct
{
	Size		offset;
	MergeMode	merge;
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

/* Return true if this server writes and replays the counters. */
bool
pgq_vacuum_stats_enabled(void)
{
	return pgq_transfer_stats && pgq_layout_statistics_match;
}

/* ---- On the leader ---- */

static int
compare_by_relation(const void *a, const void *b)
{
	return pgq_vacuum_stats_compare_relation_oids(a, b);
}

/* Copy the replicated fields of a shared statistics entry into *counters. */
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

/* Return a palloc'd array of the counters of all relations, sorted by database and OID. */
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

/*
 * Write the counters to the WAL.  Must be called on a primary.
 *
 * If the previous record follows the last checkpoint's redo LSN, only the changes are written, if
 * there are any.  With "force", a full record is written and flushed.  No file is accessed then, as
 * the caller may be the quorum worker.
 */
void
pgq_vacuum_stats_wal_log(bool force)
{
	static const PgqRelationCounters none = {0};
	MemoryContext scratch = AllocSetContextCreate(TopMemoryContext, "counters for the WAL",
												  ALLOCSET_DEFAULT_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(scratch);
	int			count;
	PgqRelationCounters *all = collect_relation_counters(&count);
	StringInfoData full;
	StringInfoData changes;
	bool		changes_only;
	StringInfo	payload;

	initStringInfo(&full);
	for (int i = 0; i < count; i++)
		pgq_vacuum_stats_append(&full, &all[i], i > 0 ? &all[i - 1] : &none);
	changes_only = !force && pg_atomic_read_u64(&pgq_prewarm->counters_end) > GetRedoRecPtr() &&
		pgq_vacuum_stats_encode_changes(all, count, &changes);
	payload = changes_only ? &changes : &full;
	if (payload->len > 0)
	{
		PgqPrewarmRecordKind kind =
			changes_only ? PGQ_PREWARM_RECORD_COUNTER_CHANGES : PGQ_PREWARM_RECORD_COUNTERS;
		XLogRecPtr	end = pgq_prewarm_write_record(kind, payload->data, payload->len, force);

		if (!force)
			pgq_vacuum_stats_save_baseline(&full);
		pg_atomic_write_u64(&pgq_prewarm->counters_hash, pgq_vacuum_stats_hash(&full));
		pg_atomic_write_u32(&pgq_prewarm->counters_size, full.len);
		pg_atomic_write_u64(&pgq_prewarm->counters_end, end);
	}
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(scratch);
}

/* ---- On a standby ---- */

static PgStat_HashKey
make_stats_key(uint32 database, uint32 object)
{
	PgStat_HashKey key;

	memset(&key, 0, sizeof(key));	/* zero any padding; keys are compared bytewise */
	key.kind = PGSTAT_KIND_RELATION;
	key.dboid = database;
	key.PGQ_STAT_OBJECT = object;
	return key;
}

/*
 * Create a shared statistics entry and return it locked.  If memory is short, raises an ERROR or
 * returns NULL.
 *
 * Older minor versions leave an entry without a body when pgstat_init_entry() runs out of memory,
 * and any process that finds it crashes.  We therefore test the allocation first.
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

/*
 * Merge one relation's counters into its shared statistics entry, creating the entry if necessary.
 */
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
			received   *= USECS_PER_SEC;
		if (fields[i].merge == MERGE_REPLACE || fields[i].merge == MERGE_TIME_REPLACE ||
			received > *value)
			*value = received;
	}
	LWLockRelease(&shared->header.lock);
	dshash_release_lock(pgStatLocal.shared_hash, entry);
}

/*
 * Delete a relation's statistics entry, but only if no process references it, so that it can be
 * freed completely.  Merely marking it as dropped would make recovery fail when it replays the DROP
 * of the table.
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

/* Relations, sorted by database and OID. */
typedef struct RelationKeyList
{
	Size		count;
	Size		capacity;
	RelationKey *list;
} RelationKeyList;

static int
compare_keys(const void *a, const void *b)
{
	const RelationKey *one = a;
	const RelationKey *other = b;

	if (one->database != other->database)
		return one->database < other->database ? -1 : 1;
	return one->object < other->object ? -1 : one->object > other->object;
}

/*
 * Add the relations of a record to the list.  Raises an ERROR if the record is corrupt, before any
 * of it has been applied; the list is then unchanged.
 */
static void
add_relation_keys(const unsigned char *next, const unsigned char *end, RelationKeyList *keys)
{
	PgqRelationCounters counters = {0};
	Size		count = keys->count;

	while (next < end)
	{
		if (!pgq_vacuum_stats_decode_relation(&next, end, &counters))
			ereport(ERROR,
					(errcode(ERRCODE_DATA_CORRUPTED),
					 errmsg("could not decode the vacuum statistics that the leader sent in a "
							"WAL record")));
		if (count == keys->capacity)
		{
			Size		capacity = Max(1024, 2 * keys->capacity);

			keys->list = keys->list != NULL ? repalloc(keys->list, capacity * sizeof(RelationKey)) :
				MemoryContextAlloc(TopMemoryContext, capacity * sizeof(RelationKey));
			keys->capacity = capacity;
		}
		keys->list[count++] = (RelationKey) {counters.database, counters.object};
	}
	qsort(keys->list, count, sizeof(RelationKey), compare_keys);
	keys->count = qunique(keys->list, count, sizeof(RelationKey), compare_keys);
}

/* Drop the statistics of relations that are in the first list but not in the second. */
static void
drop_unlisted_entries(const RelationKeyList *before, const RelationKeyList *now)
{
	for (Size i = 0; i < before->count; i++)
	{
		if (bsearch(&before->list[i], now->list, now->count, sizeof(RelationKey),
					compare_keys) == NULL)
			drop_unreferenced_entry(before->list[i].database, before->list[i].object);
	}
}

/*
 * Raise an ERROR unless there is enough address space to map a statistics segment.
 *
 * After a failed mapping, dsm_attach() regards the segment as already attached, so the process can
 * never use it.  Recovery needs the same segment to replay a DROP TABLE and would then fail.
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

/*
 * Replay a counters record: update the shared statistics and, if the record is full, drop the
 * entries of relations that are no longer listed.  Called in the startup process.  Raises an ERROR,
 * which the caller must catch, if the record is corrupt or memory is short.
 */
void
pgq_vacuum_stats_redo(const char *data, uint32 length, bool is_full)
{
	static RelationKeyList keys[2];	/* used alternately */
	static int	current = 0;	/* lists the relations named in or since the last full record */
	const unsigned char *next = (const unsigned char *) data;
	const unsigned char *end = next + length;
	PgqRelationCounters counters = {0};

	require_address_space();
	if (is_full)
	{
		keys[!current].count = 0;
		add_relation_keys(next, end, &keys[!current]);
		current = !current;
		drop_unlisted_entries(&keys[!current], &keys[current]);
	}
	else
		add_relation_keys(next, end, &keys[current]);
	while (next < end && pgq_vacuum_stats_decode_relation(&next, end, &counters))
		merge_into_shared_stats(&counters);
}
