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

#define CHUNK			16384
#define GREETING_MAX	(1024 * 1024)	/* a login trigger may say something */
#define LOOK_AGAIN_MS	200		/* whether the client is still there */
#define SILENCE_MS		1000	/* of both: is that still the leader, and there? */

/* Where in its messages one side is. */
typedef struct Side
{
	uint8		head[5];
	int			in_head;		/* bytes of it */
	uint32		left;			/* of the body */
	char		type;
} Side;

static Side client;
static Side server;
static int	owed = 0;			/* ReadyForQuery that the client waits for */
static char transaction = 'I';	/* as the last one has said: idle, in one, in a failed one */

/* From the client to the server. */
static struct
{
	char		bytes[CHUNK];
	int			from;
	int			to;
}			up;

static bool client_gone = false;
static bool writing = false;	/* to the client: it may have a part of a message */
static PgqRelayKey key;			/* by which the session is cancelled there */

#ifdef USE_OPENSSL
static SSL *tls = NULL;			/* of the connection to the server; NULL: none */
#endif

static void obey_signals(PGconn *conn);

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
	writing = true;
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
		obey_signals(conn);
	}
	writing = false;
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
take_early_bytes(char *bytes, int size)
{
	int			n = 0;

	pq_startmsgread();
	while (n < size && pgq_client_has_buffered_data())
		bytes[n++] = (char) pq_getbyte();
	return n;
}

/* ---- messages ------------------------------------------------------------------------------- */

static bool
is_between(const Side *side)
{
	return side->in_head == 0 && side->left == 0;
}

/* The client has been answered all that it asked. */
static bool
rests(void)
{
	return owed == 0 && is_between(&client) && is_between(&server);
}

/*
 * One Sync of a copy to the server is ignored if the copy began in the extended protocol: libpq
 * sends one before the data and one behind them, other drivers only the latter.
 */
static void
count(const Side *side, char before)
{
	if (side == &server)
		owed -= side->type == 'Z' && owed > 0;
	else if (side->type == 'Q' || side->type == 'F' ||
			 (side->type == 'S' && (owed == 0 || (before != 'c' && before != 'f'))))
		owed++;
}

static void
follow(Side *side, const char *bytes, int size)
{
	for (int at = 0; at < size;)
	{
		char		before = side->type;

		if (side->left > 0)
		{
			uint32		here = Min(side->left, (uint32) (size - at));

			if (side->type == 'Z')
				transaction = bytes[at];
			at += (int) here;
			side->left -= here;
			continue;
		}
		side->head[side->in_head++] = (uint8) bytes[at++];
		if (side->in_head < (int) sizeof(side->head))
			continue;
		side->in_head = 0;
		side->type = (char) side->head[0];
		memcpy(&side->left, side->head + 1, sizeof(side->left));
		side->left = pg_ntoh32(side->left);
		side->left -= Min(side->left, (uint32) sizeof(side->left));
		count(side, before);
	}
}

/* ---- how a session begins ------------------------------------------------------------------- */

static void
add_own_key(StringInfo greeting)
{
	uint8		own[PGQ_CANCEL_KEY_MAX];
	int			key_size = pgq_copy_cancel_key(own);
	uint32		size = pg_hton32((uint32) (2 * sizeof(uint32) + key_size));
	uint32		pid = pg_hton32((uint32) MyProcPid);

	appendStringInfoChar(greeting, 'K');
	appendBinaryStringInfo(greeting, (const char *) &size, sizeof(size));
	appendBinaryStringInfo(greeting, (const char *) &pid, sizeof(pid));
	appendBinaryStringInfo(greeting, (const char *) own, key_size);
}

/*
 * 57P01 to 57P03: that server ends, or does not lead any more.  Another one may.  So may another
 * standby when one is full (53300).
 */
static bool
is_passing(const char *fields, uint32 size)
{
	const char *end = fields + size;

	for (const char *at = fields; at < end && *at != '\0'; at += strnlen(at, end - at) + 1)
	{
		if (*at == 'C')
			return end - at > 5 && (strncmp(at + 1, "57P0", 4) == 0 ||
									(strncmp(at + 1, "53300", 5) == 0 && pgq_relay_has_choice()));
	}
	return false;
}

typedef enum Beginning
{
	BEGINNING_MORE,				/* is to come */
	BEGINNING_DONE,
	BEGINNING_REFUSED,			/* the client is to hear why */
	BEGINNING_ELSEWHERE			/* it is not */
} Beginning;

/* Moves what is for the client from one text to the other: whole messages. */
static Beginning
sort_out(StringInfo heard, StringInfo greeting)
{
	while (heard->len - heard->cursor >= 5)
	{
		char	   *message = heard->data + heard->cursor;
		uint32		size;

		memcpy(&size, message + 1, sizeof(size));
		size = pg_ntoh32(size);
		if (size < sizeof(size) || size > GREETING_MAX)
			return BEGINNING_ELSEWHERE;
		if ((uint32) (heard->len - heard->cursor) < size + 1)
			return BEGINNING_MORE;
		heard->cursor += (int) size + 1;
		if (message[0] == 'E' && is_passing(message + 5, size - 4))
			return BEGINNING_ELSEWHERE;
		if (message[0] == 'K')
		{
			key.size = Min(size - 4, (uint32) sizeof(key.bytes));
			memcpy(key.bytes, message + 5, key.size);
			add_own_key(greeting);
		}
		else if (message[0] != 'R')
			appendBinaryStringInfo(greeting, message, (int) size + 1);
		if (message[0] == 'E')
			return BEGINNING_REFUSED;
		if (message[0] == 'Z')
			return BEGINNING_DONE;
	}
	return BEGINNING_MORE;
}

static Beginning
begin(PGconn *conn, const StringInfoData *message, StringInfo greeting, StringInfo heard)
{
	static char bytes[CHUNK];
	Beginning	state = BEGINNING_MORE;
	int			sent = 0;

	while (state == BEGINNING_MORE && heard->len < GREETING_MAX)
	{
		int			written = sent < message->len ?
			server_write(conn, message->data + sent, message->len - sent) : 0;
		int			n = server_read(conn, bytes, CHUNK);

		if (written > 0)
			sent += written;
		if (n < 0)
			return BEGINNING_ELSEWHERE;
		appendBinaryStringInfo(heard, bytes, n);
		state = sort_out(heard, greeting);
		if (n > 0 || written > 0)
			continue;
		(void) WaitLatchOrSocket(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH |
								 WL_SOCKET_READABLE |
								 (sent < message->len ? WL_SOCKET_WRITEABLE : 0),
								 PQsocket(conn), LOOK_AGAIN_MS, PG_WAIT_EXTENSION);
		ResetLatch(MyLatch);
		CHECK_FOR_INTERRUPTS();
		if (!pq_check_connection())
			proc_exit(0);
		if (pgq_relay_is_replaced())
			return BEGINNING_ELSEWHERE;
	}
	return state == BEGINNING_MORE ? BEGINNING_ELSEWHERE : state;
}

/* ---- signals -------------------------------------------------------------------------------- */

/*
 * A cancel request is for the leader.  PostgreSQL would raise an error for it, which ends a process
 * that has no statement.  Hence the hold in pgq_relay_run(): a second request may arrive while the
 * first is passed on.
 */
static void
obey_signals(PGconn *conn)
{
	ResetLatch(MyLatch);
	if (QueryCancelPending)
	{
		QueryCancelPending = false;
		pgq_relay_cancel(PQsocket(conn), &key);
	}
	if (ProcDiePending)
	{
		/* a statement there would not notice that its client is gone */
		if (owed > 0)
			pgq_relay_cancel(PQsocket(conn), &key);
		if (writing || owed > 0 || !is_between(&server))
			whereToSendOutput = DestNone;	/* J8 */
	}
	CHECK_FOR_INTERRUPTS();
	if (catchupInterruptPending)
		ProcessCatchupInterrupt();
}

/* ---- both directions ------------------------------------------------------------------------ */

static WaitEventSet *
make_set(PGconn *conn, bool with_client)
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
leave(void)
{
	if (rests() && !client_gone && client.type != 'X' && server.type != 'E')
		ereport(FATAL,
				(errcode(ERRCODE_ADMIN_SHUTDOWN),
				 errmsg("terminating connection: the leader has ended this session"),
				 errhint("Reconnect.")));
	whereToSendOutput = DestNone;
	proc_exit(0);
}

/* True when there may be more at once. */
static bool
pass_down(PGconn *conn)
{
	static char bytes[CHUNK];
	int			n = server_read(conn, bytes, CHUNK);

	if (n < 0)
		leave();
	follow(&server, bytes, n);
	client_write(conn, bytes, n);
	return n == CHUNK || (n > 0 && PQsslInUse(conn));
}

/* Likewise.  What the server said before it left is still to be read. */
static bool
pass_up(PGconn *conn, bool *server_has_more)
{
	int			n;

	if (up.from == up.to)
	{
		up.from = 0;
		up.to = client_read(up.bytes, CHUNK);
		follow(&client, up.bytes, up.to);
		if (up.to == 0)
			return false;
		/* a cancel request that was answered before the client sent this is for what was before */
		if (QueryCancelPending)
			obey_signals(conn);
	}
	n = server_write(conn, up.bytes + up.from, up.to - up.from);
	if (n < 0)
	{
		*server_has_more = true;
		n = up.to - up.from;
	}
	up.from += n;
	return up.from == up.to && MyProcPort->ssl_in_use;
}

/* Whoever looks for idle or endless sessions on this server finds those that are. */
static void
show_state(const char *note)
{
	static BackendState shown = STATE_UNDEFINED;
	BackendState state = !rests() ? STATE_RUNNING :
		transaction == 'I' ? STATE_IDLE :
		transaction == 'T' ? STATE_IDLEINTRANSACTION : STATE_IDLEINTRANSACTION_ABORTED;

	if (state == shown)
		return;
	if (state == STATE_RUNNING)
		SetCurrentStatementStartTimestamp();
	pgstat_report_activity(state, state == STATE_RUNNING || shown == STATE_UNDEFINED ? note : NULL);
	shown = state;
}

pg_noreturn static void
pump(PGconn *conn, const char *note)
{
	WaitEventSet *both = make_set(conn, true);
	WaitEventSet *only_server = make_set(conn, false);
	bool		client_has_more = true;
	bool		server_has_more = true;

	while (!client_gone)
	{
		WaitEvent	events[4];
		int			count;

		if (client_has_more || up.from < up.to)
			client_has_more = pass_up(conn, &server_has_more);
		if (server_has_more)
			server_has_more = pass_down(conn);
		if (InterruptPending)
			obey_signals(conn);
		if (client_has_more || server_has_more)
			continue;

		show_state(note);
		/* a server that comes to rest sends it away as any session that waits for its client */
		count = WaitEventSetWait(up.from < up.to ? only_server : both, SILENCE_MS, events,
								 lengthof(events),
								 rests() ? WAIT_EVENT_CLIENT_READ : PG_WAIT_EXTENSION);
		if (count == 0 && (pgq_relay_is_replaced() || pgq_relay_is_lost(PQsocket(conn))))
			leave();
		for (int i = 0; i < count; i++)
		{
			if (events[i].events & WL_LATCH_SET)
				obey_signals(conn);
			server_has_more |= events[i].user_data == conn;
			client_has_more |= events[i].user_data == MyProcPort;
		}
	}
	proc_exit(0);
}

void
pgq_relay_run(PGconn *conn, const char *place, const StringInfoData *message, char **why)
{
	StringInfoData heard;
	StringInfoData greeting;
	char		note[256];
	Beginning	state;

#ifdef USE_OPENSSL
	tls = PQsslStruct(conn, "OpenSSL");
#endif
	initStringInfo(&heard);
	initStringInfo(&greeting);
	snprintf(note, sizeof(note), "quorum: session on %s, process %d", place, PQbackendPID(conn));
	state = begin(conn, message, &greeting, &heard);
	if (state == BEGINNING_ELSEWHERE)
	{
		*why = "The server there did not take the session.";
		return;
	}
	HOLD_CANCEL_INTERRUPTS();
	(void) pq_flush();
	client_write(conn, greeting.data, greeting.len);
	if (state == BEGINNING_REFUSED)
	{
		whereToSendOutput = DestNone;
		proc_exit(0);
	}
	follow(&server, heard.data + heard.cursor, heard.len - heard.cursor);
	client_write(conn, heard.data + heard.cursor, heard.len - heard.cursor);
	up.to = take_early_bytes(up.bytes, CHUNK);
	follow(&client, up.bytes, up.to);

	/* J3 */
	AbortOutOfAnyTransaction();
	MemoryContextSwitchTo(TopMemoryContext);
	set_ps_display(note);
	pump(conn, note);
}
