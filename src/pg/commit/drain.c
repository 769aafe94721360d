/*
 * drain.c
 *	  A leader comes to rest before it hands over: its sessions end between two transactions.
 *
 * A client whose session ends between two transactions has lost nothing: drivers and pools connect
 * again.  In the middle of one it has to know what to repeat.  So transactions that run may end,
 * for as long as the core lets them (quorum_transfer.c), and no other one begins (drain_session.c).
 *
 * A session that has ended waits for nobody.  One that begins waits at the door (client_disconnect.c), where
 * it learns who leads then.
 *
 * Rules: T6.
 */
#include "postgres.h"

#include <signal.h>

#include "access/transam.h"
#include "access/xlog.h"
#include "miscadmin.h"
#include "storage/proc.h"
#include "storage/procarray.h"
#include "utils/memutils.h"
#include "utils/wait_event.h"

#include "base/compat.h"
#include "boot/boot.h"
#include "commit.h"
#include "wal/wal.h"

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

void
pgq_rest_step(pid_t whom)
{
	int			going;
	int			working;

	spared = whom;
	pgq_rest_session_spare(whom);
	pg_atomic_write_u64(&pgq_shared->rests_until, pgq_now_mono() + DOOR_US);
	pg_memory_barrier();
	send_away(&going, &working);
}

bool
pgq_rest_is_under_way(void)
{
	return pg_atomic_read_u64(&pgq_shared->rests_until) > pgq_now_mono();
}

bool
pgq_rest_clients_go_on(void)
{
	return pgq_last_call_has_begun() || pg_atomic_read_u32(&pgq_shared->leaving) != 0;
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

	if (RecoveryInProgress() || pg_atomic_exchange_u32(&pgq_shared->leaving, 1) != 0)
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

		if (pid == 0 || pid == spared || !pgq_proc_is_session(proc) || kill(pid, 0) != 0 ||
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

/* It has no work, and does not end yet (drain_session.c). */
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
