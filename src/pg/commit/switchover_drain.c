/*
 * switchover_drain.c
 *	  Drain client sessions before a switchover.
 *
 * Drivers and pools reconnect safely if a session ends between transactions; in the middle of one,
 * the application would have to know what to repeat.  The leader therefore lets running
 * transactions finish, up to the deadline set in quorum_transfer.c, and terminates sessions with
 * SQLSTATE 57P01 before they start another.  New connections wait in former_leader_disconnect.c
 * until the outcome is known (rule T6).
 *
 * There are two exceptions:
 *
 * - Grace period.  A pool tests a connection right before it hands it to the application, with
 *   SELECT 1, an empty query or by connecting.  After such a test, the session may still start a
 *   transaction for GRACE_PERIOD_US, even if a drain has begun meanwhile.  Without a grace period
 *   the test itself fails, the pool reconnects, and the application notices nothing.
 * - Deferred disconnect.  A client that knows only one address for all members would reconnect to
 *   this server.  Its session is terminated only once the listen sockets refuse clients, and its
 *   next transaction waits for the outcome of the switchover.
 *
 * The first half of this file runs mostly in the quorum worker, the second half in the backends.
 * They share atomic variables and use no locks.  The worker announces the drain before it scans the
 * sessions.  A backend publishes its grace period before it waits for its client, and checks for a
 * drain after its transaction has become visible in its PGPROC.  So at least one of them sees the
 * other.
 */
#include "postgres.h"

#include <signal.h>

#include "access/transam.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "miscadmin.h"
#include "storage/pmsignal.h"
#include "storage/proc.h"
#include "storage/procarray.h"
#include "tcop/pquery.h"
#include "utils/memutils.h"
#include "utils/wait_event.h"

#include "base/compat.h"
#include "base/shmem.h"
#include "boot/boot.h"
#include "switchover_drain.h"
#include "commit_gate_and_lease.h"
#include "wal/block_wal_writes.h"

/*
 * Each pgq_drain_extend_and_kill_idle_sessions() extends the drain by this much, as the next tick
 * may be late.
 */
#define DRAIN_EXTENSION_US			UINT64CONST(100000)

/* How long a restart waits for terminated sessions to exit, and its polling interval. */
#define TERMINATE_TIMEOUT_US	UINT64CONST(50000)
#define TERMINATE_POLL_US		500L

/* When a drain terminates an idle session. */
typedef enum PgqDisconnectMode
{
	PGQ_DISCONNECT_WHEN_IDLE,	/* as soon as it is between two transactions */
	PGQ_DISCONNECT_DEFERRED,	/* only when the listen sockets refuse new clients */
	PGQ_DISCONNECT_DEFERRED_WAITING	/* deferred, and its next transaction is now waiting for the
									 * outcome of the switchover */
} PgqDisconnectMode;

static pid_t *signaled_pids;	/* by proc number: PID that we have sent SIGTERM to */
static pid_t exempt_pid;

static void terminate_idle_sessions(uint64 max_age_us, int *exiting, int *active);
static bool can_terminate_session(const volatile PGPROC *proc, int procno);
static bool can_start_transaction(int procno);
static bool is_disconnect_deferred(const volatile PGPROC *proc, int procno);
static PgqDisconnectMode get_disconnect_mode(int procno);
static bool in_grace_period(int procno);
static bool transaction_is_older_than(int procno, uint64 age_us);
static void exempt_backend(pid_t pid);

/*
 * Grace period: how long after a pool's connection test, such as SELECT 1, the session may still
 * start a transaction although the leader is draining its sessions.  The pool hands the tested
 * connection to the application immediately, but while hundreds of sessions reconnect, the client
 * process may wait this long for a CPU.
 */
#define GRACE_PERIOD_US		UINT64CONST(300000)

/* A switchover has either completed or failed within this time and a few round trips. */
#define SWITCHOVER_TIMEOUT_US	UINT64CONST(2000000)
#define SWITCHOVER_POLL_US		2000L

/*
 * Start or extend the drain, and terminate the sessions that are idle between transactions.  New
 * connections wait until DRAIN_EXTENSION_US after the last call.  Called repeatedly by the quorum
 * worker.
 *
 * outcome_waiter_pid is a backend that waits for the result of the switchover and must not be
 * terminated, or 0.
 */
void
pgq_drain_extend_and_kill_idle_sessions(pid_t outcome_waiter_pid)
{
	int			exiting;
	int			active;

	exempt_pid = outcome_waiter_pid;
	exempt_backend(outcome_waiter_pid);
	pg_atomic_write_u64(&pgq_shared->drain_until, pgq_now_mono() + DRAIN_EXTENSION_US);
	pg_memory_barrier();
	terminate_idle_sessions(0, &exiting, &active);
}

/*
 * Return true if the leader is draining its sessions.  Can be called in any process.
 */
bool
pgq_drain_in_progress(void)
{
	return pg_atomic_read_u64(&pgq_shared->drain_until) > pgq_now_mono();
}

/*
 * Return true if a client that is disconnected now will move on to another member, because the
 * listen sockets refuse connections or this server is about to restart.  Can be called in any
 * process.
 */
bool
pgq_drain_clients_can_fail_over(void)
{
	return pgq_listener_drain_sockets_are_disabled() ||
		pg_atomic_read_u32(&pgq_shared->stepping_down) != 0;
}

/*
 * Return true if any session is still working or exiting, or if no drain is in progress.  As a side
 * effect, terminates sessions that have become idle.  Called by the quorum worker.
 *
 * A transaction that is older than max_age_us does not count, unless that is 0.  It is unlikely to
 * end soon, and all other clients would wait for it.
 */
bool
pgq_drain_kill_idle_and_check_any_active(uint64 max_age_us)
{
	int			exiting = 0;
	int			active = 0;

	if (!pgq_drain_in_progress())
		return true;
	terminate_idle_sessions(max_age_us, &exiting, &active);
	return exiting + active > 0;
}

/*
 * Disconnect clients cleanly right before an immediate restart of a former leader.  Sessions that
 * wait for client input are terminated with 57P01, and connections that wait for admission are
 * rejected.  Waits up to TERMINATE_TIMEOUT_US for the sessions to exit.
 *
 * Called by the quorum worker.  Does nothing on a standby, or when called again.
 */
void
pgq_drain_disconnect_clients_before_restart(void)
{
	uint64		until = pgq_now_mono() + TERMINATE_TIMEOUT_US;
	int			exiting;
	int			active;

	if (RecoveryInProgress() || pg_atomic_exchange_u32(&pgq_shared->stepping_down, 1) != 0)
		return;
	exempt_pid = 0;
	terminate_idle_sessions(0, &exiting, &active);
	while (exiting > 0 && pgq_now_mono() < until)
	{
		pg_usleep(TERMINATE_POLL_US);
		terminate_idle_sessions(0, &exiting, &active);
	}
}

/*
 * Send SIGTERM to each session that can be terminated safely.  Sets *exiting to the number of
 * sessions that were signaled and still exist, and *active to the number that must be left running,
 * without the transactions that are older than a nonzero max_age_us.
 *
 * PostgreSQL 15 leaves the PID in the PGPROC of an exited backend, and an unrelated process may
 * have reused that PID.  We therefore signal only backends that are still in the proc array.
 */
static void
terminate_idle_sessions(uint64 max_age_us, int *exiting, int *active)
{
	if (signaled_pids == NULL)
		signaled_pids = MemoryContextAllocZero(TopMemoryContext, sizeof(pid_t) * MaxBackends);
	*exiting = *active = 0;
	for (int i = 0; i < MaxBackends; i++)
	{
		PGPROC	   *proc = &ProcGlobal->allProcs[i];
		pid_t		pid = ((volatile PGPROC *) proc)->pid;

		if (pid == 0 || pid == exempt_pid || !pgq_proc_is_client_backend(proc) ||
			kill(pid, 0) != 0 || (!OidIsValid(proc->databaseId) && !can_start_transaction(i)) ||
			is_disconnect_deferred(proc, i))
			continue;
		if (signaled_pids[i] != pid && can_terminate_session(proc, i) &&
			BackendPidGetProc(pid) == proc && kill(pid, SIGTERM) == 0)
			signaled_pids[i] = pid;
		if (signaled_pids[i] == pid)
			(*exiting)++;
		else if (max_age_us == 0 || !transaction_is_older_than(i, max_age_us))
			(*active)++;
	}
}

/*
 * Return true if the backend is waiting for client input and loses nothing by being terminated.
 *
 * A backend between transactions qualifies, unless a pool has just tested its connection (see
 * GRACE_PERIOD_US).
 *
 * A backend in a transaction qualifies once this server no longer accepts commits, because the
 * transaction can only fail.  If it has an XID, WAL writes must also be blocked.  Otherwise the
 * abort would write a WAL record that no other member has.
 */
static bool
can_terminate_session(const volatile PGPROC *proc, int procno)
{
	if (proc->wait_event_info != WAIT_EVENT_CLIENT_READ)
		return false;
	pg_read_barrier();
	if (pgq_proc_lxid(proc) == InvalidLocalTransactionId)
		return !can_start_transaction(procno);
	return !pgq_gate_is_open() &&
		(!TransactionIdIsValid(proc->xid) || pgq_wal_writes_are_blocked());
}

/*
 * Return true if the drain should ignore this backend for now: it has no work in progress, and has
 * asked not to be terminated until its client can fail over to another member.
 */
static bool
is_disconnect_deferred(const volatile PGPROC *proc, int procno)
{
	PgqDisconnectMode mode = get_disconnect_mode(procno);

	return mode != PGQ_DISCONNECT_WHEN_IDLE && !pgq_drain_clients_can_fail_over() &&
		(mode == PGQ_DISCONNECT_DEFERRED_WAITING || can_terminate_session(proc, procno));
}

/*
 * Return true if the backend may still start a transaction during a drain, because its connection
 * was just opened or tested (see GRACE_PERIOD_US).  Always false once this server no longer accepts
 * commits.
 */
static bool
can_start_transaction(int procno)
{
	return pgq_gate_is_open() && in_grace_period(procno);
}

/* Per-backend drain state in shared memory, written by the backend itself. */
typedef struct DrainSession
{
	pg_atomic_uint64 grace_until;	/* end of the grace period (CLOCK_MONOTONIC); 0 if none */
	pg_atomic_uint32 disconnect_mode;	/* a PgqDisconnectMode */
	pg_atomic_uint64 xact_start;	/* first statement of the last transaction (CLOCK_MONOTONIC) */
	char		pad[PG_CACHE_LINE_SIZE];	/* each transaction writes xact_start */
} DrainSession;

typedef struct DrainShared
{
	pg_atomic_uint32 exempt_pid;	/* backend that the drain must not terminate; 0 if none */
	pg_atomic_uint32 restart_due;	/* 1 once the restart waits only for that backend */
	DrainSession sessions[FLEXIBLE_ARRAY_MEMBER];	/* indexed by proc number */
} DrainShared;

PgqDrainXact pgq_drain_xact;

static DrainShared *shared = NULL;
static uint64 my_grace_until = 0;	/* local copy of this backend's grace_until */
static bool grace_period_wasted = false;	/* a grace period expired unused, and no work was done
											 * since */
static bool startup_xact_done = false;	/* PostgreSQL's session startup transaction has ended */

static void update_grace_period_at_xact_end(void) pg_attribute_hot;
static void set_grace_period(uint64 until);
static bool wait_for_switchover_abort(void);

const PgqBlock pgq_drain_block =
	{"pg_quorum rest", &shared, offsetof(DrainShared, sessions), sizeof(DrainSession), NULL};

/*
 * Allow the backend with this PID to start transactions during the drain; 0 exempts none.  Called
 * by the quorum worker.
 */
static void
exempt_backend(pid_t pid)
{
	pg_atomic_write_u32(&shared->exempt_pid, (uint32) pid);
}

/*
 * Make the session that requested the switchover return its result now, because this server has to
 * restart.  Called by the quorum worker.
 */
void
pgq_drain_announce_restart(void)
{
	pg_atomic_write_u32(&shared->restart_due, 1);
}

/*
 * Return true after pgq_drain_announce_restart().  Can be called in any process.
 */
bool
pgq_drain_restart_is_due(void)
{
	return pg_atomic_read_u32(&shared->restart_due) != 0;
}

/*
 * Return true if the backend with this proc number was admitted or tested so recently that it may
 * still start a transaction during a drain.
 */
static bool
in_grace_period(int procno)
{
	return pg_atomic_read_u64(&shared->sessions[procno].grace_until) > pgq_now_mono();
}

/*
 * Return true if the backend with this proc number is in a transaction that is older than age_us.
 *
 * Until a new transaction reaches the drain check, xact_start is that of the previous one.  This is
 * harmless, because without a grace period that check will not admit the transaction.
 */
static bool
transaction_is_older_than(int procno, uint64 age_us)
{
	return pgq_proc_lxid(&ProcGlobal->allProcs[procno]) != InvalidLocalTransactionId &&
		!in_grace_period(procno) &&
		pg_atomic_read_u64(&shared->sessions[procno].xact_start) + age_us < pgq_now_mono();
}

/*
 * Return the disconnect mode of the backend with this proc number.
 */
static PgqDisconnectMode
get_disconnect_mode(int procno)
{
	return (PgqDisconnectMode) pg_atomic_read_u32(&shared->sessions[procno].disconnect_mode);
}

static void
set_disconnect_mode(PgqDisconnectMode mode)
{
	pg_atomic_write_u32(&shared->sessions[pgq_my_proc_number()].disconnect_mode, mode);
	pg_memory_barrier();
}

/*
 * Keep a drain from terminating the calling backend until the listen sockets refuse clients.  Only
 * then is its client certain to reconnect to another member.
 */
void
pgq_drain_defer_disconnect(void)
{
	set_disconnect_mode(PGQ_DISCONNECT_DEFERRED);
}

/*
 * Try to admit the calling backend's new session, and give it a grace period for its first
 * transaction.  Returns false if a drain is in progress; the caller must wait and retry.
 */
bool
pgq_drain_try_admit_new_session(void)
{
	if (!pgq_is_member())
		return true;
	set_disconnect_mode(PGQ_DISCONNECT_WHEN_IDLE);
	set_grace_period(pgq_now_mono() + GRACE_PERIOD_US);
	pg_memory_barrier();
	if (!pgq_drain_in_progress())
		return true;
	set_grace_period(0);
	return false;
}

/*
 * Check whether this backend may run the transaction that it has just started.
 *
 * While the leader drains its sessions for a switchover, the session is terminated with FATAL
 * 57P01, unless it is exempt or its connection was just opened or tested (see GRACE_PERIOD_US).  A
 * session that has called pgq_drain_defer_disconnect() first waits here, and continues if the
 * switchover is abandoned.
 */
void
pgq_drain_terminate_self_if_draining(void)
{
	uint64		now;

	pgq_drain_xact.admitted = true;
	if (MyBackendType != B_BACKEND || !pgq_is_member())
		return;
	now = pgq_now_mono();
	pg_atomic_write_u64(&shared->sessions[pgq_my_proc_number()].xact_start, now);
	pgq_drain_xact.grace_expired = my_grace_until != 0 && my_grace_until < now;
	pg_memory_barrier();
	pgq_drain_xact.before_drain = pg_atomic_read_u64(&pgq_shared->drain_until) <= now;
	if (pgq_drain_xact.before_drain || in_grace_period(pgq_my_proc_number()) ||
		pg_atomic_read_u32(&shared->exempt_pid) == (uint32) MyProcPid ||
		(get_disconnect_mode(pgq_my_proc_number()) != PGQ_DISCONNECT_WHEN_IDLE &&
		 wait_for_switchover_abort()))
		return;
	ereport(FATAL,
			(errcode(ERRCODE_ADMIN_SHUTDOWN),
			 errmsg("terminating connection: the leader of this cluster is about to change"),
			 errhint("Reconnect with a connection string that lists all members and has "
					 "target_session_attrs=read-write.")));
}

/*
 * Wait for the outcome of the switchover.  Returns true if the drain has ended and this server is
 * still the leader.  Returns false if the client should reconnect elsewhere, or on timeout.
 *
 * The quorum worker regards this session as idle while it waits, so this function must not raise an
 * error.
 */
static bool
wait_for_switchover_abort(void)
{
	uint64		until = pgq_now_mono() + SWITCHOVER_TIMEOUT_US + pgq_round_trips_us(4);

	set_disconnect_mode(PGQ_DISCONNECT_DEFERRED_WAITING);
	while (!pgq_drain_clients_can_fail_over() && !ProcDiePending &&
		   PostmasterIsAlive() && pgq_now_mono() < until)
	{
		if (pgq_gate_is_open() && !pgq_drain_in_progress())
		{
			set_disconnect_mode(PGQ_DISCONNECT_DEFERRED);
			if (!pgq_drain_in_progress())
				return true;
			set_disconnect_mode(PGQ_DISCONNECT_DEFERRED_WAITING);
		}
		pg_usleep(SWITCHOVER_POLL_US);
	}
	return false;
}

/*
 * Transaction callback: update the grace period at transaction end.  It also applies the drain
 * check to an empty query, which passes through no executor or utility hook.
 */
void
pgq_drain_update_grace_period_on_xact(XactEvent event)
{
	switch (event)
	{
		case XACT_EVENT_PRE_COMMIT:
			if (!pgq_drain_xact.admitted && startup_xact_done)
				pgq_drain_terminate_self_if_draining();
			break;
		case XACT_EVENT_COMMIT:
		case XACT_EVENT_PREPARE:
		case XACT_EVENT_ABORT:
			update_grace_period_at_xact_end();
			break;
		default:
			break;
	}
}

/*
 * Update this backend's grace period, during which it may start a transaction although the leader
 * is draining its sessions.  Grant one if the transaction that has just ended was only a connection
 * test, or clear it if the transaction did real work.  In the common case, successive working
 * transactions, nothing is written to shared memory.
 *
 * Two kinds of test earn no grace period:
 * - A test that started during a drain.  A client that only runs tests could otherwise prolong the
 *   drain.
 * - A test in a session that let its previous grace period expire unused, such as a monitoring
 *   session.  It would delay every switchover.
 *
 * A COMMIT inside a procedure is ignored, because the client sees the whole call as one statement.
 */
static void
update_grace_period_at_xact_end(void)
{
	PgqDrainXact ended = pgq_drain_xact;

	if (ActivePortal != NULL)
		return;
	memset(&pgq_drain_xact, 0, sizeof(pgq_drain_xact));
	if (MyBackendType != B_BACKEND || !pgq_is_member())
		return;
	if (ended.did_work)
	{
		grace_period_wasted = false;
		if (my_grace_until != 0)
			set_grace_period(0);
	}
	else if (ended.before_drain || !startup_xact_done)
	{
		grace_period_wasted = grace_period_wasted || ended.grace_expired;
		set_grace_period(grace_period_wasted ? 0 : pgq_now_mono() + GRACE_PERIOD_US);
	}
	if (!startup_xact_done)
		pgq_listener_drain_set_session_starting(false);
	startup_xact_done = true;
}

/*
 * Publish the time until which this backend may start a transaction despite a drain; 0 means that
 * it has no such grace period.
 */
static void
set_grace_period(uint64 until)
{
	pg_atomic_write_u64(&shared->sessions[pgq_my_proc_number()].grace_until, until);
	my_grace_until = until;
}
