/*
 * log_pipe.c
 *	  Detect a blocked server log pipe, and keep critical processes from waiting on it.
 *
 * In containers, under process supervisors and with logging_collector, stderr is a pipe.  If the
 * reader or its disk hangs, the pipe fills up and each process blocks at its next log message.  No
 * error is raised, so nothing else reveals the problem (rule G7, hazard H292).
 *
 * A pipe can also be full because of heavy logging.  We tell the cases apart with a shared counter
 * of the messages that get through.
 */
#include "postgres.h"

#include <poll.h>
#include <sys/stat.h>
#include <unistd.h>

#include "miscadmin.h"

#include "health.h"

/* How long the quorum worker and the postmaster wait for a full pipe before they drop a message. */
#define WORKER_WAIT_MS		20
#define POSTMASTER_WAIT_MS	500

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

/*
 * Return true if this message should be left out of the server log.  Called from emit_log_hook in
 * every process.
 *
 * The quorum worker, which renews the leader lease, and the postmaster must not block, so their
 * messages are dropped if the pipe stays full.  LOG messages of health probe sessions are always
 * dropped.  This function also counts the messages that get through.
 */
bool
pgq_health_suppress_log(const ErrorData *edata)
{
	static pid_t last_writer = 0;	/* our PID if we wrote the previous message; a new child
									 * inherits its parent's value */

	if (!edata->output_to_server || pgq_health_shared == NULL)
		return false;

	/* This process is logging again, so its previous write has completed. */
	if (last_writer == MyProcPid)
		pg_atomic_fetch_add_u64(&pgq_health_shared->log_lines, 1);
	last_writer = 0;
	if ((MyProcPid == pgq_shared->worker_pid && !stderr_is_writable(WORKER_WAIT_MS)) ||
		(MyProcPid == PostmasterPid && !stderr_is_writable(POSTMASTER_WAIT_MS)) ||
		(edata->elevel == LOG && pgq_health_is_probe_session()))
		return true;
	last_writer = MyProcPid;
	return false;
}

/*
 * Return for how many microseconds the server log has been full with no message getting through, or
 * 0 if it is not blocked.  The quorum worker calls this periodically.
 */
uint64
pgq_health_log_blocked_us(void)
{
	static uint64 since = 0;
	static uint64 lines = 0;
	uint64		now = pgq_now_mono();
	uint64		current_lines = pg_atomic_read_u64(&pgq_health_shared->log_lines);

	if (stderr_is_writable(0) || current_lines != lines)
		since = 0;
	else if (since == 0)
		since = now;
	lines = current_lines;
	return since == 0 ? 0 : now - since;
}
