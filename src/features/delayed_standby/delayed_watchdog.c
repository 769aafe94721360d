/*
 * delayed_watchdog.c
 *	  Finds out when a process of a late member stands still.
 *
 * A process that was stopped, or that waits for a disk or for a connection that has died without a
 * word, looks as it did before.  Its member would be called healthy, and lack the WAL on the day
 * when a table is dropped.
 */
#include "postgres.h"

#include <signal.h>

#include "miscadmin.h"
#include "storage/standby.h"

#include "delayed.h"

#define ASK_US		UINT64CONST(3000000)	/* the leader answers at once */
#define SILENT_US	UINT64CONST(10000000)
#define STILL_US	UINT64CONST(15000000)	/* by then the process has given up itself */
#define REPLAY_S	30			/* for one record, with a slow disk */

static uint64
silence(void)
{
	uint64		heard_at = pg_atomic_read_u64(&pgq_late->heard_at);
	uint64		now = pgq_now_mono();

	return now > heard_at ? now - heard_at : 0;
}

bool
pgq_late_is_silent(void)
{
	return silence() >= ASK_US;
}

void
pgq_late_end_silence(void)
{
	if (silence() >= SILENT_US)
		ereport(ERROR,
				(errcode(ERRCODE_CONNECTION_FAILURE),
				 errmsg("the leader has sent nothing for %d s", (int) (silence() / 1000000))));
}

/* The next process connects anew, and so does the next leader's walsender. */
void
pgq_late_watch(void)
{
	PgqStreamReport *report = &pgq_shared->stream;
	int			seconds = (int) (silence() / 1000000);
	pid_t		stands = 0;

	SpinLockAcquire(&pgq_shared->stream_mutex);
	if (report->connected && silence() >= STILL_US)
	{
		stands = report->pid;
		report->connected = false;
		report->acking_term = 0;
		strlcpy(report->reason, "the process that receives WAL stands still", QUORUM_REASON_SIZE);
	}
	SpinLockRelease(&pgq_shared->stream_mutex);
	if (stands == 0)
		return;
	ereport(WARNING,
			(errmsg("quorum: the process that receives WAL has stood still for %d s, and is started again",
					seconds),
			 errdetail("It is process %d.", (int) stands),
			 errhint("If this happens again, look whether the disk of the WAL hangs.")));
	(void) kill(stands, SIGTERM);
	(void) kill(stands, SIGCONT);
}

/* Readers may hold replay up for as long as max_standby_archive_delay lets them. */
int
pgq_late_replay_still(void)
{
	uint64		looked_at = pg_atomic_read_u64(&pgq_late->looked_at);
	uint64		now = pgq_now_mono();
	int			limit = REPLAY_S + Max(max_standby_archive_delay, 0) / 1000;
	int			seconds = 0;

	if (looked_at != 0 && now > looked_at)
		seconds = (int) ((now - looked_at) / 1000000);
	return seconds >= limit ? seconds : 0;
}
