/*
 * in_place_restart_request.c
 *	  Request an in-place restart from the postmaster.
 *
 * A restart is often unattended, so it must not leave the server down.  If the preflight check
 * fails, we force a crash restart instead: the postmaster stays alive and reinitializes with the
 * settings and the executable that it already has (hazard H242).
 *
 * Runs in children of the postmaster, mostly the quorum worker and the startup process.  The
 * request is passed in pgq_shared and followed by a shutdown signal.
 */
#include "postgres.h"

#include <signal.h>
#include <unistd.h>

#include "miscadmin.h"
#include "postmaster/startup.h"
#include "storage/pmsignal.h"
#include "utils/timestamp.h"

#include "base/compat.h"
#include "base/shmem.h"
#include "preflight.h"

#define POLL_US	100000L
/*
 * While a restart is blocked, how often to check again whether the server could start.  We do not
 * wait only for a reload, because a package update may have fixed the problem.
 */
#define RECHECK_INTERVAL_US	(10 * UINT64CONST(1000000))

/*
 * True if this process must exit to force a crash restart.  The quorum worker does so in
 * worker/engine.c, after sending its pending messages.
 */
static bool crash_restart_pending = false;

/*
 * Return true if the calling quorum worker must exit with _exit(2) to force a crash restart of the
 * server.
 */
bool
pgq_worker_must_force_crash_restart(void)
{
	return crash_restart_pending;
}

/*
 * Make the postmaster do a crash restart, in which it keeps its current settings and executable
 * (hazard H242).  The quorum worker only sets a flag and exits later; any other process exits at
 * once.
 */
static void
force_crash_restart(const char *reason, const char *problem)
{
	crash_restart_pending = true;
	ereport(LOG,
			(errmsg("quorum: restarting as a standby: %s", reason),
			 errdetail("This restart keeps the postmaster running, and replaces only the other "
					   "server processes. A full restart was avoided because of a separate "
					   "problem. The server would fail to start again after a full shutdown: %s.", problem),
			 errhint("Correct that problem and reload the configuration before the next full "
					 "restart of this server.")));
	if (MyProcPid != pgq_shared->worker_pid)
		_exit(2);
}

/*
 * Wait until pgq_preflight_can_start() finds that the server could start again.  "reason" explains
 * in the warning why a restart is needed.
 *
 * The startup process calls this before it exits for a restart.  Its exit shuts the server down, so
 * a server that cannot start would stay down (hazard H242).  While we wait, the member still
 * receives WAL and counts toward the commit quorum.
 */
void
pgq_wait_until_restart_possible(const char *reason)
{
	char		problem[QUORUM_REASON_SIZE];
	char		last_problem[QUORUM_REASON_SIZE] = "";

	while (!pgq_preflight_can_start(problem))
	{
		TimestampTz loaded = PgReloadTime;
		uint64		recheck_at = pgq_now_mono() + RECHECK_INTERVAL_US;

		pg_atomic_write_u32(&pgq_shared->replay_awaits_restart, 1);
		pgq_shmem_set_status_problem(problem);
		if (strcmp(problem, last_problem) != 0)
			ereport(WARNING,
					(errmsg("quorum: WAL replay is suspended until this server can restart: %s", reason),
					 errdetail("A restart is needed for the reason above, but has been postponed "
							   "because of a separate problem. The server would fail to start "
							   "again: %s.", problem),
					 errhint("Correct the problem that prevents the start. The server will then "
							 "restart automatically.")));
		strlcpy(last_problem, problem, sizeof(last_problem));
		while (PgReloadTime == loaded && pgq_now_mono() < recheck_at)
		{
			ProcessStartupProcInterrupts();
			pg_usleep(POLL_US);
		}
	}
}

/*
 * Ask the postmaster for an in-place restart (shut down and execute itself again), and log
 * "reason".  If a restart is already requested, the new request is ignored unless its mode is
 * stricter.  We count the signals that we send, so that restart.c can tell them from an operator's
 * shutdown request.
 *
 * Before an immediate restart we check that the server could start again.  If it could not, the
 * startup process waits until the problem is fixed.  Any other process forces a crash restart
 * instead, in which the postmaster keeps running with its current settings.
 */
void
pgq_request_restart(PgqRestartMode mode, const char *reason)
{
	uint32		wanted = (uint32) mode;
	uint32		current;
	bool		stops = pgq_shared != NULL &&
		pg_atomic_read_u32(&pgq_shared->deferred_stop_signal) != 0;
	bool		first;
	char		problem[QUORUM_REASON_SIZE];

	if (pgq_shared == NULL || mode == PGQ_RESTART_NONE || crash_restart_pending ||
		!PostmasterIsAlive())
		return;
	current = pg_atomic_read_u32(&pgq_shared->restart_mode);

	first = current == PGQ_RESTART_NONE && mode == PGQ_RESTART_IMMEDIATE && !stops;
	if (first && AmStartupProcess())
		pgq_wait_until_restart_possible(reason);
	else if (first && !pgq_preflight_can_start(problem))
	{
		force_crash_restart(reason, problem);
		return;
	}
	do
	{
		if (current >= wanted)
			return;
	} while (!pg_atomic_compare_exchange_u32(&pgq_shared->restart_mode, &current, wanted));

	/*
	 * A pending shutdown request of the operator takes precedence over the restart (see restart.c).
	 */
	ereport(LOG,
			(stops ? errmsg("quorum: shutting down this server: %s", reason) :
			 errmsg("quorum: restarting in place as a standby: %s", reason),
			 stops || mode != PGQ_RESTART_IMMEDIATE ? 0 :
			 errdetail("The restart skips the shutdown checkpoint, so PostgreSQL will report that it was interrupted.")));
	pg_atomic_fetch_add_u32(&pgq_shared->restart_signals, 1);
	if (kill(PostmasterPid, mode == PGQ_RESTART_IMMEDIATE ? SIGQUIT : SIGINT) != 0)
		ereport(LOG,
				(errmsg("could not send a signal to the postmaster: %m"),
				 errdetail("The requested restart or shutdown of this server has not begun.")));
}

/*
 * Request an immediate in-place restart that removes the history files and WAL of all timelines
 * above last_kept_tli before recovery starts (rule R16).
 */
void
pgq_request_restart_discard_timelines(TimeLineID last_kept_tli, const char *reason)
{
	pg_atomic_write_u64(&pgq_shared->discard_above_tli, last_kept_tli);
	pgq_request_restart(PGQ_RESTART_IMMEDIATE, reason);
}
