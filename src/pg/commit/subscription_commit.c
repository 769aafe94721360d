/*
 * subscription_commit.c
 *	  Let a subscription with a backlog commit without waiting, and make its readers wait instead.
 *
 * One apply worker repeats the work of all clients of the publisher, so it cannot afford a round
 * trip for each transaction.  A transaction that arrives at an idle worker waits for the quorum
 * like any other.  Those that have queued up behind it commit locally, and the publisher keeps them
 * until a quorum has them (subscription_stream.c).
 *
 * Such a commit is visible although a failover could undo it.  The worker therefore publishes its
 * LSN, and a client's query in the same database completes only once a quorum has flushed that LSN
 * (rule Q11).  The commit becomes visible before its LSN can be published, so the worker first
 * increments a counter.  A reader that finds it nonzero waits for all WAL that has been inserted.
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "miscadmin.h"
#include "storage/ipc.h"

#include "base/guc.h"
#include "commit_gate_and_lease.h"
#include "commit_level.h"
#include "confirmed_wal.h"
#include "ledger.h"
#include "read_level.h"
#include "rejoin/rewind_hint_bits.h"
#include "site_lag_throttle.h"
#include "subscription_commit.h"
#include "wal/walread.h"

/* Databases share an entry if their OIDs are congruent, which causes only needless waits. */
#define DATABASE_ENTRIES	1021

typedef struct UnwaitedCommits
{
	pg_atomic_uint64 end_lsn;	/* at or after the end of the latest one; 0 if there was none */
	pg_atomic_uint32 in_progress;
} UnwaitedCommits;

static UnwaitedCommits *shared;

const PgqBlock pgq_subscription_commit_block =
	{"pg_quorum subscription commits", &shared, DATABASE_ENTRIES * sizeof(*shared), 0, NULL};

static bool has_backlog = false;
static bool is_counted = false; /* this process has incremented in_progress */

/* A quorum has flushed the WAL up to this LSN, as far as this reader has checked. */
static XLogRecPtr confirmed_lsn = InvalidXLogRecPtr;

/* Return the end of the last inserted WAL record.  XLogFlush() rejects any later position. */
static XLogRecPtr
get_inserted_end(void)
{
	XLogRecPtr	next = GetXLogInsertRecPtr();
	XLogRecPtr	page = next - next % XLOG_BLCKSZ;

	return next == pgq_wal_skip_page_header(page) ? page : next;
}

/* ---- in the apply worker ---- */

/* Say whether the next commit is that of a remote transaction which was queued behind another. */
void
pgq_subscription_commit_set_backlog(bool backlog)
{
	has_backlog = backlog;
}

static void
end_commit_at_exit(int code, Datum arg)
{
	pgq_subscription_commit_end();
}

/*
 * Return true if the commit that is about to be written need not wait for the quorum.  The caller
 * must then call pgq_subscription_commit_end() when the transaction has ended.
 *
 * The commit waits if quorum.max_lag or quorum.site_max_lag is exceeded, which bounds the backlog
 * of the standbys, and thus the wait of readers.
 */
bool
pgq_subscription_commit_begin_unwaited(void)
{
	static bool has_exit_callback = false;

	if (likely(!has_backlog))
		return false;
	has_backlog = false;
	if (synchronous_commit > SYNCHRONOUS_COMMIT_LOCAL_FLUSH || !pgq_site_lag_is_within_limit() ||
		!pgq_ledger_satisfied(pgq_commit_level_floor(GetXLogInsertRecPtr())) ||
		!pgq_rewind_record_unwaited_commit())
		return false;

	/* With these settings, the administrator accepts that readers see unconfirmed commits. */
	if (pgq_allow_local_commit || pgq_commit_level_is_async())
		return true;

	/* COMMIT PREPARED begins outside a transaction, where an error causes no abort. */
	if (!has_exit_callback)
		before_shmem_exit(end_commit_at_exit, (Datum) 0);
	has_exit_callback = is_counted = true;
	(void) pg_atomic_fetch_add_u32(&shared[MyDatabaseId % DATABASE_ENTRIES].in_progress, 1);
	return true;
}

/* Publish the LSN of an unwaited commit, if one is in progress. */
void
pgq_subscription_commit_end(void)
{
	UnwaitedCommits *commits;
	uint64		known;
	XLogRecPtr	end;

	if (likely(!is_counted))
		return;
	commits = &shared[MyDatabaseId % DATABASE_ENTRIES];
	known = pg_atomic_read_u64(&commits->end_lsn);
	end = get_inserted_end();
	while (known < end && !pg_atomic_compare_exchange_u64(&commits->end_lsn, &known, end))
		;
	(void) pg_atomic_fetch_sub_u32(&commits->in_progress, 1);
	is_counted = false;
}

/* ---- in a reader ---- */

/*
 * Return an LSN that covers the unwaited commits which this session may have seen so far, or
 * InvalidXLogRecPtr if a quorum is known to have them.
 */
XLogRecPtr
pgq_subscription_commit_unconfirmed_lsn(void)
{
	UnwaitedCommits *commits = &shared[MyDatabaseId % DATABASE_ENTRIES];
	XLogRecPtr	lsn;

	pg_read_barrier();
	if (pg_atomic_read_u32(&commits->in_progress) != 0)
		return get_inserted_end();
	pg_read_barrier();
	lsn = pg_atomic_read_u64(&commits->end_lsn);
	if (lsn > confirmed_lsn)
	{
		QuorumWalPos confirmed = pgq_confirmed_wal_position();

		if (confirmed.tli == GetWALInsertionTimeLine())
			confirmed_lsn = confirmed.lsn;
	}
	return lsn > confirmed_lsn ? lsn : InvalidXLogRecPtr;
}

/*
 * Wait until a quorum has flushed the WAL up to the LSN.  Returns false if this server may no
 * longer serve clients, after quorum.read_timeout, and when the statement is canceled or the
 * session terminated.  Raises no error, because the caller may be handling one.
 */
bool
pgq_subscription_commit_await(XLogRecPtr lsn)
{
	uint64		start = pgq_now_mono();
	bool		may_wait = true;

	HOLD_INTERRUPTS();
	while (may_wait && pgq_confirmed_wal_current_lsn() < lsn)
	{
		may_wait = pgq_gate_is_open_with_valid_lease() && !QueryCancelPending && !ProcDiePending;
		if (!may_wait)
			break;
		XLogFlush(lsn);
		may_wait = pgq_confirmed_wal_sleep(start, (uint64) pgq_read_timeout * 1000, 1);
	}
	RESUME_INTERRUPTS();
	return may_wait;
}
