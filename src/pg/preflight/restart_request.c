/*
 * restart_request.c
 *	  Asks the postmaster for the next start of this server.
 *
 * Nobody may be there to see it.  So a server that could not start again begins anew in its own
 * process, with the settings and the program that it has.
 *
 * Rules: R16, H242.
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
/* Without a reload: a package may just have been replaced. */
#define RECHECK_INTERVAL_US	(10 * UINT64CONST(1000000))

/* The worker has to end for it, and does when it has told what led to it (worker/engine.c). */
static bool crash_restart_pending = false;

bool
pgq_crash_restart_is_pending(void)
{
	return crash_restart_pending;
}

/*
 * H242.  As after the crash of a backend: everything but the postmaster ends, and the server boots
 * with the settings that the postmaster has.
 */
static void
force_crash_restart(const char *reason, const char *problem)
{
	crash_restart_pending = true;
	ereport(LOG,
			(errmsg("quorum: restarting as a standby: %s", reason),
			 errdetail("This server could not start again, and continues as it is: %s.", problem),
			 errhint("Correct that, and reload, before this server is restarted.")));
	if (MyProcPid != pgq_shared->worker_pid)
		_exit(2);
}

/*
 * H242.  The end of a startup process would end the server.  While it waits, WAL still comes, and
 * commits count on this member.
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
		pgq_shmem_set_notice(problem);
		if (strcmp(problem, last_problem) != 0)
			ereport(WARNING,
					(errmsg("quorum: this server replays no WAL until it can restart: %s", reason),
					 errdetail("It could not start again: %s.", problem),
					 errhint("Correct the cause: the server then restarts automatically.")));
		strlcpy(last_problem, problem, sizeof(last_problem));
		while (PgReloadTime == loaded && pgq_now_mono() < recheck_at)
		{
			ProcessStartupProcInterrupts();
			pg_usleep(POLL_US);
		}
	}
}

/*
 * The mode only ever gets stricter, so each mode is asked for once.  Signals are counted
 * so that the postmaster can tell ours from an operator's (restart.c).
 */
void
pgq_request_restart(PgqRestartMode mode, const char *reason)
{
	uint32		wanted = (uint32) mode;
	uint32		current;
	bool		stops = pgq_shared != NULL && pg_atomic_read_u32(&pgq_shared->deferred_stop_signal) != 0;
	bool		first;
	char		problem[QUORUM_REASON_SIZE];

	if (pgq_shared == NULL || mode == PGQ_RESTART_NONE || crash_restart_pending || !PostmasterIsAlive())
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

	/* what an operator has asked for is the stronger wish (restart.c) */
	ereport(LOG,
			(stops ? errmsg("quorum: stopping: %s", reason) :
			 errmsg("quorum: restarting in place as a standby: %s", reason)));
	pg_atomic_fetch_add_u32(&pgq_shared->restart_signals, 1);
	if (kill(PostmasterPid, mode == PGQ_RESTART_IMMEDIATE ? SIGQUIT : SIGINT) != 0)
		ereport(LOG, (errmsg("could not send a signal to the postmaster: %m")));
}

void
pgq_request_restart_discard_timelines(TimeLineID last_kept_tli, const char *reason)
{
	pg_atomic_write_u64(&pgq_shared->discard_above_tli, last_kept_tli);
	pgq_request_restart(PGQ_RESTART_IMMEDIATE, reason);
}
