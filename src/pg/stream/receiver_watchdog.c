/*
 * receiver_watchdog.c
 *	  Detect a WAL receiver that has stalled while it is connected.
 *
 * A receiver notices a silent connection itself.  But if the process is stopped or waits for a hung
 * disk, the member would be shown as streaming indefinitely.  A working receiver polls its socket
 * at least once a second, and resets a counter each time.  The quorum worker increments it.
 *
 * A receiver that has not polled for STALLED_CHECKS has sent no reply either, so the upstream
 * server has already closed the stream (wal_sender_timeout).  A slow receiver thus loses nothing.
 * We count checks instead of elapsed time, so that a pause of the whole host is no stall.
 */
#include "postgres.h"

#include <limits.h>
#include <signal.h>

#include "base/shmem.h"
#include "receiver_watchdog.h"

#define STALLED_CHECKS	15		/* at least a second apart */

/*
 * Record that the calling WAL receiver is about to poll for WAL.  If may_block is true, the
 * watchdog ignores it until the next call.
 */
void
pgq_receiver_watchdog_reset(bool may_block)
{
	SpinLockAcquire(&pgq_shared->stream_mutex);
	pgq_shared->stream.idle_checks = may_block ? INT_MIN : 0;
	SpinLockRelease(&pgq_shared->stream_mutex);
}

/*
 * If the WAL receiver has stalled, mark the stream as disconnected and terminate the process, so
 * that a new one is started.  The WAL that it has acknowledged stays recorded.  Called once a
 * second in the quorum worker.
 */
void
pgq_receiver_watchdog_check(void)
{
	PgqStreamReport *report = &pgq_shared->stream;
	pid_t		stalled_pid = 0;

	/* in_libpq is also set between two timelines, where the walreceiver waits for replay. */
	SpinLockAcquire(&pgq_shared->stream_mutex);
	report->idle_checks = report->connected && !report->in_libpq ? report->idle_checks + 1 : 0;
	if (report->idle_checks >= STALLED_CHECKS)
	{
		stalled_pid = report->pid;
		report->connected = false;
		report->acking_term = 0;
		strlcpy(report->reason, "the WAL receiver process has stalled", QUORUM_REASON_SIZE);
	}
	SpinLockRelease(&pgq_shared->stream_mutex);
	if (stalled_pid == 0)
		return;
	ereport(WARNING,
			(errmsg("quorum: restarting the WAL receiver process, which has stalled for %d s",
					STALLED_CHECKS),
			 errdetail("The WAL receiver has process ID %d.", (int) stalled_pid),
			 errhint("If this happens again, check the disk that holds the WAL.")));
	(void) kill(stalled_pid, SIGTERM);
	(void) kill(stalled_pid, SIGCONT);
}
