/*
 * sandbox_relay.c
 *	  The address in a sandbox's DATABASE_URL: relay each connection to the current leader.
 *
 * One process copies the bytes of all connections without interpreting them, so TLS, cancel
 * requests and replication need no special treatment.  Before it accepts a connection, it checks
 * which member leads.  While none does, new connections wait in the kernel's listen queue.
 *
 * The relay also cuts its connections for the faults lost-reply and lost-host, at the request of
 * the drill process (see SandboxProgress).
 */
#include "sandbox.h"

#include <netinet/tcp.h>
#include <poll.h>
#include <sys/resource.h>
#include <unistd.h>

#define CONNECTIONS_MAX		8192
#define CHECK_SECONDS		1	/* a frozen member delays the search for the leader this long */
#define SEARCH_PAUSE_MAX_MS 100
#define SESSION_IDLE_MS		1000	/* a permanent session would block a smart shutdown */

/* One direction of a connection. */
typedef struct Stream
{
	int			from;
	int			to;
	bool		ended;			/* nothing more can be read */
	int			pending;		/* number of bytes that have been read, but not yet sent */
	const char *next;			/* the first of them */
	char		buffer[32768];
} Stream;

typedef struct Connection
{
	Stream		requests;
	Stream		replies;
	bool		awaits_reply;	/* the client was the last to send */
} Connection;

typedef struct Relay
{
	const Sandbox *sandbox;
	Connection *connections[CONNECTIONS_MAX];
	int			count;
	int			member;			/* index of the leader, or of the next member to check */
	Endpoints	session;		/* our own session on that member, if count is 1 */
	int64		session_used_at;	/* like all times, from monotonic_ms() */
	int64		holding_since;	/* when the search for a leader began; 0 = no search */
	int64		search_at;		/* when that search continues */
	int64		traffic_at;		/* when data last arrived */
	char	   *snapshot;		/* of the last has_new_commit() for this fault, or NULL */
} Relay;

/* The current snapshot, and whether it shows a commit that an earlier snapshot did not. */
static const char new_commit_sql[] =
"SELECT new, EXISTS (SELECT FROM (SELECT pg_snapshot_xip(old) UNION ALL"
" SELECT generate_series(pg_snapshot_xmax(old)::text::int8, pg_snapshot_xmax(new)::text::int8 - 1)::text::xid8) x (id)"
" WHERE pg_visible_in_snapshot(id, new) AND pg_xact_status(id) = 'committed')"
" FROM pg_current_snapshot() new, coalesce(nullif('%s', '')::pg_snapshot, new) old";

/* ---- the leader ---- */

/* Run a query on relay->member.  Returns its single row, or NULL after any failure. */
static PGresult *
query_member(Relay *relay, const char *sql)
{
	static ConnSpec *spec;
	const Sandbox *sandbox = relay->sandbox;
	const Endpoint *endpoint = &relay->session.list[0];
	PGresult   *result;

	/* On the Unix socket, the command's changes to roles and passwords do not lock us out. */
	if (spec == NULL)
		spec = connspec_create_from_options(&(CommonOptions) {.dbname = SANDBOX_CLUSTER_DATABASE,
			.username = sandbox->owner.pw_name, .timeout = CHECK_SECONDS, .no_prompt = true}, NULL);
	if (relay->session.count == 0)
	{
		endpoints_add(&relay->session, sandbox->members[relay->member].socket_directory,
					  getenv("PGPORT"));
		endpoints_connect_and_query_all(&relay->session, spec, "SELECT");
		PQsetNoticeProcessor(endpoint->conn, drill_ignore_notice, NULL);
	}
	result = endpoint->error == NULL ? query_quietly(endpoint->conn, sql, spec->timeout_ms) : NULL;
	relay->session_used_at = monotonic_ms();
	if (PQntuples(result) == 1)
		return result;
	PQclear(result);
	endpoints_disconnect_and_clear(&relay->session);
	return NULL;
}

/*
 * If relay->member is the leader, return a socket that is connected to it.  Otherwise advance to
 * the next member, and return -1.
 */
static int
connect_if_leader(Relay *relay)
{
	const Sandbox *sandbox = relay->sandbox;
	struct sockaddr_in address = sandbox_address(sandbox->members[relay->member].host,
												 sandbox->port);
	struct timeval timeout = {.tv_sec = CHECK_SECONDS};
	PGresult   *leads = query_member(relay, "SELECT WHERE quorum.is_leader()");
	int			fd = leads != NULL ? socket(AF_INET, SOCK_STREAM, 0) : -1;

	PQclear(leads);
	if (fd >= 0 && setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof(timeout)) == 0 &&
		connect(fd, (struct sockaddr *) &address, sizeof(address)) == 0)
		return fd;
	if (fd >= 0)
		close(fd);
	endpoints_disconnect_and_clear(&relay->session);
	relay->member = (relay->member + 1) % sandbox->server_count;
	return -1;
}

/* ---- connections ---- */

/* Accept one waiting client if there is a leader.  After a long search, disconnect all. */
static void
accept_client(Relay *relay)
{
	int			server = connect_if_leader(relay);
	int64		now = monotonic_ms();
	int			on = 1;
	int			client;

	if (relay->holding_since == 0)
		relay->holding_since = now;
	if (server < 0 && now - relay->holding_since < SANDBOX_WAIT_SECONDS * 1000)
	{
		relay->search_at = now + Min((now - relay->holding_since) / 10, SEARCH_PAUSE_MAX_MS);
		return;
	}
	relay->holding_since = 0;
	while ((client = accept(relay->sandbox->relay_socket, NULL, NULL)) >= 0 && server < 0)
		close(client);
	if (client >= 0)
	{
		Connection *connection = pg_malloc0(sizeof(Connection));

		connection->requests.from = connection->replies.to = client;
		connection->requests.to = connection->replies.from = server;
		(void) setsockopt(client, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
		(void) setsockopt(server, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
		relay->connections[relay->count++] = connection;
	}
	else if (server >= 0)
		close(server);
}

/* Close a connection, or leave its client without any response.  The last one takes its index. */
static void
remove_connection(Relay *relay, int index, bool silently)
{
	Connection *connection = relay->connections[index];

	if (silently)
		sandbox_silence_add(connection->replies.to, connection->awaits_reply);
	else
		close(connection->replies.to);
	close(connection->replies.from);
	free(connection);
	relay->connections[index] = relay->connections[--relay->count];
}

/* Return the event that the stream waits for. */
static struct pollfd
stream_event(const Stream *stream)
{
	if (stream->pending > 0)
		return (struct pollfd) {stream->to, POLLOUT, 0};
	return (struct pollfd) {stream->ended ? -1 : stream->from, POLLIN, 0};
}

/* Fill the buffer, if it is empty.  Returns true if data has arrived. */
static bool
stream_receive(Stream *stream)
{
	ssize_t		length;

	if (stream->pending > 0)
		return false;
	length = recv(stream->from, stream->buffer, sizeof(stream->buffer), MSG_DONTWAIT);
	stream->next = stream->buffer;
	stream->pending = (int) Max(length, 0);
	stream->ended = length == 0 || (length < 0 && errno != EAGAIN && errno != EINTR);
	if (stream->ended)
		(void) shutdown(stream->to, SHUT_WR);
	return length > 0;
}

/* Send as much as possible without waiting.  The stream ends if the recipient has gone. */
static void
stream_send(Stream *stream)
{
	ssize_t		length = stream->pending == 0 ? 0 :
		send(stream->to, stream->next, stream->pending, MSG_DONTWAIT | MSG_NOSIGNAL);

	if (length < 0 && errno != EAGAIN && errno != EINTR)
	{
		stream->ended = true;
		stream->pending = 0;
	}
	else if (length > 0)
	{
		stream->next += length;
		stream->pending -= (int) length;
	}
}

/* ---- faults ---- */

/*
 * Return true if a transaction with writes has committed on the leader since the last call.
 *
 * The protocol would not show that: a SELECT can write, and a COMMIT can end a read-only
 * transaction.  A commit becomes visible after a quorum has confirmed it, and before its reply is
 * sent.  As we call this between receiving and sending, the client cannot have that reply yet.
 */
static bool
has_new_commit(Relay *relay)
{
	char	   *sql = psprintf(new_commit_sql, relay->snapshot != NULL ? relay->snapshot : "");
	PGresult   *result = query_member(relay, sql);
	bool		found = result != NULL && is_true(PQgetvalue(result, 0, 1));

	free(relay->snapshot);
	relay->snapshot = result != NULL ? pg_strdup(PQgetvalue(result, 0, 0)) : NULL;
	PQclear(result);
	free(sql);
	return found;
}

/* Relay nothing until the drill process has killed the leader, and drop all connections. */
static void
cut_connections(Relay *relay, bool silently)
{
	volatile SandboxProgress *progress = relay->sandbox->progress;

	for (int i = 0; silently && i < relay->count; i++)
		sandbox_silence_socket(relay->connections[i]->replies.to);
	progress->cut_count = relay->count;
	progress->is_cut = true;
	while (progress->cut_request != SANDBOX_CUT_NONE)
		sleep_ms(1);
	progress->is_cut = false;
	while (relay->count > 0)
		remove_connection(relay, 0, silently);
}

/* ---- main loop ---- */

/* Receive, cause a fault if it is due, and send.  "events" has two entries for each connection. */
static void
relay_data(Relay *relay, const struct pollfd *events)
{
	bool		has_request = false;
	bool		has_reply = false;
	SandboxCut	cut;

	for (int i = 0; i < relay->count; i++, events += 2)
	{
		Connection *connection = relay->connections[i];

		if (events[0].revents != 0 && stream_receive(&connection->requests))
			has_request = connection->awaits_reply = true;
		if (events[1].revents != 0 && stream_receive(&connection->replies))
		{
			has_reply = true;
			connection->awaits_reply = false;
		}
	}
	if (has_request || has_reply)
		relay->traffic_at = monotonic_ms();

	/* We also check at a request, so that an earlier commit, such as autovacuum's, is ignored. */
	cut = relay->sandbox->progress->cut_request;
	if (cut == SANDBOX_CUT_SILENTLY ||
		(cut == SANDBOX_CUT_AT_COMMIT && (has_request || has_reply) &&
		 has_new_commit(relay) && has_reply))
		cut_connections(relay, cut == SANDBOX_CUT_SILENTLY);
	if (cut == SANDBOX_CUT_NONE)
	{
		free(relay->snapshot);
		relay->snapshot = NULL;
	}
	for (int i = relay->count - 1; i >= 0; i--)
	{
		stream_send(&relay->connections[i]->requests);
		stream_send(&relay->connections[i]->replies);
		if (relay->connections[i]->replies.ended)
			remove_connection(relay, i, false);
	}
}

/* Main function of the relay process.  Does not return. */
void
sandbox_relay_run(const Sandbox *sandbox)
{
	static Relay relay;
	static struct pollfd events[1 + 2 * CONNECTIONS_MAX];
	struct rlimit files;

	relay.sandbox = sandbox;
	if (getrlimit(RLIMIT_NOFILE, &files) == 0)
		(void) setrlimit(RLIMIT_NOFILE, &(struct rlimit) {files.rlim_max, files.rlim_max});
	for (;;)
	{
		bool		accepts = relay.count < CONNECTIONS_MAX && monotonic_ms() >= relay.search_at;
		int			count = 0;

		events[count++] = (struct pollfd) {accepts ? sandbox->relay_socket : -1, POLLIN, 0};
		for (int i = 0; i < relay.count; i++)
		{
			events[count++] = stream_event(&relay.connections[i]->requests);
			events[count++] = stream_event(&relay.connections[i]->replies);
		}
		if (poll(events, count, SANDBOX_POLL_MS) < 0 && errno != EINTR)
			pg_fatal("could not wait for the connections of the sandbox: %m");
		relay_data(&relay, events + 1);
		if (events[0].revents != 0)
			accept_client(&relay);
		if (monotonic_ms() - relay.session_used_at > SESSION_IDLE_MS)
			endpoints_disconnect_and_clear(&relay.session);
		sandbox_silence_watch(sandbox, relay.traffic_at);
	}
}
