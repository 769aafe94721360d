/*
 * replay_unblock.c
 *	  Cancel the queries and recovery pauses that would delay a failover (hazard H34).
 *
 * A standby starts a new walreceiver, or acts on a promotion request, only after it has replayed
 * all the WAL that it has.  A recovery pause or a conflicting query could therefore stall the whole
 * cluster.  If this standby leads next, or if commits wait while it does not stream, the quorum
 * worker ends any pause and has the startup process cancel the conflicting queries.  In all other
 * cases a pause lasts and queries get the configured delays, as on any standby.
 *
 * A backend that is blocked on its client does not react to a cancel request, so we terminate it.
 * A process stopped by a debugger or SIGSTOP does not react either, so we send it SIGCONT (hazard
 * H240).  Even without a conflict, such processes block a ProcSignalBarrier.  Replay uses one for
 * DROP DATABASE, and PostgreSQL 19 at the end of recovery to update the effective WAL level.
 */
#include "postgres.h"

#include <signal.h>

#include "access/xlogrecovery.h"
#include "miscadmin.h"
#include "storage/proc.h"
#include "storage/standby.h"
#include "utils/guc.h"
#include "utils/wait_event.h"

#include "base/compat.h"
#include "base/guc.h"
#include "core/quorum_members.h"
#include "worker.h"

#define CANCEL_DELAY_US		UINT64CONST(20000)	/* wait before the first cancellation, and between
												 * cancellations */
#define STALLED_CLIENT_US	UINT64CONST(500000)	/* a live client would have read some data within
												 * this time */

#define CANCEL_SIGNAL		SIGWINCH	/* PostgreSQL does not use this signal */

/*
 * A standby normally follows a leader without replay (backlog_receiver.c), or another standby
 * acknowledges the commits.  That may take this long, or half a lease.
 */
#define FOLLOWER_GRACE_US	UINT64CONST(500000)

typedef enum ReplayBlocker
{
	BLOCKER_NONE,
	BLOCKER_BARRIER,			/* all processes must absorb a ProcSignalBarrier */
	BLOCKER_QUERIES
} ReplayBlocker;

/* The PID of the startup process while it must not wait for conflicting queries; otherwise 0. */
static pg_atomic_uint32 *cancel_conflicts;

/* The configured delays, which a signal handler cannot look up. */
static const struct config_int *streaming_delay;
static const struct config_int *archive_delay;

/*
 * Set the standby delays of the startup process to zero, or back to their configured values.  Only
 * that process knows which queries conflict.  It reads the delays again whenever it is woken.
 */
static void
handle_cancel_signal(int signal)
{
	int			saved_errno = errno;

	if (AmStartupProcess() && cancel_conflicts != NULL)
	{
		bool		cancel = pg_atomic_read_u32(cancel_conflicts) != 0;

		max_standby_streaming_delay = cancel ? 0 : streaming_delay->reset_val;
		max_standby_archive_delay = cancel ? 0 : archive_delay->reset_val;
		SetLatch(MyLatch);
	}
	errno = saved_errno;
}

/* Called from _PG_init() in the postmaster, whose signal handler the startup process inherits. */
void
pgq_unblock_replay_init(void)
{
	static const PgqBlock block = {"pg_quorum replay unblock", &cancel_conflicts,
	sizeof(*cancel_conflicts), 0, NULL};
	struct sigaction action = {.sa_handler = handle_cancel_signal, .sa_flags = SA_RESTART};

	pgq_shmem_register_block(&block);
	streaming_delay = pgq_setting_as(int, pgq_find_setting("max_standby_streaming_delay"));
	archive_delay = pgq_setting_as(int, pgq_find_setting("max_standby_archive_delay"));
	(void) sigaction(CANCEL_SIGNAL, &action, NULL);
}

/*
 * Determine what replay is waiting for, and for queries also the process that waits.  We inspect
 * the wait events of all auxiliary processes, looking for those that only the startup process has.
 */
static ReplayBlocker
find_replay_blocker(pid_t *startup_pid)
{
	ReplayBlocker found = BLOCKER_NONE;

	for (int i = 0; i < NUM_AUXILIARY_PROCS; i++)
	{
		const PGPROC *proc = &ProcGlobal->allProcs[MaxBackends + i];
		pid_t		pid = proc->pid;
		uint32		event = proc->wait_event_info;

		if (pid == 0)
			continue;
		if (event == WAIT_EVENT_RECOVERY_CONFLICT_SNAPSHOT ||
			event == WAIT_EVENT_RECOVERY_CONFLICT_TABLESPACE ||
			(event & 0xFF000000U) == PG_WAIT_LOCK ||
			pgq_is_buffer_pin_wait(event))
		{
			*startup_pid = pid;
			return BLOCKER_QUERIES;
		}
		if (event == WAIT_EVENT_PROC_SIGNAL_BARRIER)
			found = BLOCKER_BARRIER;
	}
	return found;
}

static bool
has_apply_delay(void)
{
	const char *delay = GetConfigOption("recovery_min_apply_delay", true, false);

	return delay != NULL && atoi(delay) != 0;
}

/*
 * Return what holds up the replay of this server, for QuorumReport.replay_state.  The positions and
 * the stream in "facts" must be set.  Called in the quorum worker.
 */
QuorumLagCause
pgq_replay_find_state(const QuorumFacts *facts)
{
	XLogRecPtr	flushed = Max(facts->stream_flush, facts->replay_lsn);
	pid_t		startup_pid;

	if (facts->phase == QUORUM_PHASE_PRIMARY)
		return QUORUM_LAG_NONE;
	if (facts->phase == QUORUM_PHASE_STANDBY && !facts->streaming)
		return QUORUM_LAG_DISCONNECTED;
	if (GetRecoveryPauseState() != RECOVERY_NOT_PAUSED)
		return QUORUM_LAG_PAUSED;
	if (find_replay_blocker(&startup_pid) != BLOCKER_NONE)
		return QUORUM_LAG_BLOCKED;
	if (has_apply_delay())
		return QUORUM_LAG_DELAYED;

	/* Replay cannot use WAL before it is flushed. */
	return facts->stream_flush != 0 &&
		facts->position.lsn > flushed + (flushed - facts->replay_lsn) ?
		QUORUM_LAG_RECEIVING : QUORUM_LAG_REPLAYING;
}

/*
 * Return true if the backend is blocked sending to its client, or is waiting for it during login,
 * when it has no role yet.
 */
static bool
is_blocked_on_client(const PGPROC *proc)
{
	uint32		event = proc->wait_event_info;

	return event == WAIT_EVENT_CLIENT_WRITE ||
		(event == WAIT_EVENT_CLIENT_READ && proc->roleId == InvalidOid);
}

/*
 * Terminate the backends that are blocked on their clients, and send SIGCONT to all server
 * processes.  SIGCONT has no effect on a process that is not stopped.
 */
static void
terminate_or_resume_stalled(void)
{
	int			terminated = 0;

	for (int i = 0; i < MaxBackends + NUM_AUXILIARY_PROCS; i++)
	{
		const PGPROC *proc = &ProcGlobal->allProcs[i];
		pid_t		pid = proc->pid;

		if (pid == 0)
			continue;
		if (i < MaxBackends && is_blocked_on_client(proc) && kill(pid, SIGTERM) == 0)
			terminated++;
		(void) kill(pid, SIGCONT);
	}
	if (terminated > 0)
		ereport(LOG,
				(errmsg("quorum: terminated %d sessions whose clients do not read their results", terminated),
				 errdetail("The cluster needs this member to finish replaying its WAL. "
						   "A session that waits for its client to read results can delay the "
						   "replay.")));
}

/*
 * Publish since when replay has made no progress although there is WAL to replay.  Without this, a
 * standby would look healthy as long as it receives WAL.
 *
 * Less than a page of pending WAL may be an incomplete record, and does not count.  Neither does a
 * deliberate pause or delay.
 */
static void
track_replay_stall(const QuorumFacts *facts)
{
	static XLogRecPtr last;
	bool		replay_pending = facts->phase == QUORUM_PHASE_STANDBY && !facts->report.late &&
		facts->position.lsn > facts->replay_lsn + XLOG_BLCKSZ &&
		GetRecoveryPauseState() == RECOVERY_NOT_PAUSED && !has_apply_delay();

	if (!replay_pending)
		pg_atomic_write_u64(&pgq_shared->replay_stalled_since, 0);
	else if (facts->replay_lsn != last ||
			 pg_atomic_read_u64(&pgq_shared->replay_stalled_since) == 0)
		pg_atomic_write_u64(&pgq_shared->replay_stalled_since, pgq_now_mono());
	last = facts->replay_lsn;
}

/*
 * Return true if this voter does not stream, and the leader's commits have been waiting for a
 * while.  We measure that up to the last heartbeat, because a failed leader tells us nothing.
 */
static bool
commits_wait_for_this_standby(const QuorumFacts *facts, uint64 now, uint64 leader_heard_at)
{
	static uint64 waiting_since;
	static QuorumLsn quorum_lsn;
	const QuorumView *view = pgq_engine_view();
	const QuorumMemberView *self = quorum_view_find(view, view->node_id);
	const QuorumMemberView *leader = quorum_view_find(view, view->leader);
	bool		waiting = !facts->streaming && self != NULL && self->member.kind == QUORUM_VOTER &&
		leader != NULL && leader->heard && leader->position.tli == view->term &&
		(!view->leader_serves || view->quorum_lsn < leader->position.lsn);

	if (!waiting || view->quorum_lsn != quorum_lsn || waiting_since == 0)
		waiting_since = waiting ? now : 0;
	quorum_lsn = view->quorum_lsn;
	return waiting && leader_heard_at >=
		waiting_since + Min(FOLLOWER_GRACE_US, (uint64) pgq_lease_duration * 1000 / 2);
}

/*
 * If the cluster needs this standby's replay, remove whatever blocks it.  Also tracks replay
 * stalls.  Called in the quorum worker; "facts" is the freshly collected state of the local server.
 *
 * "leads_next" means that this member has won the election, is the target of a switchover, or could
 * be elected after its replay at startup.  "leader_heard_at" is the monotonic time of the leader's
 * last message.  The age in the view would not do, because the view can be seconds old.
 */
void
pgq_unblock_replay_for_leader_change(const QuorumFacts *facts, bool leads_next,
									 uint64 leader_heard_at)
{
	static XLogRecPtr blocked_lsn;
	static uint64 stalled_since;
	static uint64 cancel_at;
	uint64		now = pgq_now_mono();
	pid_t		startup_pid = (pid_t) pg_atomic_read_u32(cancel_conflicts);
	bool		canceling = startup_pid != 0;
	bool		needed = commits_wait_for_this_standby(facts, now, leader_heard_at) || leads_next;
	ReplayBlocker blocker;

	track_replay_stall(facts);

	/* A delayed standby receives WAL regardless of replay, and never becomes leader. */
	if (facts->report.late || facts->phase == QUORUM_PHASE_PRIMARY)
		return;
	needed &= !facts->diverged && (leads_next || facts->phase == QUORUM_PHASE_STANDBY);

	/* Restore the delays after each conflict, because without them it has no wait event. */
	if (canceling && (!needed || facts->replay_lsn != blocked_lsn))
	{
		canceling = false;
		pg_atomic_write_u32(cancel_conflicts, 0);
		(void) kill(startup_pid, CANCEL_SIGNAL);
	}
	if (!needed)
	{
		stalled_since = cancel_at = 0;
		return;
	}
	if (GetRecoveryPauseState() != RECOVERY_NOT_PAUSED)
	{
		ereport(LOG,
				(errmsg("quorum: resuming WAL replay, which was paused"),
				 leads_next ? errdetail("This member is to become the leader.") :
				 errdetail("Commits wait for this member, which cannot follow the leader while replay is paused.")));
		SetRecoveryPause(false);
	}

	/* Act only on a blocker that persists; most resolve quickly. */
	blocker = canceling ? BLOCKER_QUERIES : find_replay_blocker(&startup_pid);
	if (blocker == BLOCKER_NONE || stalled_since == 0 || facts->replay_lsn != blocked_lsn)
		stalled_since = now;
	blocked_lsn = facts->replay_lsn;
	if (now - stalled_since >= STALLED_CLIENT_US)
	{
		stalled_since = now;
		terminate_or_resume_stalled();
	}
	if (blocker == BLOCKER_QUERIES && cancel_at == 0)
		cancel_at = now + CANCEL_DELAY_US;
	if (blocker != BLOCKER_QUERIES || now < cancel_at)
		return;
	cancel_at = now + CANCEL_DELAY_US;
	if (!canceling)
		ereport(LOG,
				(errmsg("quorum: canceling queries that block WAL replay"),
				 errdetail("This member must replay its WAL before it can follow the leader or be promoted.")));
	pg_atomic_write_u32(cancel_conflicts, (uint32) startup_pid);
	(void) kill(startup_pid, CANCEL_SIGNAL);
}
