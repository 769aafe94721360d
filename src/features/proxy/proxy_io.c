/*
 * proxy_io.c
 *	  Copy protocol data between a client and the server that runs its forwarded session.
 *
 * This code runs in the forwarding backend; "server" means the target.  We track message boundaries
 * in both directions, so that a local error is never inserted into the middle of a message and we
 * know whether the client is waiting for a response.  Of the server's startup messages, the client
 * receives AuthenticationOk only if it has not had one yet, and the cancel key is replaced by that
 * of this backend.  While we copy, whereToSendOutput is DestNone, because PostgreSQL would
 * otherwise write notices from its signal handlers into the stream.
 *
 * Writing to the server must never block, because the server may be waiting for us to read.  We do
 * wait for a client that does not read, as any backend does, but keep processing interrupts: replay
 * of a database or tablespace drop waits until every process has acknowledged it.
 *
 * If the server is lost or this backend is terminated while the client waits for a response, the
 * connection is closed without an error message, because the transaction may have committed.  An
 * idle client receives SQLSTATE 57P01 (rule J8).
 *
 * When this server shuts down or restarts as planned, the session ends between two transactions, or
 * after SHUTDOWN_GRACE_US at the latest (rule J15).
 */
#include "postgres.h"

#include <signal.h>
#include <sys/socket.h>
#include <openssl/err.h>
#include <openssl/ssl.h>

#include "access/xact.h"
#include "access/xlog.h"
#include "libpq-fe.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "port/pg_bswap.h"
#include "postmaster/postmaster.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "storage/sinval.h"
#include "tcop/tcopprot.h"
#include "utils/backend_status.h"
#include "utils/memutils.h"
#include "utils/ps_status.h"
#include "utils/timeout.h"
#include "utils/wait_event.h"

#include "base/compat.h"
#include "base/libpq_backend.h"
#include "base/shmem.h"
#include "commit/switchover_drain.h"
#include "proxy.h"

#define CHUNK_SIZE				16384
#define STARTUP_RESPONSE_MAX	(1024 * 1024)	/* generous, since a login trigger may send
												 * messages */
#define STARTUP_POLL_MS			200	/* during startup, how often to check that client and remote
									 * server are still there */
#define IDLE_CHECK_MS			1000	/* without traffic for this long, check whether the server
										 * is lost */
#define SHUTDOWN_GRACE_US		UINT64CONST(5000000)
#define SHUTDOWN_POLL_MS		100

/* Current position within the protocol messages sent by the client or by the server. */
typedef struct MessageTracker
{
	uint8		header[5];
	int			header_length;	/* header bytes seen so far */
	uint32		body_remaining;	/* body bytes still to come */
	char		type;
} MessageTracker;

static MessageTracker client;
static MessageTracker server;
static int	pending_ready_count = 0;	/* ReadyForQuery messages that the client is waiting for */
static bool sync_outstanding = false;	/* an extended-protocol request awaits its Sync */
static char xact_status = 'I';	/* status in the last ReadyForQuery: 'I', 'T' or 'E' */

/* Data read from the client.  The bytes between "from" and "to" are not yet sent to the server. */
static struct
{
	char		bytes[CHUNK_SIZE];
	int			from;
	int			to;
}			to_server;

static bool client_gone = false;
static bool must_check_target = true;	/* the latch was set, perhaps for a leader change */
static bool writing_to_client = false;	/* the client may have received a partial message */
static volatile sig_atomic_t shutdown_requested = false;
static struct sigaction previous_sigterm;
static PgqProxyCancelKey cancel_key;	/* cancel key of the backend on the server */

static SSL *tls = NULL;			/* TLS state of the server connection; NULL = no TLS */

static void process_proxy_interrupts(PGconn *conn);

/* ---- Server I/O ---- */

/* Convert the result of a read or write: the byte count, 0 to try again, or -1 on failure. */
static int
io_result(int n)
{
	if (n > 0)
		return n;
	if (tls == NULL)
		return n < 0 && (errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR) ? 0 : -1;
	n = SSL_get_error(tls, n);
	return n == SSL_ERROR_WANT_READ || n == SSL_ERROR_WANT_WRITE ? 0 : -1;
}

/*
 * Read from the server without blocking.  Returns the byte count, 0 if no data is available, or -1
 * on EOF or error.
 */
static int
server_read(PGconn *conn, char *bytes, int size)
{
	if (tls == NULL)
		return io_result((int) recv(PQsocket(conn), bytes, size, 0));
	ERR_clear_error();
	return io_result(SSL_read(tls, bytes, size));
}

/*
 * Write to the server without blocking.  Returns the byte count, 0 if it would block, or -1 on
 * error.
 */
static int
server_write(PGconn *conn, const char *bytes, int size)
{
	if (tls == NULL)
		return io_result((int) send(PQsocket(conn), bytes, size, MSG_NOSIGNAL));
	ERR_clear_error();
	return io_result(SSL_write(tls, bytes, size));
}

/* ---- Client I/O ---- */

/*
 * Write all bytes to the client, processing interrupts while waiting.  Sets client_gone on failure.
 */
static void
client_write(PGconn *conn, char *bytes, int size)
{
	MyProcPort->noblock = true;
	writing_to_client = true;
	while (size > 0 && !client_gone)
	{
		ssize_t		n;

		errno = 0;
		n = secure_write(MyProcPort, bytes, size);
		if (n > 0)
		{
			bytes += n;
			size -= (int) n;
			continue;
		}
		if (n == 0 || (errno != EAGAIN && errno != EWOULDBLOCK && errno != EINTR))
		{
			client_gone = true;
			break;
		}
		(void) WaitLatchOrSocket(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH |
								 WL_SOCKET_WRITEABLE,
								 MyProcPort->sock, IDLE_CHECK_MS,
								 WAIT_EVENT_CLIENT_WRITE);
		process_proxy_interrupts(conn);
	}
	writing_to_client = false;
}

/*
 * Read from the client without blocking, and return the byte count.  Sets client_gone on EOF or
 * error.
 */
static int
client_read(char *bytes, int size)
{
	ssize_t		n;

	MyProcPort->noblock = true;
	errno = 0;
	n = secure_read(MyProcPort, bytes, size);
	if (n == 0 || (n < 0 && errno != EAGAIN && errno != EWOULDBLOCK && errno != EINTR))
		client_gone = true;
	return n > 0 ? (int) n : 0;
}

/*
 * Return data that the client sent before its login was answered, and that is already in
 * PostgreSQL's receive buffer.
 */
static int
read_buffered_client_bytes(char *bytes, int size)
{
	int			n = 0;

	pq_startmsgread();
	while (n < size && pgq_client_has_buffered_data())
		bytes[n++] = (char) pq_getbyte();
	return n;
}

/* ---- Message tracking ---- */

static bool
at_message_boundary(const MessageTracker *tracker)
{
	return tracker->header_length == 0 && tracker->body_remaining == 0;
}

/*
 * Return true if the server may be working for the client.  A request in the extended protocol
 * counts from its first message: Execute runs a COMMIT, and Flush returns the result, without any
 * Sync.
 */
static bool
has_request_in_progress(void)
{
	return pending_ready_count > 0 || sync_outstanding;
}

/* Return true if all client requests have been answered and no message is partially transferred. */
static bool
is_session_idle(void)
{
	return !has_request_in_progress() && at_message_boundary(&client) &&
		at_message_boundary(&server);
}

/*
 * Update the number of expected ReadyForQuery messages for a new message.  Query, FunctionCall and
 * Sync each produce one.
 *
 * In the extended protocol, the server ignores a Sync sent during COPY FROM STDIN.  libpq sends one
 * Sync before the data and one after it, while other drivers send only the latter.  A Sync after
 * CopyDone or CopyFail is therefore counted only if no response is pending.
 */
static void
update_pending_ready_count(const MessageTracker *tracker, char previous_type)
{
	if (tracker == &server)
	{
		pending_ready_count -= tracker->type == 'Z' && pending_ready_count > 0;
		return;
	}
	if (tracker->type == 'P' || tracker->type == 'B' || tracker->type == 'E' ||
		tracker->type == 'D' || tracker->type == 'C')
		sync_outstanding = true;
	else if (tracker->type == 'S' || tracker->type == 'Q' || tracker->type == 'F')
		sync_outstanding = false;
	if (tracker->type == 'Q' || tracker->type == 'F' ||
		(tracker->type == 'S' &&
		 (pending_ready_count == 0 || (previous_type != 'c' && previous_type != 'f'))))
		pending_ready_count++;
}

/* Collect the next part of a ParameterStatus message from the server, and act on a short one. */
static void
track_parameter_status(const char *bytes, uint32 size, bool is_last)
{
	static char body[PGQ_PROXY_TCP_REPORT_SIZE];
	static size_t length = 0;

	if (length + size <= sizeof(body))
		memcpy(body + length, bytes, size);
	length += size;
	if (!is_last)
		return;
	if (length <= sizeof(body))
		pgq_proxy_apply_tcp_setting(body, length);
	length = 0;
}

/* Advance the tracker over forwarded bytes, updating pending_ready_count and xact_status. */
static void
track_messages(MessageTracker *tracker, const char *bytes, int size)
{
	for (int at = 0; at < size;)
	{
		char		previous_type = tracker->type;

		if (tracker->body_remaining > 0)
		{
			uint32		here = Min(tracker->body_remaining, (uint32) (size - at));

			if (tracker->type == 'Z')
				xact_status = bytes[at];
			else if (tracker->type == 'S' && tracker == &server)
				track_parameter_status(bytes + at, here, here == tracker->body_remaining);
			at += (int) here;
			tracker->body_remaining -= here;
			continue;
		}
		tracker->header[tracker->header_length++] = (uint8) bytes[at++];
		if (tracker->header_length < (int) sizeof(tracker->header))
			continue;
		tracker->header_length = 0;
		tracker->type = (char) tracker->header[0];
		memcpy(&tracker->body_remaining, tracker->header + 1, sizeof(tracker->body_remaining));
		tracker->body_remaining = pg_ntoh32(tracker->body_remaining);
		tracker->body_remaining -= Min(tracker->body_remaining,
									   (uint32) sizeof(tracker->body_remaining));
		update_pending_ready_count(tracker, previous_type);
	}
}

/* ---- Session startup ---- */

static void
append_local_backend_key(StringInfo response)
{
	uint8		own[PGQ_CANCEL_KEY_MAX];
	int			key_size = pgq_copy_cancel_key(own);
	uint32		size = pg_hton32((uint32) (2 * sizeof(uint32) + key_size));
	uint32		pid = pg_hton32((uint32) MyProcPid);

	appendStringInfoChar(response, 'K');
	appendBinaryStringInfo(response, (const char *) &size, sizeof(size));
	appendBinaryStringInfo(response, (const char *) &pid, sizeof(pid));
	appendBinaryStringInfo(response, (const char *) own, key_size);
}

/*
 * Return true if the fields of an ErrorResponse have SQLSTATE 57P0x: the server is shutting down,
 * or is no longer the leader.
 */
static bool
is_shutdown_error(const char *fields, uint32 size)
{
	const char *end = fields + size;

	for (const char *at = fields; at < end && *at != '\0'; at += strnlen(at, end - at) + 1)
	{
		if (*at == 'C')
			return end - at > 5 && strncmp(at + 1, "57P0", 4) == 0;
	}
	return false;
}

/* Return true if the target was chosen as the leader, and another leader has been elected. */
static bool
is_target_deposed(const PgqProxyTarget *target)
{
	QuorumNodeId leader = pgq_shmem_get_leader();

	return target->is_leader && leader != QUORUM_NO_NODE && leader != target->member.id;
}

/* Outcome of starting the session on the server. */
typedef enum StartupResult
{
	STARTUP_INCOMPLETE,			/* more messages are expected */
	STARTUP_READY,
	STARTUP_REJECTED,			/* the server's error is passed to the client */
	STARTUP_RETRY				/* try again without telling the client */
} StartupResult;

/*
 * Move the complete messages in "received" to the response for the client, up to ReadyForQuery or
 * an error.  The server's cancel key is saved and replaced by ours.
 *
 * Only the leader's rejection is final.  A standby may be full, or may not have replayed a new
 * role, database or privilege yet (rule J12).
 */
static StartupResult
filter_startup_messages(bool from_leader, StringInfo received, StringInfo response)
{
	while (received->len - received->cursor >= 5)
	{
		char	   *message = received->data + received->cursor;
		uint32		size;

		memcpy(&size, message + 1, sizeof(size));
		size = pg_ntoh32(size);
		if (size < sizeof(size) || size > STARTUP_RESPONSE_MAX)
			return STARTUP_RETRY;
		if ((uint32) (received->len - received->cursor) < size + 1)
			return STARTUP_INCOMPLETE;
		received->cursor += (int) size + 1;
		if (message[0] == 'E' && (!from_leader || is_shutdown_error(message + 5, size - 4)))
			return STARTUP_RETRY;
		if (message[0] == 'S')
			pgq_proxy_apply_tcp_setting(message + 5, size - 4);
		if (message[0] == 'K')
		{
			cancel_key.size = Min(size - 4, (uint32) sizeof(cancel_key.bytes));
			memcpy(cancel_key.bytes, message + 5, cancel_key.size);
			append_local_backend_key(response);
		}
		else if (message[0] != 'R' || ClientAuthInProgress)
			appendBinaryStringInfo(response, message, (int) size + 1);
		if (message[0] == 'E')
			return STARTUP_REJECTED;
		if (message[0] == 'Z')
			return STARTUP_READY;
	}
	return STARTUP_INCOMPLETE;
}

/*
 * Send the ticket, which describes our client, to the target, and collect the target's startup
 * messages.  Exits if the client disconnects.
 */
static StartupResult
start_remote_session(const PgqProxyTarget *target, const char *ticket, StringInfo response,
					 StringInfo received)
{
	static char bytes[CHUNK_SIZE];
	StartupResult state = STARTUP_INCOMPLETE;
	PGconn	   *conn = target->conn;
	uint32		size = pg_hton32((uint32) (sizeof(size) + strlen(ticket)));
	StringInfo	message = makeStringInfo();
	int			sent = 0;

	appendStringInfoChar(message, PGQ_PROXY_TICKET_MSG);
	appendBinaryStringInfo(message, (const char *) &size, sizeof(size));
	appendStringInfoString(message, ticket);
	while (state == STARTUP_INCOMPLETE && received->len < STARTUP_RESPONSE_MAX)
	{
		int			written = sent < message->len ?
			server_write(conn, message->data + sent, message->len - sent) : 0;
		int			n = server_read(conn, bytes, CHUNK_SIZE);

		if (written > 0)
			sent += written;
		if (n < 0)
			return STARTUP_RETRY;
		appendBinaryStringInfo(received, bytes, n);
		state = filter_startup_messages(target->is_leader, received, response);
		if (n > 0 || written > 0)
			continue;
		(void) WaitLatchOrSocket(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH |
								 WL_SOCKET_READABLE |
								 (sent < message->len ? WL_SOCKET_WRITEABLE : 0),
								 PQsocket(conn), STARTUP_POLL_MS, PG_WAIT_EXTENSION);
		ResetLatch(MyLatch);
		CHECK_FOR_INTERRUPTS();
		if (!pq_check_connection())
			proc_exit(0);
		if (pgq_proxy_server_is_restarting() || is_target_deposed(target))
			return STARTUP_RETRY;

		/* A standby can serve the session even if we cannot connect to the leader's port. */
		if (pgq_proxy_leader_unreachable_reason() != NULL &&
			(target->is_leader || pgq_shmem_get_leader() == QUORUM_NO_NODE))
			return STARTUP_RETRY;
	}
	return state == STARTUP_INCOMPLETE ? STARTUP_RETRY : state;
}

/* ---- Interrupts ---- */

/*
 * SIGTERM handler.  The postmaster's signal means a fast shutdown or restart, which lets the
 * running transaction finish.  That of pg_terminate_backend() takes effect at once.
 */
static void
handle_sigterm(int signal, siginfo_t *info, void *context)
{
	int			saved_errno = errno;

	if (info->si_pid == PostmasterPid)
	{
		shutdown_requested = true;
		SetLatch(MyLatch);
	}
	else if ((previous_sigterm.sa_flags & SA_SIGINFO) != 0)
		previous_sigterm.sa_sigaction(signal, info, context);
	else
		previous_sigterm.sa_handler(signal);
	errno = saved_errno;
}

/*
 * Turn a shutdown request into a pending termination once the session is between transactions or
 * the grace period is over (rule J15).  The drain before a switchover is treated likewise, but has
 * its own deadline.
 */
static void
terminate_if_drained(void)
{
	static uint64 deadline = 0;

	if (shutdown_requested && deadline == 0)
		deadline = pgq_now_mono() + SHUTDOWN_GRACE_US;
	if ((is_session_idle() && xact_status == 'I' && !writing_to_client &&
		 (shutdown_requested || pgq_drain_in_progress())) ||
		(deadline != 0 && pgq_now_mono() > deadline))
		InterruptPending = ProcDiePending = true;
}

/*
 * Process pending interrupts, forwarding a query cancel to the remote server.
 *
 * CHECK_FOR_INTERRUPTS() must never act on a cancel itself: it would raise an ERROR, which ends the
 * session outside PostgreSQL's main loop.  Clearing QueryCancelPending is not enough, since a
 * second request may arrive while we forward the first.  pgq_proxy_send_ticket_and_relay()
 * therefore calls HOLD_CANCEL_INTERRUPTS().
 */
static void
process_proxy_interrupts(PGconn *conn)
{
	ResetLatch(MyLatch);
	must_check_target = true;
	if (QueryCancelPending)
	{
		QueryCancelPending = false;
		pgq_proxy_forward_cancel(conn, &cancel_key);
	}
	terminate_if_drained();
	if (ProcDiePending)
	{
		/*
		 * Cancel a running statement, which would not notice that its client is gone.  Send the
		 * error message only if no transaction can have committed unanswered, and the client has
		 * no partial message (rule J8).
		 */
		if (has_request_in_progress())
			pgq_proxy_forward_cancel(conn, &cancel_key);
		else if (!writing_to_client && at_message_boundary(&server))
			whereToSendOutput = DestRemote;
	}
	CHECK_FOR_INTERRUPTS();
	if (catchupInterruptPending)
		ProcessCatchupInterrupt();
}

/* ---- Main loop ---- */

/*
 * Create a wait event set for the forwarding loop.  If with_client is true, it waits for input from
 * the client or the server.  Otherwise it waits only for the server's socket to become readable or
 * writable.
 */
static WaitEventSet *
create_wait_set(PGconn *conn, bool with_client)
{
	WaitEventSet *set = pgq_create_wait_event_set(4);

	AddWaitEventToSet(set, WL_LATCH_SET, PGINVALID_SOCKET, MyLatch, NULL);
	AddWaitEventToSet(set, WL_EXIT_ON_PM_DEATH, PGINVALID_SOCKET, NULL, NULL);
	AddWaitEventToSet(set, with_client ? WL_SOCKET_READABLE :
					  WL_SOCKET_READABLE | WL_SOCKET_WRITEABLE, PQsocket(conn), NULL, conn);
	if (with_client)
		AddWaitEventToSet(set, WL_SOCKET_READABLE, MyProcPort->sock, NULL, MyProcPort);
	return set;
}

/*
 * Exit after losing the server.  An idle client receives SQLSTATE 57P01, unless it has sent
 * Terminate or the server's last message was already an error.
 */
pg_noreturn static void
pgq_proxy_exit_after_server_loss(void)
{
	if (!is_session_idle() || client_gone || client.type == 'X' || server.type == 'E')
		proc_exit(0);
	whereToSendOutput = DestRemote;
	ereport(FATAL,
			(errcode(ERRCODE_ADMIN_SHUTDOWN),
			 errmsg("terminating connection because the leader has ended the forwarded session"),
			 errhint("Reconnect.")));
}

/*
 * Copy one chunk from the server to the client.  Returns true if more data may be available without
 * waiting.
 */
static bool
forward_to_client(PGconn *conn)
{
	static char bytes[CHUNK_SIZE];
	int			n = server_read(conn, bytes, CHUNK_SIZE);

	if (n < 0)
		pgq_proxy_exit_after_server_loss();
	track_messages(&server, bytes, n);
	client_write(conn, bytes, n);
	return n == CHUNK_SIZE || (n > 0 && PQsslInUse(conn));
}

/*
 * Copy one chunk from the client to the server.  Returns true if more data may be available without
 * waiting.  If the write fails, sets *server_has_more so that the server's last messages are still
 * read.
 */
static bool
forward_to_server(PGconn *conn, bool *server_has_more)
{
	int			n;

	if (to_server.from == to_server.to)
	{
		to_server.from = 0;
		to_server.to = client_read(to_server.bytes, CHUNK_SIZE);
		track_messages(&client, to_server.bytes, to_server.to);
		if (to_server.to == 0)
			return false;

		/*
		 * Forward a pending cancel request first.  It was meant for the previous statement and must
		 * not hit the one just read.
		 */
		if (QueryCancelPending)
			process_proxy_interrupts(conn);
	}
	n = server_write(conn, to_server.bytes + to_server.from, to_server.to - to_server.from);
	if (n < 0)
	{
		*server_has_more = true;
		n = to_server.to - to_server.from;
	}
	to_server.from += n;
	return to_server.from == to_server.to && MyProcPort->ssl_in_use;
}

/*
 * Mirror the forwarded session's state in pg_stat_activity, so that idle and long-running sessions
 * can be found on this server too.
 */
static void
report_session_activity(const char *activity)
{
	static BackendState shown = STATE_UNDEFINED;
	BackendState state = !is_session_idle() ? STATE_RUNNING :
		xact_status == 'I' ? STATE_IDLE :
		xact_status == 'T' ? STATE_IDLEINTRANSACTION : STATE_IDLEINTRANSACTION_ABORTED;

	if (state == shown)
		return;
	if (state == STATE_RUNNING)
		SetCurrentStatementStartTimestamp();
	pgstat_report_activity(state, state == STATE_RUNNING ||
						   shown == STATE_UNDEFINED ? activity : NULL);
	shown = state;
}

/*
 * Return the wait event to report while we wait for either side.  The drain before a switchover
 * terminates backends that wait in ClientRead and have no transaction.  On the leader we therefore
 * hide that event while the forwarded session is in a transaction.
 */
static uint32
current_wait_event(void)
{
	return is_session_idle() && (xact_status == 'I' || RecoveryInProgress()) ?
		WAIT_EVENT_CLIENT_READ : PG_WAIT_EXTENSION;
}

/*
 * Copy data in both directions until either side disconnects, then exit.  We give up a deposed or
 * lost server only when neither socket is ready, so no response that has arrived is dropped.
 */
pg_noreturn static void
pgq_proxy_relay_until_disconnect(const PgqProxyTarget *target, const char *activity)
{
	PGconn	   *conn = target->conn;
	WaitEventSet *both = create_wait_set(conn, true);
	WaitEventSet *only_server = create_wait_set(conn, false);
	bool		client_has_more = true;
	bool		server_has_more = true;

	while (!client_gone)
	{
		WaitEvent	events[4];
		int			count;

		if (client_has_more || to_server.from < to_server.to)
			client_has_more = forward_to_server(conn, &server_has_more);
		if (server_has_more)
			server_has_more = forward_to_client(conn);
		terminate_if_drained();
		if (InterruptPending)
			process_proxy_interrupts(conn);
		if (client_has_more || server_has_more)
			continue;

		report_session_activity(activity);
		count = WaitEventSetWait(to_server.from < to_server.to ? only_server : both,
								 must_check_target ? 0 :
								 shutdown_requested ? SHUTDOWN_POLL_MS : IDLE_CHECK_MS, events,
								 lengthof(events), current_wait_event());
		must_check_target &= count > 0;
		if (count == 0 &&
			(is_target_deposed(target) || pgq_proxy_is_peer_unreachable(PQsocket(conn))))
			pgq_proxy_exit_after_server_loss();
		for (int i = 0; i < count; i++)
		{
			if (events[i].events & WL_LATCH_SET)
				process_proxy_interrupts(conn);
			server_has_more |= events[i].user_data == conn;
			client_has_more |= events[i].user_data == MyProcPort;
		}
	}
	proc_exit(0);
}

/*
 * Finish the startup of a backend that forwards its session during authentication, in place of the
 * rest of InitPostgres().  The backend appears in pg_stat_activity with the client's role and
 * database, although this standby may not have replayed their creation yet.  It does not attach to
 * the database, so the replay of DROP DATABASE for an earlier one of that name cannot affect it.
 */
static void
finish_startup_without_database(const PgqLoginProfile *profile)
{
	disable_timeout(STATEMENT_TIMEOUT, false);	/* implements authentication_timeout */
	ClientAuthInProgress = false;
	if (!OidIsValid(profile->role))
		return;					/* a new role, and a leader that did not answer */
	MyProc->roleId = profile->role;
	SetSessionAuthorization(profile->role, false);
	MyDatabaseId = profile->database;
	pgq_complete_backend_status();
	MyDatabaseId = InvalidOid;
	if (MyProcPort->application_name != NULL)
		pgstat_report_appname(MyProcPort->application_name);
}

/*
 * Run the client's session on the target, which must be connected.  We send it the ticket, the
 * encrypted description of the client, then copy data between client and target until either
 * disconnects, and exit.  "profile" names the client's role and database.
 *
 * Returns only if the target cannot accept the session at present.  The client has then received
 * nothing, and *reason is set.
 */
void
pgq_proxy_send_ticket_and_relay(const PgqProxyTarget *target, const char *ticket,
								const PgqLoginProfile *profile, char **reason)
{
	PGconn	   *conn = target->conn;
	struct sigaction action = {.sa_sigaction = handle_sigterm, .sa_flags = SA_SIGINFO | SA_RESTART};
	StringInfoData received;
	StringInfoData response;
	char		activity[256];
	StartupResult state;

	tls = PQsslStruct(conn, "OpenSSL");
	initStringInfo(&received);
	initStringInfo(&response);
	snprintf(activity, sizeof(activity), "quorum: session on %s:%u, process %d", target->member.host,
			 target->member.pg_port, PQbackendPID(conn));
	state = start_remote_session(target, ticket, &response, &received);
	if (state == STARTUP_RETRY)
	{
		*reason = "The target server did not accept the session.";
		return;
	}
	HOLD_CANCEL_INTERRUPTS();
	(void) pq_flush();
	whereToSendOutput = DestNone;
	if (state == STARTUP_READY && ClientAuthInProgress)
		finish_startup_without_database(profile);
	(void) sigaction(SIGTERM, &action, &previous_sigterm);
	client_write(conn, response.data, response.len);
	if (state == STARTUP_REJECTED)
		proc_exit(0);
	track_messages(&server, received.data + received.cursor, received.len - received.cursor);
	client_write(conn, received.data + received.cursor, received.len - received.cursor);
	to_server.to = read_buffered_client_bytes(to_server.bytes, CHUNK_SIZE);
	track_messages(&client, to_server.bytes, to_server.to);

	/* Hold no snapshot or lock while forwarding, so that we never block replay (rule J3). */
	AbortOutOfAnyTransaction();
	MemoryContextSwitchTo(TopMemoryContext);
	set_ps_display(activity);
	pgq_proxy_relay_until_disconnect(target, activity);
}
