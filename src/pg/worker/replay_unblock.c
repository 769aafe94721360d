/*
 * replay_unblock.c
 *	  Cancel the queries and recovery pauses that would delay a failover (hazard H34).
 *
 * A standby starts a new walreceiver, or acts on a promotion request, only after it has replayed
 * all the WAL that it has.  A recovery pause or a conflicting query would therefore stall the whole
 * cluster.  While this standby is not streaming from the leader, the quorum worker ends any pause
 * and cancels conflicting queries, as a recovery conflict would.
 *
 * A backend that is blocked on its client does not react to a cancel request, so we terminate it.
 * A process stopped by a debugger or SIGSTOP does not react either, so we send it SIGCONT (hazard
 * H240).  Even without a conflict, such processes block a ProcSignalBarrier.  Replay uses one for
 * DROP DATABASE, and PostgreSQL 19 at the end of recovery to update the effective WAL level.
 *
 * A standby that is streaming is left alone, so its queries get the configured delays.  The
 * exception is the target of a switchover, which must catch up while the leader still serves.
 */
#include "postgres.h"

#include <signal.h>

#include "access/xlogrecovery.h"
#include "miscadmin.h"
#include "storage/procarray.h"
#include "utils/guc.h"
#include "storage/proc.h"
#include "utils/wait_event.h"

#include "base/compat.h"
#include "worker.h"

#define CANCEL_DELAY_US		UINT64CONST(20000)	/* wait before the first cancellation, and between
												 * cancellations */
#define STALLED_CLIENT_US	UINT64CONST(500000)	/* a live client would have read some data within
												 * this time */

/*
 * A standby that only has to follow the new leader normally does so without replay
 * (backlog_receiver.c), so its queries get this long before the first cancellation.
 */
#define FOLLOWER_GRACE_US	UINT64CONST(500000)

typedef enum ReplayBlocker
{
	BLOCKER_NONE,
	BLOCKER_BARRIER,			/* all processes must absorb a ProcSignalBarrier */
	BLOCKER_QUERIES
} ReplayBlocker;

/*
 * Determine what replay is waiting for.  We inspect the wait events of all auxiliary processes,
 * looking for those that only the startup process has.
 */
static ReplayBlocker
find_replay_blocker(void)
{
	ReplayBlocker found = BLOCKER_NONE;

	for (int i = 0; i < NUM_AUXILIARY_PROCS; i++)
	{
		const PGPROC *proc = &ProcGlobal->allProcs[MaxBackends + i];
		uint32		event;

		if (proc->pid == 0)
			continue;
		event = proc->wait_event_info;
		if (event == WAIT_EVENT_RECOVERY_CONFLICT_SNAPSHOT ||
			event == WAIT_EVENT_RECOVERY_CONFLICT_TABLESPACE ||
			(event & 0xFF000000U) == PG_WAIT_LOCK ||
			pgq_is_buffer_pin_wait(event))
			return BLOCKER_QUERIES;
		if (event == WAIT_EVENT_PROC_SIGNAL_BARRIER)
			found = BLOCKER_BARRIER;
	}
	return found;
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
				 errdetail("The leader has changed, so this member must finish replaying its WAL. "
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
	const char *delay = GetConfigOption("recovery_min_apply_delay", true, false);
	bool		replay_pending = facts->phase == QUORUM_PHASE_STANDBY && !facts->late &&
		facts->position.lsn > facts->replay_lsn + XLOG_BLCKSZ &&
		GetRecoveryPauseState() == RECOVERY_NOT_PAUSED && (delay == NULL || atoi(delay) == 0);

	if (!replay_pending)
		pg_atomic_write_u64(&pgq_shared->replay_stalled_since, 0);
	else if (facts->replay_lsn != last ||
			 pg_atomic_read_u64(&pgq_shared->replay_stalled_since) == 0)
		pg_atomic_write_u64(&pgq_shared->replay_stalled_since, pgq_now_mono());
	last = facts->replay_lsn;
}

/*
 * If this standby needs to be promoted or to switch to a new leader, remove whatever blocks replay.
 * Also tracks replay stalls.  Called in the quorum worker; "facts" is the freshly collected state
 * of the local server.
 *
 * "leads_next" means that this member has won the election or is the target of a switchover, and
 * "leader_known" that there is a leader to follow.
 */
void
pgq_unblock_replay_for_leader_change(const QuorumFacts *facts, bool leads_next, bool leader_known)
{
	static uint64 blocked_since;
	static uint64 canceled_at;
	static uint64 stalled_since;
	uint64		now = pgq_now_mono();
	ReplayBlocker blocker;

	track_replay_stall(facts);
	if (facts->late)
		return;					/* a delayed standby receives WAL regardless of replay, and never
								 * becomes leader */
	if (facts->phase != QUORUM_PHASE_STANDBY || facts->diverged ||
		(!leads_next && (facts->streaming || !leader_known)))
	{
		blocked_since = 0;
		stalled_since = 0;
		return;
	}
	if (GetRecoveryPauseState() != RECOVERY_NOT_PAUSED)
	{
		ereport(LOG,
				(errmsg("quorum: resuming WAL replay, which was paused"),
				 errdetail("The leader has changed. While replay is paused, this member can "
						   "neither follow the new leader nor be promoted.")));
		SetRecoveryPause(false);
	}

	/* Act only on a blocker that persists; most resolve quickly. */
	blocker = find_replay_blocker();
	if (blocker == BLOCKER_NONE || stalled_since == 0)
		stalled_since = now;
	if (now - stalled_since >= STALLED_CLIENT_US)
	{
		stalled_since = now;
		terminate_or_resume_stalled();
	}
	if (blocker != BLOCKER_QUERIES)
		return;
	if (blocked_since == 0)
		blocked_since = now;
	if (now - blocked_since < (leads_next ? CANCEL_DELAY_US : FOLLOWER_GRACE_US) ||
		now - canceled_at < CANCEL_DELAY_US)
		return;
	canceled_at = now;
	ereport(LOG,
			(errmsg("quorum: canceling queries that block WAL replay"),
			 errdetail("The leader has changed. This member must replay its WAL before it can "
					   "follow the new leader or be promoted.")));
	pgq_cancel_standby_queries();
}
