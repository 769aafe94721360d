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

#include "miscadmin.h"
#include "storage/lock.h"
#include "storage/procarray.h"

#include "compat.h"
#include "session_with_most_locks.h"

#include "stop_backend.h"

static int
compare_locks_by_session(const void *one, const void *other)
{
	int			a = ((const LockInstanceData *) one)->leaderPid;
	int			b = ((const LockInstanceData *) other)->leaderPid;

	return (a > b) - (a < b);
}

static void
note_session(PgqLockHolders *holders, pid_t pid, int count)
{
	if (holders->top_pid == 0 || count > holders->top_count)
	{
		holders->top_pid = pid;
		holders->top_count = count;
	}
}

/*
 * Count the locks by holder, and choose the session to terminate if the table is full.  The calling
 * process and the startup process are never chosen.
 *
 * A session that runs out of entries gets an error, which releases its locks on tables.  Advisory
 * locks remain, so they are what keeps the table full.  If sessions have taken a tenth of all locks
 * in that way, we choose among them, and spare a dump that holds more.
 */
PgqLockHolders
pgq_count_locks_by_holder(void)
{
	LockData   *data = GetLockStatusData();
	PgqLockHolders holders = {0};
	PgqLockHolders advisory = {0};

	qsort(data->locks, (size_t) data->nelements, sizeof(data->locks[0]), compare_locks_by_session);
	for (int first = 0, next = 0; first < data->nelements; first = next)
	{
		int			pid = data->locks[first].leaderPid;
		int			count = 0;
		int			advisory_count = 0;

		for (; next < data->nelements && data->locks[next].leaderPid == pid; next++)
		{
			count += !data->locks[next].fastpath;
			advisory_count += data->locks[next].locktag.locktag_type == LOCKTAG_ADVISORY;
		}
		holders.total += count;
		if (pid == 0)
			holders.prepared = count;
		if (pid == 0 || pid == MyProcPid || BackendPidGetProc(pid) == NULL)
			continue;
		note_session(&holders, pid, count);
		if (advisory_count > max_locks_per_xact)
		{
			advisory.total += advisory_count;
			note_session(&advisory, pid, advisory_count);
		}
	}
	if (advisory.total > holders.total / 10)
	{
		holders.top_pid = advisory.top_pid;
		holders.top_count = advisory.top_count;
	}
	pfree(data->locks);
	pfree(data);
	return holders;
}

/*
 * Return true if the lock table has "wanted" free entries.  Its capacity is not known, so we take
 * that many advisory locks for a moment.
 */
bool
pgq_lock_table_has_room(int wanted)
{
	bool		is_full = false;

	for (int i = 0; i < wanted && !is_full; i++)
	{
		LOCKTAG		tag;

		SET_LOCKTAG_ADVISORY(tag, InvalidOid, MyProcPid, i, 0);
		is_full = pgq_lock_acquire_unless_full(&tag, ShareLock) == LOCKACQUIRE_NOT_AVAIL;
	}
	LockReleaseSession(USER_LOCKMETHOD);
	return !is_full;
}

/*
 * Return true if the chosen session holds more locks than both max_locks_per_transaction and all
 * prepared transactions, and the table has fewer than "wanted" free entries.  If it has that many,
 * the session that filled it has released its locks, and no other session is to blame.
 */
bool
pgq_lock_holders_has_hoarder(const PgqLockHolders *holders, int wanted)
{
	return holders->top_count > Max(max_locks_per_xact, holders->prepared) &&
		!pgq_lock_table_has_room(wanted);
}

/*
 * Terminate the chosen session, and log that once per session.  There must be such a
 * session.  Does not wait for it to exit.
 */
void
pgq_lock_holders_terminate_top(const PgqLockHolders *holders)
{
	static pid_t logged_pid = 0;

	Assert(holders->top_pid > 0);
	if (!pgq_stop_backend(holders->top_pid, SIGTERM, PGQ_STOP_LOCK_TABLE_FULL) ||
		holders->top_pid == logged_pid)
		return;
	logged_pid = holders->top_pid;
	ereport(WARNING,
			(errmsg("quorum: terminating process %d because the lock table is full",
					(int) holders->top_pid),
			 errdetail("The process holds %d of %d locks. WAL replay and new sessions need free entries.",
					   holders->top_count, holders->total),
			 errhint("If the session needs that many locks, increase max_locks_per_transaction.")));
}
