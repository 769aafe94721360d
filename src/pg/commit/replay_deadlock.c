/*
 * replay_deadlock.c
 *	  Does replay wait for this session, which waits for replay?
 *
 * PostgreSQL finds such a pair only when the session waits for a lock.  One that waits for newer
 * data would hold up all readers for as long as it may wait.
 *
 * Rules: Q6.
 */
#include "postgres.h"

#include "access/xlogdefs.h"
#include "access/xlogrecovery.h"
#include "storage/lock.h"
#include "storage/proc.h"
#include "utils/wait_event.h"

#include "base/compat.h"
#include "net/clock.h"
#include "replay_deadlock.h"

/* Whose snapshot is in the way is not known, and most of them go by themselves. */
#define SNAPSHOT_CONFLICT_GRACE_US		UINT64CONST(100000)

/* A read has this one; all stronger ones that a standby allows come with it. */
static bool
holds_lock_awaited_by_replay(const PGPROC *startup)
{
	const LOCK *lock = startup->waitLock;
	LOCKTAG		tag;

	if (lock == NULL)
		return false;
	tag = lock->tag;			/* of another lock, if that one was just released */
	return pgq_has_lock(&tag, AccessShareLock);
}

/* Replay has stood still since this session began to ask. */
static bool
snapshot_may_block_replay(void)
{
	static XLogRecPtr replayed;
	static uint64 since;
	XLogRecPtr	current_lsn = GetXLogReplayRecPtr(NULL);

	if (!TransactionIdIsValid(MyProc->xmin))
		return false;
	if (current_lsn != replayed)
		since = pgq_now_mono();
	replayed = current_lsn;
	return pgq_now_mono() - since >= SNAPSHOT_CONFLICT_GRACE_US;
}

bool
pgq_session_blocks_replay(void)
{
	for (int i = 0; i < NUM_AUXILIARY_PROCS; i++)
	{
		const PGPROC *proc = &ProcGlobal->allProcs[MaxBackends + i];
		uint32		event = proc->pid != 0 ? proc->wait_event_info : 0;

		if ((event & 0xFF000000U) == PG_WAIT_LOCK)
			return holds_lock_awaited_by_replay(proc);
		if (event == WAIT_EVENT_RECOVERY_CONFLICT_SNAPSHOT)
			return snapshot_may_block_replay();
	}
	return false;
}
