/*
 * drain_session.c
 *	  Which sessions may still begin a transaction while their leader comes to rest.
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

#include "access/xact.h"
#include "miscadmin.h"
#include "storage/pmsignal.h"
#include "storage/proc.h"
#include "tcop/pquery.h"

#include "base/compat.h"
#include "base/shmem.h"
#include "boot/boot.h"
#include "commit.h"

/*
 * A pool hands a tested connection on at once, but while hundreds of sessions end and connect again
 * its process may wait for a processor for so long.
 */
#define PROMISE_US		UINT64CONST(300000)

/* A change is over by then, or it has failed. */
#define OUTCOME_US		UINT64CONST(2000000)
#define OUTCOME_NAP_US	2000L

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

	pgq_shmem_block(&block);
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
		pgq_last_call_starts(false);
	started = true;
}

static void
promise(uint64 until)
{
	pg_atomic_write_u64(&shared->sessions[pgq_my_proc_number()].promise, until);
	promised = until;
}
