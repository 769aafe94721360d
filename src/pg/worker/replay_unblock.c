/*
 * replay_unblock.c
 *	  Keeps replay from standing in the way of a change of leader (H34).
 *
 * A standby asks for a new walreceiver, and obeys a promote signal, only when its
 * startup process has replayed what it has.  A pause, or a query that replay has to
 * wait for, would stop the whole cluster for as long: while this node follows nobody,
 * a pause is ended and the queries in the way are cancelled as recovery itself does.
 *
 * A session that waits for its client obeys no cancellation: while one is in the way, such sessions
 * end.  Nor does a process that somebody has stopped (a debugger, SIGSTOP): it is continued (H240).
 * Without any conflict they are in the way of whatever every process has to notice: that a database
 * is dropped, and from 19 on, at the end of each recovery, what WAL has to hold.
 *
 * A node that streams is left alone: its readers keep the delays that were configured.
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

#define CANCEL_DELAY_US		UINT64CONST(20000)	/* before the first, and between two cancellations */
#define STALLED_CLIENT_US		UINT64CONST(500000) /* a client that is alive takes something meanwhile */

typedef enum ReplayBlocker
{
	BLOCKER_NONE,
	BLOCKER_BARRIER,					/* have to notice something */
	BLOCKER_QUERIES
} ReplayBlocker;

/* What does an auxiliary process wait for as only the startup process does? */
static ReplayBlocker
find_replay_blocker(void)
{
	ReplayBlocker	found = BLOCKER_NONE;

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

/* Who has no role yet is logging in. */
static bool
is_blocked_on_client(const PGPROC *proc)
{
	uint32		event = proc->wait_event_info;

	return event == WAIT_EVENT_CLIENT_WRITE ||
		(event == WAIT_EVENT_CLIENT_READ && proc->roleId == InvalidOid);
}

/* Whoever is not stopped does not notice that it is continued. */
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
				(errmsg("quorum: ended %d sessions whose clients do not read", terminated),
				 errdetail("The leader has changed, and this node cannot take over before they have "
						   "gone on.")));
}

/*
 * A standby that replays nothing looks well as long as it receives WAL.  Less than a page may be
 * the part of a record.  Whoever pauses or delays replay knows.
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
	else if (facts->replay_lsn != last || pg_atomic_read_u64(&pgq_shared->replay_stalled_since) == 0)
		pg_atomic_write_u64(&pgq_shared->replay_stalled_since, pgq_now_mono());
	last = facts->replay_lsn;
}

void
pgq_replay_unblock(const QuorumFacts *facts, bool elected, bool leader_known)
{
	static uint64 blocked_since;
	static uint64 stalled_since;
	uint64		now = pgq_now_mono();
	ReplayBlocker	blocker;

	track_replay_stall(facts);
	if (facts->late)
		return;					/* it receives WAL while replay stands still, and never leads */
	if (facts->phase != QUORUM_PHASE_STANDBY || facts->streaming || facts->diverged ||
		(!elected && !leader_known))
	{
		blocked_since = 0;
		stalled_since = 0;
		return;
	}
	if (GetRecoveryPauseState() != RECOVERY_NOT_PAUSED)
	{
		ereport(LOG,
				(errmsg("quorum: replay was paused, and continues"),
				 errdetail("The leader has changed; this node can neither follow nor promote while "
						   "replay is paused.")));
		SetRecoveryPause(false);
	}

	/* What passes by itself is not touched. */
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
	if (now - blocked_since < CANCEL_DELAY_US)
		return;
	blocked_since = now;
	ereport(LOG,
			(errmsg("quorum: cancelling queries that replay waits for"),
			 errdetail("The leader has changed; this node can neither follow nor promote before it "
					   "has replayed its WAL.")));
	pgq_cancel_standby_queries();
}
