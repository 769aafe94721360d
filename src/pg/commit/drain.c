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
#define DOOR_US			UINT64CONST(100000)

/* How long a restart waits for the sessions that it ends. */
#define LEAVE_LIMIT_US	UINT64CONST(50000)
#define LEAVE_NAP_US	500L

static pid_t *told;				/* who was told to go, by its place among the processes */
static pid_t spared;

static void send_away(int *going, int *working);
static bool may_go(const volatile PGPROC *proc, int place);
static bool may_begin(int place);
static bool is_patient(const volatile PGPROC *proc, int place);

/*
 * A pool hands a tested connection on at once, but while hundreds of sessions end and connect again
 * its process may wait for a processor for so long.
 */
#define PROMISE_US		UINT64CONST(300000)

/* A change is over by then, or it has failed. */
#define OUTCOME_US		UINT64CONST(2000000)
#define OUTCOME_NAP_US	2000L

void
pgq_rest_step(pid_t whom)
{
	int			going;
	int			working;

	spared = whom;
	pgq_rest_session_spare(whom);
	pg_atomic_write_u64(&pgq_shared->drain_until, pgq_now_mono() + DOOR_US);
	pg_memory_barrier();
	send_away(&going, &working);
}

bool
pgq_rest_is_under_way(void)
{
	return pg_atomic_read_u64(&pgq_shared->drain_until) > pgq_now_mono();
}

bool
pgq_rest_clients_go_on(void)
{
	return pgq_listener_drain_has_started() || pg_atomic_read_u32(&pgq_shared->stepping_down) != 0;
}

bool
pgq_rest_is_busy(void)
{
	int			going = 0;
	int			working = 0;

	if (!pgq_rest_is_under_way())
		return true;
	send_away(&going, &working);
	return going + working > 0;
}

void
pgq_rest_leave(void)
{
	uint64		until = pgq_now_mono() + LEAVE_LIMIT_US;
	int			going;
	int			working;

	if (RecoveryInProgress() || pg_atomic_exchange_u32(&pgq_shared->stepping_down, 1) != 0)
		return;
	spared = 0;
	send_away(&going, &working);
	while (going > 0 && pgq_now_mono() < until)
	{
		pg_usleep(LEAVE_NAP_US);
		send_away(&going, &working);
	}
}

/*
 * Release 15 leaves its pid in the place of a process that has ended, and another process of this
 * host may have that by now: only who is among the running ones gets a signal.
 */
static void
send_away(int *going, int *working)
{
	if (told == NULL)
		told = MemoryContextAllocZero(TopMemoryContext, sizeof(pid_t) * MaxBackends);
	*going = *working = 0;
	for (int i = 0; i < MaxBackends; i++)
	{
		PGPROC	   *proc = &ProcGlobal->allProcs[i];
		pid_t		pid = ((volatile PGPROC *) proc)->pid;

		if (pid == 0 || pid == spared || !pgq_proc_is_client_backend(proc) || kill(pid, 0) != 0 ||
			(!OidIsValid(proc->databaseId) && !may_begin(i)) || is_patient(proc, i))
			continue;
		if (told[i] != pid && may_go(proc, i) && BackendPidGetProc(pid) == proc &&
			kill(pid, SIGTERM) == 0)
			told[i] = pid;
		if (told[i] == pid)
			(*going)++;
		else
			(*working)++;
	}
}

/*
 * It waits for its client, between two transactions.  Once this server has given its term up, the
 * others can only fail.  An aborted transaction writes a record, which nobody else has: it may do
 * so only while no WAL can reach the disk.
 */
static bool
may_go(const volatile PGPROC *proc, int place)
{
	if (proc->wait_event_info != WAIT_EVENT_CLIENT_READ)
		return false;
	pg_read_barrier();
	if (pgq_proc_lxid(proc) == InvalidLocalTransactionId)
		return !may_begin(place);
	return !pgq_gate_is_open() && (!TransactionIdIsValid(proc->xid) || pgq_walhold_held());
}

/* It has no work, and does not end yet (drain.c). */
static bool
is_patient(const volatile PGPROC *proc, int place)
{
	PgqPatience patience = pgq_rest_session_patience(place);

	return patience != PGQ_PATIENCE_NONE && !pgq_rest_clients_go_on() &&
		(patience == PGQ_PATIENCE_WAITS || may_go(proc, place));
}

/* It was let in, or tested, right before.  That is worth nothing once the gate is shut. */
static bool
may_begin(int place)
{
	return pgq_gate_is_open() && pgq_rest_session_may_begin(place);
}

typedef struct RestSession
{
	pg_atomic_uint64 promise;	/* mono, until when */
	pg_atomic_uint32 patience;	/* PgqPatience */
} RestSession;

typedef struct RestShared
{
	pg_atomic_uint32 spared;	/* pid; 0 = nobody */
	RestSession sessions[FLEXIBLE_ARRAY_MEMBER];	/* by place among the processes */
} RestShared;

PgqRestTransaction pgq_rest_transaction;

static RestShared *shared = NULL;
static uint64 promised = 0;		/* what this session has written down as its promise */
static bool unused = false;		/* ... was in vain, and nobody has worked here since */
static bool started = false;	/* the first transaction of a session is PostgreSQL's own */

static void transaction_over(void) pg_attribute_hot;
static void promise(uint64 until);
static bool leader_stays(void);

void
pgq_rest_session_init(void)
{
	static const PgqBlock block = {"pg_quorum rest", &shared, offsetof(RestShared, sessions),
	sizeof(RestSession), NULL};

	pgq_shmem_register_block(&block);
}

void
pgq_rest_session_spare(pid_t pid)
{
	pg_atomic_write_u32(&shared->spared, (uint32) pid);
}

bool
pgq_rest_session_may_begin(int place)
{
	return pg_atomic_read_u64(&shared->sessions[place].promise) > pgq_now_mono();
}

PgqPatience
pgq_rest_session_patience(int place)
{
	return (PgqPatience) pg_atomic_read_u32(&shared->sessions[place].patience);
}

static void
be_patient(PgqPatience patience)
{
	pg_atomic_write_u32(&shared->sessions[pgq_my_proc_number()].patience, patience);
	pg_memory_barrier();
}

void
pgq_rest_session_be_patient(void)
{
	be_patient(PGQ_PATIENCE_RESTS);
}

bool
pgq_rest_session_enter(void)
{
	if (!pgq_is_member())
		return true;
	be_patient(PGQ_PATIENCE_NONE);
	promise(pgq_now_mono() + PROMISE_US);
	pg_memory_barrier();
	if (!pgq_rest_is_under_way())
		return true;
	promise(0);
	return false;
}

void
pgq_rest_session_begin(void)
{
	pgq_rest_transaction.begun = true;
	if (MyBackendType != B_BACKEND || !pgq_is_member())
		return;
	pgq_rest_transaction.late = promised != 0 && promised < pgq_now_mono();
	pg_memory_barrier();
	pgq_rest_transaction.promises = !pgq_rest_is_under_way();
	if (pgq_rest_transaction.promises || pgq_rest_session_may_begin(pgq_my_proc_number()) ||
		pg_atomic_read_u32(&shared->spared) == (uint32) MyProcPid ||
		(pgq_rest_session_patience(pgq_my_proc_number()) != PGQ_PATIENCE_NONE && leader_stays()))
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
leader_stays(void)
{
	uint64		until = pgq_now_mono() + OUTCOME_US;

	be_patient(PGQ_PATIENCE_WAITS);
	while (!pgq_rest_clients_go_on() && !pgq_standby_cluster_refuses() && !ProcDiePending &&
		   PostmasterIsAlive() && pgq_now_mono() < until)
	{
		if (pgq_gate_is_open() && !pgq_rest_is_under_way())
		{
			be_patient(PGQ_PATIENCE_RESTS);
			if (!pgq_rest_is_under_way())
				return true;
			be_patient(PGQ_PATIENCE_WAITS);
		}
		pg_usleep(OUTCOME_NAP_US);
	}
	return false;
}

/* An empty query comes by here only. */
void
pgq_rest_session_on_xact(XactEvent event)
{
	switch (event)
	{
		case XACT_EVENT_PRE_COMMIT:
			if (!pgq_rest_transaction.begun && started)
				pgq_rest_session_begin();
			break;
		case XACT_EVENT_COMMIT:
		case XACT_EVENT_PREPARE:
		case XACT_EVENT_ABORT:
			transaction_over();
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
transaction_over(void)
{
	PgqRestTransaction ended = pgq_rest_transaction;

	if (ActivePortal != NULL)
		return;
	memset(&pgq_rest_transaction, 0, sizeof(pgq_rest_transaction));
	if (MyBackendType != B_BACKEND || !pgq_is_member())
		return;
	if (ended.worked)
	{
		unused = false;
		if (promised != 0)
			promise(0);
	}
	else if (ended.promises || !started)
	{
		unused = unused || ended.late;
		promise(unused ? 0 : pgq_now_mono() + PROMISE_US);
	}
	if (!started)
		pgq_listener_drain_set_session_starting(false);
	started = true;
}

static void
promise(uint64 until)
{
	pg_atomic_write_u64(&shared->sessions[pgq_my_proc_number()].promise, until);
	promised = until;
}
