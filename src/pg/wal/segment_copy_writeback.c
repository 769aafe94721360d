/*
 * segment_copy_writeback.c
 *	  Write the first segment of a new timeline to disk while PostgreSQL is still copying it.
 *
 * Most of a promotion is XLogFileCopy(), which writes a whole segment to a temporary file and then
 * calls fsync().  The disk is idle during the first step and the processor during the second.  A
 * periodic timeout overlaps them: it asks the kernel to start writing what the file has so far, as
 * backend_flush_after does for relations.  Durability still comes from PostgreSQL's fsync().
 *
 * Runs in the startup process, during the promotion.
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "access/xlog_internal.h"
#include "miscadmin.h"
#include "utils/timeout.h"
#include "utils/timestamp.h"

#include "base/log_event_watch.h"
#include "net/clock.h"
#include "segment_copy_writeback.h"

#define INTERVAL_MS	1

static char temp_path[MAXPGPATH];
static TimeoutId timeout_id;

/*
 * Timeout handler; uses only async-signal-safe calls.  Errors are left to PostgreSQL's fsync(),
 * which still reports them because we do not wait for the writes.
 */
static void
start_writeback(void)
{
	static uint64 not_before = 0;
	uint64		started_at = pgq_now_mono();
	int			fd;

	if (started_at < not_before)
		return;
	fd = open(temp_path, O_RDONLY | PG_BINARY);
	if (fd >= 0)
	{
		(void) sync_file_range(fd, 0, 0, SYNC_FILE_RANGE_WRITE);
		close(fd);
	}

	/* If these calls are slow, as on NFS, leave at least half of the time to the copy. */
	not_before = started_at + 2 * (pgq_now_mono() - started_at);
}

static void
on_timeline_created(const char *message)
{
	(void) message;
	disable_timeout(timeout_id, false);
}

/*
 * Start the periodic writeback, which ends when the files of the new timeline exist.  Called once,
 * right before PostgreSQL creates them.
 */
void
pgq_segment_writeback_start(void)
{
	snprintf(temp_path, sizeof(temp_path), XLOGDIR "/xlogtemp.%d", MyProcPid);
	timeout_id = RegisterTimeout(USER_TIMEOUT, start_writeback);
	pgq_log_watch_register(PGQ_LOG_EVENT_TIMELINE_CREATED, on_timeline_created);
	enable_timeout_every(timeout_id, GetCurrentTimestamp(), INTERVAL_MS);
}
