/*
 * proxy_io.c
 *	  Passes bytes between a client and the leader, where its session is.
 *
 * Of both it follows where messages begin: so an error of this server never lands inside of a
 * message, and it is known whether the client waits for an answer.  Of the beginning of the session
 * the client gets all but the login, with the key by which this process is cancelled.
 *
 * Writing to the leader must never block, for it may wait for us to read.  A client that does not
 * read is waited for, as every server does, but signals are obeyed meanwhile: replay waits until
 * each process has seen that a database or tablespace goes.
 *
 * Rules:
 *	J8	who waits for an answer when the leader is lost, or this session ends, gets none: its
 *		transaction may have been committed.  Who waits for nothing gets 57P01
 */
#include "postgres.h"

#include <sys/socket.h>
#ifdef USE_OPENSSL
#include <openssl/err.h>
#include <openssl/ssl.h>
#endif

#include "access/xact.h"
#include "libpq-fe.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "port/pg_bswap.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "storage/sinval.h"
#include "tcop/tcopprot.h"
#include "utils/backend_status.h"
#include "utils/memutils.h"
#include "utils/ps_status.h"
#include "utils/wait_event.h"

#include "base/compat.h"
#include "proxy.h"

/* Port keeps its layout without the GSSAPI headers, which a build need not have. */
#undef ENABLE_GSS
#include "libpq/auth.h"
#include "libpq/libpq.h"

#define CHUNK_SIZE			16384
#define STARTUP_RESPONSE_MAX	(1024 * 1024)	/* a login trigger may say something */
#define STARTUP_POLL_MS	200		/* whether the client is still there */
#define IDLE_CHECK_MS		1000	/* of both: is that still the leader, and there? */

/* Where in its messages one side is. */
typedef struct MessageTracker
{
	uint8		header[5];
	int			header_length;		/* bytes of it */
	uint32		body_remaining;			/* of the body */
	char		type;
} MessageTracker;

static MessageTracker client;
static MessageTracker server;
static int	pending_ready_count = 0;			/* ReadyForQuery that the client waits for */
static char xact_status = 'I';	/* as the last one has said: idle, in one, in a failed one */

/* From the client to the server. */
static struct
{
	char		bytes[CHUNK_SIZE];
	int			from;
	int			to;
}			to_server;

static bool client_gone = false;
static bool writing_to_client = false;	/* to the client: it may have a part of a message */
static PgqProxyCancelKey cancel_key;			/* by which the session is cancelled there */

#ifdef USE_OPENSSL
static SSL *tls = NULL;			/* of the connection to the server; NULL: none */
#endif

static void process_proxy_interrupts(PGconn *conn);

/* ---- the server ----------------------------------------------------------------------------- */

/* Bytes; 0: none now; -1: the end. */
static int
server_read(PGconn *conn, char *bytes, int size)
{
	int			n;

#ifdef USE_OPENSSL
	if (tls != NULL)
	{
		ERR_clear_error();
		n = SSL_read(tls, bytes, size);
		if (n > 0)
			return n;
		n = SSL_get_error(tls, n);
		return n == SSL_ERROR_WANT_READ || n == SSL_ERROR_WANT_WRITE ? 0 : -1;
	}
#endif
	n = (int) recv(PQsocket(conn), bytes, size, 0);
	if (n > 0)
		return n;
	return n < 0 && (errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR) ? 0 : -1;
}

static int
server_write(PGconn *conn, const char *bytes, int size)
{
	int			n;

#ifdef USE_OPENSSL
	if (tls != NULL)
	{
		ERR_clear_error();
		n = SSL_write(tls, bytes, size);
		if (n > 0)
			return n;
		n = SSL_get_error(tls, n);
		return n == SSL_ERROR_WANT_READ || n == SSL_ERROR_WANT_WRITE ? 0 : -1;
	}
#endif
	n = (int) send(PQsocket(conn), bytes, size, MSG_NOSIGNAL);
	if (n > 0)
		return n;
	return n < 0 && (errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR) ? 0 : -1;
}

/* ---- the client ----------------------------------------------------------------------------- */

/* Waits until all of it is away. */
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
		(void) WaitLatchOrSocket(MyLatch, WL_LATCH_SET | WL_EXIT_ON_PM_DEATH | WL_SOCKET_WRITEABLE,
								 MyProcPort->sock, -1, WAIT_EVENT_CLIENT_WRITE);
		process_proxy_interrupts(conn);
	}
	writing_to_client = false;
}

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

/* What it has sent before it was answered lies in PostgreSQL's buffer. */
static int
read_buffered_client_bytes(char *bytes, int size)
{
	int			n = 0;

	pq_startmsgread();
	while (n < size && pgq_client_has_buffered_data())
		bytes[n++] = (char) pq_getbyte();
	return n;
}

/* ---- messages ------------------------------------------------------------------------------- */

static bool
at_message_boundary(const MessageTracker *tracker)
{
	return tracker->header_length == 0 && tracker->body_remaining == 0;
}

/* The client has been answered all that it asked. */
static bool
is_session_idle(void)
{
	return pending_ready_count == 0 && at_message_boundary(&client) && at_message_boundary(&server);
}

/*
 * One Sync of a copy to the server is ignored if the copy began in the extended protocol: libpq
 * sends one before the data and one behind them, other drivers only the latter.
 */
static void
update_pending_ready_count(const MessageTracker *tracker, char previous_type)
{
	if (tracker == &server)
		pending_ready_count -= tracker->type == 'Z' && pending_ready_count > 0;
	else if (tracker->type == 'Q' || tracker->type == 'F' ||
			 (tracker->type == 'S' && (pending_ready_count == 0 || (previous_type != 'c' && previous_type != 'f'))))
		pending_ready_count++;
}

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
		tracker->body_remaining -= Min(tracker->body_remaining, (uint32) sizeof(tracker->body_remaining));
		update_pending_ready_count(tracker, previous_type);
	}
}

/* ---- how a session begins ------------------------------------------------------------------- */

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
 * 57P01 to 57P03: that server ends, or does not lead any more.  Another one may.  So may another
 * standby when one is full (53300).
 */
static bool
is_retryable_error(const char *fields, uint32 size)
{
	const char *end = fields + size;

	for (const char *at = fields; at < end && *at != '\0'; at += strnlen(at, end - at) + 1)
	{
		if (*at == 'C')
			return end - at > 5 && (strncmp(at + 1, "57P0", 4) == 0 ||
									(strncmp(at + 1, "53300", 5) == 0 && pgq_proxy_any_standby_ok()));
	}
	return false;
}

typedef enum StartupResult
{
	STARTUP_INCOMPLETE,				/* is to come */
	STARTUP_READY,
	STARTUP_REJECTED,			/* the client is to hear why */
	STARTUP_RETRY			/* it is not */
} StartupResult;

/* Moves what is for the client from one text to the other: whole messages. */
static StartupResult
filter_startup_messages(StringInfo received, StringInfo response)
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
		if (message[0] == 'E' && is_retryable_error(message + 5, size - 4))
			return STARTUP_RETRY;
		if (message[0] == 'K')
		{
			cancel_key.size = Min(size - 4, (uint32) sizeof(cancel_key.bytes));
			memcpy(cancel_key.bytes, message + 5, cancel_key.size);
			append_local_backend_key(response);
		}
		else if (message[0] != 'R')
			appendBinaryStringInfo(response, message, (int) size + 1);
		if (message[0] == 'E')
			return STARTUP_REJECTED;
		if (message[0] == 'Z')
			return STARTUP_READY;
	}
	return STARTUP_INCOMPLETE;
}

static StartupResult
start_remote_session(PGconn *conn, const StringInfoData *message, StringInfo response, StringInfo received)
{
	static char bytes[CHUNK_SIZE];
	StartupResult	state = STARTUP_INCOMPLETE;
	int			sent = 0;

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
		state = filter_startup_messages(received, response);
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
		if (pgq_proxy_is_target_outdated())
			return STARTUP_RETRY;
	}
	return state == STARTUP_INCOMPLETE ? STARTUP_RETRY : state;
}

/* ---- signals -------------------------------------------------------------------------------- */

/*
 * A cancel request is for the leader.  PostgreSQL would raise an error for it, which ends a process
 * that has no statement.  Hence the hold in pgq_proxy_run_session(): a second request may arrive while the
 * first is passed on.
 */
static void
process_proxy_interrupts(PGconn *conn)
{
	ResetLatch(MyLatch);
	if (QueryCancelPending)
	{
		QueryCancelPending = false;
		pgq_proxy_forward_cancel(PQsocket(conn), &cancel_key);
	}
	if (ProcDiePending)
	{
		/* a statement there would not notice that its client is gone */
		if (pending_ready_count > 0)
			pgq_proxy_forward_cancel(PQsocket(conn), &cancel_key);
		if (writing_to_client || pending_ready_count > 0 || !at_message_boundary(&server))
			whereToSendOutput = DestNone;	/* J8 */
	}
	CHECK_FOR_INTERRUPTS();
	if (catchupInterruptPending)
		ProcessCatchupInterrupt();
}

/* ---- both directions ------------------------------------------------------------------------ */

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

/* The server has gone.  Its last message may have said why, or the client has said goodbye. */
pg_noreturn static void
exit_on_server_loss(void)
{
	if (is_session_idle() && !client_gone && client.type != 'X' && server.type != 'E')
		ereport(FATAL,
				(errcode(ERRCODE_ADMIN_SHUTDOWN),
				 errmsg("terminating connection: the leader has ended this session"),
				 errhint("Reconnect.")));
	whereToSendOutput = DestNone;
	proc_exit(0);
}

/* True when there may be more at once. */
static bool
forward_to_client(PGconn *conn)
{
	static char bytes[CHUNK_SIZE];
	int			n = server_read(conn, bytes, CHUNK_SIZE);

	if (n < 0)
		exit_on_server_loss();
	track_messages(&server, bytes, n);
	client_write(conn, bytes, n);
	return n == CHUNK_SIZE || (n > 0 && PQsslInUse(conn));
}

/* Likewise.  What the server said before it left is still to be read. */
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
		/* a cancel request that was answered before the client sent this is for what was before */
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

/* Whoever looks for idle or endless sessions on this server finds those that are. */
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
	pgstat_report_activity(state, state == STATE_RUNNING || shown == STATE_UNDEFINED ? activity : NULL);
	shown = state;
}

pg_noreturn static void
proxy_main_loop(PGconn *conn, const char *activity)
{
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
		if (InterruptPending)
			process_proxy_interrupts(conn);
		if (client_has_more || server_has_more)
			continue;

		report_session_activity(activity);
		/* a server that comes to rest sends it away as any session that waits for its client */
		count = WaitEventSetWait(to_server.from < to_server.to ? only_server : both, IDLE_CHECK_MS, events,
								 lengthof(events),
								 is_session_idle() ? WAIT_EVENT_CLIENT_READ : PG_WAIT_EXTENSION);
		if (count == 0 && (pgq_proxy_is_target_outdated() || pgq_proxy_is_peer_unreachable(PQsocket(conn))))
			exit_on_server_loss();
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

void
pgq_proxy_run_session(PGconn *conn, const char *target, const StringInfoData *message, char **reason)
{
	StringInfoData received;
	StringInfoData response;
	char		activity[256];
	StartupResult	state;

#ifdef USE_OPENSSL
	tls = PQsslStruct(conn, "OpenSSL");
#endif
	initStringInfo(&received);
	initStringInfo(&response);
	snprintf(activity, sizeof(activity), "quorum: session on %s, process %d", target, PQbackendPID(conn));
	state = start_remote_session(conn, message, &response, &received);
	if (state == STARTUP_RETRY)
	{
		*reason = "The server there did not take the session.";
		return;
	}
	HOLD_CANCEL_INTERRUPTS();
	(void) pq_flush();
	client_write(conn, response.data, response.len);
	if (state == STARTUP_REJECTED)
	{
		whereToSendOutput = DestNone;
		proc_exit(0);
	}
	track_messages(&server, received.data + received.cursor, received.len - received.cursor);
	client_write(conn, received.data + received.cursor, received.len - received.cursor);
	to_server.to = read_buffered_client_bytes(to_server.bytes, CHUNK_SIZE);
	track_messages(&client, to_server.bytes, to_server.to);

	/* J3 */
	AbortOutOfAnyTransaction();
	MemoryContextSwitchTo(TopMemoryContext);
	set_ps_display(activity);
	proxy_main_loop(conn, activity);
}
