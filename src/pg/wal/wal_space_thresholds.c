/*
 * wal_space_thresholds.c
 *	  Free disk space thresholds for WAL, and the WAL write rate.
 *
 * The base threshold is quorum.min_free_space, or the amount that would be written at the recent
 * peak rate while we react, whichever is larger.  The other thresholds add multiples of
 * max_wal_size, because no WAL is removed before the next checkpoint.  On a small disk, each of
 * these terms is limited to a fraction of the disk size (rule O1).
 *
 * The rates and the free space (see disk_pressure.c) are stored in atomic variables, which any
 * process may read.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogrecovery.h"
#include "datatype/timestamp.h"
#include "replication/walreceiver.h"

#include "base/files.h"
#include "base/guc.h"
#include "base/log_event_watch.h"
#include "wal_space_thresholds.h"

#define MB					((int64) 1024 * 1024)
#define DISK_FULL_MB		64	/* space that replay may need for WAL that was already received */
#define REACTION_SECS		10	/* time needed for a handover or an immediate checkpoint */
#define DISK_SIZE_DIVISOR	10	/* limit each term of a threshold to disk size / this */
#define MEAN_WINDOW_SECS	3600	/* averaging window for the long-term WAL rate */
#define PEAK_DECAY_DIVISOR	256	/* the peak rate loses 1/256 per second, halving in three minutes */

typedef struct WalSpaceShared
{
	pg_atomic_uint64 peak_bytes_per_sec;	/* highest WAL rate of the last few minutes */
	pg_atomic_uint64 mean_bytes_per_hour;	/* average over the last hour, or since server start */
	pg_atomic_uint64 free_bytes;	/* see PgqWalSpace */
	pg_atomic_uint64 disk_bytes;	/* size of the file system of pg_wal; 0 = not yet measured */
	pg_atomic_uint32 disk_full;	/* WAL reception is suspended; survives walreceiver restarts */
} WalSpaceShared;

static WalSpaceShared *shared = NULL;

static void adjust_wal_recycle(const char *message);

/*
 * Request shared memory and register the checkpoint handler.  Called from _PG_init() in the
 * postmaster.
 */
void
pgq_wal_space_register_shmem_and_ckpt_hook(void)
{
	static const PgqBlock block = {"pg_quorum room", &shared, sizeof(WalSpaceShared), 0, NULL};

	pgq_shmem_register_block(&block);
	pgq_log_watch_register(PGQ_LOG_EVENT_CHECKPOINT_START, adjust_wal_recycle);
}

/*
 * Return the end of the local WAL: the write position on a primary, or the later of the received
 * and replayed positions on a standby.
 */
XLogRecPtr
pgq_wal_end_lsn(void)
{
	return RecoveryInProgress() ?
		Max(GetWalRcvFlushRecPtr(NULL, NULL), GetXLogReplayRecPtr(NULL)) : GetXLogWriteRecPtr();
}

/*
 * Update the peak and average WAL rates.  Called by the quorum worker once per second.
 */
void
pgq_wal_rate_update(void)
{
	static XLogRecPtr last = InvalidXLogRecPtr;
	static uint64 last_at = 0;
	static double measured = 0;

	/*
	 * On a standby, count only received WAL.  Replaying WAL that is already on disk uses no new WAL
	 * space.
	 */
	XLogRecPtr	end = RecoveryInProgress() ? GetWalRcvFlushRecPtr(NULL, NULL) :
		GetXLogWriteRecPtr();
	uint64		now = pgq_now_mono();
	uint64		rate = pg_atomic_read_u64(&shared->peak_bytes_per_sec);

	if (now - last_at < USECS_PER_SEC)
		return;
	rate -= rate / PEAK_DECAY_DIVISOR;
	if (last != InvalidXLogRecPtr && end >= last)
	{
		double		seconds = (double) (now - last_at) / USECS_PER_SEC;
		double		mean = (double) pg_atomic_read_u64(&shared->mean_bytes_per_hour);

		rate = Max(rate, (uint64) ((end - last) / seconds));
		measured = Min(measured + seconds, MEAN_WINDOW_SECS);
		mean += ((end - last) / seconds * SECS_PER_HOUR - mean) * Min(seconds / measured, 1);
		pg_atomic_write_u64(&shared->mean_bytes_per_hour, (uint64) mean);
	}
	pg_atomic_write_u64(&shared->peak_bytes_per_sec, rate);
	last = end;
	last_at = now;
}

/*
 * Estimate how many seconds it takes to write this much WAL at the last hour's average rate.
 * Returns PG_INT64_MAX if the rate is zero or unknown.
 */
int64
pgq_wal_estimate_secs_to_generate(int64 bytes)
{
	uint64		mean = pg_atomic_read_u64(&shared->mean_bytes_per_hour);
	double		seconds;

	if (mean == 0)
		return PG_INT64_MAX;

	/* "bytes" is close to PG_INT64_MAX if the free space is unknown. */
	seconds = (double) Max(bytes, 0) / ((double) mean / SECS_PER_HOUR);
	return seconds < (double) PG_INT64_MAX ? (int64) seconds : PG_INT64_MAX;
}

/*
 * Format a duration as "in 9 hours", "in 3 days" or "in 20 minutes".  Returns false, leaving buf
 * unchanged, if it is a week or more.
 */
bool
pgq_format_time_until(int64 seconds, char *buf, size_t size)
{
	int64		hours = seconds / SECS_PER_HOUR;

	if (hours >= 7 * 24)
		return false;
	if (hours >= 48)
		snprintf(buf, size, "in %d days", (int) (hours / 24));
	else if (hours >= 2)
		snprintf(buf, size, "in %d hours", (int) hours);
	else
		snprintf(buf, size, "in %d minutes", (int) (seconds / SECS_PER_MINUTE));
	return true;
}

/*
 * Compute the thresholds for a file system of the given size, leaving free_bytes unchanged.  The
 * peak WAL rate is counted twice, because data files grow about as fast as the WAL, often on the
 * same disk.
 */
void
pgq_wal_space_compute_thresholds(int64 disk_bytes, PgqWalSpace *wal_space)
{
	int64		max_step = disk_bytes / DISK_SIZE_DIVISOR;
	int64		step = Min((int64) max_wal_size_mb * MB, max_step);
	int64		burst = (int64) pg_atomic_read_u64(&shared->peak_bytes_per_sec) * 2 * REACTION_SECS;
	int64		base = (int64) pgq_min_free_space * MB;

	wal_space->handover_threshold = base == 0 ? 0 : Max(base, Min(burst, max_step));
	base = Min(wal_space->handover_threshold, max_step);
	wal_space->critical_threshold = base + step / 2;
	wal_space->very_low_threshold = base + step;
	wal_space->low_threshold = base + 2 * step;
}

/*
 * Publish a measurement of the file system of pg_wal.  PG_INT64_MAX stands for an unknown value.
 * Called by disk_pressure.c.
 */
void
pgq_wal_space_publish_measurement(int64 free_bytes, int64 disk_bytes)
{
	pg_atomic_write_u64(&shared->free_bytes, (uint64) free_bytes);
	pg_write_barrier();
	pg_atomic_write_u64(&shared->disk_bytes, (uint64) disk_bytes);
}

/*
 * Return the last measurement of the file system of pg_wal, with its thresholds.  Before the first
 * measurement, the free space is PG_INT64_MAX.  Does not access the file system.
 */
void
pgq_wal_get_free_space_and_thresholds(PgqWalSpace *wal_space)
{
	int64		disk_bytes = (int64) pg_atomic_read_u64(&shared->disk_bytes);

	pg_read_barrier();
	wal_space->free_bytes = disk_bytes == 0 ? PG_INT64_MAX :
		(int64) pg_atomic_read_u64(&shared->free_bytes);
	pgq_wal_space_compute_thresholds(disk_bytes == 0 ? PG_INT64_MAX : disk_bytes, wal_space);
}

/*
 * Return how much space must be physically free for a standby to receive WAL.  Once the disk counts
 * as full, twice as much is needed.
 */
int64
pgq_wal_space_needed_to_receive(void)
{
	return Min(pgq_min_free_space, DISK_FULL_MB) * MB *
		(pg_atomic_read_u32(&shared->disk_full) != 0 ? 2 : 1);
}

/*
 * Return true if there is too little free space in pg_wal or the data directory to receive more
 * WAL.  Space that sessions occupy does not count as free here, because a write would fail now.
 * Called by the process that receives WAL.
 */
bool
pgq_wal_disk_is_full(void)
{
	bool		full = Min(pgq_file_room(XLOGDIR), pgq_file_room(".")) <
		pgq_wal_space_needed_to_receive();

	pg_atomic_write_u32(&shared->disk_full, full);
	return full;
}

/*
 * Turn wal_recycle off in the checkpointer while disk space is low, and back on afterwards.  Called
 * at the start of each checkpoint or restartpoint.  Recycled segments occupy up to max_wal_size,
 * and data files may need that space more urgently.
 */
static void
adjust_wal_recycle(const char *message)
{
	static bool switched_off = false;
	PgqWalSpace wal_space;

	pgq_wal_get_free_space_and_thresholds(&wal_space);
	if (wal_space.free_bytes < wal_space.low_threshold && wal_recycle)
	{
		wal_recycle = false;
		switched_off = true;
	}
	else if (wal_space.free_bytes >= wal_space.low_threshold && switched_off)
	{
		wal_recycle = true;
		switched_off = false;
	}
}
