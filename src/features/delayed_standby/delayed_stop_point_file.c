/*
 * delayed_stop_point_file.c
 *	  Persist the stop point and the recovery pause of a delayed standby across restarts.
 *
 * Both exist only in shared memory, so a rolling restart or a crash would cancel them.  Replay
 * would then immediately apply the next DROP, which by then is older than the delay.  The quorum
 * worker therefore saves them in a file, and the postmaster restores them at the next boot.
 */
#include "postgres.h"

#include <unistd.h>

#include "access/xlogrecovery.h"

#include "base/files.h"
#include "delayed.h"

/*
 * File that preserves the effect of quorum.stop_replay() and pg_wal_replay_pause() across restarts.
 * Format: "<stop LSN> <expiry> <paused>".  The expiry is the wall-clock time in microseconds at
 * which replay resumes, or 0 while the session that stopped it is still connected.
 */
#define STOP_POINT_FILE	"pg_quorum/undo"

/*
 * Return true if recovery was paused by the user, rather than by PostgreSQL itself.
 *
 * PostgreSQL pauses recovery when a setting such as max_connections is too low.  That pause must
 * not be saved, because the server then restarts as soon as it can.  To exclude it, a pause counts
 * only if no such restart is pending and the previous call also saw the pause.  The exception is
 * the first call: a pause seen then was restored from the previous boot, and counts immediately.
 */
static bool
is_paused_by_user(void)
{
	static bool before = true;
	bool		waits = pg_atomic_read_u32(&pgq_shared->replay_awaits_restart) != 0;
	bool		now = (GetRecoveryPauseState() != RECOVERY_NOT_PAUSED && !waits) ||
		pg_atomic_read_u32(&pgq_delayed->restore_pause) != 0;
	bool		lasts = now && before;

	before = now;
	return lasts;
}

/*
 * Write the stop point and the pause state to STOP_POINT_FILE if they have changed.  A failed write
 * is retried on the next call.  Called periodically in the quorum worker.
 */
void
pgq_delayed_save_stop_point(void)
{
	static uint64 saved[3] = {0, 0, UINT64_MAX};
	uint64		stop_lsn = pg_atomic_read_u64(&pgq_delayed->stop_lsn);
	bool		held = pg_atomic_read_u32(&pgq_delayed->stopped_by) != 0;
	uint64		until = held ? 0 : pg_atomic_read_u64(&pgq_delayed->stop_expires_at);
	uint64		now[3] = {stop_lsn, until, is_paused_by_user()};
	char		text[80];

	if (memcmp(now, saved, sizeof(now)) == 0)
		return;
	if (stop_lsn == InvalidXLogRecPtr && now[2] == 0 && access(STOP_POINT_FILE, F_OK) != 0)
	{
		memcpy(saved, now, sizeof(saved));
		return;
	}
	snprintf(text, sizeof(text), "%X/%X " INT64_FORMAT " %d\n", LSN_FORMAT_ARGS(stop_lsn),
			 held ? 0 : pgq_now().wall + (int64) (until - pgq_now_mono()), (int) now[2]);
	if (pgq_file_replace(STOP_POINT_FILE, text, strlen(text)))
		memcpy(saved, now, sizeof(saved));
}

/*
 * Restore the stop point and the pause state from STOP_POINT_FILE into shared memory.  A missing or
 * malformed file is ignored.  Called in the postmaster at boot.
 */
void
pgq_delayed_load_stop_point(void)
{
	char	   *text = pgq_text_file_read(STOP_POINT_FILE);
	uint32		high;
	uint32		low;
	int64		until;
	int			paused;
	int64		left;

	if (text == NULL || sscanf(text, "%X/%X " INT64_FORMAT " %d", &high, &low, &until, &paused) != 4)
		return;
	pg_atomic_write_u32(&pgq_delayed->restore_pause, paused != 0);
	left = until - pgq_now().wall;

	/*
	 * If the saved expiry time has passed or is implausibly far away, keep replay stopped for a
	 * full grace period again.  The host may have booted with a wrong clock, and stopping for too
	 * long is the safe choice.
	 */
	if (left <= 0 || left > PGQ_UNDO_STOP_GRACE_US)
		left = PGQ_UNDO_STOP_GRACE_US;
	pg_atomic_write_u64(&pgq_delayed->stop_expires_at, pgq_now_mono() + (uint64) left);
	pg_atomic_write_u64(&pgq_delayed->stop_lsn, (uint64) high << 32 | low);
}

/*
 * Delete the file that records where replay was stopped.  Called when the server boots without a
 * replay delay.  The server will then replay past that LSN, so the file must not take effect if a
 * delay is configured again later.
 */
void
pgq_delayed_remove_stop_point_file(void)
{
	(void) unlink(STOP_POINT_FILE);
}
