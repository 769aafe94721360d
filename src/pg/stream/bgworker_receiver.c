/*
 * bgworker_receiver.c
 *	  WAL receiver that runs in a background worker, independently of recovery.
 *
 * PostgreSQL's walreceiver is driven by recovery, which requests a stream only after replaying the
 * local WAL, and the next timeline only after finishing the previous one.  This receiver streams
 * any timeline from any position into pg_wal, where recovery finds the files later.  It uses the
 * walreceiver's replication slot, proof of membership (rule K1) and stream report.
 *
 * The callers decide when to run it and which WAL to request: backlog_receiver.c while replay is
 * behind after a lost stream, and the delayed standby all the time.
 *
 * Functions report failure, including the loss of the leader, by raising an ERROR, which
 * pgq_receiver_run() catches.
 */
#include "postgres.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "access/timeline.h"
#include "access/transam.h"
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogarchive.h"
#include "access/xlogrecovery.h"
#include "libpq/pqformat.h"
#include "miscadmin.h"
#include "storage/fd.h"
#include "storage/lwlock.h"
#include "storage/procarray.h"
#include "tcop/tcopprot.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"
#include "utils/wait_event.h"

#include "base/background_worker.h"
#include "base/compat.h"
#include "base/guc.h"
#include "base/remote_query.h"
#include "base/replication_message.h"
#include "base/shmem.h"
#include "base/slot_name.h"
#include "bgworker_receiver.h"
#include "follow_leader.h"
#include "receiver_watchdog.h"
#include "stream.h"
#include "wal/walfiles.h"
#include "wal/wal_space_thresholds.h"
#include "wal_ack.h"
#include "wal_repair.h"
#include "walreceiver_timeouts.h"

#define PROMOTION_POLL_MS	4
#define STATUS_INTERVAL_MS	1000
#define REPLAY_POLL_MS		100 /* commits with remote_apply wait for our report of replay */
#define BATCH_MAX_BYTES		(1024 * 1024)	/* WAL to collect for one fsync */

#define NEW_SEGMENT_FILE	PGQ_WALFILES_TEMP ".receiver"

/* State of one START_REPLICATION.  Times are monotonic. */
typedef struct StreamState
{
	StringInfoData batch;		/* received WAL after receiver->flushed */
	uint64		message_at;		/* time of the last message from the leader */
	uint64		status_at;		/* time of the last periodic status update */
	bool		reply_wanted;	/* the leader has asked for a reply, or WAL has been flushed */
	XLogRecPtr	reported_replay;
	bool		xmin_cleared;	/* the leader's slot is known to hold no xmin of ours */
} StreamState;

/* The segment file that is open for writing, or -1.  It never has unflushed data. */
static int	segment_fd = -1;

/* ---- Segment files ---- */

static void
close_segment(void)
{
	if (segment_fd >= 0)
		close(segment_fd);
	segment_fd = -1;
}

/* We cannot use XLogFileInit(), which installs no segment while recovery reads from pg_wal. */
static void
create_segment(const char *path)
{
	(void) unlink(NEW_SEGMENT_FILE);
	segment_fd = BasicOpenFile(NEW_SEGMENT_FILE, O_RDWR | O_CREAT | O_EXCL | PG_BINARY);
	if (segment_fd < 0 || ftruncate(segment_fd, wal_segment_size) != 0 || pg_fsync(segment_fd) != 0)
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not write file \"%s\": %m", NEW_SEGMENT_FILE)));
	close_segment();
	(void) durable_rename(NEW_SEGMENT_FILE, path, ERROR);
}

/*
 * Open the segment that contains lsn, and create it if lsn is its first byte.  An existing file is
 * overwritten in place: it is recycled, or the stream repeats the bytes that it contains.
 */
static void
open_segment(TimeLineID tli, XLogRecPtr lsn)
{
	char		path[MAXPGPATH];
	struct stat status;

	Assert(LWLockHeldByMe(ControlFileLock));
	XLogFilePath(path, tli, lsn / wal_segment_size, wal_segment_size);
	if (XLogSegmentOffset(lsn, wal_segment_size) == 0 &&
		(stat(path, &status) != 0 ? errno == ENOENT : status.st_size != wal_segment_size))
		create_segment(path);
	segment_fd = BasicOpenFile(path, O_RDWR | PG_BINARY);
	if (segment_fd < 0)
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not open file \"%s\": %m", path)));
}

/*
 * Write and flush WAL that lies within one segment.
 *
 * Recovery can read the WAL before it is flushed.  We hold ControlFileLock meanwhile, so that
 * minRecoveryPoint cannot advance, and hence no data page is written that depends on this WAL (rule
 * P10).  The lock also keeps a restartpoint from recycling a segment to the name that we create.
 */
static void
write_to_segment(TimeLineID tli, const char *wal, XLogRecPtr start, int length)
{
	char		name[MAXFNAMELEN];
	bool		written;
	int			write_errno;

	XLogFileName(name, tli, start / wal_segment_size, wal_segment_size);
	LWLockAcquire(ControlFileLock, LW_SHARED);
	if (segment_fd < 0)
		open_segment(tli, start);
	errno = ENOSPC;				/* a short write does not set errno; assume a full disk */
	written = pwrite(segment_fd, wal, length, XLogSegmentOffset(start, wal_segment_size)) == length;
	write_errno = errno;
	if (pg_fdatasync(segment_fd) != 0)
		ereport(PANIC,
				(errcode_for_file_access(),
				 errmsg("could not fsync WAL segment \"%s\": %m", name)));
	LWLockRelease(ControlFileLock);

	errno = write_errno;
	if (!written)
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not write WAL at %X/%X: %m", LSN_FORMAT_ARGS(start))));
	if (XLogSegmentOffset(start + length, wal_segment_size) != 0)
		return;
	close_segment();
	if (XLogArchivingAlways())
		XLogArchiveNotify(name);
	else
		XLogArchiveForceDone(name);
}

/* ---- Connection ---- */

static void
error_if_stream_must_end(const PgqReceiver *receiver)
{
	const char *reason = pgq_follow_stop_reason(receiver->term);

	if (reason != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_CONNECTION_FAILURE),
				 errmsg("stopped streaming from the leader of term %u: %s", receiver->term, reason)));
}

/*
 * Set up the signal handlers and timeouts of the background worker, and unblock signals.
 */
void
pgq_receiver_init_process(void)
{
	pgq_guc_override_stream_timeouts();
	pgq_stream_register_terminate_timeout();
	pgq_bgworker_handle_signals(die);
}

/*
 * Call follow(), which streams from one leader, and disconnect afterwards.  Memory that it has
 * allocated is freed.
 *
 * If follow() raises an ERROR, logs it and returns its message, which is valid until the next call.
 * Otherwise returns NULL.  The calling process must own the stream report.
 */
const char *
pgq_receiver_run(PgqReceiver *receiver, void (*follow) (void))
{
	static MemoryContext context = NULL;
	MemoryContext caller = CurrentMemoryContext;
	const char *volatile message = NULL;

	if (context == NULL)
		context = AllocSetContextCreate(TopMemoryContext, "pg_quorum receiver",
										ALLOCSET_DEFAULT_SIZES);
	MemoryContextReset(context);
	MemoryContextSwitchTo(context);
	PG_TRY();
	{
		follow();
	}
	PG_CATCH();
	{
		MemoryContextSwitchTo(context);
		message = pchomp(CopyErrorData()->message);
		FlushErrorState();
		LWLockReleaseAll();
		ereport(LOG, (errmsg("quorum: %s", message)));
	}
	PG_END_TRY();

	pgq_stream_set_terminate_timeout(0);
	if (receiver->conn != NULL)
		(WalReceiverFunctions->walrcv_disconnect) (receiver->conn);
	receiver->conn = NULL;
	close_segment();
	MemoryContextSwitchTo(caller);

	SpinLockAcquire(&pgq_shared->stream_mutex);
	pgq_shared->stream.connected = false;
	pgq_shared->stream.in_libpq = false;
	pgq_shared->stream.acking_term = 0;
	if (message != NULL && pgq_shared->stream.keeping_term == 0)
		strlcpy(pgq_shared->stream.reason, message, QUORUM_REASON_SIZE);
	SpinLockRelease(&pgq_shared->stream_mutex);
	pgq_shmem_wake_worker();
	return message;
}

/*
 * Open a replication connection.  "upstream" and receiver->term must come from
 * pgq_follow_choose_upstream().
 */
void
pgq_receiver_connect(PgqReceiver *receiver, const QuorumMember *upstream)
{
	static uint64 refused_since = 0;
	char		appname[NAMEDATALEN];
	char	   *reason = NULL;
	char	   *text = pgq_conninfo_for_streaming_as_member(upstream, false, &reason);

	if (text != NULL)
	{
		pgq_slot_name_for_node(pgq_shared->boot_node_id, appname);
		pgq_stream_set_terminate_timeout(PGQ_STREAM_CONNECT_MS);
		receiver->conn = pgq_stream_conn_open(WalReceiverFunctions, appname, text, &reason);
		pgq_stream_set_terminate_timeout(0);
		if (receiver->conn == NULL)
			pgq_follow_report_connect_failure(upstream, reason, &refused_since);
	}
	if (receiver->conn == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_CONNECTION_FAILURE),
				 errmsg("could not connect to the leader: %s",
						pgq_remote_error_cause(reason, upstream->pg_port))));
	refused_since = 0;
}

/* Return the timeline that the upstream server is on. */
static TimeLineID
identify_system(WalReceiverConn *conn)
{
	XLogRecPtr	lsn pg_attribute_unused() = 0;
	XLogRecPtr *server_lsn pg_attribute_unused() = &lsn;
	TimeLineID	tli = 0;
	TimeLineID *primary_tli = &tli;
	char	   *sysid = (WalReceiverFunctions->walrcv_identify_system) (PGQ_WALRCV_IDENTIFY_ARGS());

	if (strtou64(sysid, NULL, 10) != GetSystemIdentifier())
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the leader has a different database system identifier, %s", sysid),
				 errdetail("The data directories of this member and of the leader do not come "
						   "from the same cluster.")));
	pfree(sysid);
	return tli;
}

/*
 * Wait until the elected leader has been promoted, and load its timeline history into
 * receiver->history.  Promotion starts the timeline whose ID equals the term.  The process is
 * terminated if that takes longer than PGQ_STREAM_COMMAND_MS.
 */
void
pgq_receiver_await_promotion(PgqReceiver *receiver)
{
	char	   *name;
	char	   *content = "";
	int			length = 0;

	pgq_stream_set_terminate_timeout(PGQ_STREAM_COMMAND_MS);
	while (identify_system(receiver->conn) != receiver->term)
	{
		error_if_stream_must_end(receiver);
		pgq_stream_sleep(PROMOTION_POLL_MS);
	}
	if (receiver->term > 1)
		(WalReceiverFunctions->walrcv_readtimelinehistoryfile) (receiver->conn, receiver->term,
																&name, &content, &length);
	pgq_stream_set_terminate_timeout(0);
	if (!pgq_timeline_parse(&receiver->history, receiver->term, content, length))
		ereport(ERROR,
				(errcode(ERRCODE_PROTOCOL_VIOLATION),
				 errmsg("history of timeline %u on the leader is damaged", receiver->term),
				 errdetail("This member could not parse the timeline history file that the "
						   "leader sent."),
				 errhint("Check that file in the leader's pg_wal directory.")));
}

/*
 * Fetch the missing history files of the timelines from "first" to "last".
 *
 * Recovery probes for consecutive history files and takes the last one, which must not be a
 * placeholder.  We therefore store the newest file first.
 */
void
pgq_receiver_store_history_files(PgqReceiver *receiver, TimeLineID first, TimeLineID last)
{
	for (TimeLineID tli = last; tli >= first && tli > 1; tli--)
	{
		char		local_name[MAXFNAMELEN];
		char	   *name;
		char	   *content;
		int			length;

		if (existsTimeLineHistory(tli))
			continue;
		error_if_stream_must_end(receiver);
		pgq_stream_set_terminate_timeout(PGQ_STREAM_COMMAND_MS);
		(WalReceiverFunctions->walrcv_readtimelinehistoryfile) (receiver->conn, tli, &name,
																&content, &length);
		pgq_stream_set_terminate_timeout(0);
		writeTimeLineHistoryFile(tli, content, length);
		pfree(content);

		/* The file is archived when its term is settled (rule B2). */
		TLHistoryFileName(local_name, tli);
		XLogArchiveForceDone(local_name);
	}
}

/* ---- Streaming ---- */

/*
 * Publish the end of the flushed WAL for pg_last_wal_receive_lsn() and its other readers.
 *
 * Recovery reads the same fields once it has requested a walreceiver, and would open old segments
 * under the new timeline, so we leave them alone then.  Clearing receiveStart makes the next
 * request reset them.
 */
void
pgq_receiver_publish_flush(TimeLineID tli, XLogRecPtr flushed)
{
	Assert(MyBackendType == B_BG_WORKER);
	SpinLockAcquire(&WalRcv->mutex);
	if (WalRcv->walRcvState == WALRCV_STOPPED)
	{
		WalRcv->flushedUpto = flushed;
		WalRcv->receivedTLI = tli;
		WalRcv->receiveStart = InvalidXLogRecPtr;
	}
	SpinLockRelease(&WalRcv->mutex);
}

/* Publish the end of the leader's WAL and the send time, which are adjacent in a message. */
static void
publish_leader_wal_end(const char *fields)
{
	XLogRecPtr	end = pgq_message_uint64(fields);
	TimestampTz sent_at = (TimestampTz) pgq_message_uint64(fields + sizeof(uint64));

	Assert(MyBackendType == B_BG_WORKER);
	SpinLockAcquire(&WalRcv->mutex);
	if (WalRcv->latestWalEnd < end)
		WalRcv->latestWalEndTime = sent_at;
	WalRcv->latestWalEnd = end;
	SpinLockRelease(&WalRcv->mutex);
}

/* Add the WAL of an XLogData message to the batch, or process a keepalive. */
static void
process_message(const PgqReceiver *receiver, StreamState *state, const char *message, int length)
{
	state->message_at = pgq_now_mono();
	if (message[0] == 'k' && length == PGQ_KEEPALIVE_SIZE)
	{
		publish_leader_wal_end(message + 1);
		state->reply_wanted |= message[length - 1] != 0;
	}
	else if (message[0] == 'w' && length >= PGQ_XLOGDATA_HEADER_SIZE)
	{
		XLogRecPtr	start = pgq_message_uint64(message + 1);
		XLogRecPtr	expected = receiver->flushed + state->batch.len;

		if (start != expected)
			ereport(ERROR,
					(errcode(ERRCODE_PROTOCOL_VIOLATION),
					 errmsg("the leader sent WAL starting at %X/%X, but this standby expected "
							"WAL starting at %X/%X",
							LSN_FORMAT_ARGS(start), LSN_FORMAT_ARGS(expected))));
		publish_leader_wal_end(message + 1 + sizeof(uint64));
		appendBinaryStringInfo(&state->batch, message + PGQ_XLOGDATA_HEADER_SIZE,
							   length - PGQ_XLOGDATA_HEADER_SIZE);
	}
}

/* Write and flush the batch, unless this member has entered a newer term (rule P2). */
static void
flush_batch(PgqReceiver *receiver, StreamState *state)
{
	char	   *wal = state->batch.data;
	XLogRecPtr	start = receiver->flushed;
	XLogRecPtr	end = start + state->batch.len;
	QuorumWalPos claim = {pgq_timeline_of(&receiver->history, end), end};

	if (end > start)
	{
		if (!pgq_follow_record_wal_end_unless_fenced(claim, receiver->term))
			error_if_stream_must_end(receiver);
		pgq_wal_repair_patch_received_wal(receiver->term, start, wal, state->batch.len);
		for (XLogRecPtr lsn = start, next; lsn < end; lsn = next)
		{
			next = Min(end, lsn - XLogSegmentOffset(lsn, wal_segment_size) + wal_segment_size);
			write_to_segment(receiver->tli, wal + (lsn - start), lsn, (int) (next - lsn));
		}
		receiver->flushed = end;
		pgq_receiver_publish_flush(receiver->tli, end);
		pgq_ack_note_message(wal, start, state->batch.len);
		state->reply_wanted = true;
	}
	receiver->on_progress(wal, start, state->batch.len);
	resetStringInfo(&state->batch);
}

static void
send_and_free(const PgqReceiver *receiver, StringInfo message)
{
	(WalReceiverFunctions->walrcv_send) (receiver->conn, message->data, message->len);
	pfree(message->data);
}

/*
 * Send a standby status update.  A delayed standby holds no commit, so it can report its flush
 * position on any timeline, which lets the leader discard that WAL.
 */
static void
send_status_update(const PgqReceiver *receiver, XLogRecPtr replayed, bool request_reply)
{
	bool		counts = receiver->is_delayed ? receiver->tli == receiver->term :
		pgq_ack_is_allowed(receiver->tli, receiver->term);
	StringInfoData message;

	if (counts)
		pgq_ack_record(&receiver->history, receiver->term, receiver->flushed);
	pg_memory_barrier();
	error_if_stream_must_end(receiver);

	initStringInfo(&message);
	pq_sendbyte(&message, 'r');
	pq_sendint64(&message, receiver->flushed);
	pq_sendint64(&message, counts || receiver->is_delayed ? receiver->flushed : InvalidXLogRecPtr);
	pq_sendint64(&message, counts ? replayed : InvalidXLogRecPtr);
	pq_sendint64(&message, GetCurrentTimestamp());
	pq_sendbyte(&message, request_reply);
	send_and_free(receiver, &message);
}

static void
append_xid_and_epoch(StringInfo message, TransactionId xid, FullTransactionId next)
{
	uint32		epoch = EpochFromFullTransactionId(next);

	pq_sendint32(message, xid);
	pq_sendint32(message, XidFromFullTransactionId(next) < xid ? epoch - 1 : epoch);
}

/* Send hot standby feedback.  If it is turned off, withdraw any earlier feedback once. */
static void
send_feedback(const PgqReceiver *receiver, StreamState *state)
{
	bool		enabled = hot_standby_feedback && wal_receiver_status_interval > 0;
	TransactionId xmin = InvalidTransactionId;
	TransactionId catalog_xmin = InvalidTransactionId;
	FullTransactionId next;
	StringInfoData message;

	if (receiver->is_delayed || !HotStandbyActive() || (!enabled && state->xmin_cleared))
		return;
	if (enabled)
		GetReplicationHorizons(&xmin, &catalog_xmin);
	state->xmin_cleared = !enabled;
	next = ReadNextFullTransactionId();

	initStringInfo(&message);
	pq_sendbyte(&message, 'h');
	pq_sendint64(&message, GetCurrentTimestamp());
	append_xid_and_epoch(&message, xmin, next);
	append_xid_and_epoch(&message, catalog_xmin, next);
	send_and_free(receiver, &message);
}

static int64
ms_since(uint64 time)
{
	return (int64) (pgq_now_mono() - time) / 1000;
}

/* Send the messages that are due.  Asks for a reply after a third of the timeout in silence. */
static void
report_to_leader(const PgqReceiver *receiver, StreamState *state)
{
	XLogRecPtr	replayed = receiver->is_delayed ? InvalidXLogRecPtr : GetXLogReplayRecPtr(NULL);
	bool		periodic = state->status_at == 0 ||
		ms_since(state->status_at) >= STATUS_INTERVAL_MS;
	bool		silent = receiver->timeout_ms > 0 &&
		ms_since(state->message_at) >= receiver->timeout_ms / 3;

	if (periodic)
	{
		state->status_at = pgq_now_mono();
		send_feedback(receiver, state);
	}
	if (periodic || silent || state->reply_wanted || replayed != state->reported_replay)
		send_status_update(receiver, replayed, silent);
	state->reply_wanted = false;
	state->reported_replay = replayed;
}

/*
 * Wait for the next message.  The timeout is checked only if the socket has no data, so that time
 * spent on a slow local disk is not blamed on the leader.
 */
static void
wait_for_message(const PgqReceiver *receiver, const StreamState *state, pgsocket fd)
{
	long		timeout = receiver->is_delayed ? STATUS_INTERVAL_MS : REPLAY_POLL_MS;
	int			events = WaitLatchOrSocket(MyLatch, WL_LATCH_SET | WL_SOCKET_READABLE | WL_TIMEOUT |
										   WL_EXIT_ON_PM_DEATH, fd, timeout, PG_WAIT_EXTENSION);

	if ((events & WL_TIMEOUT) != 0 && receiver->timeout_ms > 0 &&
		ms_since(state->message_at) >= receiver->timeout_ms)
		ereport(ERROR,
				(errcode(ERRCODE_CONNECTION_FAILURE),
				 errmsg("the leader has sent nothing for %d s",
						(int) (ms_since(state->message_at) / 1000))));
}

/* Receive WAL until the leader ends the stream. */
static void
receive_until_stream_ends(PgqReceiver *receiver)
{
	StreamState state = {.message_at = pgq_now_mono()};
	int			length = 0;

	initStringInfo(&state.batch);
	while (length >= 0)
	{
		pgsocket	fd = PGINVALID_SOCKET;
		char	   *message;
		bool		received = false;

		pgq_stream_sleep(0);
		error_if_stream_must_end(receiver);
		pgq_receiver_watchdog_reset(false);
		while (state.batch.len < BATCH_MAX_BYTES)
		{
			length = (WalReceiverFunctions->walrcv_receive) (receiver->conn, &message, &fd);
			if (length <= 0)
				break;
			process_message(receiver, &state, message, length);
			received = true;
		}
		if (received)
			flush_batch(receiver, &state);
		if (length >= 0 || receiver->tli == receiver->term)
			report_to_leader(receiver, &state);
		if (pgq_wal_disk_is_full())
			ereport(ERROR,
					(errcode(ERRCODE_DISK_FULL),
					 errmsg("the disk is nearly full: WAL streaming is paused until space is "
							"freed"),
					 errhint("Free disk space on this member. Streaming then resumes "
							 "automatically.")));
		if (length == 0)
			wait_for_message(receiver, &state, fd);
	}
	pfree(state.batch.data);
}

static void
report_streaming(const PgqReceiver *receiver, bool in_libpq)
{
	PgqStreamReport *report = &pgq_shared->stream;

	SpinLockAcquire(&pgq_shared->stream_mutex);
	report->tli = receiver->tli;
	report->connected = true;
	report->last_source = report->source;
	report->in_libpq = in_libpq;
	report->acking_term = 0;
	report->acked_flush = InvalidXLogRecPtr;
	report->reason[0] = '\0';
	SpinLockRelease(&pgq_shared->stream_mutex);
	pgq_shmem_wake_worker();
}

/*
 * Stream timeline tli from "start" into that timeline's segment files, and return at the end of the
 * timeline.  On the leader's own timeline, ends only by raising an ERROR.
 *
 * If "start" is not the beginning of a segment, the file must contain the WAL before it.
 */
void
pgq_receiver_stream(PgqReceiver *receiver, TimeLineID tli, XLogRecPtr start)
{
	WalRcvStreamOptions options = {0};
	char		slot[NAMEDATALEN];
	TimeLineID	next;
	bool		started;

	receiver->tli = tli;
	receiver->flushed = start;
	pgq_slot_name_for_node(pgq_shared->boot_node_id, slot);
	options.slotname = slot;
	options.startpoint = start;
	options.proto.physical.startpointTLI = tli;
	started = pgq_stream_conn_start_streaming(WalReceiverFunctions, receiver->conn, &options,
											  true) == PGQ_STREAM_STARTED;
	receiver->on_progress(NULL, start, 0);
	if (!started)
		return;

	pgq_ack_begin_stream();
	report_streaming(receiver, false);
	receive_until_stream_ends(receiver);
	close_segment();
	if (tli == receiver->term)
		ereport(ERROR,
				(errcode(ERRCODE_CONNECTION_FAILURE),
				 errmsg("the leader has ended the replication stream")));
	report_streaming(receiver, true);
	pgq_stream_set_terminate_timeout(PGQ_STREAM_COMMAND_MS);
	(WalReceiverFunctions->walrcv_endstreaming) (receiver->conn, &next);
	pgq_stream_set_terminate_timeout(0);
}
