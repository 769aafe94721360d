/*
 * delayed_pause_file.c
 *	  Where an undo or a person has stopped replay, it stays stopped after a restart.
 *
 * Both stand in shared memory.  A rolling restart, or a crash, would end them, and the next lost
 * table would be replayed away at once: its drop is older than the delay by then.  So the worker
 * notes them in a file, and the next boot reads that.
 */
#include "postgres.h"

#include <unistd.h>

#include "access/xlogrecovery.h"

#include "base/files.h"
#include "broadcast/broadcast.h"
#include "delayed.h"

/* "<position> <until when, wall; 0 = a session holds it> <paused>" */
#define STOP_POINT_FILE	"pg_quorum/undo"

/*
 * Recovery pauses for settings that are too small, too, and the server restarts as soon as it can.
 * What is seen first is from before this boot.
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

void
pgq_delayed_save_stop_point(void)
{
	static uint64 saved[3] = {0, 0, UINT64_MAX};
	uint64		stop_lsn = pg_atomic_read_u64(&pgq_delayed->stop_lsn);
	bool		held = pg_atomic_read_u32(&pgq_delayed->stopped_by) != 0;
	uint64		until = held ? 0 : pg_atomic_read_u64(&pgq_delayed->stop_expires_at);
	uint64		now[3] = {stop_lsn, until, is_paused_by_user()};
	char		text[80];

	if (memcmp(now, saved, sizeof(now)) == 0 ||
		(stop_lsn == InvalidXLogRecPtr && now[2] == 0 && access(STOP_POINT_FILE, F_OK) != 0))
		return;
	snprintf(text, sizeof(text), "%X/%X " INT64_FORMAT " %d\n", LSN_FORMAT_ARGS(stop_lsn),
			 held ? 0 : pgq_now().wall + (int64) (until - pgq_now_mono()), (int) now[2]);
	if (pgq_file_replace(STOP_POINT_FILE, text, strlen(text)))
		memcpy(saved, now, sizeof(saved));
}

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

	/* a host may start with a clock that is ahead: it seems to be over, and an hour more is safe */
	if (left <= 0 || left > PGQ_UNDO_STOP_GRACE_US)
		left = PGQ_UNDO_STOP_GRACE_US;
	pg_atomic_write_u64(&pgq_delayed->stop_expires_at, pgq_now_mono() + (uint64) left);
	pg_atomic_write_u64(&pgq_delayed->stop_lsn, (uint64) high << 32 | low);
}

/* Now all is replayed: if this server is late again one day, nobody waits there any more. */
void
pgq_delayed_remove_stop_point(void)
{
	(void) unlink(STOP_POINT_FILE);
}
