/*
 * commit_wait.c
 *	  In a backend whose commit waits for the quorum: who may end the wait, and how.
 *
 * As long as it waits its rows are seen by nobody and its locks are held.  Whatever ends the
 * wait early shows them, to readers and to whoever waits for such a lock, on a server that may
 * lose them.  So the client may lose its connection, but the transaction waits on.
 *
 * Which commits wait is not decided here (fence.c), nor what the quorum has (ledger.c).
 *
 * Rules:
 *	R22			nothing may throw: an unknown outcome cuts the connection before a byte of the
 *				acknowledgement leaves; nor does the commit return to code that would act on it
 *	R23, V9		cancel and terminate wait until the transaction is over
 *	L6			who gives up all the same has ended the lease first, for good
 *	(commit_gate_and_lease.c)
 */
#include "postgres.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include "access/xact.h"
#include "access/xlog.h"
#include "miscadmin.h"
#include "postmaster/postmaster.h"
#include "replication/logicalworker.h"
#include "storage/fd.h"
#include "storage/pmsignal.h"
#include "storage/proc.h"
#include "tcop/dest.h"
#include "tcop/tcopprot.h"
#include "utils/timeout.h"
#include "utils/timestamp.h"
#include "utils/wait_event.h"

#include "base/libpq_backend.h"
#include "base/server_layout.h"
#include "commit_wait.h"
#include "commit_gate_and_lease.h"
#include "confirmed_wal.h"
#include "ledger.h"
#include "preflight/preflight.h"
#include "site_lag_throttle.h"

/* ---- In a session: holds cancel and terminate back while a commit waits for the quorum ------ */

/*
 * A handler of ours replaces the session's handler for the duration of the commit, and notes what
 * arrives.  At any other time we are not in the way.  Libraries that save, chain or restore signal
 * handlers, as PostGIS and PL/Java do, therefore never see ours, and cannot call it or drop it.
 *
 * Blocking the signals would not do: a thread of another library could receive them, and a wait for
 * a heavyweight lock must still end at once.  The session's handler gets the signal as the kernel
 * described it (since release 19 PostgreSQL reads who sent it).
 */

typedef struct HeldSignal
{
	int			number;
	struct sigaction real;		/* what stood there before */
	volatile sig_atomic_t came; /* while signals were held */
	siginfo_t	info;			/* when it came */
	uint64		came_at;		/* boot clock at the first one that is held */
} HeldSignal;

static HeldSignal cancel = {.number = SIGINT};
static HeldSignal terminate = {.number = SIGTERM};

static void
hand_on(HeldSignal *signal, siginfo_t *info, void *context)
{
	if (signal->real.sa_flags & SA_SIGINFO)
		signal->real.sa_sigaction(signal->number, info, context);
	else if (signal->real.sa_handler != SIG_IGN && signal->real.sa_handler != SIG_DFL)
		signal->real.sa_handler(signal->number);
}

static void
on_signal(int number, siginfo_t *info, void *context)
{
	HeldSignal *signal = number == SIGTERM ? &terminate : &cancel;

	/* A wait for a heavyweight lock precedes the commit record, and may still be canceled. */
	if (MyProc->waitStatus == PROC_WAIT_STATUS_WAITING)
	{
		hand_on(signal, info, context);
		return;
	}
	if (!signal->came)
		signal->came_at = pgq_now_boot();
	signal->info = *info;
	signal->came = 1;
}

/* A session without a handler of its own for it keeps what the kernel does then. */
static void
replace_handler(HeldSignal *signal)
{
	struct sigaction ours = {
		.sa_sigaction = on_signal, .sa_flags = SA_SIGINFO | SA_RESTART | SA_ONSTACK
	};

	(void) sigaction(signal->number, &ours, &signal->real);
	if (signal->real.sa_handler == SIG_IGN || signal->real.sa_handler == SIG_DFL)
		(void) sigaction(signal->number, &signal->real, NULL);
}

/* Pass the held signals to the session's handlers.  May be called in signal context. */
static void
pgq_held_signals_deliver(void)
{
	HeldSignal *signals[] = {&cancel, &terminate};

	for (int i = 0; i < (int) lengthof(signals); i++)
	{
		if (!signals[i]->came)
			continue;
		signals[i]->came = 0;
		hand_on(signals[i], &signals[i]->info, NULL);
	}
}

/* ---------------------------------------------------------------------------------------------- */

#define WATCH_INTERVAL_MS		200 /* between two looks at the lease during PostgreSQL's wait */
#define FIRST_WATCH_MAX_US		UINT64CONST(1000000)
#define TERMINATE_LIMIT_US		(10 * INT64CONST(1000000))	/* then the client goes */
#define WAIT_MS_MAX				20	/* longest nap in our own wait */
#define SHUTDOWN_LIMIT_US		(5 * INT64CONST(1000000))	/* then the commit is given up */

/* All zero between transactions. */
typedef struct CommitWait
{
	uint64		fence_term;		/* in force before the commit record */
	bool		shielded;		/* cancel and terminate are held back, the watch runs */
	bool		client_gone;	/* its connection was cut */
	bool		prepared;		/* two-phase: PostgreSQL's wait must not end early */
	int			postmaster_pipe;	/* what die_with_postmaster() has replaced */
	int			death_signal;	/* likewise */
	uint64		shutdown_seen;	/* boot clock when the exit of the quorum worker was seen */
} CommitWait;

static CommitWait commit_wait;
static char prepared_gid[GIDSIZE];	/* empty: the transaction of this session */
static TimeoutId watch_timeout = MAX_TIMEOUTS;

static void hold_signals(void) pg_attribute_hot;
static void watch_commit(void);
static void let_client_go(const char *why);
static void die_with_postmaster(void);
static bool shutdown_has_waited(void);
static const char *why_outcome_is_unknown(void);
static bool is_confirmed_after_term(XLogRecPtr lsn);
static void cut_connection(const char *reason);

void
pgq_commit_wait_begin(const char *prepared, bool shield)
{
	commit_wait.fence_term = pg_atomic_read_u64(&pgq_shared->fence_term);
	prepared_gid[0] = '\0';
	if (prepared != NULL)
		strlcpy(prepared_gid, prepared, GIDSIZE);
	if (prepared != NULL && shield)
		die_with_postmaster();
	if (shield)
		hold_signals();
}

void
pgq_commit_wait_end(void)
{
	bool		shielded = commit_wait.shielded;

	if (commit_wait.prepared)
	{
		postmaster_alive_fds[POSTMASTER_FD_WATCH] = commit_wait.postmaster_pipe;
		(void) prctl(PR_SET_PDEATHSIG, commit_wait.death_signal);
	}
	memset(&commit_wait, 0, sizeof(commit_wait));
	if (!shielded)
		return;
	disable_timeout(watch_timeout, false);
	(void) sigaction(cancel.number, &cancel.real, NULL);
	(void) sigaction(terminate.number, &terminate.real, NULL);
	pgq_held_signals_deliver();
}

/*
 * Let the kernel kill this process when the postmaster dies, before PostgreSQL can notice.
 *
 * PostgreSQL's wait ends when a read() finds the postmaster's pipe closed.  COMMIT PREPARED would
 * then return to the utility hooks of other libraries before any code of ours runs.  No signal is
 * certain to arrive before that, so PostgreSQL reads another pipe meanwhile, which stays open.
 * If the postmaster is dead already, the caller's check of the lease refuses the commit.
 */
static void
die_with_postmaster(void)
{
	static int	open_pipe[2] = {-1, -1};

	if (open_pipe[0] < 0)
	{
		if (pipe2(open_pipe, O_NONBLOCK | O_CLOEXEC) != 0)
			ereport(ERROR,
					(errcode_for_file_access(),
					 errmsg("could not create a pipe: %m"),
					 errdetail("The transaction stays prepared.")));
		ReserveExternalFD();
		ReserveExternalFD();
	}
	commit_wait.prepared = true;
	commit_wait.postmaster_pipe = postmaster_alive_fds[POSTMASTER_FD_WATCH];
	(void) prctl(PR_GET_PDEATHSIG, &commit_wait.death_signal);
	(void) prctl(PR_SET_PDEATHSIG, SIGKILL);
	if (PostmasterIsAliveInternal())
		postmaster_alive_fds[POSTMASTER_FD_WATCH] = open_pipe[0];
}

/*
 * R23.  A timer keeps an eye on the lease meanwhile, for PostgreSQL's wait has no other way out.
 *
 * PostgreSQL leaves the kernel's timer running after the commit, so a busy session is woken once
 * for each initial delay.  The first check therefore waits for the end of the lease, but for no
 * more than a second, because the leader may resign earlier.
 */
static void
hold_signals(void)
{
	uint64		lease_us = pgq_gate_lease_remaining_us();

	Assert(!commit_wait.shielded);
	if (watch_timeout == MAX_TIMEOUTS)
		watch_timeout = RegisterTimeout(USER_TIMEOUT, watch_commit);

	/* A second replacement would save our own handler as the session's. */
	if (!commit_wait.shielded)
	{
		replace_handler(&cancel);
		replace_handler(&terminate);
	}
	commit_wait.shielded = true;

	/* what came just before would end that wait; here it can still end the transaction */
	CHECK_FOR_INTERRUPTS();
	enable_timeout_every(watch_timeout,
						 GetCurrentTimestamp() + Max(Min(lease_us, FIRST_WATCH_MAX_US),
													 WATCH_INTERVAL_MS * UINT64CONST(1000)),
						 WATCH_INTERVAL_MS);
}

/*
 * Timer, in signal context.  The client of a leader without lease, or of a session that was told
 * to go long ago, need not wait with it.  The wait itself ends with the server, which restarts
 * when its lease is over; or here when the server stops, which does not end before.  Before the
 * commit record a wait for a heavyweight lock (NOTIFY takes one) may end as ever.
 */
static void
watch_commit(void)
{
	if (!commit_wait.shielded)
		return;
	if (MyProc->waitStatus == PROC_WAIT_STATUS_WAITING)
	{
		pgq_held_signals_deliver();
		return;
	}
	if (pgq_gate_revoke_lease_if_expired())
	{
		let_client_go("closed the client connection");
		if (commit_wait.prepared ? shutdown_has_waited() : terminate.came)
		{
			if (commit_wait.prepared && pgq_layout_has_other_utility_hook)
				_exit(2);
			InterruptPending = true;
			ProcDiePending = true;
		}
		return;
	}
	if (terminate.came && pgq_now_boot() - terminate.came_at > TERMINATE_LIMIT_US)
		let_client_go("terminated while it waited");
}

/* Once; in signal context: nothing of the server's log can be used. */
static void
let_client_go(const char *why)
{
	char		text[128 + GIDSIZE];
	int			length;

	if (commit_wait.client_gone)
		return;
	commit_wait.client_gone = true;
	if (MyProcPort != NULL)
		(void) shutdown(MyProcPort->sock, SHUT_RDWR);
	if (prepared_gid[0] == '\0')
		length = snprintf(text, sizeof(text), "quorum: %s, outcome of transaction %u unknown\n",
						  why, GetTopTransactionIdIfAny());
	else
		length = snprintf(text, sizeof(text),
						  "quorum: %s, outcome of prepared transaction \"%s\" unknown\n",
						  why, prepared_gid);
	if (write(STDERR_FILENO, text, length) != length)
		return;
}

/* The names in force are not ours, or a connection counts that is no member: the row is visible. */
void
pgq_commit_wait_for(XLogRecPtr lsn)
{
	long		nap_ms = 1;
	const char *unknown = NULL;

	if (commit_wait.shielded)
		disable_timeout(watch_timeout, false);

	while (!pgq_ledger_satisfied(lsn) || !pgq_site_lag_is_within_limit())
	{
		if (unknown == NULL && (unknown = why_outcome_is_unknown()) != NULL)
			cut_connection(unknown);
		if (pgq_gate_revoke_lease_if_expired())
		{
			if (is_confirmed_after_term(lsn))
				break;

			/* proc_exit() would try to abort the transaction, and PANIC. */
			if (!PostmasterIsAlive())
				_exit(2);
			if (shutdown_has_waited())
			{
				/* If no code can act on the commit, stop cleanly, which archives the last WAL. */
				if (unknown != NULL && !pgq_layout_other_library_sees_commit())
					break;
				pgq_request_restart(PGQ_RESTART_IMMEDIATE, "no quorum has confirmed a commit");
			}
		}
		(void) WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_POSTMASTER_DEATH, nap_ms,
						 WAIT_EVENT_SYNC_REP);
		ResetLatch(MyLatch);
		nap_ms = Min(nap_ms * 2, WAIT_MS_MAX);
	}

	/* whoever set the latch meanwhile meant somebody after us */
	SetLatch(MyLatch);
}

/* Return why the client must not wait any longer for its commit, or NULL. */
static const char *
why_outcome_is_unknown(void)
{
	/* Another extension's worker has no client, and may continue if the quorum answers late. */
	if (MyBackendType == B_BG_WORKER && !IsLogicalWorker())
		return NULL;
	if (pgq_gate_revoke_lease_if_expired())
		return pgq_gate_refusal_reason();
	if (pg_atomic_read_u64(&pgq_shared->fence_term) != commit_wait.fence_term)
		return "A newer election term has begun.";
	if (ProcDiePending || terminate.came)
		return "The session was terminated while it was waiting for the quorum.";
	return NULL;
}

/* Return true if no later leader can lack lsn, although the term has ended, as in a shutdown. */
static bool
is_confirmed_after_term(XLogRecPtr lsn)
{
	QuorumWalPos confirmed = pgq_confirmed_wal_position();

	return !pgq_is_member() || (confirmed.tli == GetWALInsertionTimeLine() && confirmed.lsn >= lsn);
}

/*
 * Return true if the quorum worker has been gone for SHUTDOWN_LIMIT_US.  The server is stopping
 * then, and waits for this process.  May be called in signal context.
 */
static bool
shutdown_has_waited(void)
{
	if (commit_wait.shutdown_seen == 0 || pgq_shared->worker_pid != 0)
		commit_wait.shutdown_seen = pgq_now_boot();
	return pgq_now_boot() - commit_wait.shutdown_seen >= SHUTDOWN_LIMIT_US;
}

/*
 * Neither "committed" nor "failed" would be true.  The command tag is put into the send
 * buffer after this, whatever whereToSendOutput says, so the socket is shut: not a byte
 * can leave.  Without a destination, which is what PostgreSQL leaves when its wait was ended, the
 * session would go on as an interactive one and read the server's standard input.  It ends at its
 * next check for interrupts.
 */
static void
cut_connection(const char *reason)
{
	TransactionId xid = GetTopTransactionIdIfAny();

	/* Some extensions give their workers a Port that has no client. */
	if (MyProcPort != NULL && MyBackendType != B_BG_WORKER)
	{
		(void) shutdown(MyProcPort->sock, SHUT_RDWR);
		whereToSendOutput = DestRemote;
	}
	ereport(LOG,
			(TransactionIdIsValid(xid) ?
			 errmsg("closed the client connection, outcome of transaction %u unknown", xid) :
			 errmsg("closed the client connection, outcome of prepared transaction \"%s\" unknown", prepared_gid),
			 errdetail_internal("The transaction is committed locally, but a quorum has not confirmed it. %s",
								reason)));
	InterruptPending = true;
	ProcDiePending = true;
}
