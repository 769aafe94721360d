/*
 * drain.c
 *	  A leader comes to rest before it hands over: its sessions end between two transactions.
 *
 * A client whose session ends between two transactions has lost nothing: drivers and pools connect
 * again.  In the middle of one it has to know what to repeat.  So transactions that run may end,
 * for as long as the core lets them (quorum_transfer.c), and no other one begins (drain.c).
 *
 * A session that has ended waits for nobody.  One that begins waits at the door (client_disconnect.c), where
 * it learns who leads then.
 *
 * Rules: T6.
 *
 * Which sessions may still begin a transaction while their leader comes to rest.
 *
 * A pool tests a connection before the application gets it: SELECT 1, an empty query, a new
 * connection.  The answer promises that the next transaction can begin.  So the promise is kept for
 * a moment, also when the leader has begun to come to rest meanwhile.  All others end with 57P01
 * before their next transaction, a test included: a pool connects again then, and its application
 * notices nothing.
 *
 * The client of a patient session may know one address only, and find this server again when its
 * session ends.  So that one ends when the ports refuse clients, and its next transaction waits for
 * the outcome.
 *
 * Each session writes down its own promise, before it waits for its client.  The worker says that
 * the leader comes to rest before it looks at the sessions (drain.c), and a session looks whether it
 * does when its transaction can be seen.  So one of them notices the other.
 *
 * Rule: T6.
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
#include "drain.h"
#include "gate.h"
#include "standby_cluster.h"
#include "wal/wal_write_block.h"

/* For how long new sessions wait after each step: the worker may be late for the next one. */
#define DRAIN_EXTENSION_US			UINT64CONST(100000)

/* How long a restart waits for the sessions that it ends. */
#define TERMINATE_TIMEOUT_US	UINT64CONST(50000)
#define TERMINATE_POLL_US	500L

static pid_t *signaled_pids;				/* who was told to go, by its place among the processes */
static pid_t exempt_pid;

static void terminate_idle_sessions(int *exiting, int *active);
static bool can_terminate_session(const volatile PGPROC *proc, int procno);
static bool can_start_transaction(int procno);
static bool is_disconnect_deferred(const volatile PGPROC *proc, int procno);

/*
 * A pool hands a tested connection on at once, but while hundreds of sessions end and connect again
 * its process may wait for a processor for so long.
 */
#define GRACE_PERIOD_US		UINT64CONST(300000)

/* A change is over by then, or it has failed. */
#define SWITCHOVER_TIMEOUT_US		UINT64CONST(2000000)
#define SWITCHOVER_POLL_US	2000L

void
pgq_drain_tick(pid_t outcome_waiter_pid)
{
	int			exiting;
	int			active;

	exempt_pid = outcome_waiter_pid;
	pgq_drain_exempt_backend(outcome_waiter_pid);
	pg_atomic_write_u64(&pgq_shared->drain_until, pgq_now_mono() + DRAIN_EXTENSION_US);
	pg_memory_barrier();
	terminate_idle_sessions(&exiting, &active);
}

bool
pgq_drain_in_progress(void)
{
	return pg_atomic_read_u64(&pgq_shared->drain_until) > pgq_now_mono();
}

bool
pgq_drain_clients_can_fail_over(void)
{
	return pgq_listener_drain_has_started() || pg_atomic_read_u32(&pgq_shared->stepping_down) != 0;
}

bool
pgq_drain_has_active_sessions(void)
{
	int			exiting = 0;
	int			active = 0;

	if (!pgq_drain_in_progress())
		return true;
	terminate_idle_sessions(&exiting, &active);
	return exiting + active > 0;
}

void
pgq_drain_terminate_sessions(void)
{
	uint64		until = pgq_now_mono() + TERMINATE_TIMEOUT_US;
	int			exiting;
	int			active;

	if (RecoveryInProgress() || pg_atomic_exchange_u32(&pgq_shared->stepping_down, 1) != 0)
		return;
	exempt_pid = 0;
	terminate_idle_sessions(&exiting, &active);
	while (exiting > 0 && pgq_now_mono() < until)
	{
		pg_usleep(TERMINATE_POLL_US);
		terminate_idle_sessions(&exiting, &active);
	}
}

/*
 * Release 15 leaves its pid in the place of a process that has ended, and another process of this
 * host may have that by now: only who is among the running ones gets a signal.
 */
static void
terminate_idle_sessions(int *exiting, int *active)
{
	if (signaled_pids == NULL)
		signaled_pids = MemoryContextAllocZero(TopMemoryContext, sizeof(pid_t) * MaxBackends);
	*exiting = *active = 0;
	for (int i = 0; i < MaxBackends; i++)
	{
		PGPROC	   *proc = &ProcGlobal->allProcs[i];
		pid_t		pid = ((volatile PGPROC *) proc)->pid;

		if (pid == 0 || pid == exempt_pid || !pgq_proc_is_client_backend(proc) || kill(pid, 0) != 0 ||
			(!OidIsValid(proc->databaseId) && !can_start_transaction(i)) || is_disconnect_deferred(proc, i))
			continue;
		if (signaled_pids[i] != pid && can_terminate_session(proc, i) && BackendPidGetProc(pid) == proc &&
			kill(pid, SIGTERM) == 0)
			signaled_pids[i] = pid;
		if (signaled_pids[i] == pid)
			(*exiting)++;
		else
			(*active)++;
	}
}

/*
 * It waits for its client, between two transactions.  Once this server has given its term up, the
 * others can only fail.  An aborted transaction writes a record, which nobody else has: it may do
 * so only while no WAL can reach the disk.
 */
static bool
can_terminate_session(const volatile PGPROC *proc, int procno)
{
	if (proc->wait_event_info != WAIT_EVENT_CLIENT_READ)
		return false;
	pg_read_barrier();
	if (pgq_proc_lxid(proc) == InvalidLocalTransactionId)
		return !can_start_transaction(procno);
	return !pgq_gate_is_open() && (!TransactionIdIsValid(proc->xid) || pgq_wal_writes_are_blocked());
}

/* It has no work, and does not end yet (drain.c). */
static bool
is_disconnect_deferred(const volatile PGPROC *proc, int procno)
{
	PgqDisconnectMode mode = pgq_drain_get_disconnect_mode(procno);

	return mode != PGQ_DISCONNECT_WHEN_IDLE && !pgq_drain_clients_can_fail_over() &&
		(mode == PGQ_DISCONNECT_DEFERRED_WAITING || can_terminate_session(proc, procno));
}

/* It was let in, or tested, right before.  That is worth nothing once the gate is shut. */
static bool
can_start_transaction(int procno)
{
	return pgq_gate_is_open() && pgq_drain_in_grace_period(procno);
}

typedef struct DrainSession
{
	pg_atomic_uint64 grace_until;	/* mono, until when */
	pg_atomic_uint32 disconnect_mode;	/* PgqDisconnectMode */
} DrainSession;

typedef struct DrainShared
{
	pg_atomic_uint32 exempt_pid;	/* pid; 0 = nobody */
	DrainSession sessions[FLEXIBLE_ARRAY_MEMBER];	/* by place among the processes */
} DrainShared;

PgqDrainXact pgq_drain_xact;

static DrainShared *shared = NULL;
static uint64 my_grace_until = 0;		/* what this session has written down as its promise */
static bool grace_period_wasted = false;		/* ... was in vain, and nobody has worked here since */
static bool startup_xact_done = false;	/* the first transaction of a session is PostgreSQL's own */

static void update_grace_period_at_xact_end(void) pg_attribute_hot;
static void set_grace_period(uint64 until);
static bool wait_for_switchover_abort(void);

void
pgq_drain_init(void)
{
	static const PgqBlock block = {"pg_quorum rest", &shared, offsetof(DrainShared, sessions),
	sizeof(DrainSession), NULL};

	pgq_shmem_register_block(&block);
}

void
pgq_drain_exempt_backend(pid_t pid)
{
	pg_atomic_write_u32(&shared->exempt_pid, (uint32) pid);
}

bool
pgq_drain_in_grace_period(int procno)
{
	return pg_atomic_read_u64(&shared->sessions[procno].grace_until) > pgq_now_mono();
}

PgqDisconnectMode
pgq_drain_get_disconnect_mode(int procno)
{
	return (PgqDisconnectMode) pg_atomic_read_u32(&shared->sessions[procno].disconnect_mode);
}

static void
set_disconnect_mode(PgqDisconnectMode mode)
{
	pg_atomic_write_u32(&shared->sessions[pgq_my_proc_number()].disconnect_mode, mode);
	pg_memory_barrier();
}

void
pgq_drain_defer_disconnect(void)
{
	set_disconnect_mode(PGQ_DISCONNECT_DEFERRED);
}

bool
pgq_drain_admit_session(void)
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

void
pgq_drain_check_xact_start(void)
{
	pgq_drain_xact.admitted = true;
	if (MyBackendType != B_BACKEND || !pgq_is_member())
		return;
	pgq_drain_xact.grace_expired = my_grace_until != 0 && my_grace_until < pgq_now_mono();
	pg_memory_barrier();
	pgq_drain_xact.before_drain = !pgq_drain_in_progress();
	if (pgq_drain_xact.before_drain || pgq_drain_in_grace_period(pgq_my_proc_number()) ||
		pg_atomic_read_u32(&shared->exempt_pid) == (uint32) MyProcPid ||
		(pgq_drain_get_disconnect_mode(pgq_my_proc_number()) != PGQ_DISCONNECT_WHEN_IDLE && wait_for_switchover_abort()))
		return;
	ereport(FATAL,
			(errcode(ERRCODE_ADMIN_SHUTDOWN),
			 errmsg("terminating connection: the leader of this cluster is about to change"),
			 errhint("Reconnect with a connection string that names all nodes and target_session_attrs=read-write.")));
}

/*
 * Waits for the outcome.  Whoever looks at the session takes it for one at rest meanwhile, so no
 * error may leave this.
 */
static bool
wait_for_switchover_abort(void)
{
	uint64		until = pgq_now_mono() + SWITCHOVER_TIMEOUT_US;

	set_disconnect_mode(PGQ_DISCONNECT_DEFERRED_WAITING);
	while (!pgq_drain_clients_can_fail_over() && !pgq_standby_cluster_forbids_commit() && !ProcDiePending &&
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

/* An empty query comes by here only. */
void
pgq_drain_xact_callback(XactEvent event)
{
	switch (event)
	{
		case XACT_EVENT_PRE_COMMIT:
			if (!pgq_drain_xact.admitted && startup_xact_done)
				pgq_drain_check_xact_start();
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
 * A test that began while the leader came to rest makes no promise: a client that does nothing else
 * would keep the leader from it.  Nor does the next test of a session that was tested and not used,
 * such as that of a monitor: it would delay each planned change.  Most transactions work, and write
 * nothing here.  A procedure that commits goes on: for its client it is one statement.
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

static void
set_grace_period(uint64 until)
{
	pg_atomic_write_u64(&shared->sessions[pgq_my_proc_number()].grace_until, until);
	my_grace_until = until;
}
