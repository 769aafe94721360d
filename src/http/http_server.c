/*
 * http_server.c
 *	  Event loop of the HTTP server.
 *
 * A single process serves a fixed number of non-blocking connections.  A slow client occupies only
 * its own connection, and only until a timeout expires.  If all connections are in use, the one
 * that has waited longest for its client is closed, so that a health check is always accepted.  For
 * fairness, each connection gets at most one response per loop iteration, even if it has pipelined
 * several requests.
 */
#include "http.h"

#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <netinet/in.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#define CONNECTIONS_MAX	64
#define LISTENERS_MAX	(2 * HTTP_ADDRESSES_MAX)

/* Timeouts and other limits. */
#define REQUEST_TIMEOUT_MS		5000	/* from the first byte of a request to its last */
#define RESPONSE_TIMEOUT_MS		10000	/* for the client to read a whole response */
#define IDLE_TIMEOUT_MS			90000	/* between requests; longer than a typical scrape
										 * interval */
#define LINGER_TIMEOUT_MS		1000	/* for discarding input after the last response */
#define MAX_CONNECTION_AGE_MS	600000	/* after this, the client must reconnect, and so notices a
										 * changed address */
#define BIND_RETRY_MS			1000
#define ACCEPT_PAUSE_MS			100	/* pause after running out of file descriptors or memory */

#define ACCEPTS_MAX		16		/* per loop iteration, so that a burst of new connections cannot
								 * evict one before we have read its request */

typedef struct Connection
{
	int64_t		opened_at;
	int64_t		waiting_since;	/* when we started to wait for the client */
	int64_t		deadline;		/* when the connection times out */
	char	   *unsent;			/* malloc'd remainder of the response; NULL = none */
	size_t		length;
	size_t		sent;
	size_t		received;		/* number of bytes in request[] */
	int			fd;				/* -1 = this slot is free */
	bool		closing;		/* no more requests are accepted; close after the response */
	bool		has_pending_input;	/* request[] may already contain another request */
	char		request[HTTP_REQUEST_MAX];
} Connection;

static const HttpCallbacks *callbacks;
static Connection *connections; /* CONNECTIONS_MAX entries */
static char *response_bytes;	/* HTTP_RESPONSE_MAX bytes */
static int	listeners[LISTENERS_MAX];
static int	listener_count;
static int64_t accept_again_at;

static int64_t
now_ms(void)
{
	struct timespec now;

	(void) clock_gettime(CLOCK_MONOTONIC, &now);
	return (int64_t) now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

/* ---- listening sockets ---- */

/*
 * Return true if errno shows that the kernel or host does not support this address family.  Such a
 * failure is ignored, because "localhost" may resolve to ::1 even on a host without IPv6.
 */
static bool
is_family_unavailable(const struct addrinfo *info)
{
	const struct sockaddr_in6 *address = (const void *) info->ai_addr;

	return errno == EAFNOSUPPORT || (errno == EADDRNOTAVAIL && info->ai_family == AF_INET6 &&
									 IN6_IS_ADDR_LOOPBACK(&address->sin6_addr));
}

/*
 * Create a non-blocking listening socket and add it to listeners[].  Returns false with errno set
 * on failure.
 */
static bool
open_listen_socket(const struct addrinfo *info)
{
	int			on = 1;
	int			fd = socket(info->ai_family, SOCK_STREAM, 0);

	if (fd < 0)
		return false;
	(void) setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on));
	if (info->ai_family == AF_INET6)
		(void) setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &on, sizeof(on));
	if (bind(fd, info->ai_addr, info->ai_addrlen) == 0 && listen(fd, CONNECTIONS_MAX) == 0 &&
		fcntl(fd, F_SETFL, O_NONBLOCK) == 0 && fcntl(fd, F_SETFD, FD_CLOEXEC) == 0)
	{
		listeners[listener_count++] = fd;
		return true;
	}
	(void) close(fd);
	return false;
}

/*
 * Resolve a configured address and listen on all of its IP addresses.  On failure, stores a message
 * in "reason" and returns false.
 */
static bool
listen_on_address(const HttpAddress *address, char *reason, size_t size)
{
	struct addrinfo wanted = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_PASSIVE};
	struct addrinfo *found = NULL;
	int			error = getaddrinfo(address->host[0] == '\0' ? NULL : address->host, address->port,
									&wanted, &found);
	bool		ok = error == 0;
	int			before = listener_count;

	if (!ok)
		snprintf(reason, size, "%s", gai_strerror(error));
	for (const struct addrinfo *one = found; one != NULL && ok; one = one->ai_next)
	{
		if (listener_count < LISTENERS_MAX && open_listen_socket(one))
			continue;
		snprintf(reason, size, "%s", strerror(errno));
		ok = is_family_unavailable(one);
	}
	ok = ok && listener_count > before;
	if (found != NULL)
		freeaddrinfo(found);
	return ok;
}

/*
 * Listen on all configured addresses, or on none if any of them fails, since a partial failure
 * could go unnoticed for a long time.  Returns true on success.  Repeated failures are logged only
 * once.
 */
static bool
open_all_listeners(const char *text)
{
	static bool error_logged;
	HttpAddress addresses[HTTP_ADDRESSES_MAX];
	int			count = http_address_parse_list(text, addresses);
	char		reason[128];
	char		line[1280];

	for (int i = 0; i < count; i++)
	{
		if (listen_on_address(&addresses[i], reason, sizeof(reason)))
			continue;
		while (listener_count > 0)
			(void) close(listeners[--listener_count]);
		snprintf(line, sizeof(line), "could not open HTTP port \"%s:%s\": %s; trying again",
				 addresses[i].host[0] == '\0' ? "*" : addresses[i].host, addresses[i].port, reason);
		if (!error_logged)
			callbacks->log_message(line);
		error_logged = true;
		return false;
	}
	snprintf(line, sizeof(line), "HTTP port is open: %s", text);
	callbacks->log_message(line);
	error_logged = false;
	return true;
}

/* ---- client connections ---- */

static void
close_connection(Connection *connection)
{
	(void) close(connection->fd);
	free(connection->unsent);
	connection->unsent = NULL;
	connection->fd = -1;
}

static void
start_client_timeout(Connection *connection, int64_t now, int64_t limit)
{
	connection->waiting_since = now;
	connection->deadline = now + limit;
}

/*
 * Return a free connection slot.  If there is none, close the connection that has waited longest
 * for its client and return that slot.
 */
static Connection *
get_free_or_evict_connection(void)
{
	Connection *longest = &connections[0];

	for (int i = 0; i < CONNECTIONS_MAX; i++)
	{
		if (connections[i].fd < 0)
			return &connections[i];
		if (connections[i].waiting_since < longest->waiting_since)
			longest = &connections[i];
	}
	close_connection(longest);
	return longest;
}

static void
accept_connections(int listener, int64_t now)
{
	for (int i = 0; i < ACCEPTS_MAX; i++)
	{
		int			fd = accept(listener, NULL, NULL);
		Connection *connection;

		if (fd < 0)
		{
			if (errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM)
				accept_again_at = now + ACCEPT_PAUSE_MS;
			return;
		}
		if (fcntl(fd, F_SETFL, O_NONBLOCK) != 0 || fcntl(fd, F_SETFD, FD_CLOEXEC) != 0)
		{
			(void) close(fd);
			continue;
		}
		connection = get_free_or_evict_connection();
		connection->fd = fd;
		connection->opened_at = now;
		connection->closing = false;
		connection->has_pending_input = false;
		connection->received = 0;
		start_client_timeout(connection, now, REQUEST_TIMEOUT_MS);
	}
}

/*
 * Shut down the sending side and wait briefly for the client to close the connection.  Closing a
 * socket with unread input would reset the connection, and the client could lose the response.
 */
static void
start_lingering_close(Connection *connection, int64_t now)
{
	if (shutdown(connection->fd, SHUT_WR) != 0)
		close_connection(connection);
	else
		start_client_timeout(connection, now, LINGER_TIMEOUT_MS);
}

/*
 * Send a response, buffering whatever the socket does not accept immediately.  Returns true if it
 * was sent completely and the connection stays open for another request.
 */
static bool
send_response(Connection *connection, const HttpBuffer *response, int64_t now)
{
	ssize_t		sent = send(connection->fd, response->bytes, response->length, MSG_NOSIGNAL);

	if (sent < 0 && errno != EAGAIN && errno != EWOULDBLOCK && errno != EINTR)
	{
		close_connection(connection);
		return false;
	}
	sent = sent < 0 ? 0 : sent;
	if ((size_t) sent == response->length)
	{
		if (connection->closing)
			start_lingering_close(connection, now);
		return !connection->closing;
	}
	connection->length = response->length - (size_t) sent;
	connection->sent = 0;
	connection->unsent = malloc(connection->length);
	if (connection->unsent == NULL)
		close_connection(connection);
	else
	{
		memcpy(connection->unsent, response->bytes + sent, connection->length);
		start_client_timeout(connection, now, RESPONSE_TIMEOUT_MS);
	}
	return false;
}

/*
 * Start waiting for the next request after a response has been sent.  A request that is already
 * buffered is handled in the next loop iteration.
 */
static void
prepare_for_next_request(Connection *connection, int64_t now)
{
	connection->has_pending_input = connection->received > 0;
	start_client_timeout(connection, now,
						 connection->has_pending_input ? REQUEST_TIMEOUT_MS : IDLE_TIMEOUT_MS);
}

/* Parse the next buffered request and respond to it.  Does nothing if the request is incomplete. */
static void
handle_request(Connection *connection, int64_t now)
{
	static HttpRequest request;
	HttpBuffer	response;
	size_t		used = 0;
	int			status = http_request_parse(connection->request, connection->received, &request,
											&used);

	connection->has_pending_input = false;
	if (status == 0)
		return;
	http_buf_init(&response, response_bytes, HTTP_RESPONSE_MAX);
	request.keep_alive = request.keep_alive && now - connection->opened_at < MAX_CONNECTION_AGE_MS;
	connection->closing = status != 200 || !request.keep_alive;
	if (status == 200)
	{
		HttpSnapshotLevel level = http_required_snapshot_level(&request);
		const HttpSnapshot *snapshot = level == HTTP_SNAPSHOT_NONE ? NULL :
			callbacks->get_snapshot(level);
		HttpLiveStatus live;

		callbacks->get_live_status(&live);	/* read after the snapshot, so that it is as fresh as
											 * possible */
		http_build_response(&request, snapshot, &live, &response);
		connection->received -= used;
		memmove(connection->request, connection->request + used, connection->received);
	}
	else
		http_build_error_response(status, request.method, &response);
	if (send_response(connection, &response, now))
		prepare_for_next_request(connection, now);
}

/*
 * Read available input and handle the request if it is complete.  Closes the connection on EOF or
 * error.
 */
static void
read_request(Connection *connection, int64_t now)
{
	size_t		space = sizeof(connection->request) - connection->received;
	ssize_t		got = recv(connection->fd, connection->request + connection->received, space, 0);

	if (got < 0 && (errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR))
		return;
	if (got <= 0)
		close_connection(connection);
	else if (!connection->closing)
	{
		if (connection->received == 0)
			start_client_timeout(connection, now, REQUEST_TIMEOUT_MS);
		connection->received += (size_t) got;
		handle_request(connection, now);
	}
}

static void
send_remaining_response(Connection *connection, int64_t now)
{
	ssize_t		sent = send(connection->fd, connection->unsent + connection->sent,
							connection->length - connection->sent, MSG_NOSIGNAL);

	if (sent < 0 && (errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR))
		return;
	if (sent < 0)
	{
		close_connection(connection);
		return;
	}
	connection->sent += (size_t) sent;
	if (connection->sent < connection->length)
		return;
	free(connection->unsent);
	connection->unsent = NULL;
	if (connection->closing)
		start_lingering_close(connection, now);
	else
		prepare_for_next_request(connection, now);
}

/* ---- signal handling ---- */

static void
exit_on_signal(int number)
{
	_exit(0);
}

/*
 * Replace the inherited signal handlers in a newly forked HTTP process and, on Linux, arrange for
 * it to exit when its parent dies.
 *
 * Termination signals cause a normal exit with status 0.  This matters if the postmaster runs as
 * PID 1, as in a container.  It then inherits this process when our parent dies, and would treat
 * death by a signal as a backend crash.
 */
void
http_server_setup_signals(void)
{
	static const int ignored[] = {SIGHUP, SIGUSR1, SIGUSR2, SIGALRM, SIGPIPE, SIGURG};
	static const int ends[] = {SIGTERM, SIGINT, SIGQUIT};
	sigset_t	none;

	for (size_t i = 0; i < sizeof(ignored) / sizeof(ignored[0]); i++)
		(void) signal(ignored[i], SIG_IGN);
	for (size_t i = 0; i < sizeof(ends) / sizeof(ends[0]); i++)
		(void) signal(ends[i], exit_on_signal);
	(void) signal(SIGCHLD, SIG_DFL);
	(void) sigemptyset(&none);
	(void) sigprocmask(SIG_SETMASK, &none, NULL);
	(void) prctl(PR_SET_PDEATHSIG, SIGTERM);
}

/* ---- event loop ---- */

/*
 * Close the connections whose timeout has expired.  Returns the timeout for the next poll() in
 * milliseconds, or -1 to wait indefinitely.
 */
static int
close_expired_connections(int64_t now)
{
	int64_t		next = listener_count == 0 ? BIND_RETRY_MS :
		accept_again_at > now ? accept_again_at - now : -1;

	for (int i = 0; i < CONNECTIONS_MAX; i++)
	{
		if (connections[i].fd >= 0 && connections[i].deadline <= now)
			close_connection(&connections[i]);
		if (connections[i].fd >= 0 && (next < 0 || connections[i].deadline - now < next))
			next = connections[i].deadline - now;
		if (connections[i].fd >= 0 && connections[i].has_pending_input)
			next = 0;
	}
	return (int) next;
}

/* Perform the next read, write or buffered request of a connection, given its poll() result. */
static void
service_connection(Connection *connection, short revents, int64_t now)
{
	if (connection->fd < 0 || (revents == 0 && !connection->has_pending_input))
		return;
	if (connection->has_pending_input)
		handle_request(connection, now);
	else if (connection->unsent != NULL)
		send_remaining_response(connection, now);
	else if (connection->closing)
	{
		connection->received = 0;	/* discard any input while closing */
		read_request(connection, now);
	}
	else
		read_request(connection, now);
}

/*
 * Fill the array for poll() with the connection to our parent process ("lifeline"), the listening
 * sockets and all client connection slots, in that order.  Returns the number of entries.
 */
static int
fill_pollfds(struct pollfd *polled, int lifeline)
{
	short		accepts = now_ms() < accept_again_at ? 0 : POLLIN;
	int			count = 0;

	polled[count++] = (struct pollfd) {lifeline, 0, 0};	/* POLLHUP is reported even with no events
														 * requested */
	for (int i = 0; i < listener_count; i++)
		polled[count++] = (struct pollfd) {listeners[i], accepts, 0};
	for (int i = 0; i < CONNECTIONS_MAX; i++)
		polled[count++] = (struct pollfd) {connections[i].fd,
			connections[i].unsent != NULL ? POLLOUT : POLLIN, 0};
	return count;
}

/*
 * Serve HTTP on the given addresses until the other end of "lifeline", a pipe or socket to the
 * parent, is closed.  This is the main loop of the HTTP process.  It handles one request at a time
 * and never blocks on a client.  If the addresses cannot be bound, it keeps retrying.  Returns at
 * once if memory is short.
 */
void
http_server_run(const char *addresses, int lifeline, const HttpCallbacks *process_callbacks)
{
	struct pollfd polled[1 + LISTENERS_MAX + CONNECTIONS_MAX] = {{.fd = lifeline}};

	callbacks = process_callbacks;
	connections = calloc(CONNECTIONS_MAX, sizeof(Connection));
	response_bytes = malloc(HTTP_RESPONSE_MAX);
	if (connections == NULL || response_bytes == NULL)
	{
		callbacks->log_message("could not start the HTTP server: out of memory");
		return;
	}
	for (int i = 0; i < CONNECTIONS_MAX; i++)
		connections[i].fd = -1;
	while ((polled[0].revents & (POLLHUP | POLLERR | POLLNVAL)) == 0)
	{
		const struct pollfd *clients;
		int64_t		now;
		int			wait;

		if (listener_count == 0)
			(void) open_all_listeners(addresses);
		wait = close_expired_connections(now_ms());
		if (poll(polled, (nfds_t) fill_pollfds(polled, lifeline), wait) < 0)
			continue;
		now = now_ms();
		clients = polled + 1 + listener_count;
		for (int i = 0; i < CONNECTIONS_MAX; i++)
			service_connection(&connections[i], clients[i].revents, now);
		for (int i = 0; i < listener_count; i++)
			if (polled[1 + i].revents != 0)
				accept_connections(listeners[i], now);
	}
}
