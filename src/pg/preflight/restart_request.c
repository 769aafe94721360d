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

#define AWAIT_LOOK_US	100000L
/* Without a reload: a package may just have been replaced. */
#define AWAIT_AGAIN_US	(10 * UINT64CONST(1000000))

/* The worker has to end for it, and does when it has told what led to it (worker/engine.c). */
static bool anew = false;

bool
pgq_begins_anew(void)
{
	return anew;
}

/*
 * H242.  As after the crash of a backend: everything but the postmaster ends, and the server boots
 * with the settings that the postmaster has.
 */
static void
begin_anew(const char *why, const char *problem)
{
	anew = true;
	ereport(LOG,
			(errmsg("quorum: restarting as a standby: %s", why),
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
pgq_await_start(const char *why)
{
	char		problem[QUORUM_REASON_SIZE];
	char		said[QUORUM_REASON_SIZE] = "";

	while (!pgq_start_possible(problem))
	{
		TimestampTz loaded = PgReloadTime;
		uint64		look_at = pgq_now_mono() + AWAIT_AGAIN_US;

		pg_atomic_write_u32(&pgq_shared->replay_awaits_restart, 1);
		pgq_shmem_set_notice(problem);
		if (strcmp(problem, said) != 0)
			ereport(WARNING,
					(errmsg("quorum: this server replays no WAL until it can restart: %s", why),
					 errdetail("It could not start again: %s.", problem),
					 errhint("Correct the cause: the server then restarts automatically.")));
		strlcpy(said, problem, sizeof(said));
		while (PgReloadTime == loaded && pgq_now_mono() < look_at)
		{
			ProcessStartupProcInterrupts();
			pg_usleep(AWAIT_LOOK_US);
		}
	}
}

/*
 * The mode only ever gets stricter, so each mode is asked for once.  Signals are counted
 * so that the postmaster can tell ours from an operator's (restart.c).
 */
void
pgq_request_restart(PgqRestartMode mode, const char *why)
{
	uint32		wanted = (uint32) mode;
	uint32		current;
	bool		stops = pgq_shared != NULL && pg_atomic_read_u32(&pgq_shared->deferred_stop_signal) != 0;
	bool		first;
	char		problem[QUORUM_REASON_SIZE];

	if (pgq_shared == NULL || mode == PGQ_RESTART_NONE || anew || !PostmasterIsAlive())
		return;
	current = pg_atomic_read_u32(&pgq_shared->restart_mode);

	first = current == PGQ_RESTART_NONE && mode == PGQ_RESTART_IMMEDIATE && !stops;
	if (first && AmStartupProcess())
		pgq_await_start(why);
	else if (first && !pgq_start_possible(problem))
	{
		begin_anew(why, problem);
		return;
	}
	do
	{
		if (current >= wanted)
			return;
	} while (!pg_atomic_compare_exchange_u32(&pgq_shared->restart_mode, &current, wanted));

	/* what an operator has asked for is the stronger wish (restart.c) */
	ereport(LOG,
			(stops ? errmsg("quorum: stopping: %s", why) :
			 errmsg("quorum: restarting in place as a standby: %s", why)));
	pg_atomic_fetch_add_u32(&pgq_shared->restart_signals, 1);
	if (kill(PostmasterPid, mode == PGQ_RESTART_IMMEDIATE ? SIGQUIT : SIGINT) != 0)
		ereport(LOG, (errmsg("could not send a signal to the postmaster: %m")));
}

void
pgq_request_forget_above(TimeLineID keep, const char *why)
{
	pg_atomic_write_u64(&pgq_shared->discard_above_tli, keep);
	pgq_request_restart(PGQ_RESTART_IMMEDIATE, why);
}
