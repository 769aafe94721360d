/*
 * replay_staleness.c
 *	  Measure the age of the data that a standby shows.
 *
 * The leader's heartbeats tell a standby where the leader's WAL ended at a given time of the
 * standby's own clock (see src/core/quorum_clock_and_staleness.c).  Once replay has reached that
 * LSN, a read sees every commit acknowledged up to that time, which we call the data time.  Without
 * heartbeats the data time does not advance past the last sample, whatever the walreceiver receives
 * (rule Q6).
 *
 * quorum.read_max_age and delayed standbys use the data time.  The lag that a member reports comes
 * from the same samples, by way of src/core/quorum_lag.c.
 *
 * The quorum worker stores the (time, LSN) samples in shared memory under a spinlock, and backends
 * read them.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "storage/standby.h"
#include "utils/wait_event.h"

#include "base/shmem.h"
#include "core/quorum_lsn_time_map.h"
#include "redo/replay_batching.h"
#include "replay_staleness.h"
#include "replay_deadlock.h"

/* How often a waiting read asks the leader for a new sample. */
#define REQUEST_INTERVAL_MS	20
#define POLL_MAX_MS			5

#define REPLAY_STALL_SECONDS	30	/* time that replaying one record may take on a slow disk */

static struct
{
	slock_t		mutex;			/* protects tli and the samples */
	TimeLineID	tli;			/* timeline of the samples; 0 if there are none */
	QuorumWalAge marks;			/* (time, LSN) samples; times are CLOCK_BOOTTIME */
	ConditionVariable sample_added;
}		   *shared = NULL;

static void
init_shared_state(void)
{
	SpinLockInit(&shared->mutex);
	ConditionVariableInit(&shared->sample_added);
}

const PgqBlock pgq_replay_staleness_block =
	{"pg_quorum read age", &shared, sizeof(*shared), 0, init_shared_state};

/*
 * Return the time up to which all acknowledged commits are visible after replay to this WAL
 * position, or 0 if unknown.  The caller must hold the spinlock.
 */
static uint64
data_time_at_lsn(TimeLineID tli, XLogRecPtr lsn)
{
	return (uint64) (tli == shared->tli ? quorum_lsn_time_map_time_at_lsn(&shared->marks, lsn) :
					 shared->marks.since);
}

/*
 * If there is a new leader, discard the previous leader's (time, LSN) samples.  Called when the
 * current leader sends no samples that would replace them, as in its first heartbeat.
 */
static void
discard_old_term_samples(const QuorumView *view)
{
	if (view->leader == QUORUM_NO_NODE || view->term == shared->tli)
		return;
	SpinLockAcquire(&shared->mutex);
	quorum_lsn_time_map_init(&shared->marks, 0);
	shared->tli = 0;
	SpinLockRelease(&shared->mutex);
}

/*
 * Store the latest sample of where the leader's WAL ended at a given time, and wake the backends
 * that wait for fresher data.  Called by the quorum worker.
 */
void
pgq_replay_staleness_publish_leader_lsn(const QuorumView *view)
{
	TimeLineID	tli = 0;
	XLogRecPtr	replayed;
	int			last;
	bool		added;

	if (view->shown_at == 0)
	{
		discard_old_term_samples(view);
		return;
	}
	replayed = GetXLogReplayRecPtr(&tli);
	SpinLockAcquire(&shared->mutex);
	if (shared->tli != view->term)
	{
		quorum_lsn_time_map_init(&shared->marks, (QuorumTime) data_time_at_lsn(tli, replayed));
		shared->tli = view->term;
	}
	last = shared->marks.count - 1;
	added = last < 0 || (shared->marks.samples[last].at < view->shown_at &&
						 shared->marks.samples[last].end <= view->shown_lsn);
	if (added)
	{
		quorum_lsn_time_map_add_sample(&shared->marks, view->shown_at, view->shown_lsn);
		if (tli == shared->tli)
			quorum_lsn_time_map_discard_before(&shared->marks, replayed);
	}
	SpinLockRelease(&shared->mutex);
	if (added)
		ConditionVariableBroadcast(&shared->sample_added);
}

/*
 * Return the time up to which all acknowledged commits are visible on this standby, or 0 if
 * unknown.  If the caller knows that no commit lies between the replay position and a later LSN, it
 * can pass that LSN, and otherwise InvalidXLogRecPtr.
 */
uint64
pgq_replay_staleness_data_time(XLogRecPtr no_commit_until)
{
	TimeLineID	tli;
	XLogRecPtr	replayed = GetXLogReplayRecPtr(&tli);
	uint64		at;

	replayed = Max(replayed, no_commit_until);
	SpinLockAcquire(&shared->mutex);
	at = data_time_at_lsn(tli, replayed);
	SpinLockRelease(&shared->mutex);
	return at;
}

/*
 * Return for how many seconds replay has made no progress although there is WAL to replay, or 0 if
 * that is not yet abnormal.  The limit includes max_standby_streaming_delay, for which queries may
 * legitimately block replay.
 */
int
pgq_replay_stalled_seconds(void)
{
	uint64		since = pg_atomic_read_u64(&pgq_shared->replay_stalled_since);
	int			limit = REPLAY_STALL_SECONDS + Max(max_standby_streaming_delay, 0) / 1000;
	int			seconds = since != 0 ? (int) ((pgq_now_mono() - since) / 1000000) : 0;

	return seconds >= limit ? seconds : 0;
}

/*
 * Wait until this standby shows all commits acknowledged up to min_data_time (CLOCK_BOOTTIME).  The
 * next regular heartbeat may come too late, so we ask the leader for its current WAL position.
 *
 * Returns the time up to which commits are visible.  It is earlier than min_data_time if the
 * deadline (CLOCK_MONOTONIC) has passed, or if this session blocks the replay that it waits for.
 */
uint64
pgq_replay_staleness_wait_until_fresh(uint64 min_data_time, uint64 deadline)
{
	uint64		next_request_at = 0;
	long		sleep_ms = 1;
	uint64		data_time = pgq_replay_staleness_data_time(InvalidXLogRecPtr);

	if (data_time >= min_data_time)
		return data_time;
	pgq_replay_batching_suspend();
	ConditionVariablePrepareToSleep(&shared->sample_added);
	while ((data_time = pgq_replay_staleness_data_time(InvalidXLogRecPtr)) < min_data_time)
	{
		uint64		now = pgq_now_mono();

		if (now >= deadline || pgq_session_blocks_replay())
			break;
		if (now >= next_request_at)
		{
			pg_atomic_write_u32(&pgq_shared->confirm_wanted, 1);
			pgq_shmem_wake_worker();
			next_request_at = now + REQUEST_INTERVAL_MS * 1000;
		}
		(void) ConditionVariableTimedSleep(&shared->sample_added, sleep_ms, PG_WAIT_EXTENSION);
		sleep_ms = Min(sleep_ms + 1, POLL_MAX_MS);
	}
	ConditionVariableCancelSleep();
	return data_time;
}
