/*
 * wal_space.c
 *	  How much room this server has for WAL, and below which marks it does something about it.
 *
 * The marks grow with what is written in the seconds that it takes to act, and with the WAL between
 * two checkpoints: nothing is removed before the next one.  On a small disk they are a part of it.
 *
 * Rules: O1.
 */
#include "postgres.h"

#include <sys/stat.h>
#include <sys/statvfs.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogrecovery.h"
#include "datatype/timestamp.h"
#include "replication/walreceiver.h"

#include "base/files.h"
#include "base/guc.h"
#include "base/log_watch.h"
#include "wal_space.h"

#define MB				((int64) 1024 * 1024)
#define DISK_FULL_MB			64		/* what replay may need for WAL that is here already */
#define REACTION_SECS		10		/* a hand-over, or a checkpoint at full speed */
#define DISK_SIZE_DIVISOR		10		/* no mark grows by more than this part of the disk */
#define MEAN_WINDOW_SECS	3600	/* what is written in the long run is the mean of the last hour */
#define PEAK_DECAY_DIVISOR			256		/* the highest rate is half as high after three minutes */

typedef struct WalSpaceShared
{
	pg_atomic_uint64 peak_bytes_per_sec;		/* WAL in a second, the most of the last minutes */
	pg_atomic_uint64 mean_bytes_per_hour;		/* ... in an hour, as far as this server has run */
	pg_atomic_uint32 disk_full;		/* no more WAL is received; outlives each walreceiver */
} WalSpaceShared;

static WalSpaceShared *shared = NULL;

static void adjust_wal_recycle(const char *message);

void
pgq_wal_space_init(void)
{
	static const PgqBlock block = {"pg_quorum room", &shared, sizeof(WalSpaceShared), 0, NULL};

	pgq_shmem_register_block(&block);
	pgq_log_watch_register(PGQ_LOG_EVENT_CHECKPOINT_START, adjust_wal_recycle);
}

XLogRecPtr
pgq_wal_end_lsn(void)
{
	return RecoveryInProgress() ?
		Max(GetWalRcvFlushRecPtr(NULL, NULL), GetXLogReplayRecPtr(NULL)) : GetXLogWriteRecPtr();
}

void
pgq_wal_rate_update(void)
{
	static XLogRecPtr last = InvalidXLogRecPtr;
	static uint64 last_at = 0;
	static double measured = 0;

	/* what recovery reads from this disk was written before */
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

static int64
wal_disk_size_bytes(void)
{
	struct statvfs space;

	return statvfs(XLOGDIR, &space) != 0 ? PG_INT64_MAX :
		(int64) space.f_blocks * (int64) space.f_frsize;
}

int64
pgq_wal_secs_to_write(int64 bytes)
{
	uint64		mean = pg_atomic_read_u64(&shared->mean_bytes_per_hour);

	return mean == 0 ? PG_INT64_MAX : (int64) (Max(bytes, 0) / ((double) mean / SECS_PER_HOUR));
}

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

/* Data are written about as fast as their WAL, often to the same disk. */
void
pgq_wal_space_get(PgqWalSpace *wal_space)
{
	int64		max_step = wal_disk_size_bytes() / DISK_SIZE_DIVISOR;
	int64		step = Min((int64) max_wal_size_mb * MB, max_step);
	int64		burst = (int64) pg_atomic_read_u64(&shared->peak_bytes_per_sec) * 2 * REACTION_SECS;
	int64		base = (int64) pgq_min_free_space * MB;

	wal_space->free_bytes = pgq_file_room(XLOGDIR);	/* removing WAL makes room nowhere else */
	wal_space->handover_threshold = base == 0 ? 0 : Max(base, Min(burst, max_step));
	base = Min(wal_space->handover_threshold, max_step);
	wal_space->critical_threshold = base + step / 2;
	wal_space->very_low_threshold = base + step;
	wal_space->low_threshold = base + 2 * step;
}

/* Twice as much before it is enough again. */
bool
pgq_wal_disk_is_full(void)
{
	int64		limit = Min(pgq_min_free_space, DISK_FULL_MB) * MB;
	bool		full = pg_atomic_read_u32(&shared->disk_full) != 0;

	full = Min(pgq_file_room(XLOGDIR), pgq_file_room(".")) < limit * (full ? 2 : 1);
	pg_atomic_write_u32(&shared->disk_full, full);
	return full;
}

/*
 * In the checkpointer.  It keeps the files of old WAL for new WAL, up to max_wal_size.  On a disk
 * that is short of room data may need that more.
 */
static void
adjust_wal_recycle(const char *message)
{
	static bool switched_off = false;
	PgqWalSpace		wal_space;

	(void) message;
	pgq_wal_space_get(&wal_space);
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
