/*
 * subscription_stream.c
 *	  Confirm to a subscription's publisher only what a quorum has flushed.
 *
 * An apply or tablesync worker reports a position of the publisher once the local WAL for it is
 * flushed, and the publisher never sends those changes again (hazard H97).  We wrap the worker's
 * connection, and note the local flush position with each report.  The report is held back until a
 * quorum has flushed that position (rule T16), which makes it safe however the worker has
 * committed.  Meanwhile the worker continues, and its replies repeat the last safe position.
 *
 * The publisher closes a connection that is silent for its wal_sender_timeout.  A commit that waits
 * for the quorum sleeps inside PostgreSQL, so a timer sends the replies for it.  The same timer
 * wakes an idle worker while a report is held back.  It is off otherwise, because a worker that is
 * woken every second never checks wal_receiver_timeout.
 */
#include "postgres.h"

#include <poll.h>

#include "access/xact.h"
#include "access/xlog.h"
#include "libpq-fe.h"
#include "replication/logicalproto.h"
#include "replication/logicalworker.h"
#include "replication/origin.h"
#include "replication/walreceiver.h"
#include "storage/ipc.h"
#include "storage/proc.h"
#include "utils/builtins.h"
#include "utils/timeout.h"
#include "utils/timestamp.h"
#include "utils/wait_event.h"

#include "base/compat.h"
#include "base/replication_message.h"
#include "base/server_layout.h"
#include "confirmed_wal.h"
#include "fence.h"
#include "site_lag_throttle.h"
#include "subscription_commit.h"
#include "subscription_stream.h"

#define KEEPALIVE_MS		250
#define SLOT_POLL_MS		50
#define LATE_US				USECS_PER_SEC	/* from the publisher's commit until it is sent */
#define END_TIMEOUT_US		(60 * UINT64CONST(1000000))

/* A standby status update has 'r', the write, flush and apply LSNs, the time, and a flag. */
#define REPLY_FLUSH_OFFSET	9
#define REPLY_SIZE			34

/* An XLogData header ends with the send time.  A commit message has 'C', flags, two LSNs, time. */
#define SEND_TIME_OFFSET	(PGQ_XLOGDATA_HEADER_SIZE - 8)
#define COMMIT_TIME_OFFSET	(PGQ_XLOGDATA_HEADER_SIZE + 18)

/* A position of the publisher, and the local WAL that contains the changes up to it. */
typedef struct Report
{
	XLogRecPtr	remote_lsn;
	XLogRecPtr	local_lsn;
} Report;

static PGQ_FUNCTION_TABLE(WalReceiverFunctionsType, wrapped);
static const WalReceiverFunctionsType *real_functions;

/* libpq's connection inside the WalReceiverConn while it streams; otherwise NULL. */
static PGconn *volatile libpq_conn;

static XLogRecPtr confirmed_lsn;	/* the position of the publisher that may be reported */
static Report newest;

/* An earlier report, with which confirmed_lsn advances even if the quorum never has "newest". */
static Report oldest;
static uint64 oldest_since;

static bool is_idle = false;	/* the last attempt to receive found no message */
static bool has_committed;		/* a transaction has ended since the worker was last idle */
static bool is_late;			/* the last transaction came from a backlog of the publisher */

static TimeoutId timer;
static int	timer_ms = 0;		/* 0 while the timer is off */

static void
build_reply(char *reply, bool wants_answer)
{
	uint64		lsn = pg_hton64(confirmed_lsn);
	uint64		fields[] = {lsn, lsn, lsn, pg_hton64(GetCurrentTimestamp())};

	reply[0] = 'r';
	memcpy(reply + 1, fields, sizeof(fields));
	reply[REPLY_SIZE - 1] = (char) wants_answer;
}

/* Return true if this worker sleeps until its own commit or a parallel worker's has ended. */
static bool
is_waiting_for_commit(void)
{
	uint32		event = *(volatile uint32 *) &MyProc->wait_event_info;

	return event == WAIT_EVENT_SYNC_REP || pgq_is_wait_for_parallel_apply(event);
}

/*
 * Timer callback, in signal context.  While a wait event is reported, the process is inside
 * WaitEventSetWait(), so we have interrupted neither libpq nor malloc().  walrcv_send() is not
 * usable, because it raises errors.  The worker notices a broken connection later.
 */
static void
send_keepalive(void)
{
	char		reply[REPLY_SIZE];
	struct pollfd socket = {.events = POLLOUT};

	if (libpq_conn == NULL || proc_exit_inprogress || !is_waiting_for_commit())
		return;
	socket.fd = PQsocket(libpq_conn);
	build_reply(reply, false);
	if (poll(&socket, 1, 0) == 1 && socket.revents == POLLOUT &&
		PQputCopyData(libpq_conn, reply, sizeof(reply)) == 1)
		(void) PQflush(libpq_conn);
}

static void
set_timer(int interval_ms)
{
	if (interval_ms == timer_ms)
		return;
	timer_ms = interval_ms;
	if (interval_ms == 0)
		disable_timeout(timer, false);
	else
		enable_timeout_every(timer, TimestampTzPlusMilliseconds(GetCurrentTimestamp(), interval_ms),
							 interval_ms);
}

/* An idle worker polls for the quorum, at first quickly. */
static void
update_timer(void)
{
	if (!is_idle)
		set_timer(KEEPALIVE_MS);
	else if (confirmed_lsn < newest.remote_lsn)
		set_timer((int) Min(1 + (pgq_now_mono() - oldest_since) / 4000, KEEPALIVE_MS));
	else
		set_timer(0);
}

/* An idle worker also commits, for example when a table has become ready. */
static void
start_timer_before_commit(XactEvent event, void *arg)
{
	if (event == XACT_EVENT_PRE_COMMIT && libpq_conn != NULL && pgq_is_member() &&
		pgq_fence_writes())
		set_timer(KEEPALIVE_MS);
}

/* Advance confirmed_lsn as far as the quorum allows.  Returns true if it has changed. */
static bool
advance_confirmed_lsn(void)
{
	XLogRecPtr	quorum_lsn;

	if (confirmed_lsn >= newest.remote_lsn)
		return false;
	if (confirmed_lsn >= oldest.remote_lsn)
	{
		oldest = newest;
		oldest_since = pgq_now_mono();
	}
	quorum_lsn = pgq_confirmed_wal_current_lsn();
	if (quorum_lsn < oldest.local_lsn || !pgq_site_lag_is_within_limit())
		return false;
	confirmed_lsn = quorum_lsn >= newest.local_lsn ? newest.remote_lsn : oldest.remote_lsn;
	return true;
}

/* Wrapper for walrcv_send(): replace the positions of a status update. */
static void
send_confirmed(WalReceiverConn *conn, const char *buffer, int nbytes)
{
	char		reply[REPLY_SIZE];
	uint64		flush;

	if (!pgq_is_member() || nbytes < 1 || buffer[0] != 'r')
	{
		(real_functions->walrcv_send) (conn, buffer, nbytes);
		return;
	}
	if (nbytes != REPLY_SIZE)
		elog(ERROR, "unexpected size %d of a standby status update", nbytes);
	flush = pgq_message_uint64(buffer + REPLY_FLUSH_OFFSET);
	if (flush > newest.remote_lsn)
		newest = (Report) {flush, GetFlushRecPtr(NULL)};
	(void) advance_confirmed_lsn();
	update_timer();
	build_reply(reply, buffer[REPLY_SIZE - 1] != 0);
	(real_functions->walrcv_send) (conn, reply, sizeof(reply));
}

/*
 * Prepare for the commit that a logical replication message causes, if any.  A worker that keeps up
 * with the publisher's decoding is often idle, so a backlog also shows in the age of a transaction.
 */
static void
note_message(const char *message, int length)
{
	char		type = message[PGQ_XLOGDATA_HEADER_SIZE];
	bool		was_late = is_late;
	bool		finishes_prepared = type == LOGICAL_REP_MSG_COMMIT_PREPARED ||
		type == LOGICAL_REP_MSG_ROLLBACK_PREPARED;

	if (!finishes_prepared && type != LOGICAL_REP_MSG_COMMIT && type != LOGICAL_REP_MSG_PREPARE &&
		type != LOGICAL_REP_MSG_STREAM_COMMIT && type != LOGICAL_REP_MSG_STREAM_PREPARE)
		return;
	is_late = type == LOGICAL_REP_MSG_COMMIT && length >= COMMIT_TIME_OFFSET + 8 &&
		pgq_message_uint64(message + SEND_TIME_OFFSET) >
		pgq_message_uint64(message + COMMIT_TIME_OFFSET) + LATE_US;
	pgq_subscription_commit_set_backlog(has_committed || (was_late && is_late));
	has_committed = true;
	if (finishes_prepared)
		pgq_fence_begin_applied_two_phase();
}

/* The last message may have caused no commit, as when its transaction was never prepared here. */
static void
end_message(void)
{
	pgq_subscription_commit_set_backlog(false);
	pgq_fence_end_applied_two_phase();
}

/* Wrapper for walrcv_receive(): send a report that has become safe, and watch for commits. */
static int
receive_and_confirm(WalReceiverConn *conn, char **buffer, pgsocket *wait_fd)
{
	char		reply[REPLY_SIZE];
	int			length;

	if (!pgq_is_member())
		return (real_functions->walrcv_receive) (conn, buffer, wait_fd);
	end_message();
	length = (real_functions->walrcv_receive) (conn, buffer, wait_fd);
	if (length < 0)
		return length;
	if (advance_confirmed_lsn())
	{
		build_reply(reply, false);
		(real_functions->walrcv_send) (conn, reply, sizeof(reply));
	}
	is_idle = length == 0;
	update_timer();
	if (length > PGQ_XLOGDATA_HEADER_SIZE && (*buffer)[0] == 'w')
		note_message(*buffer, length);
	else if (is_idle && has_committed)
	{
		/* Readers and the publisher would otherwise wait for the WAL writer. */
		if (!is_late)
			XLogFlush(XactLastCommitEnd);
		has_committed = false;
	}
	return length;
}

/*
 * Wrapper for walrcv_endstreaming().  A tablesync worker drops its slot next, and the next leader
 * could then not repeat what the quorum lacks, or what this leader is about to refuse.  A timeout
 * is FATAL, so that it does not trigger disable_on_error.
 */
static void
end_streaming(WalReceiverConn *conn, TimeLineID *next_tli)
{
	uint64		start = pgq_now_mono();

	end_message();
	libpq_conn = NULL;
	set_timer(0);
	(real_functions->walrcv_endstreaming) (conn, next_tli);
	if (!pgq_is_member())
		return;
	XLogFlush(XactLastCommitEnd);
	while (pgq_confirmed_wal_current_lsn() < XactLastCommitEnd)
	{
		if (!pgq_confirmed_wal_sleep(start, END_TIMEOUT_US, 1))
			ereport(FATAL,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("quorum: a quorum has not confirmed the changes of this subscription"),
					 errdetail("The publisher retains the changes, and the worker will be started again."),
					 errhint("If the error persists, query the view quorum.members.")));
	}
	pgq_fence_wait_early();
}

/*
 * Wait while the publisher's slot is in use.  After a leader change, the previous leader's worker
 * still has it for a moment.  START_REPLICATION would fail, and PostgreSQL would try again only
 * after wal_retrieve_retry_interval, so that is also the limit here.
 */
static void
await_free_slot(WalReceiverConn *conn, const char *slot)
{
	uint64		deadline = pgq_now_mono() + (uint64) wal_retrieve_retry_interval * 1000;
	char	   *query = psprintf("SELECT FROM pg_catalog.pg_replication_slots WHERE active AND slot_name = %s",
								 quote_literal_cstr(slot));

	for (;;)
	{
		WalRcvExecResult *result = walrcv_exec(conn, query, 0, NULL);
		bool		in_use = result->status == WALRCV_OK_TUPLES &&
			tuplestore_tuple_count(result->tuplestore) > 0;

		walrcv_clear_result(result);
		if (!in_use || pgq_now_mono() >= deadline)
			return;
		pgq_latch_sleep(SLOT_POLL_MS);
	}
}

/*
 * Wrapper for walrcv_startstreaming().  The other wrappers are installed here, so that only the
 * workers of subscriptions have them.  Their server may become a member while they run.
 */
static bool
start_streaming(WalReceiverConn *conn, const WalRcvStreamOptions *options)
{
	/* The structure is private to libpqwalreceiver, and begins with this pointer. */
	PGconn	   *inner;
	bool		started;

	if (!options->logical || !IsLogicalWorker())
		return (real_functions->walrcv_startstreaming) (conn, options);
	if (wrapped.copy.walrcv_send != send_confirmed)
	{
		timer = RegisterTimeout(USER_TIMEOUT, send_keepalive);
		RegisterXactCallback(start_timer_before_commit, NULL);
		wrapped.copy.walrcv_send = send_confirmed;
		wrapped.copy.walrcv_receive = receive_and_confirm;
		wrapped.copy.walrcv_endstreaming = end_streaming;
	}
	if (pgq_is_member())
	{
		/* This worker reports the commits of its predecessor, and assumes that they are flushed. */
		(void) replorigin_session_get_progress(true);
		await_free_slot(conn, options->slotname);
	}
	started = (real_functions->walrcv_startstreaming) (conn, options);
	inner = *(PGconn **) conn;
	if (PQserverVersion(inner) == walrcv_server_version(conn))
		libpq_conn = inner;
	return started;
}

/* Wrap libpqwalreceiver.  Called from _PG_init() in the postmaster, after pgq_stream_init(). */
void
pgq_subscription_stream_init(void)
{
	real_functions = WalReceiverFunctions;
	wrapped.copy = *real_functions;
	wrapped.copy.walrcv_startstreaming = start_streaming;
	WalReceiverFunctions = &wrapped.copy;
}
