/*
 * log_pipe_stall.c
 *	  Detect a blocked server log pipe, and keep critical processes from waiting on it.
 *
 * In containers, under process supervisors and with logging_collector, stderr is a pipe or a
 * socket.  If the reader or its disk hangs, the pipe fills up and each process blocks at its next
 * log message.  No error is raised, so nothing else reveals the problem (rule G7, hazard H292).
 *
 * A pipe is also full while a slow reader works through heavy logging or one long message, which
 * any role can cause.  The writer refills the pipe at once, so polling cannot tell the cases apart.
 * While the pipe is full, the quorum worker therefore asks the kernel for SIGIO at the next read.
 */
#include "postgres.h"

#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "miscadmin.h"

#include "health.h"

/* How long the quorum worker and the postmaster wait for a full pipe before they drop a message. */
#define WORKER_WAIT_MS		20
#define POSTMASTER_WAIT_MS	500

/* Dropped messages are reported when the pipe has not been found full for this long. */
#define REPORT_DELAY_US		UINT64CONST(1000000)

/* State of the quorum worker. */
static bool stderr_is_nonblocking = false;
static uint64 last_full_at = 0;
static volatile sig_atomic_t was_read = false;

/*
 * Wait up to wait_ms for stderr to become writable.  A signal ends the wait early, which at worst
 * drops a message.
 */
static bool
stderr_is_writable(int wait_ms)
{
	struct pollfd log = {.fd = STDERR_FILENO,.events = POLLOUT};

	return poll(&log, 1, wait_ms) > 0;
}

/* Turn SIGIO for stderr on or off.  Safe in a signal handler. */
static void
request_read_signal(bool on)
{
	int			flags = fcntl(STDERR_FILENO, F_GETFL);

	if (flags < 0 || (on && fcntl(STDERR_FILENO, F_SETOWN, MyProcPid) != 0))
		return;
	(void) fcntl(STDERR_FILENO, F_SETFL, on ? flags | O_ASYNC : flags & ~O_ASYNC);
}

/* SIGIO handler.  One signal per check is enough, whereas a fast reader would cause thousands. */
static void
on_log_read(SIGNAL_ARGS)
{
	int			saved_errno = errno;

	was_read = true;
	request_read_signal(false);
	errno = saved_errno;
}

/*
 * Prepare the quorum worker's stderr.  Called once when that worker starts.
 *
 * Another process can fill the pipe between our poll() and our write().  O_NONBLOCK on the
 * inherited descriptor would affect all processes, so we open the pipe again.  That is not possible
 * for a socket, or for a pipe that belongs to another user.
 */
void
pgq_health_make_worker_stderr_nonblocking(void)
{
	struct stat status;
	int			fd;

	pqsignal(SIGIO, on_log_read);
	if (fstat(STDERR_FILENO, &status) != 0 || !S_ISFIFO(status.st_mode))
		return;
	fd = open("/proc/self/fd/2", O_WRONLY | O_NONBLOCK);
	if (fd < 0)
		return;
	stderr_is_nonblocking = dup2(fd, STDERR_FILENO) >= 0;
	close(fd);
}

/*
 * Return true if the quorum worker can log a message now.  With a blocking stderr it must not wait
 * for space, because it would wake up together with the process that keeps the pipe full.
 */
static bool
worker_can_log(void)
{
	if (stderr_is_writable(stderr_is_nonblocking ? WORKER_WAIT_MS : 0))
		return true;
	last_full_at = pgq_now_mono();
	return false;
}

/*
 * Return true if the postmaster can log a message now.  After a dropped message it does not wait
 * again for a while, because a series of waits would make it look hung (rule G4).
 */
static bool
postmaster_can_log(void)
{
	static uint64 no_wait_until = 0;

	if (stderr_is_writable(pgq_now_mono() < no_wait_until ? 0 : POSTMASTER_WAIT_MS))
		return true;
	no_wait_until = pgq_now_mono() + POSTMASTER_WAIT_MS * UINT64CONST(1000);
	return false;
}

/*
 * Return true if this message should be left out of the server log.  Called from emit_log_hook in
 * every process.
 *
 * The quorum worker, which renews the leader lease, and the postmaster must not block, so their
 * messages are dropped and counted if the pipe is full.  LOG messages of health probe sessions are
 * always dropped.
 */
bool
pgq_health_suppress_log(const ErrorData *edata)
{
	if (!edata->output_to_server || pgq_health_shared == NULL)
		return false;
	if ((MyProcPid == pgq_shared->worker_pid && !worker_can_log()) ||
		(MyProcPid == PostmasterPid && !postmaster_can_log()))
	{
		pg_atomic_fetch_add_u64(&pgq_health_shared->dropped_messages, 1);
		return true;
	}
	return edata->elevel == LOG && pgq_health_is_probe_session();
}

/* Log how many messages were dropped.  If this report is dropped too, it is repeated later. */
static void
report_dropped_messages(uint64 now)
{
	uint64		count = pg_atomic_read_u64(&pgq_health_shared->dropped_messages);

	if (count == 0 || now - last_full_at < REPORT_DELAY_US)
		return;
	ereport(LOG,
			(errmsg_plural("quorum: dropped %llu message because the server log was not read fast enough",
						   "quorum: dropped %llu messages because the server log was not read fast enough",
						   count, (unsigned long long) count),
			 errdetail("The quorum worker and the postmaster do not wait for a full log pipe."),
			 errhint("See quorum.history for the cluster events that occurred while log messages were dropped.")));
	pg_atomic_fetch_sub_u64(&pgq_health_shared->dropped_messages, last_full_at >= now ? 1 : count);
}

/*
 * Return true if the full server log has been read since the previous call, and request a signal
 * for the next read.  A socket signals only when it is nearly empty, so we also compare the amount
 * of unread data.
 */
static bool
log_reader_has_advanced(void)
{
	static int	last_unread = 0;
	int			unread = 0;
	bool		advanced = was_read;

	was_read = false;
	request_read_signal(true);
	if (ioctl(STDERR_FILENO, TIOCOUTQ, &unread) == 0 && unread < last_unread)
		advanced = true;
	last_unread = unread;
	return advanced;
}

/*
 * Return for how many microseconds the server log has been full without being read, or 0 if it is
 * not blocked.  Also reports dropped messages.  The quorum worker calls this periodically.
 */
uint64
pgq_health_log_blocked_us(void)
{
	static uint64 since = 0;
	uint64		now = pgq_now_mono();

	if (stderr_is_writable(0))
	{
		since = 0;
		report_dropped_messages(now);
		return 0;
	}
	last_full_at = now;
	if (log_reader_has_advanced() || since == 0)
		since = now;
	return now - since;
}
