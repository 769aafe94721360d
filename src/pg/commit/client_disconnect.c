/*
 * client_disconnect.c
 *	  How a server that stops leading parts with its clients: they are told to connect again.
 *
 * Drivers and pools give a connection up when it ends, or at SQLSTATE 57P01, and connect again.
 * They keep one that reports 25006, which is an error of the application for them.
 *
 * Not here: which statements need the leader (fence.c, fence_reads.c), when sessions are told to go
 * (drain.c), writes on a former leader (client_disconnect.c), nor when the server restarts
 * (engine_act.c).
 *
 * A session that came to a former leader by mistake ends at its first write.
 *
 * A load balancer needs a moment to notice that a server leads no more.  Until then it sends
 * clients that want to write there, and the server is a standby by then.  Drivers and pools keep a
 * session that fails with 25006, and connect again after 57P01.
 *
 * Which session that is client_disconnect.c decides.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "miscadmin.h"
#include "replication/walsender.h"
#include "storage/condition_variable.h"
#include "storage/ipc.h"
#include "storage/pmsignal.h"
#include "utils/wait_event.h"

#include "base/compat.h"
#include "boot/boot.h"
#include "client_disconnect.h"
#include "drain.h"
#include "gate.h"
#include "wal/controlfile.h"

/* Port keeps its layout without the GSSAPI headers, which a build need not have. */
#undef ENABLE_GSS
#include "libpq/auth.h"

/*
 * How long a new session waits for what becomes of a leader that does not serve.  Hundreds of them
 * may wait, on a machine that is busy with the next leader: they look again after a quarter of the
 * time that they have waited.
 */
#define ADMISSION_TIMEOUT_US	INT64CONST(2000000)
#define ADMISSION_POLL_MIN_US		UINT64CONST(5000)
#define ADMISSION_POLL_MAX_US	UINT64CONST(40000)

/*
 * How long whoever read here before waits for the gate.  Most open within some 10 ms, and the
 * worker says so: hundreds of sessions that look again and again would keep the standbys from
 * connecting, for which the gate waits.
 */
#define GATE_TIMEOUT_US	INT64CONST(2000000)
#define GATE_POLL_MS	100

/*
 * For so long after the boot of a server that was a primary before, a load balancer may take it for
 * the leader still.  Clients of other hosts are sent away until this server follows the next
 * leader: then its reads are right, and a write ends the session.
 */
#define MISROUTED_WINDOW_US			UINT64CONST(1000000)

static uint64 misrouted_until;		/* the postmaster's; sessions inherit it */

bool
pgq_was_primary_before_boot(void)
{
	ControlFileData control;

	return pgq_controlfile_read(DataDir, &control) &&
		(control.state == DB_IN_PRODUCTION || control.state == DB_SHUTDOWNING ||
		 control.state == DB_SHUTDOWNED);
}

void
pgq_disconnect_shmem_startup(bool was_primary)
{
	misrouted_until = was_primary ? pgq_now_mono() + MISROUTED_WINDOW_US : 0;
}

/* It may want the leader.  Whoever takes over again is to be waited for (session_wait.c). */
static bool
may_be_misrouted(const Port *port)
{
	return misrouted_until > pgq_now_mono() && pgq_is_member() &&
		port->raddr.addr.ss_family != AF_UNIX && RecoveryInProgress() &&
		pg_atomic_read_u32(&pgq_shared->taking_over) == 0;
}

/* Its WAL fits that of the leader of this term: no row is here that the cluster does not have. */
static bool
is_following_leader(void)
{
	QuorumTerm	term;

	SpinLockAcquire(&pgq_shared->stream_mutex);
	term = pgq_shared->stream.connected ? pgq_shared->stream.acking_term : 0;
	SpinLockRelease(&pgq_shared->stream_mutex);
	return term != 0 && term == pg_atomic_read_u64(&pgq_shared->fence_term);
}

/* It led, and does not serve: either it restarts in a moment, or a hand-over fails. */
static bool
is_former_leader(void)
{
	return pgq_is_member() && pg_atomic_read_u32(&pgq_shared->gate_has_opened) != 0 &&
		!pgq_gate_may_serve() && !RecoveryInProgress();
}

int
pgq_not_leader_elevel(void)
{
	return (MyBackendType == B_BACKEND || MyBackendType == B_WAL_SENDER) && is_former_leader() ?
		FATAL : ERROR;
}

int
pgq_not_leader_sqlstate(int elevel)
{
	return elevel == FATAL ? ERRCODE_ADMIN_SHUTDOWN : ERRCODE_READ_ONLY_SQL_TRANSACTION;
}

bool
pgq_wait_for_first_gate_open(void)
{
	uint64		until = pgq_now_mono() + GATE_TIMEOUT_US;
	bool		opens;

	if (pgq_gate_may_serve())
		return true;
	ConditionVariablePrepareToSleep(&pgq_shared->taking_over_cv);
	while (!(opens = pgq_gate_may_serve()) && pg_atomic_read_u32(&pgq_shared->gate_has_opened) == 0 &&
		   PostmasterIsAlive() && pgq_now_mono() < until)
		(void) ConditionVariableTimedSleep(&pgq_shared->taking_over_cv, GATE_POLL_MS,
										   PG_WAIT_EXTENSION);
	ConditionVariableCancelSleep();
	return opens;
}

/* libpq goes on to its next host at 57P03.  A restart waits until all have gone (listener_drain.c). */
static void
reject_if_restarting(void)
{
	if (pg_atomic_read_u32(&pgq_shared->stepping_down) == 0)
		return;
	ereport(FATAL,
			(errcode(ERRCODE_CANNOT_CONNECT_NOW),
			 is_former_leader() ?
			 errmsg("this node does not lead its cluster any more, and restarts") :
			 errmsg("this node restarts")));
}

static void
sleep_before_admission_retry(uint64 since)
{
	uint64		sleep_us = (pgq_now_mono() - since) / 4;

	pg_usleep((long) Max(ADMISSION_POLL_MIN_US, Min(sleep_us, ADMISSION_POLL_MAX_US)));
}

/*
 * Whoever was just sent away would come back here at once, for this server is a primary until it
 * restarts.  libpq goes on to its next host at 57P03, and by then another one leads.  Who wants to
 * know how this server is gets in after a while: it may be that nobody restarts it.
 *
 * libpq does not ask the other addresses of the same name then.  So where members pass sessions on,
 * and a client may know one name only, a former leader lets it wait instead.
 */
bool
pgq_disconnect_on_client_auth(const struct Port *port, bool (*proxy_in_use) (void))
{
	bool		misrouted = may_be_misrouted(port);
	uint64		since = pgq_now_mono();
	uint64		until;

	while (may_be_misrouted(port) && !is_following_leader())
	{
		if (!proxy_in_use())
			ereport(FATAL,
					(errcode(ERRCODE_CANNOT_CONNECT_NOW),
					 errmsg("this node has just stopped leading its cluster")));
		sleep_before_admission_retry(since);
	}
	reject_if_restarting();
	while (!pgq_drain_admit_session() && !is_former_leader() && PostmasterIsAlive())
		sleep_before_admission_retry(since);
	until = pgq_now_mono() + ADMISSION_TIMEOUT_US;
	while (is_former_leader() && PostmasterIsAlive() && pgq_now_mono() < until)
	{
		reject_if_restarting();
		sleep_before_admission_retry(since);
	}
	if (pgq_is_member())
		pgq_listener_drain_set_session_starting(true);
	return misrouted;
}

/* PostgreSQL refuses writes on a standby with this code, and nothing else. */
void
pgq_misrouted_escalate_error(MemoryContext caller_context)
{
	if (geterrcode() != ERRCODE_READ_ONLY_SQL_TRANSACTION || !RecoveryInProgress())
		return;
	MemoryContextSwitchTo(caller_context);
	FlushErrorState();
	ereport(FATAL,
			(errcode(ERRCODE_ADMIN_SHUTDOWN),
			 errmsg("terminating connection: this node does not lead its cluster any more"),
			 errhint("Reconnect: the load balancer has not noticed yet that the leader has changed.")));
}
