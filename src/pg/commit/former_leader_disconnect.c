/*
 * former_leader_disconnect.c
 *	  Disconnect or reject the clients of a former leader with a retryable SQLSTATE.
 *
 * Drivers and pools discard a connection and reconnect when it is closed or reports SQLSTATE 57P01
 * (admin_shutdown).  They keep a connection that reports 25006 (read_only_sql_transaction), which
 * they regard as an application error.  A former leader therefore terminates its sessions with
 * 57P01, and rejects new connections with 57P03 (cannot_connect_now), which makes libpq try its
 * next host.
 *
 * A load balancer needs some time to notice a leader change.  Until then it routes writers to the
 * former leader, which may already have restarted as a standby.  We call such a session misrouted,
 * and terminate it at its first write.
 *
 * This code runs in client backends, except for two functions that the postmaster calls at boot.
 * fence.c and fence_reads.c decide which statements need the leader, switchover_drain.c terminates
 * sessions before a switchover, and engine_act.c restarts the server.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "miscadmin.h"
#include "storage/condition_variable.h"
#include "storage/pmsignal.h"
#include "utils/wait_event.h"

#include "base/compat.h"
#include "base/libpq_backend.h"
#include "boot/boot.h"
#include "former_leader_disconnect.h"
#include "switchover_drain.h"
#include "commit_gate_and_lease.h"
#include "wal/controlfile.h"

/*
 * How long a new connection waits on a former leader, which will either restart or resume service.
 *
 * The polling interval grows: it is a quarter of the time waited so far, within the bounds below.
 * Hundreds of connections may be waiting, and frequent polling would take CPU time from the
 * promotion of the next leader if that runs on the same host.
 */
#define ADMISSION_TIMEOUT_US	INT64CONST(2000000)
#define ADMISSION_POLL_MIN_US	UINT64CONST(5000)
#define ADMISSION_POLL_MAX_US	UINT64CONST(40000)

/*
 * How long a session that was connected before the promotion waits for the new leader to accept
 * commits (to open its commit gate).
 *
 * That usually takes tens of milliseconds, and the quorum worker then wakes the waiters.  Polling
 * is only a slow fallback.  Hundreds of sessions that poll quickly would delay the standbys'
 * connections, and the leader accepts no commits until standbys have connected.
 */
#define GATE_TIMEOUT_US	INT64CONST(2000000)
#define GATE_POLL_MS	100

/*
 * For this long after a former primary has booted, a load balancer may still send it clients that
 * want the leader.  In this window, TCP clients are not admitted until the server streams from the
 * new leader.  Once admitted, such a client can read correct data, and its session is terminated if
 * it tries to write.
 */
#define MISROUTED_WINDOW_US			UINT64CONST(1000000)

static uint64 misrouted_until;	/* set in the postmaster, inherited by backends */

/*
 * Return true if pg_control shows that this server last ran as a primary.  The postmaster must call
 * this before the boot processing, because a rewind overwrites pg_control.
 */
bool
pgq_was_primary_before_boot(void)
{
	ControlFileData control;

	return pgq_controlfile_read(DataDir, &control) &&
		(control.state == DB_IN_PRODUCTION || control.state == DB_SHUTDOWNING ||
		 control.state == DB_SHUTDOWNED);
}

/*
 * If this server was a primary before this boot, start the MISROUTED_WINDOW_US during which new
 * clients are assumed to be looking for the leader.  Called in the postmaster after the boot
 * processing, at startup and after a crash.
 */
void
pgq_misrouted_start_window_if_was_primary(bool was_primary)
{
	misrouted_until = was_primary ? pgq_now_mono() + MISROUTED_WINDOW_US : 0;
}

/*
 * Return true if this TCP client may be looking for the leader, and has reached a former leader
 * that has just restarted as a standby.  That does not apply if this member is becoming the leader
 * again; session_promotion_wait.c then makes the client wait.
 */
static bool pg_attribute_hot
may_be_misrouted(const Port *port)
{
	return misrouted_until > pgq_now_mono() && pgq_is_member() &&
		port->raddr.addr.ss_family != AF_UNIX && RecoveryInProgress() &&
		pg_atomic_read_u32(&pgq_shared->taking_over) == 0;
}

/*
 * Return true if the walreceiver acknowledges WAL to the leader of the current term.  The local WAL
 * is then part of the leader's history, so no row here is unknown to the cluster.
 */
static bool
is_following_leader(void)
{
	QuorumTerm	term;

	SpinLockAcquire(&pgq_shared->stream_mutex);
	term = pgq_shared->stream.connected ? pgq_shared->stream.acking_term : 0;
	SpinLockRelease(&pgq_shared->stream_mutex);
	return term != 0 && term == pg_atomic_read_u64(&pgq_shared->fence_term);
}

/*
 * Return true if this server is still a primary and has served as the leader since boot, but is no
 * longer allowed to serve clients.  It will either restart shortly, or resume service if the
 * handover to another member fails.
 */
static bool pg_attribute_hot
is_former_leader(void)
{
	return pgq_is_member() && pg_atomic_read_u32(&pgq_shared->gate_has_opened) != 0 &&
		!pgq_gate_is_open_with_valid_lease() && !RecoveryInProgress();
}

/*
 * Return the error level for rejecting a statement because this server is not the serving leader.
 *
 * A client of a former leader gets FATAL, so that it reconnects.  Other processes get ERROR, as do
 * all processes on a server that has not served as the leader since boot.
 */
int
pgq_not_leader_elevel(void)
{
	return (MyBackendType == B_BACKEND || MyBackendType == B_WAL_SENDER) && is_former_leader() ?
		FATAL : ERROR;
}

/*
 * Return the SQLSTATE for a not-leader error of the given level: 57P01 for FATAL, otherwise 25006.
 */
int
pgq_not_leader_sqlstate(int elevel)
{
	return elevel == FATAL ? ERRCODE_ADMIN_SHUTDOWN : ERRCODE_READ_ONLY_SQL_TRANSACTION;
}

/*
 * On a newly promoted leader, wait up to GATE_TIMEOUT_US until it accepts commits (its commit gate
 * opens).  This lets sessions that were connected to the standby survive the promotion.  A
 * background worker cannot try another server, so it waits as long as this member is taking over.
 *
 * Returns true if the server may now serve clients, or false on timeout.  Returns false without
 * waiting if the server has accepted commits since boot and has stopped again.
 */
bool
pgq_wait_for_first_gate_open(void)
{
	uint64		until;
	bool		opens;

	if (pgq_gate_is_open_with_valid_lease())
		return true;
	until = pgq_now_mono() + GATE_TIMEOUT_US + pgq_round_trips_us(PGQ_LOGIN_ROUND_TRIPS);
	ConditionVariablePrepareToSleep(&pgq_shared->taking_over_cv);
	while (!(opens = pgq_gate_is_open_with_valid_lease()) &&
		   pg_atomic_read_u32(&pgq_shared->gate_has_opened) == 0 && PostmasterIsAlive() &&
		   (pgq_now_mono() < until ||
			(MyBackendType == B_BG_WORKER && pg_atomic_read_u32(&pgq_shared->taking_over) != 0)))
		(void) ConditionVariableTimedSleep(&pgq_shared->taking_over_cv, GATE_POLL_MS,
										   PG_WAIT_EXTENSION);
	ConditionVariableCancelSleep();

	/* The gate may have opened between the tests of the loop condition. */
	return opens || pgq_gate_is_open_with_valid_lease();
}

/*
 * Reject the connection as soon as a restart in place is certain.  SQLSTATE 57P03 makes libpq
 * try its next host.  The restart waits until all pending connections are gone (see
 * listener_drain.c).
 */
static void
reject_if_restarting(void)
{
	if (!pgq_drain_clients_can_fail_over())
		return;
	ereport(FATAL,
			(errcode(ERRCODE_CANNOT_CONNECT_NOW),
			 is_former_leader() ?
			 errmsg("this server is no longer the leader, and is restarting") :
			 errmsg("this server is restarting"),
			 errhint("Connect to another member, or try again shortly.")));
}

/* Sleep for a quarter of the time waited so far, within fixed bounds. */
static void
sleep_before_admission_retry(uint64 since)
{
	uint64		sleep_us = (pgq_now_mono() - since) / 4;

	pg_usleep((long) Max(ADMISSION_POLL_MIN_US, Min(sleep_us, ADMISSION_POLL_MAX_US)));
}

/*
 * Delay or reject a new client connection around a leader change.  Called from
 * ClientAuthentication_hook.  Returns true if the client may have been routed to this former leader
 * by mistake; the caller must then pass the session's errors to
 * pgq_misrouted_make_read_only_error_fatal().
 *
 * A former leader remains a primary until it restarts, so the clients that it has just disconnected
 * would reconnect to it immediately.  They wait here while sessions are being drained, and are
 * rejected with 57P03 once the restart is certain.  libpq then tries its next host, and by then
 * there is a new leader.  If no restart follows, the client is admitted after ADMISSION_TIMEOUT_US,
 * so that an operator can inspect the server.
 *
 * A former leader that has already restarted also rejects clients until it follows the new leader,
 * unless proxy_in_use() reports that members forward sessions to the leader.  In that case it makes
 * them wait.  Such a client may know only one host name for all members, and after 57P03 libpq does
 * not try other addresses of the same name.
 */
bool
pgq_delay_or_reject_login_on_leader_change(const struct Port *port, bool (*proxy_in_use) (void))
{
	bool		misrouted = may_be_misrouted(port);
	uint64		since = pgq_now_mono();
	uint64		until;

	while (may_be_misrouted(port) && !is_following_leader())
	{
		if (!proxy_in_use())
			ereport(FATAL,
					(errcode(ERRCODE_CANNOT_CONNECT_NOW),
					 errmsg("this server has just stopped being the leader"),
					 errhint("Connect to another member, or try again shortly.")));
		sleep_before_admission_retry(since);
	}
	reject_if_restarting();
	while (!pgq_drain_try_admit_new_session() && !is_former_leader() && PostmasterIsAlive())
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

/*
 * If the current error rejects a write on a standby, replace it by FATAL 57P01, so that the client
 * reconnects.  On a standby, PostgreSQL uses SQLSTATE 25006 for rejected writes only.
 *
 * Call in PG_CATCH, in a session that may have been routed to this former leader by mistake.
 * caller_context is the memory context that was current before PG_TRY.
 */
void
pgq_misrouted_make_read_only_error_fatal(MemoryContext caller_context)
{
	if (geterrcode() != ERRCODE_READ_ONLY_SQL_TRANSACTION || !RecoveryInProgress())
		return;
	MemoryContextSwitchTo(caller_context);
	FlushErrorState();
	ereport(FATAL,
			(errcode(ERRCODE_ADMIN_SHUTDOWN),
			 errmsg("terminating connection: this server is no longer the leader"),
			 errhint("Reconnect. A load balancer may send connections to this server until it "
					 "detects the leader change.")));
}
