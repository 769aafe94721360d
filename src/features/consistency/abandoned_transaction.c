/*
 * abandoned_transaction.c
 *	  Let the owner of a transaction token end a transaction that has lost its client.
 *
 * If a client's network fails, the server keeps its transaction open until TCP keepalives expire,
 * by default for two hours.  quorum.outcome() therefore terminates the old session if its owner
 * asks and the session has been waiting for its client for a few seconds (rule Q5).
 *
 * Each backend on the leader advertises the transaction for which it has issued a token.  The
 * asking backend marks that entry under its spinlock, and the holder clears it before it commits or
 * aborts.  So either the mark comes too late and no signal is sent, or the holder sees it and
 * exits.  A commit is never interrupted, and a later transaction is never hit.
 */
#include "postgres.h"

#include <signal.h>

#include "miscadmin.h"
#include "storage/proc.h"
#include "storage/procarray.h"
#include "storage/spin.h"
#include "utils/backend_status.h"
#include "utils/timestamp.h"
#include "utils/wait_event.h"

#include "base/compat.h"
#include "base/shmem.h"
#include "consistency.h"

/* A session counts as abandoned if it has neither begun nor finished a statement for this long. */
#define SILENCE_MS			5000

/* How long a running statement must wait for its client without making progress. */
#define TRANSFER_PROBE_MS	500

typedef struct TokenHolder
{
	FullTransactionId xid;		/* invalid if the backend's transaction has no token */
	XLogRecPtr	lsn;			/* position in the token */
	TimestampTz issued_at;
	pid_t		pid;
	Oid			database;
	Oid			session_user;
	Oid			role;			/* as set by SET ROLE when the token was issued */
} TokenHolder;

typedef struct BackendEntry
{
	slock_t		mutex;			/* protects the other fields */
	bool		must_exit;		/* the owner has given up this transaction */
	TokenHolder holder;
} BackendEntry;

static BackendEntry *entries = NULL;	/* indexed by the number of the PGPROC */
static bool is_advertised = false;

static void
init_shared_state(void)
{
	for (int i = 0; i < MaxBackends; i++)
		SpinLockInit(&entries[i].mutex);
}

const PgqBlock pgq_abandoned_xact_block =
	{"pg_quorum transaction tokens", &entries, 0, sizeof(BackendEntry), init_shared_state};

/*
 * Record that a token with this XID and position was issued for the current transaction.
 */
void
pgq_abandoned_xact_advertise(FullTransactionId xid, XLogRecPtr lsn)
{
	BackendEntry *entry = &entries[pgq_my_proc_number()];
	TokenHolder holder = {
		.xid = xid, .lsn = lsn, .issued_at = GetCurrentTimestamp(), .pid = MyProcPid,
		.database = MyDatabaseId, .session_user = GetSessionUserId(), .role = GetOuterUserId()
	};

	SpinLockAcquire(&entry->mutex);
	entry->holder = holder;
	entry->must_exit = false;
	SpinLockRelease(&entry->mutex);
	is_advertised = true;
}

/*
 * Transaction callback: withdraw this backend's entry before the transaction ends.  If its owner
 * has given it up, the session exits without committing, whether or not the signal has arrived.
 */
void
pgq_abandoned_xact_withdraw_at_xact_end(XactEvent event)
{
	BackendEntry *entry;
	bool		must_exit;

	if (!is_advertised ||
		(event != XACT_EVENT_PRE_COMMIT && event != XACT_EVENT_PRE_PREPARE &&
		 event != XACT_EVENT_ABORT))
		return;
	is_advertised = false;
	entry = &entries[pgq_my_proc_number()];
	SpinLockAcquire(&entry->mutex);
	entry->holder.xid = InvalidFullTransactionId;
	must_exit = entry->must_exit;
	SpinLockRelease(&entry->mutex);
	if (!must_exit)
		return;
	ProcDiePending = true;
	InterruptPending = true;
	if (event != XACT_EVENT_ABORT)
		CHECK_FOR_INTERRUPTS();
}

/*
 * Return true if this session has logged in like the holder, and has not switched to a different
 * role.  A pool may use one login for clients that must not affect each other.
 */
static bool
is_owned_by_caller(const TokenHolder *holder)
{
	return holder->database == MyDatabaseId && holder->session_user == GetSessionUserId() &&
		(GetOuterUserId() == holder->role || GetOuterUserId() == holder->session_user);
}

/* Copy the current pg_stat_activity entry of a process.  Returns false if it has none. */
static bool
read_backend_status(pid_t pid, PgBackendStatus *status)
{
	pgstat_clear_backend_activity_snapshot();
	for (int i = 1; i <= pgstat_fetch_stat_numbackends(); i++)
	{
		const LocalPgBackendStatus *backend = pgq_backend_status(i);

		if (backend != NULL && backend->backendStatus.st_procpid == pid)
		{
			*status = backend->backendStatus;
			return true;
		}
	}
	return false;
}

static bool
is_waiting_for_client(pid_t pid)
{
	volatile PGPROC *proc = BackendPidGetProc(pid);
	uint32		event = proc != NULL ? proc->wait_event_info : 0;

	return event == WAIT_EVENT_CLIENT_READ || event == WAIT_EVENT_CLIENT_WRITE;
}

/*
 * Return true if the holder waits for its client, and has neither begun nor finished a statement
 * for SILENCE_MS.  Without track_activities that is unknown, and the result is false.
 *
 * A running statement that transfers data also waits for its client much of the time.  We therefore
 * watch it for TRANSFER_PROBE_MS.  COPY reports its progress, which advances st_changecount.
 */
static bool
is_silent(const TokenHolder *holder)
{
	uint64		probe_end = pgq_now_mono() + TRANSFER_PROBE_MS * 1000;
	PgBackendStatus before;
	PgBackendStatus after;

	if (!read_backend_status(holder->pid, &before) || before.st_state == STATE_DISABLED ||
		!TimestampDifferenceExceeds(Max(holder->issued_at, before.st_state_start_timestamp),
									GetCurrentTimestamp(), SILENCE_MS))
		return false;
	while (is_waiting_for_client(holder->pid))
	{
		if (before.st_state != STATE_RUNNING || pgq_now_mono() >= probe_end)
			return read_backend_status(holder->pid, &after) &&
				after.st_changecount == before.st_changecount;
		pgq_latch_sleep(1);
	}
	return false;
}

/* Terminate the entry's backend if it still runs the holder's transaction, and report that. */
static bool
terminate_holder(BackendEntry *entry, const TokenHolder *holder)
{
	bool		is_running;
	bool		was_marked;

	SpinLockAcquire(&entry->mutex);
	is_running = FullTransactionIdEquals(entry->holder.xid, holder->xid);
	was_marked = entry->must_exit;
	entry->must_exit |= is_running;
	SpinLockRelease(&entry->mutex);
	if (!is_running || was_marked)
		return is_running;
	(void) kill(holder->pid, SIGTERM);
	ereport(LOG,
			(errmsg("quorum: terminating process %d, whose transaction " UINT64_FORMAT " was abandoned",
					(int) holder->pid, U64FromFullTransactionId(holder->xid)),
			 errdetail("Another session has called quorum.outcome() for this transaction. The "
					   "process had been waiting for its client, which is assumed to be gone.")));
	return true;
}

/*
 * Terminate the session that runs the transaction of a token, if the caller owns it and it has been
 * silent.  Returns true if that session is exiting, without waiting for it.  Finds nothing on a
 * standby, or if the transaction is prepared or has begun to commit.
 */
bool
pgq_abandoned_xact_terminate(FullTransactionId xid, XLogRecPtr lsn)
{
	for (int i = 0; i < MaxBackends; i++)
	{
		TokenHolder holder;

		SpinLockAcquire(&entries[i].mutex);
		holder = entries[i].holder;
		SpinLockRelease(&entries[i].mutex);
		if (FullTransactionIdEquals(holder.xid, xid))
			return holder.lsn == lsn && holder.pid != MyProcPid && is_owned_by_caller(&holder) &&
				is_silent(&holder) && terminate_holder(&entries[i], &holder);
	}
	return false;
}
