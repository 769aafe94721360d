/*
 * delayed_receiver.c
 *	  WAL receiver process of a delayed standby.
 *
 * PostgreSQL's walreceiver is driven by recovery, which requests a stream only after replaying the
 * local WAL, and the next timeline only after finishing the previous one.  On a delayed standby
 * that is hours too late.  This background worker therefore follows the accepted leader
 * independently of replay (rule S3).  It writes the same files and uses the same replication slot
 * and proof of membership as the walreceiver (rule K1).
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

#include "access/timeline.h"
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogrecovery.h"
#include "datatype/timestamp.h"
#include "libpq/pqformat.h"
#include "miscadmin.h"
#include "port/pg_bswap.h"
#include "postmaster/interrupt.h"
#include "replication/walreceiver.h"
#include "storage/fd.h"
#include "storage/ipc.h"
#include "storage/lwlock.h"
#include "tcop/tcopprot.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"
#include "utils/wait_event.h"

#include "base/background_worker.h"
#include "base/compat.h"
#include "base/guc.h"
#include "base/slot_name.h"
#include "broadcast/broadcast.h"
#include "core/quorum_members.h"
#include "delayed.h"
#include "preflight/preflight.h"
#include "stream/follow_leader.h"
#include "stream/segment_fetch.h"
#include "stream/stream.h"
#include "stream/wal_repair.h"
#include "stream/walreceiver_timeouts.h"
#include "wal/timeline.h"
#include "wal/wal_space_thresholds.h"
#include "wal/history_files_and_placeholders.h"
#include "walarchive/walarchive.h"

#define CONNECT_TIMEOUT_MS	5000
#define RETRY_MS			200	/* first retry interval; doubles while no WAL arrives */
#define RETRY_MS_MAX		2000
#define MISSING_WAL_RETRY_S	60	/* retry interval for WAL that no member has; a new leader may have
								 * it */
#define PROMOTION_POLL_MS	10
#define STATUS_INTERVAL_US	UINT64CONST(1000000)
#define RECORD_TEST_INTERVAL_US	UINT64CONST(1000000)
#define MB					(1024 * 1024)

#define RESTORED_FILE	PGQ_WALFILES_TEMP ".restored"

/* State of this process's replication connection. */
static struct
{
	WalReceiverConn *conn;
	QuorumTerm	term;
	PgqTimelines history;		/* timeline history of the leader */
	TimeLineID	tli;			/* timeline being streamed */
	XLogRecPtr	written;
	XLogRecPtr	flushed;
	uint64		last_reply_at;	/* monotonic time of the last status reply */
	uint64		last_test_at;	/* monotonic time at which the next record to replay was tested */
}			stream;

static uint64 wal_missing_since = 0;	/* monotonic time since the next segment has been
										 * unavailable; 0 = available */

static XLogSegNo fetch_missing_wal(const PgqTimelines *history, QuorumTerm term, XLogSegNo from);

/* ---- Progress reporting ---- */

/* Publish in shared memory that WAL is flushed up to "end", and wake replay if it is waiting. */
static void
publish_received_lsn(TimeLineID tli, XLogRecPtr end)
{
	pg_atomic_write_u64(&pgq_delayed->received_lsn, end);
	SpinLockAcquire(&WalRcv->mutex);
	WalRcv->flushedUpto = end;
	WalRcv->receivedTLI = tli;
	SpinLockRelease(&WalRcv->mutex);
	if (pg_atomic_read_u64(&pgq_delayed->waiting_lsn) != 0)
		pgq_delayed_wake_replay();
}

/*
 * Send a standby status update if the flush LSN has advanced, STATUS_INTERVAL_US has passed, or
 * "force" is set.
 *
 * We store the position in shared memory before sending it.  The local quorum worker thus never
 * reports less WAL in an election than we have acknowledged to the leader (rules P2, S2).
 */
static void
send_status_reply(bool force)
{
	PgqStreamReport *report = &pgq_shared->stream;
	QuorumWalPos end = {pgq_timeline_of(&stream.history, stream.flushed), stream.flushed};
	StringInfoData reply;
	bool		is_current_term = stream.tli == stream.term;

	if (!force && pgq_now_mono() - stream.last_reply_at < STATUS_INTERVAL_US &&
		report->acked_flush == end.lsn)
		return;
	stream.last_reply_at = pgq_now_mono();
	SpinLockAcquire(&pgq_shared->stream_mutex);
	report->acking_term = is_current_term ? stream.term : 0;
	report->acked_flush = end.lsn;
	if (end.tli > report->acked_end.tli || end.lsn > report->acked_end.lsn)
		report->acked_end = end;
	SpinLockRelease(&pgq_shared->stream_mutex);

	initStringInfo(&reply);
	pq_sendbyte(&reply, 'r');
	pq_sendint64(&reply, (int64) stream.written);
	pq_sendint64(&reply, (int64) stream.flushed);
	pq_sendint64(&reply, (int64) InvalidXLogRecPtr);	/* no apply LSN: commits must not wait for
														 * replay here */
	pq_sendint64(&reply, GetCurrentTimestamp());
	pq_sendbyte(&reply, pgq_delayed_should_ping_leader());
	(WalReceiverFunctions->walrcv_send) (stream.conn, reply.data, reply.len);
	pfree(reply.data);
}

/*
 * Flush the received WAL, apply its broadcast records and report progress.  Also notice if replay
 * has reached an invalid record (rule W11).  Raises an ERROR if the disk is nearly full.
 */
static void
flush_and_reply(void)
{
	if (stream.flushed != stream.written)
	{
		pgq_delayed_sync_segment();
		stream.flushed = stream.written;
		publish_received_lsn(stream.tli, stream.flushed);
		pgq_delayed_apply_broadcasts(stream.flushed);
	}
	send_status_reply(false);
	if (pgq_now_mono() - stream.last_test_at >= RECORD_TEST_INTERVAL_US)
	{
		stream.last_test_at = pgq_now_mono();
		pgq_wal_repair_test_next_record(&stream.history, stream.flushed);
	}
	if (pgq_wal_disk_is_full())
		ereport(ERROR,
				(errcode(ERRCODE_DISK_FULL),
				 errmsg("the disk is nearly full: receives no WAL until there is room")));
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
		pgq_timeline_contains(&stream.history, pgq_timeline_of(&local, end), end))
		return;
	common = pgq_delayed_find_fork_point(&stream.history, &local, end);
	pg_atomic_write_u64(&pgq_delayed->received_lsn, common.lsn);
	pgq_delayed_discard_wal_after(&stream.history, common);
	pgq_broadcast_clamp_saved_payload_lsn(common.lsn);
	ereport(LOG,
			(errmsg("quorum: removed WAL from %X/%X on, which the leader does not have",
					LSN_FORMAT_ARGS(common.lsn)),
			 errdetail("This late member has not replayed it.")));
	pgq_request_restart(PGQ_RESTART_IMMEDIATE, "recovery may have read WAL that the leader does not have");
	proc_exit(0);
}

/* ---- Streaming from one leader ---- */

static void
error_if_stream_must_end(void)
{
	const char *reason = pgq_follow_stop_reason(stream.term);

	if (reason != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_CONNECTION_FAILURE),
				 errmsg("left the stream of term %u: %s", stream.term, reason)));
}

/*
 * Wait until the quorum worker has recognized a leader, and open a replication connection to that
 * leader.  Raises an ERROR on failure.
 */
static void
connect_to_leader(void)
{
	bool		replication pg_attribute_unused() = true;
	bool		logical = false;
	bool		must_use_password pg_attribute_unused() = false;
	char		appname[NAMEDATALEN];
	static uint64 refused_since = 0;
	QuorumMember leader;
	char	   *reason = NULL;
	char	  **err = &reason;
	char	   *text;

	pgq_follow_set_wal_receiver_process(MyProcPid, MyLatch);
	while (!pgq_follow_choose_upstream(&leader, &stream.term))
		pgq_stream_sleep(1000);
	text = pgq_conninfo_for_streaming_as_member(&leader, err);
	if (text == NULL)
		ereport(ERROR, (errmsg("could not connect to the leader: %s", reason)));
	pgq_slot_name_for_node(pgq_shared->boot_node_id, appname);
	pgq_stream_set_terminate_timeout(CONNECT_TIMEOUT_MS);
	stream.conn = (WalReceiverFunctions->walrcv_connect) (PGQ_WALRCV_CONNECT_ARGS(text));
	pgq_stream_set_terminate_timeout(0);
	if (stream.conn == NULL)
	{
		pgq_follow_report_connect_failure(&leader, reason, &refused_since);
		ereport(ERROR,
				(errcode(ERRCODE_CONNECTION_FAILURE),
				 errmsg("could not connect to the leader: %s", reason)));
	}
	refused_since = 0;
}

/*
 * Wait until the newly elected leader has been promoted.  Promotion starts the timeline whose ID
 * equals the leader's election term; until then, IDENTIFY_SYSTEM reports the old timeline.
 */
static void
wait_for_promotion(void)
{
	XLogRecPtr	lsn pg_attribute_unused() = 0;
	XLogRecPtr *server_lsn pg_attribute_unused() = &lsn;
	TimeLineID	tli = 0;
	TimeLineID *primary_tli = &tli;
	WalReceiverConn *conn = stream.conn;

	pgq_stream_set_terminate_timeout(PGQ_STREAM_COMMAND_MS);
	for (;;)
	{
		pfree((WalReceiverFunctions->walrcv_identify_system) (PGQ_WALRCV_IDENTIFY_ARGS()));
		if (tli == stream.term)
			break;
		error_if_stream_must_end();
		pgq_stream_sleep(PROMOTION_POLL_MS);
	}
	pgq_stream_set_terminate_timeout(0);
}

/*
 * Fetch the leader's timeline history, discard diverged WAL, and store any missing history files.
 * Recovery looks for the history file of every timeline up to the newest.
 */
static void
fetch_timeline_histories(void)
{
	char	   *name;
	char	   *content = "";
	int			length = 0;
	TimeLineID	replayed;

	(void) GetXLogReplayRecPtr(&replayed);
	pgq_stream_set_terminate_timeout(PGQ_STREAM_COMMAND_MS);
	if (stream.term > 1)
		(WalReceiverFunctions->walrcv_readtimelinehistoryfile) (stream.conn, stream.term, &name,
																&content, &length);
	if (!pgq_timeline_parse(&stream.history, stream.term, content, length))
		ereport(ERROR,
				(errcode(ERRCODE_PROTOCOL_VIOLATION),
				 errmsg("history of timeline %u on the leader is damaged", stream.term)));
	discard_diverged_wal();
	for (TimeLineID tli = replayed + 1; tli <= stream.term; tli++)
	{
		if (existsTimeLineHistory(tli))
			continue;
		(WalReceiverFunctions->walrcv_readtimelinehistoryfile) (stream.conn, tli, &name, &content,
																&length);
		writeTimeLineHistoryFile(tli, content, length);
	}
	pgq_stream_set_terminate_timeout(0);
}

/*
 * Process one replication message: write the WAL data of a 'w' message, or answer a keepalive that
 * requests a reply.
 */
static void
process_stream_message(char *message, int length)
{
	const int	header = 1 + 3 * sizeof(uint64);
	uint64		start;
	QuorumWalPos end;

	if (length > header && message[0] == 'w')
	{
		memcpy(&start, message + 1, sizeof(start));
		start = pg_ntoh64(start);
		end.lsn = start + length - header;
		end.tli = pgq_timeline_of(&stream.history, end.lsn);
		if (!pgq_follow_record_wal_end_unless_fenced(end, stream.term))
			error_if_stream_must_end();
		wal_missing_since = 0;
		pgq_wal_repair_patch_received_wal(stream.term, start, message + header, length - header);
		pgq_delayed_write_wal(stream.tli, message + header, length - header, start);
		pgq_delayed_scan_for_broadcasts(message + header, length - header, start);
		stream.written = end.lsn;
	}
	else if (length == 1 + 2 * (int) sizeof(uint64) + 1 && message[0] == 'k' && message[length - 1])
		send_status_reply(true);
}

/*
 * Receive WAL until the leader ends the stream of this timeline.  Raises an ERROR if the leader is
 * lost or replaced.
 */
static void
receive_until_timeline_end(void)
{
	for (;;)
	{
		char	   *message;
		pgsocket	fd = PGINVALID_SOCKET;
		int			length;

		error_if_stream_must_end();
		while ((length = (WalReceiverFunctions->walrcv_receive) (stream.conn, &message, &fd)) > 0)
		{
			pg_atomic_write_u64(&pgq_delayed->last_message_at, pgq_now_mono());
			process_stream_message(message, length);
			if (stream.written - stream.flushed >= MB)
				flush_and_reply();
		}
		flush_and_reply();
		if (length < 0)
			return;

		/*
		 * Check the timeout only if the socket has no data, so that time spent on a slow local disk
		 * is not blamed on the leader.
		 */
		if ((WaitLatchOrSocket(MyLatch, WL_LATCH_SET | WL_SOCKET_READABLE | WL_TIMEOUT |
							   WL_EXIT_ON_PM_DEATH, fd, STATUS_INTERVAL_US / 1000,
							   PG_WAIT_EXTENSION) &
			 WL_SOCKET_READABLE) == 0)
			pgq_delayed_check_recv_timeout();
		ResetLatch(MyLatch);
		pgq_stream_sleep(0);
	}
}

/*
 * Stream from the start of a segment until the end of the timeline that contains the segment's last
 * byte.
 */
static void
stream_from_segment(XLogSegNo segno)
{
	WalRcvStreamOptions options = {0};
	char		slot[NAMEDATALEN];
	bool		started;
	TimeLineID	next = 0;

	pgq_slot_name_for_node(pgq_shared->boot_node_id, slot);
	stream.tli = pgq_delayed_segment_tli(&stream.history, segno);
	stream.written = stream.flushed = segno * wal_segment_size;
	options.slotname = slot;
	options.startpoint = stream.written;
	options.proto.physical.startpointTLI = stream.tli;
	pgq_stream_set_terminate_timeout(PGQ_STREAM_COMMAND_MS);
	started = (WalReceiverFunctions->walrcv_startstreaming) (stream.conn, &options);
	pgq_stream_set_terminate_timeout(0);

	pg_atomic_write_u64(&pgq_delayed->last_message_at, pgq_now_mono());
	SpinLockAcquire(&pgq_shared->stream_mutex);
	pgq_shared->stream.tli = stream.tli;
	pgq_shared->stream.acked_flush = InvalidXLogRecPtr;
	pgq_shared->stream.connected = true;
	pgq_shared->stream.in_libpq = false;
	pgq_shared->stream.reason[0] = '\0';
	SpinLockRelease(&pgq_shared->stream_mutex);
	pgq_shmem_wake_worker();
	if (!started)
		return;
	receive_until_timeline_end();
	(WalReceiverFunctions->walrcv_endstreaming) (stream.conn, &next);
}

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
 * Connect to the leader and stream WAL, timeline by timeline.  Ends only by raising an ERROR or
 * exiting.
 */
static void
stream_from_leader(void)
{
	XLogSegNo	segno;

	connect_to_leader();
	wait_for_promotion();
	fetch_timeline_histories();
	if (pgq_stream_misfit(&stream.history, stream.term) != NULL)
		ereport(ERROR, (errmsg("the data of this member do not fit the WAL of the leader")));
	segno = choose_start_segment();
	for (;;)
	{
		stream_from_segment(segno);
		XLByteToSeg(stream.written, segno, wal_segment_size);
		if (stream.tli == stream.term)
			ereport(ERROR,
					(errcode(ERRCODE_CONNECTION_FAILURE),
					 errmsg("the leader has ended its stream")));
	}
}

/* ---- Receiver process ---- */

static void
on_receiver_exit(int code, Datum arg)
{
	(void) code;
	(void) arg;
	pgq_follow_set_wal_receiver_process(0, NULL);
	pgq_shmem_wake_worker();
}

/* Publish in shared memory why this standby is not streaming. */
static void
set_stream_reason(const char *reason)
{
	SpinLockAcquire(&pgq_shared->stream_mutex);
	strlcpy(pgq_shared->stream.reason, reason, QUORUM_REASON_SIZE);
	SpinLockRelease(&pgq_shared->stream_mutex);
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
		set_stream_reason("no member has the WAL that comes next: is cloned when quorum.replay_delay has passed");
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

	XLByteToSeg(stream.written, from, wal_segment_size);
	set_stream_reason("the leader has removed the WAL that comes next: looks for it elsewhere");
	next = fetch_missing_wal(&stream.history, stream.term, from);
	if (next == from)
		return pgq_follow_stop_reason(stream.term) != NULL;
	wal_missing_since = 0;
	stream.flushed = next * wal_segment_size;
	publish_received_lsn(pgq_timeline_of(&stream.history, stream.flushed), stream.flushed);
	return true;
}

/*
 * Log and clear the current error, and disconnect from the leader.  Returns true if the error says
 * that the leader has removed the requested segment.
 */
static bool
cleanup_after_stream_error(MemoryContext context)
{
	ErrorData  *error;
	bool		removed;

	MemoryContextSwitchTo(context);
	error = CopyErrorData();
	FlushErrorState();
	LWLockReleaseAll();
	ereport(LOG, (errmsg("quorum: %s", pchomp(error->message))));
	removed = pgq_follow_is_missing_wal_error(error->message);
	SpinLockAcquire(&pgq_shared->stream_mutex);
	pgq_shared->stream.connected = false;
	pgq_shared->stream.acking_term = 0;
	SpinLockRelease(&pgq_shared->stream_mutex);
	set_stream_reason(error->message);
	pgq_stream_set_terminate_timeout(0);
	if (stream.conn != NULL)
		(WalReceiverFunctions->walrcv_disconnect) (stream.conn);
	stream.conn = NULL;
	pgq_delayed_close_segment();
	return removed;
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
	MemoryContext context;
	static long pause_ms = RETRY_MS;
	static bool removed;
	static XLogRecPtr before = InvalidXLogRecPtr;
	QuorumWalPos begin;

	(void) arg;
	pqsignal(SIGHUP, SignalHandlerForConfigReload);
	pqsignal(SIGTERM, die);
	pgq_stream_register_terminate_timeout();
	BackgroundWorkerUnblockSignals();
	before_shmem_exit(on_receiver_exit, (Datum) 0);
	while (pg_atomic_read_u32(&pgq_delayed->receiver_may_start) == 0)
		pgq_stream_sleep(100);
	context = AllocSetContextCreate(TopMemoryContext, "pg_quorum late", ALLOCSET_DEFAULT_SIZES);
	MemoryContextSwitchTo(context);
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
		while (pgq_wal_disk_is_full())
			pgq_stream_sleep(1000);
		removed = false;
		PG_TRY();
		{
			stream_from_leader();
		}
		PG_CATCH();
		{
			removed = cleanup_after_stream_error(context);
		}
		PG_END_TRY();
		MemoryContextReset(context);
		pause_ms = stream.flushed != before ? RETRY_MS : Min(2 * pause_ms, RETRY_MS_MAX);
		before = stream.flushed;
		pgq_stream_sleep(pause_ms);
		if (removed && !try_fetch_removed_wal())
			handle_unavailable_wal();
	}
}

/* ---- Quorum worker ---- */

/*
 * Return the age of the data visible on this delayed standby, in microseconds; at least 1.
 *
 * Normally this is the age of the last replayed transaction, which can be less than
 * quorum.replay_delay on a freshly cloned member.  If that transaction is older than the delay, the
 * leader was simply idle afterwards, so we return the delay instead.  The exception is when
 * "pg_quorum undo" has stopped replay: then the data really is older.
 */
static int64
compute_data_age_us(void)
{
	int64		delay = pgq_replay_delay * USECS_PER_SEC;
	TimestampTz replayed = GetLatestXTime();
	int64		age = replayed != 0 ? GetCurrentTimestamp() - replayed : delay;

	return Max(pg_atomic_read_u64(&pgq_delayed->stop_lsn) != 0 ? age : Min(age, delay), 1);
}

/*
 * Do the periodic work of a delayed standby: publish the data age, check disk space and the
 * receiver, save the stop point, wake replay, and start the receiver if it is not running.
 * Requests a restart if this member has become a voter, since voters must not be delayed.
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
	pg_atomic_write_u64(&pgq_delayed->data_age_us, (uint64) compute_data_age_us());
	pgq_delayed_update_low_disk_flag();
	pgq_delayed_kill_stalled_receiver();
	pgq_delayed_save_stop_point();
	pgq_delayed_wake_replay();
	for (int i = 0; i < view->member_count; i++)
	{
		if (view->members[i].is_self && view->members[i].member.kind == QUORUM_VOTER)
			pgq_request_restart(PGQ_RESTART_IMMEDIATE, "a voter does not replay its WAL late");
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
				(errmsg("quorum: WAL segment \"%s\" of the archive is not used: %s", name, problem)));
		return false;
	}
	snprintf(path, sizeof(path), XLOGDIR "/%s", name);
	if (durable_rename(RESTORED_FILE, path, LOG) != 0)
		return false;
	ereport(LOG, (errmsg("quorum: got WAL segment \"%s\" from the archive", name)));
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
		   (pgq_fetch_wal_segment_from_any_member(name, "this late member") ||
			fetch_from_archive(history, segno, name)))
	{
		segno++;
		pgq_stream_sleep(0);
	}
	return segno;
}
