/*
 * http_server.c
 *	  The HTTP port: one process, one loop, a limited number of connections.
 *
 * Who is slow costs one connection for a limited time.  When all of them are taken, the one that
 * has waited longest gives way: a health check always gets in.  Each connection gets one answer a
 * turn, however many requests it has sent.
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
#ifdef __linux__
#include <sys/prctl.h>
#endif
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>


#define CONNECTIONS_MAX	64
#define LISTENERS_MAX	(2 * HTTP_ADDRESSES_MAX)

/* Milliseconds. */
#define REQUEST_LIMIT	5000	/* from its first byte to its end */
#define ANSWER_LIMIT	10000	/* until all of it was taken */
#define IDLE_LIMIT		90000	/* between two requests: longer than one scrape from the next */
#define END_LIMIT		1000	/* for what still comes behind the last answer */
#define AGE_LIMIT		600000	/* then the client connects anew: it may have been told of others */
#define BIND_INTERVAL	1000
#define ACCEPT_PAUSE	100		/* when this process can open nothing more */

#define ACCEPTS_MAX		16		/* of one turn: each may ask before it could have to give way */

typedef struct Connection
{
	int64_t		opened_at;
	int64_t		since;			/* it waits for its client since then */
	int64_t		until;			/* and at most until then */
	char	   *answer;			/* what the client has not taken at once; NULL = nothing */
	size_t		length;
	size_t		sent;
	size_t		received;		/* of the next request */
	int			fd;				/* -1 = free */
	bool		ends;			/* nothing is read any more but the end */
	bool		more;			/* what has been received may hold another request */
	char		request[HTTP_REQUEST_MAX];
} Connection;

static const HttpHost *host;
static Connection connections[CONNECTIONS_MAX];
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

/* ---- listening -------------------------------------------------------------------------- */

/* A kernel without IPv6, or a host that has none: "localhost" may have both addresses all the same. */
static bool
is_never_there(const struct addrinfo *where)
{
	const struct sockaddr_in6 *address = (const void *) where->ai_addr;

	return errno == EAFNOSUPPORT || (errno == EADDRNOTAVAIL && where->ai_family == AF_INET6 &&
									 IN6_IS_ADDR_LOOPBACK(&address->sin6_addr));
}

static bool
listen_on(const struct addrinfo *where)
{
	int			on = 1;
	int			fd = socket(where->ai_family, SOCK_STREAM, 0);

	if (fd < 0)
		return false;
	(void) setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on));
	if (where->ai_family == AF_INET6)
		(void) setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &on, sizeof(on));
	if (bind(fd, where->ai_addr, where->ai_addrlen) == 0 && listen(fd, CONNECTIONS_MAX) == 0 &&
		fcntl(fd, F_SETFL, O_NONBLOCK) == 0 && fcntl(fd, F_SETFD, FD_CLOEXEC) == 0)
	{
		listeners[listener_count++] = fd;
		return true;
	}
	(void) close(fd);
	return false;
}

static bool
listen_at(const HttpAddress *address, char *why, size_t size)
{
	struct addrinfo wanted = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_PASSIVE};
	struct addrinfo *found = NULL;
	int			error = getaddrinfo(address->host[0] == '\0' ? NULL : address->host, address->port,
									&wanted, &found);
	bool		good = error == 0;
	int			before = listener_count;

	if (!good)
		snprintf(why, size, "%s", gai_strerror(error));
	for (const struct addrinfo *one = found; one != NULL && good; one = one->ai_next)
	{
		if (listener_count < LISTENERS_MAX && listen_on(one))
			continue;
		snprintf(why, size, "%s", strerror(errno));
		good = is_never_there(one);
	}
	good = good && listener_count > before;
	if (found != NULL)
		freeaddrinfo(found);
	return good;
}

/* All of them or none: half a port would be found out too late. */
static bool
open_port(const char *text)
{
	static bool said;
	HttpAddress addresses[HTTP_ADDRESSES_MAX];
	int			count = http_address_split(text, addresses);
	char		why[128];
	char		line[1280];

	for (int i = 0; i < count; i++)
	{
		if (listen_at(&addresses[i], why, sizeof(why)))
			continue;
		while (listener_count > 0)
			(void) close(listeners[--listener_count]);
		snprintf(line, sizeof(line), "could not open HTTP port \"%s:%s\": %s; trying again",
				 addresses[i].host[0] == '\0' ? "*" : addresses[i].host, addresses[i].port, why);
		if (!said)
			host->say(line);
		said = true;
		return false;
	}
	snprintf(line, sizeof(line), "HTTP port is open: %s", text);
	host->say(line);
	said = false;
	return true;
}

/* ---- connections ------------------------------------------------------------------------ */

static void
drop(Connection *connection)
{
	(void) close(connection->fd);
	free(connection->answer);
	connection->answer = NULL;
	connection->fd = -1;
}

static void
wait_for_client(Connection *connection, int64_t now, int64_t limit)
{
	connection->since = now;
	connection->until = now + limit;
}

/* A free place, or that of the one which has waited longest. */
static Connection *
find_place(void)
{
	Connection *longest = &connections[0];

	for (int i = 0; i < CONNECTIONS_MAX; i++)
	{
		if (connections[i].fd < 0)
			return &connections[i];
		if (connections[i].since < longest->since)
			longest = &connections[i];
	}
	drop(longest);
	return longest;
}

static void
take_connections(int listener, int64_t now)
{
	for (int i = 0; i < ACCEPTS_MAX; i++)
	{
		int			fd = accept(listener, NULL, NULL);
		Connection *connection;

		if (fd < 0)
		{
			if (errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM)
				accept_again_at = now + ACCEPT_PAUSE;
			return;
		}
		if (fcntl(fd, F_SETFL, O_NONBLOCK) != 0 || fcntl(fd, F_SETFD, FD_CLOEXEC) != 0)
		{
			(void) close(fd);
			continue;
		}
		connection = find_place();
		connection->fd = fd;
		connection->opened_at = now;
		connection->ends = false;
		connection->more = false;
		connection->received = 0;
		wait_for_client(connection, now, REQUEST_LIMIT);
	}
}

/*
 * What the client has not read when its connection is closed gets lost if something that it sent
 * was not read here.  So its end is waited for, for a moment.
 */
static void
end_politely(Connection *connection, int64_t now)
{
	if (shutdown(connection->fd, SHUT_WR) != 0)
		drop(connection);
	else
		wait_for_client(connection, now, END_LIMIT);
}

/* False when the connection is gone, or has to wait for its client. */
static bool
send_answer(Connection *connection, const HttpText *answer, int64_t now)
{
	ssize_t		sent = send(connection->fd, answer->bytes, answer->length, MSG_NOSIGNAL);

	if (sent < 0 && errno != EAGAIN && errno != EWOULDBLOCK && errno != EINTR)
	{
		drop(connection);
		return false;
	}
	sent = sent < 0 ? 0 : sent;
	if ((size_t) sent == answer->length)
	{
		if (connection->ends)
			end_politely(connection, now);
		return !connection->ends;
	}
	connection->length = answer->length - (size_t) sent;
	connection->sent = 0;
	connection->answer = malloc(connection->length);
	if (connection->answer == NULL)
		drop(connection);
	else
	{
		memcpy(connection->answer, answer->bytes + sent, connection->length);
		wait_for_client(connection, now, ANSWER_LIMIT);
	}
	return false;
}

/* The last answer has been taken: what comes next is a matter of the next turn. */
static void
expect_request(Connection *connection, int64_t now)
{
	connection->more = connection->received > 0;
	wait_for_client(connection, now, connection->more ? REQUEST_LIMIT : IDLE_LIMIT);
}

/* Answer the next request, if it is complete. */
static void
answer_request(Connection *connection, int64_t now)
{
	static char bytes[HTTP_ANSWER_MAX];
	static HttpRequest request;
	HttpText	answer;
	size_t		used = 0;
	int			status = http_request_parse(connection->request, connection->received, &request,
											&used);

	connection->more = false;
	if (status == 0)
		return;
	http_text_init(&answer, bytes, sizeof(bytes));
	request.keep_alive = request.keep_alive && now - connection->opened_at < AGE_LIMIT;
	connection->ends = status != 200 || !request.keep_alive;
	if (status == 200)
	{
		HttpNeed	need = http_answer_need(&request);
		const HttpSnapshot *snapshot = need == HTTP_NEED_LIVE ? NULL : host->look(need);
		HttpLive	live;

		host->live(&live);		/* last: it is the part that must be of now */
		http_answer(&request, snapshot, &live, &answer);
		connection->received -= used;
		memmove(connection->request, connection->request + used, connection->received);
	}
	else
		http_answer_refuse(status, request.method, &answer);
	if (send_answer(connection, &answer, now))
		expect_request(connection, now);
}

static void
read_request(Connection *connection, int64_t now)
{
	size_t		room = sizeof(connection->request) - connection->received;
	ssize_t		got = recv(connection->fd, connection->request + connection->received, room, 0);

	if (got < 0 && (errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR))
		return;
	if (got <= 0)
		drop(connection);
	else if (!connection->ends)
	{
		if (connection->received == 0)
			wait_for_client(connection, now, REQUEST_LIMIT);
		connection->received += (size_t) got;
		answer_request(connection, now);
	}
}

static void
send_rest(Connection *connection, int64_t now)
{
	ssize_t		sent = send(connection->fd, connection->answer + connection->sent,
							connection->length - connection->sent, MSG_NOSIGNAL);

	if (sent < 0 && (errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR))
		return;
	if (sent < 0)
	{
		drop(connection);
		return;
	}
	connection->sent += (size_t) sent;
	if (connection->sent < connection->length)
		return;
	free(connection->answer);
	connection->answer = NULL;
	if (connection->ends)
		end_politely(connection, now);
	else
		expect_request(connection, now);
}

/* ---- the process ------------------------------------------------------------------------- */

static void
end_now(int number)
{
	(void) number;
	_exit(0);
}

void
http_port_prepare(void)
{
	static const int ignored[] = {SIGHUP, SIGUSR1, SIGUSR2, SIGALRM, SIGPIPE, SIGURG};
	static const int ends[] = {SIGTERM, SIGINT, SIGQUIT};
	sigset_t	none;

	for (size_t i = 0; i < sizeof(ignored) / sizeof(ignored[0]); i++)
		(void) signal(ignored[i], SIG_IGN);
	for (size_t i = 0; i < sizeof(ends) / sizeof(ends[0]); i++)
		(void) signal(ends[i], end_now);
	(void) signal(SIGCHLD, SIG_DFL);
	(void) sigemptyset(&none);
	(void) sigprocmask(SIG_SETMASK, &none, NULL);
#ifdef __linux__
	(void) prctl(PR_SET_PDEATHSIG, SIGTERM);
#endif
}

/* ---- the loop --------------------------------------------------------------------------- */

/* Whoever has taken too long goes; milliseconds until the next thing to do, -1 = none. */
static int
end_late_ones(int64_t now)
{
	int64_t		next = listener_count == 0 ? BIND_INTERVAL :
		accept_again_at > now ? accept_again_at - now : -1;

	for (int i = 0; i < CONNECTIONS_MAX; i++)
	{
		if (connections[i].fd >= 0 && connections[i].until <= now)
			drop(&connections[i]);
		if (connections[i].fd >= 0 && (next < 0 || connections[i].until - now < next))
			next = connections[i].until - now;
		if (connections[i].fd >= 0 && connections[i].more)
			next = 0;
	}
	return (int) next;
}

static void
serve(Connection *connection, short seen, int64_t now)
{
	if (connection->fd < 0 || (seen == 0 && !connection->more))
		return;
	if (connection->more)
		answer_request(connection, now);
	else if (connection->answer != NULL)
		send_rest(connection, now);
	else if (connection->ends)
	{
		connection->received = 0;	/* whatever it is, nobody reads it */
		read_request(connection, now);
	}
	else
		read_request(connection, now);
}

/* The lifeline, the listeners, then the connections. */
static int
fill(struct pollfd *polled, int lifeline)
{
	short		accepts = now_ms() < accept_again_at ? 0 : POLLIN;
	int			count = 0;

	polled[count++] = (struct pollfd) {lifeline, 0, 0};	/* its end shows whatever is asked for */
	for (int i = 0; i < listener_count; i++)
		polled[count++] = (struct pollfd) {listeners[i], accepts, 0};
	for (int i = 0; i < CONNECTIONS_MAX; i++)
		polled[count++] = (struct pollfd) {connections[i].fd,
			connections[i].answer != NULL ? POLLOUT : POLLIN, 0};
	return count;
}

void
http_port_run(const char *addresses, int lifeline, const HttpHost *of)
{
	struct pollfd polled[1 + LISTENERS_MAX + CONNECTIONS_MAX] = {{.fd = lifeline}};

	host = of;
	for (int i = 0; i < CONNECTIONS_MAX; i++)
		connections[i].fd = -1;
	while ((polled[0].revents & (POLLHUP | POLLERR | POLLNVAL)) == 0)
	{
		const struct pollfd *clients;
		int64_t		now;
		int			wait;

		if (listener_count == 0)
			(void) open_port(addresses);
		wait = end_late_ones(now_ms());
		if (poll(polled, (nfds_t) fill(polled, lifeline), wait) < 0)
			continue;
		now = now_ms();
		clients = polled + 1 + listener_count;
		for (int i = 0; i < CONNECTIONS_MAX; i++)
			serve(&connections[i], clients[i].revents, now);
		for (int i = 0; i < listener_count; i++)
			if (polled[1 + i].revents != 0)
				take_connections(listeners[i], now);
	}
}
