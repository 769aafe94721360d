/*
 * vacuum_stats_transfer.c
 *	  Replicate the statistics counters that drive autovacuum through the WAL.
 *
 * PostgreSQL keeps these counters in the shared memory of one server.  A new leader would otherwise
 * know of no dead tuples, and autovacuum would start late on every table.  A full record, written
 * after each checkpoint and before a switchover, contains all tables and indexes that have
 * statistics.  The periodic records in between contain only those that have changed.
 *
 * A standby's startup process only saves the records in a file: a fault in the handling of
 * PostgreSQL's private hash table would stop all standbys at the same record.  After a promotion, a
 * background worker overwrites the server's counters with the saved ones.  For scans it keeps the
 * larger value, because standbys count their own scans and an index used on any member is in use.
 *
 * If a table is dropped between the last record and a crash of the leader, its entry stays unused.
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "access/xlog.h"
#include "access/xlogdefs.h"
#include "datatype/timestamp.h"
#include "lib/stringinfo.h"
#include "storage/fd.h"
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
 * The last full record and the later ones, each after a SavedRecordHeader.  Base backups and
 * pg_rewind skip this directory.  The file is not synced, so its end may be damaged.
 */
#define SAVED_RECORDS_FILE	PG_STAT_TMP_DIR "/pg_quorum_saved_counters"

typedef struct SavedRecordHeader
{
	uint64		length;
	uint64		hash;
} SavedRecordHeader;

/* How a new leader combines a saved value with its own.  MERGE_REPLACE overwrites it. */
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

/* Return true if this server writes, saves and applies the counters. */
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

/*
 * Replay a counters record by saving it.  A full record replaces the earlier ones.  Called in the
 * startup process.  A failure only delays autovacuum on the next leader, so it is logged once.
 */
void
pgq_vacuum_stats_redo(char *data, uint32 length, bool is_full)
{
	static bool failed = false;
	StringInfoData record = {.data = data, .len = (int) length};
	SavedRecordHeader header = {length, pgq_vacuum_stats_hash(&record)};
	int			fd = BasicOpenFile(SAVED_RECORDS_FILE,
								   O_WRONLY | O_CREAT | (is_full ? O_TRUNC : O_APPEND));
	bool		saved = fd >= 0 && write(fd, &header, sizeof(header)) == sizeof(header) &&
		write(fd, data, length) == (ssize_t) length;

	if (!saved && !failed)
		ereport(LOG,
				(errcode_for_file_access(),
				 errmsg("quorum: could not write file \"%s\": %m", SAVED_RECORDS_FILE),
				 errdetail("Replication continues. If this server becomes the leader, autovacuum "
						   "may be delayed.")));
	failed = !saved;
	if (fd >= 0)
		close(fd);
}

/* ---- After a promotion ---- */

/*
 * Merge one relation's counters into its shared statistics entry, creating the entry if necessary.
 */
static void
merge_into_shared_stats(const PgqRelationCounters *counters)
{
	PgStat_EntryRef *entry = pgstat_get_entry_ref_locked(PGSTAT_KIND_RELATION, counters->database,
														 counters->object, false);
	PgStatShared_Relation *shared = (PgStatShared_Relation *) entry->shared_stats;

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
	pgstat_unlock_entry(entry);
}

/* Read the next saved record.  Returns false at the end of the file, or if it is damaged. */
static bool
read_saved_record(FILE *file, StringInfo record)
{
	SavedRecordHeader header;

	if (fread(&header, sizeof(header), 1, file) != 1 || header.length >= MaxAllocSize)
		return false;
	resetStringInfo(record);
	enlargeStringInfo(record, (int) header.length);
	record->len = (int) fread(record->data, 1, header.length, file);
	return pgq_vacuum_stats_hash(record) == header.hash;
}

/*
 * Apply the records that this server has saved as a standby.  Called in a background worker.  The
 * file is removed first, so that a crash is not repeated and outdated counters never return.
 */
void
pgq_vacuum_stats_apply_saved(void)
{
	FILE	   *file = AllocateFile(SAVED_RECORDS_FILE, PG_BINARY_R);
	StringInfoData record;

	(void) unlink(SAVED_RECORDS_FILE);
	initStringInfo(&record);
	while (file != NULL && pgq_vacuum_stats_enabled() && read_saved_record(file, &record))
	{
		const unsigned char *next = (const unsigned char *) record.data;
		const unsigned char *end = next + record.len;
		PgqRelationCounters counters = {0};

		while (next < end && pgq_vacuum_stats_decode_relation(&next, end, &counters))
			merge_into_shared_stats(&counters);
	}
	if (file != NULL)
		FreeFile(file);
	pg_atomic_write_u32(&pgq_prewarm->counters_applied, 1);
}
