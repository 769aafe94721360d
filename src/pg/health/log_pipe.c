/*
 * log_pipe.c
 *	  Does somebody read the server log?
 *
 * In containers, under supervisors and with logging_collector it is a pipe.  When its reader hangs,
 * or the disk to which that one writes, the pipe fills up, and each process stands still at its
 * next line.  Nobody is refused, so nothing is logged and nothing else shows it.
 *
 * A pipe may also be full because much is logged: then lines get through all the time.
 *
 * Rules: G7, H292.
 */
#include "postgres.h"

#include <poll.h>
#include <sys/stat.h>
#include <unistd.h>

#include "miscadmin.h"

#include "health.h"

/* For so long the worker waits for a reader that is busy, and the postmaster. */
#define WORKER_WAIT_MS		20
#define POSTMASTER_WAIT_MS	500

/* A signal ends the wait as well: a line may be missing then, and nobody hangs. */
static bool
stderr_is_writable(int wait_ms)
{
	struct pollfd log = {.fd = STDERR_FILENO,.events = POLLOUT};

	return poll(&log, 1, wait_ms) > 0;
}

bool
pgq_health_suppress_log(const ErrorData *edata)
{
	static pid_t last_writer = 0;		/* who wrote a line last; a child begins with its parent's */

	if (!edata->output_to_server || pgq_health_shared == NULL)
		return false;

	/* this process is here again, so its last line has got through */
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
