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

#define PATIENCE_US		UINT64CONST(20000)	/* before the first, and between two cancellations */
#define STALLED_US		UINT64CONST(500000) /* a client that is alive takes something meanwhile */

typedef enum Obstacle
{
	NOTHING,
	SESSIONS,					/* have to notice something */
	QUERIES
} Obstacle;

/* What does an auxiliary process wait for as only the startup process does? */
static Obstacle
obstacle(void)
{
	Obstacle	found = NOTHING;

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
			return QUERIES;
		if (event == WAIT_EVENT_PROC_SIGNAL_BARRIER)
			found = SESSIONS;
	}
	return found;
}

/* Who has no role yet is logging in. */
static bool
waits_for_client(const PGPROC *proc)
{
	uint32		event = proc->wait_event_info;

	return event == WAIT_EVENT_CLIENT_WRITE ||
		(event == WAIT_EVENT_CLIENT_READ && proc->roleId == InvalidOid);
}

/* Whoever is not stopped does not notice that it is continued. */
static void
free_stalled_processes(void)
{
	int			ended = 0;

	for (int i = 0; i < MaxBackends + NUM_AUXILIARY_PROCS; i++)
	{
		const PGPROC *proc = &ProcGlobal->allProcs[i];
		pid_t		pid = proc->pid;

		if (pid == 0)
			continue;
		if (i < MaxBackends && waits_for_client(proc) && kill(pid, SIGTERM) == 0)
			ended++;
		(void) kill(pid, SIGCONT);
	}
	if (ended > 0)
		ereport(LOG,
				(errmsg("quorum: ended %d sessions whose clients do not read", ended),
				 errdetail("The leader has changed, and this node cannot take over before they have "
						   "gone on.")));
}

/*
 * A standby that replays nothing looks well as long as it receives WAL.  Less than a page may be
 * the part of a record.  Whoever pauses or delays replay knows.
 */
static void
watch(const QuorumFacts *facts)
{
	static XLogRecPtr last;
	const char *delay = GetConfigOption("recovery_min_apply_delay", true, false);
	bool		waits = facts->phase == QUORUM_PHASE_STANDBY && !facts->late &&
		facts->position.lsn > facts->replay_lsn + XLOG_BLCKSZ &&
		GetRecoveryPauseState() == RECOVERY_NOT_PAUSED && (delay == NULL || atoi(delay) == 0);

	if (!waits)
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
	Obstacle	in_the_way;

	watch(facts);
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
	in_the_way = obstacle();
	if (in_the_way == NOTHING || stalled_since == 0)
		stalled_since = now;
	if (now - stalled_since >= STALLED_US)
	{
		stalled_since = now;
		free_stalled_processes();
	}
	if (in_the_way != QUERIES)
		return;
	if (blocked_since == 0)
		blocked_since = now;
	if (now - blocked_since < PATIENCE_US)
		return;
	blocked_since = now;
	ereport(LOG,
			(errmsg("quorum: cancelling queries that replay waits for"),
			 errdetail("The leader has changed; this node can neither follow nor promote before it "
					   "has replayed its WAL.")));
	pgq_cancel_standby_queries();
}
