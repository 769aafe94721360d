/*
 * redo_wait.c
 *	  Suspend WAL replay until an operator has corrected a problem of this host.
 *
 * An error in the startup process shuts the server down, and the same error would stop every
 * standby at the same record.  A member that waits instead still votes, receives WAL and counts
 * toward the commit quorum, and quorum.status reports the problem.
 */
#include "postgres.h"

#include "postmaster/startup.h"

#include "base/compat.h"
#include "base/shmem.h"
#include "redo.h"

#define RETRY_INTERVAL_US	200000

/*
 * Call "attempt" until it returns true.  On failure, it describes the problem in a buffer of
 * QUORUM_REASON_SIZE bytes.  Runs in the startup process of a member, which exits on a shutdown.
 */
void
pgq_redo_wait_until_done(bool (*attempt) (const void *arg, char *problem), const void *arg)
{
	char		problem[QUORUM_REASON_SIZE];
	char		reported[QUORUM_REASON_SIZE] = "";

	while (!attempt(arg, problem))
	{
		if (strcmp(problem, reported) != 0)
			ereport(WARNING,
					(errmsg("quorum: WAL replay is suspended: %s", problem),
					 errdetail("This member still receives WAL, but it cannot become the leader."),
					 errhint("Correct the problem on this host. Replay will then continue automatically.")));
		strlcpy(reported, problem, sizeof(reported));
		pg_atomic_write_u32(&pgq_shared->replay_awaits_restart, 1);
		pgq_shmem_set_status_problem(problem);
		pg_usleep(RETRY_INTERVAL_US);
		ProcessStartupProcInterrupts();
	}
	if (reported[0] == '\0')
		return;
	pg_atomic_write_u32(&pgq_shared->replay_awaits_restart, 0);
	pgq_shmem_clear_status_problem_if_equal(reported);
	ereport(LOG, (errmsg("quorum: WAL replay continues")));
}
