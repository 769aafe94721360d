/*
 * delayed_receiver.c
 *	  The process that brings a late member all WAL at once, whatever replay waits for.
 *
 * PostgreSQL's walreceiver does as recovery asks, which asks for a stream when it has replayed what
 * is here, and for the next timeline when it has replayed the last one: hours later.  This process
 * follows the accepted leader by itself.  It writes the same files, through the same slot, with the
 * proof of a member (K1).
 *
 * Each segment has the name that it has in the log of the leader.  A stream begins with the last
 * segment that is here, which may not be whole.  What the leader has removed comes from elsewhere
 * (delayed_receiver.c).  WAL that is not in that log, of a leader that has been replaced, goes.  It has
 * not been replayed, so the data need no rewind; but recovery may have read some of it ahead, so
 * the server restarts in place.
 *
 * Rules: S3 (the accepted leader), K1, P2.
 *
 * WAL that the leader has removed comes to a late member from others, or from the archive.
 *
 * A late member that has been away may need WAL that its leader has not got any more, or never had:
 * another member may keep it, as its slots are its own.  Each segment comes whole, and gets the
 * name that it has in the log of the leader.
 *
 * Rules: V13, W9.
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
#include "stream/follow.h"
#include "stream/segment_fetch.h"
#include "stream/stream.h"
#include "stream/stream_wait.h"
#include "wal/timeline.h"
#include "wal/wal_space.h"
#include "wal/walfiles.h"
#include "walarchive/walarchive.h"

#define CONNECT_TIMEOUT_MS	5000
#define RETRY_MS			200			/* twice as long each time, while nothing comes */
#define RETRY_MS_MAX		2000
#define MISSING_WAL_RETRY_S			60		/* another leader may still have it */
#define PROMOTION_POLL_MS	10
#define STATUS_INTERVAL_US			UINT64CONST(1000000)
#define MB					(1024 * 1024)

#define RESTORED_FILE	PGQ_WALFILES_TEMP ".restored"

/* The one stream of this process. */
static struct
{
	WalReceiverConn *conn;
	QuorumTerm	term;
	PgqTimelines history;		/* of that leader */
	TimeLineID	tli;			/* that is streamed */
	XLogRecPtr	written;
	XLogRecPtr	flushed;
	uint64		last_reply_at;		/* mono: the last reply */
}			stream;

static uint64 wal_missing_since = 0;	/* mono: no member has the WAL that comes next; 0 = one has */

/* ---- what is known here --------------------------------------------------------------------- */

/* WAL is here, and on the disk, up to this position of the newest timeline. */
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

/* P2, S2: what is told to the leader is visible to this node's worker first. */
static void
send_status_reply(bool force)
{
	PgqStreamReport *report = &pgq_shared->stream;
	QuorumWalPos end = {pgq_timeline_of(&stream.history, stream.flushed), stream.flushed};
	StringInfoData reply;
	bool		is_current_term = stream.tli == stream.term;

	if (!force && pgq_now_mono() - stream.last_reply_at < STATUS_INTERVAL_US && report->acked_flush == end.lsn)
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
	pq_sendint64(&reply, (int64) InvalidXLogRecPtr);	/* no standby that anybody waits for */
	pq_sendint64(&reply, GetCurrentTimestamp());
	pq_sendbyte(&reply, pgq_delayed_should_ping_leader());
	(WalReceiverFunctions->walrcv_send) (stream.conn, reply.data, reply.len);
	pfree(reply.data);
}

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
	if (pgq_wal_disk_is_full())
		ereport(ERROR,
				(errcode(ERRCODE_DISK_FULL),
				 errmsg("the disk is nearly full: receives no WAL until there is room")));
}

/* ---- WAL that the leader does not have ------------------------------------------------------ */

/* Only WAL that was not replayed goes: the rest of the data needs a rewind, as on any member. */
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
	pgq_broadcast_lower_saved_lsn(common.lsn);
	ereport(LOG,
			(errmsg("quorum: removed WAL from %X/%X on, which the leader does not have",
					LSN_FORMAT_ARGS(common.lsn)),
			 errdetail("This late member has not replayed it.")));
	pgq_request_restart(PGQ_RESTART_IMMEDIATE, "recovery may have read WAL that the leader does not have");
	proc_exit(0);
}

/* ---- one leader ----------------------------------------------------------------------------- */

static void
error_if_stream_must_end(void)
{
	const char *reason = pgq_follow_stop_reason(stream.term);

	if (reason != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_CONNECTION_FAILURE),
				 errmsg("left the stream of term %u: %s", stream.term, reason)));
}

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

	pgq_follow_register_receiver(MyProcPid, MyLatch);
	while (!pgq_follow_choose_upstream(&leader, &stream.term))
		pgq_stream_sleep(1000);
	text = pgq_follow_stream_conninfo(&leader, err);
	if (text == NULL)
		ereport(ERROR, (errmsg("could not connect to the leader: %s", reason)));
	pgq_slot_name_for_node(pgq_shared->boot_node_id, appname);
	pgq_stream_set_timeout(CONNECT_TIMEOUT_MS);
	stream.conn = (WalReceiverFunctions->walrcv_connect) (PGQ_WALRCV_CONNECT_ARGS(text));
	pgq_stream_set_timeout(0);
	if (stream.conn == NULL)
	{
		pgq_follow_report_connect_failure(&leader, reason, &refused_since);
		ereport(ERROR,
				(errcode(ERRCODE_CONNECTION_FAILURE),
				 errmsg("could not connect to the leader: %s", reason)));
	}
	refused_since = 0;
}

/* An elected leader serves its old timeline until it is promoted. */
static void
wait_for_promotion(void)
{
	XLogRecPtr	lsn pg_attribute_unused() = 0;
	XLogRecPtr *server_lsn pg_attribute_unused() = &lsn;
	TimeLineID	tli = 0;
	TimeLineID *primary_tli = &tli;
	WalReceiverConn *conn = stream.conn;

	pgq_stream_set_timeout(PGQ_STREAM_COMMAND_MS);
	for (;;)
	{
		pfree((WalReceiverFunctions->walrcv_identify_system) (PGQ_WALRCV_IDENTIFY_ARGS()));
		if (tli == stream.term)
			break;
		error_if_stream_must_end();
		pgq_stream_sleep(PROMOTION_POLL_MS);
	}
	pgq_stream_set_timeout(0);
}

/* Recovery looks for the history of each timeline up to the newest one. */
static void
fetch_timeline_histories(void)
{
	char	   *name;
	char	   *content = "";
	int			length = 0;
	TimeLineID	replayed;

	(void) GetXLogReplayRecPtr(&replayed);
	pgq_stream_set_timeout(PGQ_STREAM_COMMAND_MS);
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
	pgq_stream_set_timeout(0);
}

static void
process_stream_message(const char *message, int length)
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
		if (!pgq_follow_claim_wal_position(end, stream.term))
			error_if_stream_must_end();
		wal_missing_since = 0;
		pgq_delayed_write_wal(stream.tli, message + header, length - header, start);
		pgq_delayed_scan_for_broadcasts(message + header, length - header, start);
		stream.written = end.lsn;
	}
	else if (length == 1 + 2 * (int) sizeof(uint64) + 1 && message[0] == 'k' && message[length - 1])
		send_status_reply(true);
}

/* Until this timeline has no more WAL, or the leader is lost, which is an error. */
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

		/* a disk that was slow says nothing of the leader */
		if ((WaitLatchOrSocket(MyLatch, WL_LATCH_SET | WL_SOCKET_READABLE | WL_TIMEOUT |
							   WL_EXIT_ON_PM_DEATH, fd, STATUS_INTERVAL_US / 1000, PG_WAIT_EXTENSION) &
			 WL_SOCKET_READABLE) == 0)
			pgq_delayed_check_recv_timeout();
		ResetLatch(MyLatch);
		pgq_stream_sleep(0);
	}
}

/* From the begin of a segment, on the timeline that has its end. */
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
	pgq_stream_set_timeout(PGQ_STREAM_COMMAND_MS);
	started = (WalReceiverFunctions->walrcv_startstreaming) (stream.conn, &options);
	pgq_stream_set_timeout(0);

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
 * After a change of the leader its file of the segment that was received last has another name, but
 * all before it is here: the leader may have removed that.
 */
static XLogSegNo
choose_start_segment(void)
{
	XLogSegNo	received;

	XLByteToSeg(pg_atomic_read_u64(&pgq_delayed->received_lsn), received, wal_segment_size);
	return Max(received, pgq_delayed_last_local_segment(&stream.history));
}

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

/* ---- the process ---------------------------------------------------------------------------- */

static void
on_receiver_exit(int code, Datum arg)
{
	(void) code;
	(void) arg;
	pgq_follow_register_receiver(0, NULL);
	pgq_shmem_wake_worker();
}

static void
set_stream_reason(const char *reason)
{
	SpinLockAcquire(&pgq_shared->stream_mutex);
	strlcpy(pgq_shared->stream.reason, reason, QUORUM_REASON_SIZE);
	SpinLockRelease(&pgq_shared->stream_mutex);
}

/*
 * A new copy of the data would end what this member is for: what was lost meanwhile may still be in
 * the old ones.  So they stay for as long as it is late.  By then all WAL that is here is replayed.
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
		pgq_follow_report_missing_wal();
	for (int i = 0; i < Min(MISSING_WAL_RETRY_S, pgq_replay_delay); i++)
		pgq_stream_sleep(1000);
}

/* The leader has removed what comes next.  False when no member has it, nor the archive. */
static bool
try_fetch_removed_wal(void)
{
	XLogSegNo	from;
	XLogSegNo	next;

	XLByteToSeg(stream.written, from, wal_segment_size);
	set_stream_reason("the leader has removed the WAL that comes next: looks for it elsewhere");
	next = pgq_delayed_fetch_missing_wal(&stream.history, stream.term, from);
	if (next == from)
		return pgq_follow_stop_reason(stream.term) != NULL;
	wal_missing_since = 0;
	stream.flushed = next * wal_segment_size;
	publish_received_lsn(pgq_timeline_of(&stream.history, stream.flushed), stream.flushed);
	return true;
}

/* True when it has removed the WAL that comes next. */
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
	pgq_stream_set_timeout(0);
	if (stream.conn != NULL)
		(WalReceiverFunctions->walrcv_disconnect) (stream.conn);
	stream.conn = NULL;
	pgq_delayed_close_segment();
	return removed;
}

void
pgq_late_receive_main(Datum arg)
{
	MemoryContext context;
	static long pause_ms = RETRY_MS;
	static bool removed;
	static XLogRecPtr before = InvalidXLogRecPtr;
	QuorumWalPos begin;

	(void) arg;
	pqsignal(SIGHUP, SignalHandlerForConfigReload);
	pqsignal(SIGTERM, die);
	pgq_stream_wait_init();
	BackgroundWorkerUnblockSignals();
	before_shmem_exit(on_receiver_exit, (Datum) 0);
	while (pg_atomic_read_u32(&pgq_delayed->receiver_may_start) == 0)
		pgq_stream_sleep(100);
	context = AllocSetContextCreate(TopMemoryContext, "pg_quorum late", ALLOCSET_DEFAULT_SIZES);
	MemoryContextSwitchTo(context);
	begin = pgq_delayed_find_wal_end();
	if (begin.lsn != InvalidXLogRecPtr)
	{
		(void) pgq_follow_claim_wal_position(begin, PG_UINT32_MAX);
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

/* ---- in the worker -------------------------------------------------------------------------- */

/*
 * Without commits the data of now are those of when the delay began.  A member that was copied a
 * moment ago has younger ones.  One that an undo has stopped has older ones.
 */
static int64
compute_data_age_us(void)
{
	int64		delay = pgq_replay_delay * USECS_PER_SEC;
	TimestampTz replayed = GetLatestXTime();
	int64		age = replayed != 0 ? GetCurrentTimestamp() - replayed : delay;

	return Max(pg_atomic_read_u64(&pgq_delayed->stop_lsn) != 0 ? age : Min(age, delay), 1);
}

void
pgq_delayed_tick(const QuorumView *view)
{
	static const PgqBgworkerSpec job = {"pg_quorum late", "pgq_late_receive_main",
	BgWorkerStart_ConsistentState, false, 0};
	static BackgroundWorkerHandle *process = NULL;

	if (!pgq_delayed_is_active())
		return;
	pg_atomic_write_u64(&pgq_shared->data_age_us, (uint64) compute_data_age_us());
	pgq_delayed_check_disk_space();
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

/* As its heartbeats say: what it writes now no other member has as a whole. */
static XLogRecPtr
leader_wal_end(void)
{
	static QuorumView view;
	const QuorumMemberView *leader;

	leader = pgq_shmem_copy_view(&view) ? quorum_view_find(&view, view.leader) : NULL;
	return leader != NULL ? leader->position.lsn : InvalidXLogRecPtr;
}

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

XLogSegNo
pgq_delayed_fetch_missing_wal(const PgqTimelines *history, QuorumTerm term, XLogSegNo from)
{
	char		name[MAXFNAMELEN];
	XLogSegNo	segno = from;

	while (pgq_follow_stop_reason(term) == NULL && !pgq_wal_disk_is_full() &&
		   pgq_archive_segment_name(history, segno, leader_wal_end(), name) &&
		   (pgq_segment_fetch(name, "this late member") || fetch_from_archive(history, segno, name)))
	{
		segno++;
		pgq_stream_sleep(0);
	}
	return segno;
}
