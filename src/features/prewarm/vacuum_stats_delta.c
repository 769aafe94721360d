/*
 * vacuum_stats_delta.c
 *	  Find the relations whose autovacuum counters have changed since the last WAL record.
 *
 * Each record is written by a new background worker on the leader.  That worker therefore saves the
 * encoded counters of all relations in a file, the baseline, for its successor to compare with.
 * The file is not synced.  A hash in shared memory tells whether it matches the last record.
 */
#include "postgres.h"

#include "common/hashfn.h"
#include "pgstat.h"
#include "storage/fd.h"

#include "net/replace_file.h"
#include "prewarm.h"
#include "vacuum_stats_delta.h"

/* Base backups and pg_rewind skip this directory. */
#define BASELINE_FILE	PG_STAT_TMP_DIR "/pg_quorum_counters"

/*
 * Return the hash of encoded counters, as stored in PgqPrewarmShared.counters_hash.
 */
uint64
pgq_vacuum_stats_hash(const StringInfoData *encoded)
{
	return hash_bytes_extended((const unsigned char *) encoded->data, encoded->len, 0);
}

/*
 * Append the counters of a relation to "encoded".  "previous" is the relation that was appended
 * last, or all zeros for the first.
 */
void
pgq_vacuum_stats_append(StringInfo encoded, const PgqRelationCounters *counters,
						const PgqRelationCounters *previous)
{
	enlargeStringInfo(encoded, PGQ_VARINT_COUNTERS_MAX_BYTES);
	encoded->len += pgq_vacuum_stats_encode_relation((unsigned char *) encoded->data + encoded->len,
													 counters, previous);
}

/*
 * Save the encoded counters of all relations as the baseline.  A failure is ignored; the next
 * record then names all relations.
 */
void
pgq_vacuum_stats_save_baseline(const StringInfoData *encoded)
{
	(void) pgq_file_replace_via_temp_file(BASELINE_FILE ".new", BASELINE_FILE, encoded->data,
										  encoded->len, false);
}

/* Read the baseline.  Returns false unless it describes the state after the last record. */
static bool
load_baseline(StringInfo baseline)
{
	FILE	   *file = AllocateFile(BASELINE_FILE, PG_BINARY_R);
	uint32		size = pg_atomic_read_u32(&pgq_prewarm->counters_size);

	if (file == NULL)
		return false;
	initStringInfo(baseline);
	enlargeStringInfo(baseline, size);
	baseline->len = fread(baseline->data, 1, size, file);
	FreeFile(file);
	return pgq_vacuum_stats_hash(baseline) == pg_atomic_read_u64(&pgq_prewarm->counters_hash);
}

/*
 * Encode into "changes" those of the sorted relations that are new or differ from the baseline.
 * Returns false if there is no valid baseline.  Allocates in the current memory context.
 */
bool
pgq_vacuum_stats_encode_changes(const PgqRelationCounters *all, int count, StringInfo changes)
{
	StringInfoData baseline;
	PgqRelationCounters old = {0};
	PgqRelationCounters previous = {0};
	const unsigned char *next;
	const unsigned char *end;

	if (!load_baseline(&baseline))
		return false;
	next = (const unsigned char *) baseline.data;
	end = next + baseline.len;
	initStringInfo(changes);
	for (int i = 0; i < count; i++)
	{
		while (next < end && pgq_vacuum_stats_compare_relation_oids(&old, &all[i]) < 0)
		{
			if (!pgq_vacuum_stats_decode_relation(&next, end, &old))
				return false;
		}
		if (pgq_vacuum_stats_compare_relation_oids(&old, &all[i]) == 0 &&
			memcmp(old.values, all[i].values, sizeof(old.values)) == 0)
			continue;
		pgq_vacuum_stats_append(changes, &all[i], &previous);
		previous = all[i];
	}
	return true;
}
