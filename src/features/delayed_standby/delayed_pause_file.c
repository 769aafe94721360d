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
#define KEEP_FILE	"pg_quorum/undo"

/*
 * Recovery pauses for settings that are too small, too, and the server restarts as soon as it can.
 * What is seen first is from before this boot.
 */
static bool
is_paused(void)
{
	static bool before = true;
	bool		waits = pg_atomic_read_u32(&pgq_shared->replay_awaits_restart) != 0;
	bool		now = (GetRecoveryPauseState() != RECOVERY_NOT_PAUSED && !waits) ||
		pg_atomic_read_u32(&pgq_late->pauses) != 0;
	bool		lasts = now && before;

	before = now;
	return lasts;
}

void
pgq_late_keep(void)
{
	static uint64 kept[3] = {0, 0, UINT64_MAX};
	uint64		stop_at = pg_atomic_read_u64(&pgq_late->stop_at);
	bool		held = pg_atomic_read_u32(&pgq_late->stopped_by) != 0;
	uint64		until = held ? 0 : pg_atomic_read_u64(&pgq_late->stays_until);
	uint64		now[3] = {stop_at, until, is_paused()};
	char		text[80];

	if (memcmp(now, kept, sizeof(now)) == 0 ||
		(stop_at == InvalidXLogRecPtr && now[2] == 0 && access(KEEP_FILE, F_OK) != 0))
		return;
	snprintf(text, sizeof(text), "%X/%X " INT64_FORMAT " %d\n", LSN_FORMAT_ARGS(stop_at),
			 held ? 0 : pgq_now().wall + (int64) (until - pgq_now_mono()), (int) now[2]);
	if (pgq_file_replace(KEEP_FILE, text, strlen(text)))
		memcpy(kept, now, sizeof(kept));
}

void
pgq_late_keep_boot(void)
{
	char	   *text = pgq_text_file_read(KEEP_FILE);
	uint32		high;
	uint32		low;
	int64		until;
	int			paused;
	int64		left;

	if (text == NULL || sscanf(text, "%X/%X " INT64_FORMAT " %d", &high, &low, &until, &paused) != 4)
		return;
	pg_atomic_write_u32(&pgq_late->pauses, paused != 0);
	left = until - pgq_now().wall;

	/* a host may start with a clock that is ahead: it seems to be over, and an hour more is safe */
	if (left <= 0 || left > PGQ_UNDO_STAYS_US)
		left = PGQ_UNDO_STAYS_US;
	pg_atomic_write_u64(&pgq_late->stays_until, pgq_now_mono() + (uint64) left);
	pg_atomic_write_u64(&pgq_late->stop_at, (uint64) high << 32 | low);
}

/* Now all is replayed: if this server is late again one day, nobody waits there any more. */
void
pgq_late_keep_end(void)
{
	(void) unlink(KEEP_FILE);
}
