/*
 * cache_share.c
 *	  On a standby: how much of the system's cache its own readers need.
 *
 * They cannot need more of it than they have read from files lately, which PostgreSQL counts for
 * each database.  Replay is not among them, as it has no session in a database.
 */
#include "postgres.h"

#include "utils/pgstat_internal.h"

#include "compat_prewarm.h"
#include "prewarm.h"

/* Readers that have only just begun find a tenth of the memory, and none get more than half. */
#define MIN_SHARE_DIVISOR		10
#define MAX_SHARE_DIVISOR		2

/* Each list forgets a sixteenth of what was read before it: after an hour half is forgotten. */
#define DECAY_DIVISOR			16

/* Bytes that sessions did not find in PostgreSQL's buffers, since its statistics began. */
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

uint64
pgq_prewarm_reserve_for_sessions(uint64 memory)
{
	uint64		total = total_buffer_miss_bytes();
	uint64		before = pg_atomic_exchange_u64(&pgq_prewarm->session_bytes_total, total);
	uint64		recent = pg_atomic_read_u64(&pgq_prewarm->session_bytes_recent);

	/* The sum falls when somebody resets the statistics, or drops a database. */
	recent += total - (total >= before ? before : 0) - recent / DECAY_DIVISOR;
	recent = Min(recent, memory);
	pg_atomic_write_u64(&pgq_prewarm->session_bytes_recent, recent);
	if (!pgstat_track_counts)
		return memory / MAX_SHARE_DIVISOR;
	return Min(Max(recent, memory / MIN_SHARE_DIVISOR), memory / MAX_SHARE_DIVISOR);
}
