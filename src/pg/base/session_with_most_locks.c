/*
 * session_with_most_locks.c
 *	  Find the session that holds the most heavyweight locks.
 *
 * All processes share one lock table, and PostgreSQL has no limit per session.  Any role can fill
 * the table and keep it full, because session-level advisory locks outlive transactions.  New
 * sessions then fail, and so does WAL replay.  The remedy is to terminate that session (rule O8).
 *
 * Counting briefly locks the whole table, and takes time in proportion to its size.  The quorum
 * worker must not call these functions.
 */
#include "postgres.h"

#include <signal.h>

#include "access/twophase.h"
#include "miscadmin.h"
#include "storage/lock.h"
#include "storage/procarray.h"

#include "session_with_most_locks.h"

static int
compare_locks_by_session(const void *one, const void *other)
{
	int			a = ((const LockInstanceData *) one)->leaderPid;
	int			b = ((const LockInstanceData *) other)->leaderPid;

	return (a > b) - (a < b);
}

/*
 * Count the locks by holder.  The calling process and the startup process are never reported as the
 * session with the most locks.
 */
PgqLockHolders
pgq_count_locks_by_holder(void)
{
	LockData   *data = GetLockStatusData();
	PgqLockHolders holders = {0};

	qsort(data->locks, (size_t) data->nelements, sizeof(data->locks[0]), compare_locks_by_session);
	for (int first = 0, next = 0; first < data->nelements; first = next)
	{
		int			pid = data->locks[first].leaderPid;
		int			count = 0;

		for (; next < data->nelements && data->locks[next].leaderPid == pid; next++)
			count += !data->locks[next].fastpath;
		holders.total += count;
		if (pid == 0)
			holders.prepared = count;
		else if ((holders.top_pid == 0 || count > holders.top_count) && pid != MyProcPid &&
				 BackendPidGetProc(pid) != NULL)
		{
			holders.top_pid = pid;
			holders.top_count = count;
		}
	}
	pfree(data->locks);
	pfree(data);
	return holders;
}

/*
 * Return true if the table is at least half full, and a session holds more locks than both
 * max_locks_per_transaction and all prepared transactions.  In an emptier table, the session that
 * filled it has already released its locks, and no other session is to blame.
 */
bool
pgq_lock_holders_has_hoarder(const PgqLockHolders *holders)
{
	return holders->total >= max_locks_per_xact * (MaxBackends + max_prepared_xacts) / 2 &&
		holders->top_count > Max(max_locks_per_xact, holders->prepared);
}

/*
 * Terminate the session with the most locks, and log that once per session.  There must be such a
 * session.  Does not wait for it to exit.
 */
void
pgq_lock_holders_terminate_top(const PgqLockHolders *holders)
{
	static pid_t logged_pid = 0;

	Assert(holders->top_pid > 0);
	if (kill(holders->top_pid, SIGTERM) != 0 || holders->top_pid == logged_pid)
		return;
	logged_pid = holders->top_pid;
	ereport(WARNING,
			(errmsg("quorum: terminating process %d because the lock table is full",
					(int) holders->top_pid),
			 errdetail("The process holds %d of %d locks. WAL replay and new sessions need free entries.",
					   holders->top_count, holders->total),
			 errhint("If the session needs that many locks, increase max_locks_per_transaction.")));
}
