/*
 * replay_deadlock.c
 *	  Detect a deadlock between a standby session and WAL replay.
 *
 * A session that waits for replay may hold a lock or snapshot that blocks the startup process.
 * PostgreSQL detects this only if the session waits for a lock, so we check it here.  Otherwise the
 * session would stall replay for all readers until its wait times out (rule Q6).
 *
 * Runs in the waiting backend, and reads the PGPROC of the startup process without a lock.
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

/*
 * How long replay must be stalled on a snapshot conflict before we assume that our snapshot is the
 * cause.  We cannot tell which backend conflicts, and most conflicts resolve quickly.
 */
#define SNAPSHOT_CONFLICT_GRACE_US		UINT64CONST(100000)

/*
 * Return true if this backend holds the lock that the startup process is waiting for.  We test only
 * for AccessShareLock, which every read takes; the stronger modes allowed on a standby are held
 * together with it.
 */
static bool
holds_lock_awaited_by_replay(const PGPROC *startup)
{
	const LOCK *lock = startup->waitLock;
	LOCKTAG		tag;

	if (lock == NULL)
		return false;
	tag = lock->tag;			/* may be another lock's tag, if the wait has just ended */
	return pgq_has_lock(&tag, AccessShareLock);
}

/*
 * Return true if this backend holds a snapshot and has seen no replay progress for
 * SNAPSHOT_CONFLICT_GRACE_US.
 */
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

/*
 * Return true if the startup process appears to be waiting for a lock or snapshot of this backend.
 * A backend that waits for replay must then stop waiting.
 */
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
