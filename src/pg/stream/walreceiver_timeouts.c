/*
 * walreceiver_timeouts.c
 *	  Sleeps, timeouts and disk space checks for a process that receives WAL.
 *
 * The leader may hang at any time, and libpq's connect_timeout does not apply to the polled
 * connections of libpqwalreceiver.  Callers therefore set a timeout around each request, which
 * terminates the process if the leader does not respond.
 *
 * Used by the walreceiver and by the background workers that replace it (bgworker_receiver.c).
 */
#include "postgres.h"

#include <signal.h>
#include <unistd.h>

#include "miscadmin.h"
#include "postmaster/interrupt.h"
#include "storage/ipc.h"
#include "utils/timeout.h"

#include "base/background_worker.h"
#include "base/shmem.h"
#include "follow_leader.h"
#include "walreceiver_timeouts.h"
#include "wal/wal_space_thresholds.h"

#define DISK_CHECK_INTERVAL_BYTES	(1024 * 1024)	/* WAL received between two free space checks */

static TimeoutId timeout_id;
static volatile sig_atomic_t timed_out = false;

static void on_timeout(void);

/*
 * Register the timeout used by pgq_stream_set_terminate_timeout().  Call once per process.
 */
void
pgq_stream_register_terminate_timeout(void)
{
	InitializeTimeouts();
	timeout_id = RegisterTimeout(USER_TIMEOUT, on_timeout);
}

/*
 * Sleep until the latch is set or the timeout expires, then process interrupts and configuration
 * reloads.  Does not return if the process has been asked to exit.
 */
void
pgq_stream_sleep(long timeout_ms)
{
	pgq_latch_sleep(timeout_ms);
	if (ShutdownRequestPending)	/* up to PostgreSQL 16; later, CHECK_FOR_INTERRUPTS() exits */
		proc_exit(0);

	pgq_reload_config_if_pending();
}

/*
 * Return false if the disk is too full to receive more WAL.  "written" is the end of the WAL
 * written so far.  Cheap, because it checks the disk only once per DISK_CHECK_INTERVAL_BYTES of
 * WAL.
 */
bool
pgq_stream_has_disk_space(XLogRecPtr written)
{
	static XLogRecPtr checked_lsn = InvalidXLogRecPtr;

	if (written - checked_lsn < DISK_CHECK_INTERVAL_BYTES)
		return true;
	checked_lsn = written;
	return !pgq_wal_disk_is_full();
}

/*
 * Wait until there is disk space for more WAL, or until the stream of this term must stop.
 * Meanwhile the member keeps voting, based on the WAL that it has (rule O4).
 *
 * The caller should check for divergence first, because a diverged member may free space when its
 * data is replaced.
 */
void
pgq_stream_wait_for_disk_space(QuorumTerm term)
{
	static const char reason[] = "the disk is nearly full: WAL streaming is paused until space is freed";
	bool		reported = false;

	for (; pgq_wal_disk_is_full() && pgq_follow_stop_reason(term) == NULL; pgq_stream_sleep(1000))
	{
		if (reported)
			continue;
		reported = true;
		pgq_shmem_set_stream_reason(reason);
		ereport(WARNING,
				(errmsg("quorum: %s", reason),
				 errhint("Free disk space. This member keeps its vote, and will resume automatically.")));
	}
	if (!reported)
		return;
	pgq_shmem_set_stream_reason("");
	ereport(LOG, (errmsg("quorum: enough disk space is free to receive WAL again")));
}

/*
 * Terminate this process after timeout_ms, unless this function is called again before then.  0
 * cancels the timeout.
 */
void
pgq_stream_set_terminate_timeout(int timeout_ms)
{
	if (timeout_ms > 0)
		enable_timeout_after(timeout_id, timeout_ms);
	else
		disable_timeout(timeout_id, false);
}

/*
 * Return true if the timeout set by pgq_stream_set_terminate_timeout() has fired.
 */
bool
pgq_stream_terminate_timeout_fired(void)
{
	return timed_out;
}

/* Timeout handler: terminate this process by sending it SIGTERM. */
static void
on_timeout(void)
{
	timed_out = true;
	(void) kill(MyProcPid, SIGTERM);
}

/*
 * Return a file descriptor that is always readable.  walrcv_receive() wrappers return it when the
 * walreceiver should call again at once instead of waiting on a socket.
 */
pgsocket
pgq_stream_always_readable_fd(void)
{
	static int	ends[2] = {-1, -1};

	if (ends[0] < 0)
	{
		if (pipe(ends) != 0)
			ereport(ERROR, (errmsg("could not create pipe: %m")));
		close(ends[1]);
	}
	return ends[0];
}
