/*
 * standby_cache_reserve.c
 *	  Estimate how much page cache a standby must leave to its own queries.
 *
 * Local sessions cannot need more cache than they have recently read from files, which PostgreSQL
 * counts per database.  Reads by replay are not included, because the startup process is not
 * connected to a database.  Runs in the prewarm background worker.
 */
#include "postgres.h"

#include "utils/pgstat_internal.h"

#include "base/server_layout.h"
#include "compat_prewarm.h"
#include "prewarm.h"

/*
 * When a standby prewarms its page cache, it leaves between a tenth and a half of the memory to its
 * own sessions.  The minimum covers sessions that have only just started and have read little so
 * far.
 */
#define MIN_SHARE_DIVISOR	10
#define MAX_SHARE_DIVISOR	2

/*
 * The sum of recent reads by local sessions is reduced by a sixteenth each time the leader sends
 * its list of cached pages.  That halves the sum in about an hour.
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
 * Return how many of the available "memory" bytes prewarming must leave to this standby's own
 * sessions.  The result is based on how much they have read recently, or is half of "memory" if
 * the statistics are not available.
 *
 * Each call decays the sum of recent reads, so call this exactly once for each list of cached pages
 * that the leader sends.
 */
uint64
pgq_prewarm_bytes_to_leave_for_sessions(uint64 memory)
{
	uint64		total = pgq_layout_statistics_match ? total_buffer_miss_bytes() : 0;
	uint64		before = pg_atomic_exchange_u64(&pgq_prewarm->session_bytes_total, total);
	uint64		recent = pg_atomic_read_u64(&pgq_prewarm->session_bytes_recent);

	/*
	 * Add the bytes read since the last call, and decay the sum.  If the total has decreased,
	 * because statistics were reset or a database was dropped, count all of it as new.
	 */
	recent += total - (total >= before ? before : 0) - recent / DECAY_DIVISOR;
	recent = Min(recent, memory);
	pg_atomic_write_u64(&pgq_prewarm->session_bytes_recent, recent);
	if (!pgstat_track_counts || !pgq_layout_statistics_match)
		return memory / MAX_SHARE_DIVISOR;
	return Min(Max(recent, memory / MIN_SHARE_DIVISOR), memory / MAX_SHARE_DIVISOR);
}
