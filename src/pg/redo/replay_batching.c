/*
 * replay_batching.c
 *	  Replay a rapid stream of commits in batches.
 *
 * The walreceiver wakes the startup process after each flush.  When that process has caught up, it
 * wakes the walreceiver to report the replay position, which wakes the leader's walsender.  At
 * thousands of commits per second these wakeups cost more than the replay, and they delay the
 * acknowledgements that commits wait for.
 *
 * So if the startup process catches up twice within BATCH_US, it sleeps for BATCH_US, ignoring its
 * latch.  Commits that arrive meanwhile become visible up to that much later.  Batching is
 * suspended while sessions wait for replay, here or with remote_apply on the leader.
 */
#include "postgres.h"

#include "access/xact.h"
#include "replication/walreceiver.h"
#include "utils/wait_event.h"

#include "base/guc.h"
#include "base/shmem.h"
#include "replay_batching.h"

#define BATCH_US	1000
#define SUSPEND_US	UINT64CONST(1000000)

/* Time until which replay is not batched. */
static pg_atomic_uint64 *suspended_until = NULL;

const PgqBlock pgq_replay_batching_block =
	{"pg_quorum replay batching", &suspended_until, sizeof(*suspended_until), 0, NULL};

/*
 * Replay each commit immediately for the next SUSPEND_US.  Called by a session that has to wait for
 * replay, and is likely to do so again.
 */
void
pgq_replay_batching_suspend(void)
{
	pg_atomic_write_u64(suspended_until, pgq_now_mono() + SUSPEND_US);
}

/* Return true if a session has recently waited for replay, here or on the leader. */
bool
pgq_replay_batching_is_suspended(uint64 now)
{
	return now < pg_atomic_read_u64(suspended_until);
}

/* Return true if the record is a commit that waits for its replay (remote_apply). */
static bool
waits_for_apply(XLogReaderState *record)
{
	uint8		info = XLogRecGetInfo(record);
	uint8		type = info & XLOG_XACT_OPMASK;
	xl_xact_xinfo xinfo;

	if ((type != XLOG_XACT_COMMIT && type != XLOG_XACT_COMMIT_PREPARED) ||
		(info & XLOG_XACT_HAS_INFO) == 0)
		return false;
	memcpy(&xinfo, XLogRecGetData(record) + MinSizeOfXactCommit, sizeof(xinfo));
	return XactCompletionApplyFeedback(xinfo.xinfo);
}

/*
 * Sleep if this record is the last one received, and the stream is rapid.  Called in the startup
 * process after the redo of each RM_XACT_ID record.
 */
void
pgq_replay_batching_after_xact_redo(XLogReaderState *record)
{
	static uint64 caught_up_at = 0;
	uint64		now;

	if (!pgq_is_member())
		return;
	if (waits_for_apply(record))
		pgq_replay_batching_suspend();
	if (!pgq_optimize_recovery)
		return;
	if (record->EndRecPtr != GetWalRcvFlushRecPtr(NULL, NULL))
		return;
	now = pgq_now_mono();
	if (now < caught_up_at + BATCH_US && !pgq_replay_batching_is_suspended(now))
	{
		pgstat_report_wait_start(PG_WAIT_EXTENSION);
		pg_usleep(BATCH_US);
		pgstat_report_wait_end();
		now = pgq_now_mono();
	}
	caught_up_at = now;
}
