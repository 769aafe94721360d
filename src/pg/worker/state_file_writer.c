/*
 * state_file_writer.c
 *	  Write the state file for the quorum worker, in the background if no promise depends on it.
 *
 * A standby advances the lower bound of its WAL in the state file (ack_floor) as WAL arrives.  That
 * happens continuously under write load, and the quorum worker must keep answering heartbeats even
 * if the disk stalls.  The bound only helps to detect lost WAL and lags anyway, so a short-lived
 * background worker writes it.  Any other change is durable before the state machine acts on it.
 *
 * A background write must never replace a newer state.  It holds the block's LWLock, and the quorum
 * worker cancels it or waits for it before each write of its own.
 */
#include "postgres.h"

#include "storage/ipc.h"
#include "storage/lwlock.h"

#include "base/background_worker.h"
#include "net/state.h"
#include "worker.h"

#define BLOCK_NAME	"pg_quorum state writer"

/* Protected by the block's LWLock. */
typedef struct StateWriterShared
{
	bool		pending;		/* "hard" is still to be written */
	bool		failed;			/* the last background write failed */
	QuorumHardState hard;
} StateWriterShared;

static StateWriterShared *shared = NULL;

/* In the quorum worker: the latest state, and whether it awaits a background worker. */
static QuorumHardState latest;
static bool deferred = false;

static LWLock *
writer_lock(void)
{
	return &GetNamedLWLockTranche(BLOCK_NAME)->lock;
}

const PgqBlock pgq_state_writer_block = {BLOCK_NAME, &shared, sizeof(StateWriterShared), 0, NULL};

/*
 * Cancel a pending background write, and wait for one that is in progress.  The quorum worker must
 * call this before it writes the state file itself.
 */
void
pgq_state_writer_cancel_or_await_write(void)
{
	deferred = false;
	LWLockAcquire(writer_lock(), LW_EXCLUSIVE);
	shared->pending = shared->failed = false;
	LWLockRelease(writer_lock());
}

/*
 * Note the state that is on disk.  Called in the quorum worker when the state machine starts.
 */
void
pgq_state_writer_note_on_disk_state(const QuorumHardState *hard)
{
	memcpy(&latest, hard, sizeof(latest));
}

/*
 * Start a background worker for a deferred write, unless the previous one is still running.
 * Returns false if none can be started or the previous one failed.  The quorum worker calls this
 * periodically; it never waits.
 */
bool
pgq_state_writer_launch_if_write_pending(void)
{
	static const PgqBgworkerSpec spec = {"pg_quorum state", "pgq_state_writer_main",
	BgWorkerStart_PostmasterStart, false, 0};
	static BackgroundWorkerHandle *handle = NULL;
	bool		failed;

	if (!deferred || pgq_bgworker_is_running(&handle) ||
		!LWLockConditionalAcquire(writer_lock(), LW_EXCLUSIVE))
		return true;
	failed = shared->failed;
	shared->hard = latest;
	shared->pending = true;
	LWLockRelease(writer_lock());
	deferred = failed || !pgq_bgworker_start(&spec, &handle);
	return !deferred;
}

/*
 * Persist the state, and return false on failure.  If may_defer is true and only ack_floor has
 * advanced, the write happens in the background if possible.  Called in the quorum worker.
 */
bool
pgq_state_writer_persist(const QuorumHardState *hard, bool may_defer)
{
	bool		floor_advanced = hard->ack_floor.tli > latest.ack_floor.tli ||
		(hard->ack_floor.tli == latest.ack_floor.tli && hard->ack_floor.lsn > latest.ack_floor.lsn);

	latest.ack_floor = hard->ack_floor;

	/* A difference in padding only causes a synchronous write. */
	/* NOLINTNEXTLINE(bugprone-suspicious-memory-comparison) */
	deferred = memcmp(&latest, hard, sizeof(latest)) == 0 && floor_advanced && may_defer;
	memcpy(&latest, hard, sizeof(latest));
	if (deferred && pgq_state_writer_launch_if_write_pending())
		return true;
	pgq_state_writer_cancel_or_await_write();
	return pgq_state_write(hard);
}

/*
 * Main function of the background worker that writes the pending state, if it is still pending.
 * Signals stay blocked: the default SIGTERM handler would exit in the middle of the write.
 */
void
pgq_state_writer_main(Datum arg)
{
	LWLockAcquire(writer_lock(), LW_EXCLUSIVE);
	if (shared->pending)
		shared->failed = !pgq_state_write(&shared->hard);
	shared->pending = false;
	LWLockRelease(writer_lock());
	proc_exit(0);
}
