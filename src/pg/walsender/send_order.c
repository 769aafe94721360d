/*
 * send_order.c
 *	  Keep a standby with a replay backlog from having the most WAL.
 *
 * When a busy leader fails, one standby has usually received a few more bytes than the others, and
 * must be elected.  If that standby is behind with replay, commits stop until it has caught up.  So
 * its walsender sends WAL only after a standby without a backlog has flushed it (rule E18).
 *
 * This must not make commits slow.  It applies only if the standbys without a backlog suffice for a
 * commit, and only within one site.  The walsender does not wait for a standby that has fallen
 * behind, so a stalled standby delays commits once, by WAIT_LIMIT_US.
 *
 * Runs in the walsenders of members, called from early_send.c.
 */
#include "postgres.h"

#include "replication/walsender.h"
#include "replication/walsender_private.h"
#include "storage/latch.h"
#include "utils/wait_event.h"

#include "base/shmem.h"
#include "core/quorum_members.h"
#include "core/quorum_replay_backlog.h"
#include "send_order.h"

#define WAIT_LIMIT_US	UINT64CONST(100000)
#define POLL_MS			1

static bool
has_backlog(const WalSnd *walsnd)
{
	return quorum_replay_backlog(walsnd->flush, walsnd->apply) >= QUORUM_BACKLOG_SIGNIFICANT;
}

/*
 * Return the number of standbys that count for commits and have no backlog.  Sets *flushed to the
 * highest position that one of them has flushed.
 */
static int
count_ready_standbys(XLogRecPtr *flushed)
{
	int			count = 0;

	*flushed = InvalidXLogRecPtr;
	for (int i = 0; i < max_wal_senders; i++)
	{
		WalSnd	   *walsnd = &WalSndCtl->walsnds[i];

		SpinLockAcquire(&walsnd->mutex);
		if (walsnd->pid != 0 && walsnd->state == WALSNDSTATE_STREAMING &&
			walsnd->sync_standby_priority > 0 && !has_backlog(walsnd))
		{
			count++;
			*flushed = Max(*flushed, walsnd->flush);
		}
		SpinLockRelease(&walsnd->mutex);
	}
	return count;
}

/* Return true if all members that count for commits are in one site.  Needs pgq_shared->lock. */
static bool
sync_rule_has_one_site(void)
{
	const QuorumView *view = &pgq_shared->view;
	const QuorumSyncRule *rule = &pgq_shared->sync_rule;
	const char *site = NULL;

	for (int i = 0; i < rule->count; i++)
	{
		const QuorumMemberView *standby = quorum_view_find(view, rule->ids[i]);

		if (standby == NULL || (site != NULL && strcmp(site, standby->member.site) != 0))
			return false;
		site = standby->member.site;
	}
	return true;
}

/*
 * Return true if this walsender's standby has a backlog, and should receive WAL after another one.
 */
bool
pgq_send_order_applies(void)
{
	XLogRecPtr	flushed;
	int			ready;
	bool		applies;

	/* Only this process changes these fields. */
	if (MyWalSnd->sync_standby_priority == 0 || !has_backlog(MyWalSnd))
		return false;
	ready = count_ready_standbys(&flushed);
	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	applies = ready >= Max(pgq_shared->sync_rule.need, 1) && sync_rule_has_one_site();
	LWLockRelease(pgq_shared->lock);
	return applies;
}

/*
 * If the order applies, wait until a standby without a backlog has flushed the WAL from "start" to
 * "end", which this walsender is about to send.  Does not wait if no such standby has the WAL
 * before "start".  Exits if the postmaster dies.
 */
void
pgq_send_order_await_other_standby(XLogRecPtr start, XLogRecPtr end)
{
	uint64		deadline;
	XLogRecPtr	flushed;

	if (!pgq_send_order_applies())
		return;
	deadline = pgq_now_mono() + WAIT_LIMIT_US;
	while (count_ready_standbys(&flushed) > 0 && flushed >= start && flushed < end)
	{
		if (pgq_now_mono() >= deadline)
		{
			elog(DEBUG1, "sending WAL to a standby with a replay backlog first");
			return;
		}

		/* The latch belongs to the walsender's main loop. */
		(void) WaitLatch(NULL, WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, POLL_MS, PG_WAIT_EXTENSION);
	}
}
