/*
 * delayed_watchdog.c
 *	  Detect a stalled WAL receiver or startup process on a delayed standby.
 *
 * A process that has been stopped, or that waits for a hung disk or a silently dead connection,
 * shows no error.  The member would be reported as healthy and yet lack the WAL when an undo needs
 * it.  Both processes therefore update a timestamp in shared memory, which the functions here
 * check.
 */
#include "postgres.h"

#include <signal.h>

#include "miscadmin.h"
#include "storage/standby.h"

#include "delayed.h"

/* Longer than the receive timeout, which a working receiver enforces itself. */
#define RECEIVER_STALL_US	(PGQ_DELAYED_RECEIVE_TIMEOUT_MS * UINT64CONST(1500))
#define REPLAY_STALL_S		30	/* time allowed for one record on a slow disk */

static uint64
time_since_message_us(void)
{
	uint64		message_at = pg_atomic_read_u64(&pgq_delayed->last_message_at);
	uint64		now = pgq_now_mono();

	return now > message_at ? now - message_at : 0;
}

/*
 * Terminate the WAL receiver and mark the stream as disconnected if the receiver is connected but
 * has processed no message for RECEIVER_STALL_US.  Called in the quorum worker, which then starts a
 * new receiver with a fresh connection and walsender.
 */
void
pgq_delayed_kill_stalled_receiver(void)
{
	PgqStreamReport *report = &pgq_shared->stream;
	int			seconds = (int) (time_since_message_us() / 1000000);
	pid_t		stalled_pid = 0;

	SpinLockAcquire(&pgq_shared->stream_mutex);
	if (report->connected && time_since_message_us() >= RECEIVER_STALL_US)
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
					seconds),
			 errdetail("The WAL receiver has process ID %d.", (int) stalled_pid),
			 errhint("If this happens again, check the disk that holds the WAL.")));
	(void) kill(stalled_pid, SIGTERM);
	(void) kill(stalled_pid, SIGCONT);
}

/*
 * Return how many seconds the startup process has been inactive, or 0 if that is too short to count
 * as a stall.  The threshold is REPLAY_STALL_S plus max_standby_archive_delay, since queries may
 * legitimately block replay for that long.
 */
int
pgq_delayed_replay_stalled_seconds(void)
{
	uint64		alive_at = pg_atomic_read_u64(&pgq_delayed->replay_alive_at);
	uint64		now = pgq_now_mono();
	int			limit = REPLAY_STALL_S + Max(max_standby_archive_delay, 0) / 1000;
	int			seconds = 0;

	if (alive_at != 0 && now > alive_at)
		seconds = (int) ((now - alive_at) / 1000000);
	return seconds >= limit ? seconds : 0;
}
