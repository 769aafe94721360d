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
#define FULL_MB			64		/* what replay may need for WAL that is here already */
#define ACT_SECONDS		10		/* a hand-over, or a checkpoint at full speed */
#define DISK_PART		10		/* no mark grows by more than this part of the disk */
#define MEAN_SECONDS	3600	/* what is written in the long run is the mean of the last hour */
#define FADES			256		/* the highest rate is half as high after three minutes */

typedef struct PgqRoomShared
{
	pg_atomic_uint64 rate;		/* WAL in a second, the most of the last minutes */
	pg_atomic_uint64 mean;		/* ... in an hour, as far as this server has run */
	pg_atomic_uint32 full;		/* no more WAL is received; outlives each walreceiver */
} PgqRoomShared;

static PgqRoomShared *shared = NULL;

static void on_checkpoint(const char *message);

void
pgq_room_init(void)
{
	static const PgqBlock block = {"pg_quorum room", &shared, sizeof(PgqRoomShared), 0, NULL};

	pgq_shmem_register_block(&block);
	pgq_log_watch_register(PGQ_LOG_EVENT_CHECKPOINT_START, on_checkpoint);
}

XLogRecPtr
pgq_room_wal_end(void)
{
	return RecoveryInProgress() ?
		Max(GetWalRcvFlushRecPtr(NULL, NULL), GetXLogReplayRecPtr(NULL)) : GetXLogWriteRecPtr();
}

void
pgq_room_measure(void)
{
	static XLogRecPtr last = InvalidXLogRecPtr;
	static uint64 last_at = 0;
	static double measured = 0;

	/* what recovery reads from this disk was written before */
	XLogRecPtr	end = RecoveryInProgress() ? GetWalRcvFlushRecPtr(NULL, NULL) :
		GetXLogWriteRecPtr();
	uint64		now = pgq_now_mono();
	uint64		rate = pg_atomic_read_u64(&shared->rate);

	if (now - last_at < USECS_PER_SEC)
		return;
	rate -= rate / FADES;
	if (last != InvalidXLogRecPtr && end >= last)
	{
		double		seconds = (double) (now - last_at) / USECS_PER_SEC;
		double		mean = (double) pg_atomic_read_u64(&shared->mean);

		rate = Max(rate, (uint64) ((end - last) / seconds));
		measured = Min(measured + seconds, MEAN_SECONDS);
		mean += ((end - last) / seconds * SECS_PER_HOUR - mean) * Min(seconds / measured, 1);
		pg_atomic_write_u64(&shared->mean, (uint64) mean);
	}
	pg_atomic_write_u64(&shared->rate, rate);
	last = end;
	last_at = now;
}

static int64
size_of_disk(void)
{
	struct statvfs space;

	return statvfs(XLOGDIR, &space) != 0 ? PG_INT64_MAX :
		(int64) space.f_blocks * (int64) space.f_frsize;
}

int64
pgq_room_seconds(int64 bytes)
{
	uint64		mean = pg_atomic_read_u64(&shared->mean);

	return mean == 0 ? PG_INT64_MAX : (int64) (Max(bytes, 0) / ((double) mean / SECS_PER_HOUR));
}

bool
pgq_room_when(int64 seconds, char *text, size_t size)
{
	int64		hours = seconds / SECS_PER_HOUR;

	if (hours >= 7 * 24)
		return false;
	if (hours >= 48)
		snprintf(text, size, "in %d days", (int) (hours / 24));
	else if (hours >= 2)
		snprintf(text, size, "in %d hours", (int) hours);
	else
		snprintf(text, size, "in %d minutes", (int) (seconds / SECS_PER_MINUTE));
	return true;
}

/* Data are written about as fast as their WAL, often to the same disk. */
void
pgq_room_look(PgqRoom *room)
{
	int64		part = size_of_disk() / DISK_PART;
	int64		step = Min((int64) max_wal_size_mb * MB, part);
	int64		burst = (int64) pg_atomic_read_u64(&shared->rate) * 2 * ACT_SECONDS;
	int64		least = (int64) pgq_min_free_space * MB;

	room->left = pgq_file_room(XLOGDIR);	/* removing WAL makes room nowhere else */
	room->hand_over = least == 0 ? 0 : Max(least, Min(burst, part));
	least = Min(room->hand_over, part);
	room->tight = least + step / 2;
	room->scarce = least + step;
	room->is_short = least + 2 * step;
}

/* Twice as much before it is enough again. */
bool
pgq_room_is_full(void)
{
	int64		limit = Min(pgq_min_free_space, FULL_MB) * MB;
	bool		full = pg_atomic_read_u32(&shared->full) != 0;

	full = Min(pgq_file_room(XLOGDIR), pgq_file_room(".")) < limit * (full ? 2 : 1);
	pg_atomic_write_u32(&shared->full, full);
	return full;
}

/*
 * In the checkpointer.  It keeps the files of old WAL for new WAL, up to max_wal_size.  On a disk
 * that is short of room data may need that more.
 */
static void
on_checkpoint(const char *message)
{
	static bool switched_off = false;
	PgqRoom		room;

	(void) message;
	pgq_room_look(&room);
	if (room.left < room.is_short && wal_recycle)
	{
		wal_recycle = false;
		switched_off = true;
	}
	else if (room.left >= room.is_short && switched_off)
	{
		wal_recycle = true;
		switched_off = false;
	}
}
