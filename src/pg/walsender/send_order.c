/*
 * send_order.c
 *	  Keep a standby with a replay backlog from having the most WAL.
 *
 * When a busy leader fails, one standby has usually received a few more bytes than the others, and
 * must be elected.  If that standby is behind with replay, commits stop until it has caught up.  So
 * its walsender sends WAL only after a standby without a backlog has flushed it (rule E18).
 *
 * This must not make commits slow, however distant or slow the other standby is.  So the order
 * applies only if the standbys without a backlog suffice for a commit, and WAL is held back for
 * WAIT_LIMIT_US at most on average.  On a busy host, even a near standby often needs longer.  Time
 * that one wait leaves unused is therefore added to the next limit, up to SPARE_MAX_US.  A distant
 * or slow standby saves no time, and one that stalls uses it up in a single wait.
 *
 * Runs in the walsenders of members, called from early_send.c.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "replication/walsender.h"
#include "replication/walsender_private.h"
#include "storage/ipc.h"
#include "storage/pmsignal.h"

#include "base/shmem.h"
#include "core/quorum_replay_backlog.h"
#include "send_order.h"

#define WAIT_LIMIT_US	UINT64CONST(1800)
#define SPARE_MAX_US	UINT64CONST(18000)
#define POLL_US			UINT64CONST(300)

static uint64 spare_us = 0;		/* how much of its limit the last wait did not use */

static bool
has_backlog(const WalSnd *walsnd)
{
	return quorum_replay_backlog(walsnd->flush, walsnd->apply) >= QUORUM_BACKLOG_SIGNIFICANT;
}

/*
 * Return the number of standbys that count for commits and have no backlog.  Sets *sent and
 * *flushed to the highest positions that one of them was sent and has flushed.
 */
static int
count_ready_standbys(XLogRecPtr *sent, XLogRecPtr *flushed)
{
	int			count = 0;

	*sent = *flushed = InvalidXLogRecPtr;
	for (int i = 0; i < max_wal_senders; i++)
	{
		WalSnd	   *walsnd = &WalSndCtl->walsnds[i];

		SpinLockAcquire(&walsnd->mutex);
		if (walsnd->pid != 0 && walsnd->state == WALSNDSTATE_STREAMING &&
			walsnd->sync_standby_priority > 0 && !has_backlog(walsnd))
		{
			count++;
			*sent = Max(*sent, walsnd->sentPtr);
			*flushed = Max(*flushed, walsnd->flush);
		}
		SpinLockRelease(&walsnd->mutex);
	}
	return count;
}

/*
 * Return true if the order applies, and the other standby has flushed the last WAL in time.  Our
 * standby then needs no unflushed WAL, which the other one may not be sent until the next commit.
 */
bool
pgq_send_order_other_is_prompt(void)
{
	return spare_us > 0;
}

/*
 * If this walsender's standby has a backlog, wait until one without a backlog has flushed the WAL
 * from "start" to "end", which we are about to send.  If that standby has not even flushed the WAL
 * before "start", wait only until it was sent this WAL.  Returns true if the order applies.
 * Exits if the postmaster has died.
 */
bool
pgq_send_order_await_other_standby(XLogRecPtr start, XLogRecPtr end)
{
	static XLogRecPtr due_lsn;	/* the WAL up to here must be sent by the deadline */
	static uint64 deadline;
	XLogRecPtr	sent;
	XLogRecPtr	flushed;
	int			need;
	uint64		limit_us = WAIT_LIMIT_US + spare_us;

	spare_us = 0;

	/* Only this process changes these fields. */
	if (MyWalSnd->sync_standby_priority == 0 || !has_backlog(MyWalSnd) || RecoveryInProgress())
		return false;
	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	need = Max(pgq_shared->sync_rule.need, 1);
	LWLockRelease(pgq_shared->lock);

	/* A commit may have several messages before it, and their waits must not add up. */
	if (end > due_lsn)
	{
		due_lsn = Max(end, GetFlushRecPtr(NULL));
		deadline = pgq_now_mono() + limit_us;
	}
	for (uint64 now = pgq_now_mono();;)
	{
		int			ready = count_ready_standbys(&sent, &flushed);

		/*
		 * The other walsenders exit too, so only this standby would receive the WAL.  They watch
		 * a pipe, which closes milliseconds before the signal that PostmasterIsAlive() relies on.
		 */
		if (!PostmasterIsAliveInternal())
			proc_exit(1);
		if (ready < need)
			return false;

		/* The last sleep is not counted: it may have lasted long after the flush. */
		if (flushed >= end && spare_us == 0 && now < deadline)
			spare_us = Min(deadline - now, SPARE_MAX_US);

		/*
		 * With equal WAL, either standby can win, so also wait until the other one was sent more.
		 * No commit waits meanwhile.
		 */
		if (flushed >= end ? Max(sent, flushed) > end : flushed < start && sent >= end)
			return true;
		now = pgq_now_mono();
		if (now >= deadline)
		{
			if (flushed < end)
				elog(DEBUG1, "sending WAL to a standby with a replay backlog first, with a limit of %d us",
					 (int) limit_us);
			return true;
		}
		pg_usleep(Min(POLL_US, deadline - now));
	}
}
