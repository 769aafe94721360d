/*
 * delayed_receiver.c
 *	  WAL receiver process of a delayed standby.
 *
 * PostgreSQL's walreceiver would request WAL hours too late.  This background worker therefore
 * follows the accepted leader independently of replay (rule S3), with the receiver in
 * stream/bgworker_receiver.c.
 *
 * Each segment file has the name that it has on the leader.  Streaming starts at the beginning of
 * the last local segment, which may be incomplete.
 *
 * Local WAL from a deposed leader that is not in the new leader's history is removed.  It has not
 * been replayed, so no rewind is needed.  Recovery may have read some of it ahead, however, so the
 * server restarts in place.
 *
 * After an outage, the standby may need WAL that the leader has removed or never had.  Other
 * members have their own slots and may still retain it, so we fetch complete segments from them or
 * from the archive (rule W9).  Archived segments are validated first, since they may belong to an
 * abandoned timeline (hazard V13).
 *
 * The stream state is reported in pgq_shared->stream, under stream_mutex.
 * pgq_delayed_supervise_receiver_and_replay() runs in the quorum worker and starts this process.
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogrecovery.h"
#include "miscadmin.h"
#include "storage/fd.h"
#include "storage/ipc.h"

#include "base/background_worker.h"
#include "base/guc.h"
#include "broadcast/broadcast.h"
#include "core/quorum_members.h"
#include "delayed.h"
#include "preflight/preflight.h"
#include "stream/bgworker_receiver.h"
#include "stream/follow_leader.h"
#include "stream/segment_fetch.h"
#include "stream/stream.h"
#include "stream/wal_repair.h"
#include "stream/walreceiver_timeouts.h"
#include "wal/timeline.h"
#include "wal/wal_space_thresholds.h"
#include "wal/walfiles.h"
#include "walarchive/walarchive.h"

#define RETRY_MS			200	/* first retry interval; doubles while no WAL arrives */
#define RETRY_MS_MAX		2000
#define MISSING_WAL_RETRY_S	60	/* retry interval for WAL that no member has; a new leader may have
								 * it */
#define RECORD_TEST_INTERVAL_US	UINT64CONST(1000000)

#define RESTORED_FILE	PGQ_WALFILES_TEMP ".restored"

static void on_progress(const char *wal, XLogRecPtr start, int length);

static PgqReceiver stream = {.is_delayed = true,.timeout_ms = PGQ_DELAYED_RECEIVE_TIMEOUT_MS,
.on_progress = on_progress};

static uint64 wal_missing_since = 0;	/* monotonic time since the next segment has been
										 * unavailable; 0 = available */

static XLogSegNo fetch_missing_wal(const PgqTimelines *history, QuorumTerm term, XLogSegNo from);

/* ---- Progress reporting ---- */

/* Publish in shared memory that WAL is flushed up to "end", and wake replay if it is waiting. */
static void
publish_received_lsn(TimeLineID tli, XLogRecPtr end)
{
	pg_atomic_write_u64(&pgq_delayed->received_lsn, end);
	pgq_receiver_publish_flush(tli, end);
	if (pg_atomic_read_u64(&pgq_delayed->waiting_lsn) != 0)
		pgq_delayed_wake_replay();
}

/*
 * Note that the leader is alive, and apply the broadcast records in newly flushed WAL.  Also notice
 * if replay has reached an invalid record (rule W11).
 */
static void
on_progress(const char *wal, XLogRecPtr start, int length)
{
	static uint64 tested_at = 0;

	pg_atomic_write_u64(&pgq_delayed->last_message_at, pgq_now_mono());
	if (pgq_now_mono() - tested_at >= RECORD_TEST_INTERVAL_US)
	{
		tested_at = pgq_now_mono();
		pgq_wal_repair_test_next_record(&stream.history, stream.flushed);
	}
	if (length == 0)
		return;
	wal_missing_since = 0;
	publish_received_lsn(stream.tli, stream.flushed);
	pgq_delayed_scan_for_broadcasts(wal, length, start);
	pgq_delayed_apply_broadcasts(stream.flushed);
}

/* ---- Diverged WAL ---- */

/*
 * If the local WAL has diverged from the leader's history, remove it from the fork point on,
 * request an in-place restart and exit.  Only unreplayed WAL is removed; if diverged WAL was
 * already replayed, this member needs a rewind like any other.
 */
static void
discard_diverged_wal(void)
{
	static PgqTimelines local;
	XLogRecPtr	end = pg_atomic_read_u64(&pgq_delayed->received_lsn);
	QuorumWalPos common;

	if (!pgq_timeline_load(&local, pgq_walfiles_newest(true)) ||
		pgq_timeline_contains_ours(&stream.history, pgq_timeline_of(&local, end), end))
		return;
	if (pgq_stream_keep_confirmed_wal(&stream.history, stream.term,
									  (QuorumWalPos) {pgq_timeline_of(&local, end), end}))
		ereport(ERROR, (errmsg("the WAL of this member has diverged from that of the leader")));
	common = pgq_timeline_fork_point(&local, end, &stream.history);
	if (common.lsn < GetXLogReplayRecPtr(NULL))
		return;
	pgq_broadcast_clamp_saved_payload_lsn(common.lsn);	/* first, so that a failure is retried */
	pg_atomic_write_u64(&pgq_delayed->received_lsn, common.lsn);
	pgq_delayed_discard_wal_after(&stream.history, common);
	ereport(LOG,
			(errmsg("quorum: removed the WAL after %X/%X because the new leader does not have it",
					LSN_FORMAT_ARGS(common.lsn)),
			 errdetail("This delayed standby had not replayed the removed WAL yet.")));
	pgq_request_restart(PGQ_RESTART_IMMEDIATE, "recovery may have read WAL that the leader does not have");
	proc_exit(0);
}

/* ---- Streaming from one leader ---- */

/*
 * Return the segment at which streaming should start: the last one in pg_wal, but never one before
 * the received LSN.
 *
 * The second condition matters after a failover.  The last received segment then has a different
 * file name in the new leader's history, so it appears to be missing.  Falling back to an earlier
 * segment could fail, because the leader may have removed it.
 */
static XLogSegNo
choose_start_segment(void)
{
	XLogSegNo	received;

	XLByteToSeg(pg_atomic_read_u64(&pgq_delayed->received_lsn), received, wal_segment_size);
	return Max(received, pgq_delayed_last_contiguous_segment(&stream.history));
}

/*
 * Wait for a leader, connect to it and stream WAL, timeline by timeline.  Ends only by raising an
 * ERROR or exiting.
 */
static void
stream_from_leader(void)
{
	QuorumMember leader;
	TimeLineID	replayed_tli;

	pgq_follow_set_wal_receiver_process(MyProcPid, MyLatch);
	while (!pgq_follow_choose_upstream(&leader, &stream.term))
		pgq_stream_sleep(1000);
	pgq_receiver_connect(&stream, &leader);
	pgq_receiver_await_promotion(&stream);
	discard_diverged_wal();
	(void) GetXLogReplayRecPtr(&replayed_tli);
	pgq_receiver_store_history_files(&stream, replayed_tli + 1, stream.term);
	if (pgq_stream_misfit(&stream.history, stream.term) != NULL)
		ereport(ERROR,
				(errmsg("the data of this member have diverged from the WAL of the leader"),
				 errdetail("This delayed standby has WAL that is not in the timeline history of "
						   "the leader, so it cannot stream from the leader.")));
	for (XLogSegNo segno = choose_start_segment();; segno = stream.flushed / wal_segment_size)
		pgq_receiver_stream(&stream, pgq_delayed_segment_tli(&stream.history, segno),
							segno * wal_segment_size);
}

/* ---- Receiver process ---- */

static void
on_receiver_exit(int code, Datum arg)
{
	pgq_follow_set_wal_receiver_process(0, NULL);
	pgq_shmem_wake_worker();
}

/*
 * Handle a WAL segment that neither a member nor the archive has, then sleep before the next
 * attempt.
 *
 * The only repair is to clone this standby again, but that destroys the old data that "pg_quorum
 * undo" may still need.  We therefore request the clone only after quorum.replay_delay has passed,
 * by which time all local WAL has been replayed.  We never request it while an undo has stopped
 * replay.
 */
static void
handle_unavailable_wal(void)
{
	if (wal_missing_since == 0)
		wal_missing_since = pgq_now_mono();
	if (pg_atomic_read_u64(&pgq_delayed->stop_lsn) != 0 ||
		pgq_now_mono() - wal_missing_since < pgq_replay_delay * UINT64CONST(1000000))
		pgq_shmem_set_stream_reason("no member has the next WAL segment: will be cloned when quorum.replay_delay has passed");
	else
		pgq_follow_fall_back_on_missing_wal();
	for (int i = 0; i < Min(MISSING_WAL_RETRY_S, pgq_replay_delay); i++)
		pgq_stream_sleep(1000);
}

/*
 * Try to fetch WAL from other members or the archive, after the leader has reported that it no
 * longer has that WAL.  Returns true if streaming is worth retrying, because a segment was obtained
 * or the leader has changed.
 */
static bool
try_fetch_removed_wal(void)
{
	XLogSegNo	from;
	XLogSegNo	next;

	XLByteToSeg(stream.flushed, from, wal_segment_size);
	pgq_shmem_set_stream_reason("the leader has removed the next WAL segment: searching other sources");
	next = fetch_missing_wal(&stream.history, stream.term, from);
	if (next == from)
		return pgq_follow_stop_reason(stream.term) != NULL;
	wal_missing_since = 0;
	stream.flushed = next * wal_segment_size;
	publish_received_lsn(pgq_timeline_of(&stream.history, stream.flushed), stream.flushed);
	return true;
}

/*
 * Entry point of the background worker that receives WAL on a delayed standby.
 *
 * Waits until the startup process has stopped PostgreSQL's walreceiver, publishes the end of the
 * local WAL, and then streams from the current leader, reconnecting after every error.  Does not
 * return.
 */
void
pgq_delayed_receiver_main(Datum arg)
{
	long		pause_ms = RETRY_MS;
	QuorumWalPos begin;

	pgq_receiver_init_process();
	before_shmem_exit(on_receiver_exit, (Datum) 0);
	while (pg_atomic_read_u32(&pgq_delayed->receiver_may_start) == 0)
		pgq_stream_sleep(100);
	begin = pgq_delayed_find_wal_end();
	if (begin.lsn != InvalidXLogRecPtr)
	{
		(void) pgq_follow_record_wal_end_unless_fenced(begin, PG_UINT32_MAX);
		publish_received_lsn(begin.tli, begin.lsn);
	}
	pg_atomic_write_u32(&pgq_shared->local_wal_read, 1);
	pgq_shmem_wake_worker();

	for (;;)
	{
		XLogRecPtr	before = stream.flushed;
		const char *error;

		while (pgq_wal_disk_is_full())
			pgq_stream_sleep(1000);
		error = pgq_receiver_run(&stream, stream_from_leader);
		pause_ms = stream.flushed != before ? RETRY_MS : Min(2 * pause_ms, RETRY_MS_MAX);
		pgq_stream_sleep(pause_ms);
		if (error != NULL && pgq_follow_is_missing_wal_error(error) && !try_fetch_removed_wal())
			handle_unavailable_wal();
	}
}

/* ---- Quorum worker ---- */

/*
 * Do the periodic work of a delayed standby: check disk space, save the stop point, wake replay,
 * and start the receiver if it is not running.  Requests a restart if this member has become a
 * voter, since voters must not be delayed.
 *
 * Called once a second in the quorum worker.  Does nothing on other servers.
 */
void
pgq_delayed_supervise_receiver_and_replay(const QuorumView *view)
{
	static const PgqBgworkerSpec job = {"pg_quorum late", "pgq_delayed_receiver_main",
	BgWorkerStart_ConsistentState, false, 0};
	static BackgroundWorkerHandle *process = NULL;

	if (!pgq_delayed_is_active())
		return;
	pgq_delayed_update_low_disk_flag();
	pgq_delayed_save_stop_point();
	pgq_delayed_wake_replay();
	for (int i = 0; i < view->member_count; i++)
	{
		if (view->members[i].is_self && view->members[i].member.kind == QUORUM_VOTER)
			pgq_request_restart(PGQ_RESTART_IMMEDIATE, "a voter cannot be a delayed standby");
	}
	if (!pgq_bgworker_is_running(&process))
		(void) pgq_bgworker_start(&job, &process);
}

/*
 * Return the end of the leader's WAL according to its heartbeats, or InvalidXLogRecPtr.  No other
 * member has a complete copy of the segment that contains this LSN.
 */
static XLogRecPtr
leader_wal_end(void)
{
	static QuorumView view;
	const QuorumMemberView *leader;

	leader = pgq_shmem_copy_view(&view) ? quorum_view_find(&view, view.leader) : NULL;
	return leader != NULL ? leader->position.lsn : InvalidXLogRecPtr;
}

/*
 * Restore a segment from the archive, validate it, and move it into pg_wal.  Returns false on
 * failure.
 */
static bool
fetch_from_archive(const PgqTimelines *history, XLogSegNo segno, const char *name)
{
	char		path[MAXPGPATH];
	const char *problem;
	int			file;

	if (!pgq_archive_restore_segment(history, segno, RESTORED_FILE))
		return false;
	file = BasicOpenFile(RESTORED_FILE, O_RDWR | PG_BINARY);
	problem = file < 0 ? "it cannot be read" :
		pgq_archive_validate_segment(history, segno, file, GetXLogReplayRecPtr(NULL));
	if (problem == NULL && pg_fsync(file) != 0)
		problem = "it cannot be written to the disk";
	if (file >= 0)
		close(file);
	if (problem != NULL)
	{
		ereport(LOG,
				(errmsg("quorum: ignoring WAL segment \"%s\" from the archive: %s", name, problem),
				 errdetail("This delayed standby needs a valid copy of the segment to continue "
						   "its replay past that point.")));
		return false;
	}
	snprintf(path, sizeof(path), XLOGDIR "/%s", name);
	if (durable_rename(RESTORED_FILE, path, LOG) != 0)
		return false;
	ereport(LOG, (errmsg("quorum: restored WAL segment \"%s\" from the archive", name)));
	return true;
}

/*
 * Fetch consecutive complete segments, starting at "from", from other members or the archive.
 * Returns the number of the first segment not fetched.
 *
 * Stops at a segment that is unavailable or that the leader is still writing, when the disk is
 * full, or when the stream of this term must end.  Called in the delayed standby's WAL receiver.
 */
static XLogSegNo
fetch_missing_wal(const PgqTimelines *history, QuorumTerm term, XLogSegNo from)
{
	char		name[MAXFNAMELEN];
	XLogSegNo	segno = from;

	while (pgq_follow_stop_reason(term) == NULL && !pgq_wal_disk_is_full() &&
		   pgq_archive_segment_name_if_complete(history, segno, leader_wal_end(), name) &&
		   (pgq_fetch_wal_segment_from_any_member(name, "this delayed standby") ||
			fetch_from_archive(history, segno, name)))
	{
		segno++;
		pgq_stream_sleep(0);
	}
	return segno;
}
