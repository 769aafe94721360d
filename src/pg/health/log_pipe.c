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
#define WORKER_MS		20
#define POSTMASTER_MS	500

/* A signal ends the wait as well: a line may be missing then, and nobody hangs. */
static bool
has_room(int wait_ms)
{
	struct pollfd log = {.fd = STDERR_FILENO,.events = POLLOUT};

	return poll(&log, 1, wait_ms) > 0;
}

bool
pgq_serving_leaves_out(const ErrorData *edata)
{
	static pid_t logs = 0;		/* who wrote a line last; a child begins with its parent's */

	if (!edata->output_to_server || pgq_serving == NULL)
		return false;

	/* this process is here again, so its last line has got through */
	if (logs == MyProcPid)
		pg_atomic_fetch_add_u64(&pgq_serving->log_lines, 1);
	logs = 0;
	if ((MyProcPid == pgq_shared->worker_pid && !has_room(WORKER_MS)) ||
		(MyProcPid == PostmasterPid && !has_room(POSTMASTER_MS)) ||
		(edata->elevel == LOG && pgq_serving_is_visit()))
		return true;
	logs = MyProcPid;
	return false;
}

uint64
pgq_serving_log_stuck(void)
{
	static uint64 since = 0;
	static uint64 lines = 0;
	uint64		now = pgq_now_mono();
	uint64		through = pg_atomic_read_u64(&pgq_serving->log_lines);

	if (has_room(0) || through != lines)
		since = 0;
	else if (since == 0)
		since = now;
	lines = through;
	return since == 0 ? 0 : now - since;
}
