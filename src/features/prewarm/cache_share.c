/*
 * cache_share.c
 *	  Estimate how much page cache a standby must leave to its own queries.
 *
 * Local sessions cannot need more cache than they have recently read from files, which PostgreSQL
 * counts per database.  Reads by replay are not included, because the startup process is not
 * connected to a database.  Runs in the prewarm background worker.
 */
#include "postgres.h"

#include "utils/pgstat_internal.h"

#include "compat_prewarm.h"
#include "prewarm.h"

/*
 * Local sessions get at least a tenth of the memory, in case they have only just started, and at
 * most half.
 */
#define MIN_SHARE_DIVISOR	10
#define MAX_SHARE_DIVISOR	2

/*
 * The sum of recent reads decays by a sixteenth with each page list, which halves it in about an
 * hour.
 */
#define DECAY_DIVISOR			16

/*
 * Return the bytes that sessions in all databases have read from outside shared buffers since the
 * statistics were reset.
 */
static uint64
total_buffer_miss_bytes(void)
{
	dshash_seq_status scan;
	PgStatShared_HashEntry *entry;
	uint64		blocks = 0;

	dshash_seq_init(&scan, pgStatLocal.shared_hash, false);
	while ((entry = dshash_seq_next(&scan)) != NULL)
	{
		PgStatShared_Database *shared;

		if (entry->key.kind != PGSTAT_KIND_DATABASE || entry->dropped ||
			!DsaPointerIsValid(entry->body))
			continue;
		shared = dsa_get_address(pgStatLocal.dsa, entry->body);
		LWLockAcquire(&shared->header.lock, LW_SHARED);
		blocks += Max(0, shared->stats.PGQ_STAT_FETCHED - shared->stats.PGQ_STAT_HIT);
		LWLockRelease(&shared->header.lock);
	}
	dshash_seq_term(&scan);
	return blocks * BLCKSZ;
}

/*
 * Return how many of the available "memory" bytes to leave to this standby's own sessions; half if
 * track_counts is off.  Updates the decaying sum of recent reads, so it must be called once per
 * page list.
 */
uint64
pgq_prewarm_reserve_for_sessions(uint64 memory)
{
	uint64		total = total_buffer_miss_bytes();
	uint64		before = pg_atomic_exchange_u64(&pgq_prewarm->session_bytes_total, total);
	uint64		recent = pg_atomic_read_u64(&pgq_prewarm->session_bytes_recent);

	/* The total decreases when statistics are reset or a database is dropped. */
	recent += total - (total >= before ? before : 0) - recent / DECAY_DIVISOR;
	recent = Min(recent, memory);
	pg_atomic_write_u64(&pgq_prewarm->session_bytes_recent, recent);
	if (!pgstat_track_counts)
		return memory / MAX_SHARE_DIVISOR;
	return Min(Max(recent, memory / MIN_SHARE_DIVISOR), memory / MAX_SHARE_DIVISOR);
}
