/*
 * transport_socket.c
 *	  Non-blocking TCP sockets.
 *
 * Nothing here knows who is at the other end.  Waiting is the host's business.
 *
 * The own name is looked up, and waited for, at the start, and beside the loop while a peer does
 * not find this node (transport_accept.c).  The names of peers are in transport_address.c.
 */
#include "transport_socket.h"

#include <arpa/inet.h>
#include <fcntl.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <unistd.h>

#define LISTEN_BACKLOG		64
#define KEEPALIVE_IDLE_S	1
#define KEEPALIVE_COUNT		3

/*
 * A connection ends when its data are unacknowledged for the user timeout.  Linux applies that to
 * keepalives too, instead of their count, so an idle connection needs time for all of them.
 */
#define USER_TIMEOUT_MS			2000
#define IDLE_USER_TIMEOUT_MS	(KEEPALIVE_COUNT * 1000 + 500)

/* A peer that was frozen shall not find megabytes of old news when it goes on. */
#define KERNEL_BUFFER		(64 * 1024)

/* An option that this platform does not know is no reason to do without a connection. */
static void
set_option(pgsocket fd, int level, int option, int value)
{
	(void) setsockopt(fd, level, option, (const void *) &value, sizeof(value));
}

static bool
prepare(pgsocket fd)
{
	set_option(fd, SOL_SOCKET, SO_KEEPALIVE, 1);
	set_option(fd, SOL_SOCKET, SO_SNDBUF, KERNEL_BUFFER);
	set_option(fd, SOL_SOCKET, SO_RCVBUF, KERNEL_BUFFER);
	set_option(fd, IPPROTO_TCP, TCP_NODELAY, 1);

	/*
	 * TCP's exponential backoff would stretch an outage of 1 s to 1.9 s without a heartbeat, so
	 * retransmit at a constant rate.  That option has no effect under BBR; Reno always exists.
	 * In a longer outage, we reconnect instead of waiting for the next retransmission.  A closed
	 * connection ends no lease, so USER_TIMEOUT_MS must not grow with the lease.
	 */
	(void) setsockopt(fd, IPPROTO_TCP, TCP_CONGESTION, "reno", strlen("reno"));
	set_option(fd, IPPROTO_TCP, TCP_THIN_LINEAR_TIMEOUTS, 1);
	set_option(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, IDLE_USER_TIMEOUT_MS);
	set_option(fd, IPPROTO_TCP, TCP_KEEPIDLE, KEEPALIVE_IDLE_S);
	set_option(fd, IPPROTO_TCP, TCP_KEEPINTVL, 1);
	set_option(fd, IPPROTO_TCP, TCP_KEEPCNT, KEEPALIVE_COUNT);
	return pg_set_noblock(fd) && fcntl(fd, F_SETFD, FD_CLOEXEC) == 0;
}

/* Select the user timeout of a connection, on which we last sent data idle_us ago. */
void
pgq_socket_adjust_timeout(PgqSocket *sock, int64 idle_us)
{
	bool		busy = idle_us < KEEPALIVE_IDLE_S * INT64CONST(1000000);

	if (busy != sock->busy)
		set_option(sock->fd, IPPROTO_TCP, TCP_USER_TIMEOUT,
				   busy ? USER_TIMEOUT_MS : IDLE_USER_TIMEOUT_MS);
	sock->busy = busy;
}

bool
pgq_socket_has_ended(const PgqSocket *sock)
{
	struct pollfd ended = {.fd = sock->fd, .events = POLLRDHUP};

	return poll(&ended, 1, 0) > 0 && (ended.revents & (POLLRDHUP | POLLHUP | POLLERR)) != 0;
}

/* close() that keeps the errno of what went wrong before. */
static int
give_up(pgsocket fd)
{
	int			saved = errno;

	closesocket(fd);
	return saved == 0 ? EIO : saved;
}

/* ---- all of them -------------------------------------------------------- */

PgqSocket  *pgq_sockets[PGQ_MAX_SOCKETS];
int			pgq_socket_count;

void
pgq_socket_init(PgqSocket *sock, PgqSocketKind kind, void *owner)
{
	Assert(pgq_socket_count < PGQ_MAX_SOCKETS);
	sock->fd = PGINVALID_SOCKET;
	sock->kind = kind;
	sock->owner = owner;
	sock->wanted = 0;
	sock->watched = 0;
	sock->pos = -1;
	sock->fresh = false;
	pgq_sockets[pgq_socket_count++] = sock;
}

void
pgq_socket_close(PgqSocket *sock)
{
	if (sock->fd == PGINVALID_SOCKET)
		return;
	/* its number may come back as another socket: nobody may wait on the old event */
	pgq_host_wait_forget(sock);
	closesocket(sock->fd);
	sock->fd = PGINVALID_SOCKET;
	sock->wanted = 0;
	sock->busy = false;
}

void
pgq_sockets_stop(void)
{
	for (int i = 0; i < pgq_socket_count; i++)
		pgq_socket_close(pgq_sockets[i]);
	pgq_host_wait_stop();
}

void
pgq_socket_begin_dispatch(void)
{
	for (int i = 0; i < pgq_socket_count; i++)
		pgq_sockets[i]->fresh = false;
}

/* A socket opened while others are dispatched is not the one that was reported. */
void
pgq_socket_dispatch(PgqSocket *sock, uint32 events, PgqSocketReady ready)
{
	events &= sock->wanted;
	if (sock->fd != PGINVALID_SOCKET && !sock->fresh && events != 0)
		ready(sock, events);
}

/* ---- listening ---------------------------------------------------------- */

static pgsocket
listen_on(const struct addrinfo *at)
{
	pgsocket	fd = socket(at->ai_family, SOCK_STREAM, 0);

	if (fd == PGINVALID_SOCKET)
		return PGINVALID_SOCKET;
	set_option(fd, SOL_SOCKET, SO_REUSEADDR, 1);
	if (at->ai_family == AF_INET6)
		set_option(fd, IPPROTO_IPV6, IPV6_V6ONLY, 1);
	if (!prepare(fd) || bind(fd, at->ai_addr, at->ai_addrlen) != 0 ||
		listen(fd, LISTEN_BACKLOG) != 0)
	{
		errno = give_up(fd);
		return PGINVALID_SOCKET;
	}
	return fd;
}

static void
cannot_listen(const char *host, uint16 port, int error, PgqReport *why)
{
	pgq_report(why, error, "could not listen for other members on \"%s\", port %u: %m", host, port);
	if (error == EADDRINUSE)
		pgq_report_hint(why, "If the previous process of this member still uses the port, it will exit soon.");
	else if (error == EACCES && port >= IPPORT_RESERVED)
		pgq_report_hint(why, "If SELinux denies access to the port, run as root: semanage port -a "
							 "-t postgresql_port_t -p tcp %u",
						port);
	else
		pgq_report_hint(why, "The host in the address of this member must be an address of this "
							 "machine, unless listen_all is on.");
}

static bool
is_loopback(const struct sockaddr *at)
{
	if (at->sa_family == AF_INET6)
		return IN6_IS_ADDR_LOOPBACK(&((const struct sockaddr_in6 *) at)->sin6_addr);
	return ntohl(((const struct sockaddr_in *) at)->sin_addr.s_addr) >> 24 == IN_LOOPBACKNET;
}

/* /etc/hosts of Debian has the host's own name at 127.0.1.1, where nobody else can reach it. */
static bool
is_hidden(const char *host, const struct addrinfo *found)
{
	struct in6_addr number;

	if (strcmp(host, "localhost") == 0 || inet_pton(AF_INET, host, &number) == 1 ||
		inet_pton(AF_INET6, host, &number) == 1)
		return false;
	while (found != NULL && is_loopback(found->ai_addr))
		found = found->ai_next;
	return found == NULL;
}

/* The addresses to listen on: all when the host's are *hidden.  The outcome of getaddrinfo(). */
static int
find_own_addresses(const char *host, uint16 port, struct addrinfo **found, bool *hidden)
{
	struct addrinfo hints = {.ai_flags = AI_PASSIVE,.ai_socktype = SOCK_STREAM};
	char		service[16];
	int			outcome;

	snprintf(service, sizeof(service), "%u", port);
	if (strcmp(host, "*") == 0)
		return getaddrinfo(NULL, service, &hints, found);
	outcome = getaddrinfo(host, service, &hints, found);
	*hidden = outcome == 0 && is_hidden(host, *found);
	if (!*hidden)
		return outcome;
	freeaddrinfo(*found);
	return getaddrinfo(NULL, service, &hints, found);
}

int
pgq_socket_listen(PgqSocket *socks, int max, const char *host, uint16 port, PgqReport *why)
{
	struct addrinfo *found = NULL;
	int			count = 0;
	int			error = EADDRNOTAVAIL;
	bool		hidden = false;
	int			outcome = find_own_addresses(host, port, &found, &hidden);

	if (outcome != 0)
	{
		pgq_report(why, EADDRNOTAVAIL, "could not translate host \"%s\" in the address of this member: %s",
				   host, gai_strerror(outcome));
		pgq_report_hint(why, "The host must be an address of this machine, unless listen_all is on.");
		return 0;
	}
	for (struct addrinfo *at = found; at != NULL && count < max; at = at->ai_next)
	{
		pgsocket	fd = listen_on(at);

		if (fd == PGINVALID_SOCKET)
		{
			error = errno;
			continue;
		}
		socks[count].fd = fd;
		socks[count].wanted = PGQ_READABLE;
		count++;
	}
	freeaddrinfo(found);
	if (count == 0)
		cannot_listen(host, port, error, why);
	else if (hidden)
		pgq_say("host \"%s\" in the address of this member resolves to a loopback address: "
				"listening on all addresses",
				host);
	return count;
}

/* With the port, as bind() and connect() want it. */
static struct sockaddr_storage
with_port(const PgqAddress *address, int index, uint16 port)
{
	struct sockaddr_storage at = address->at[index];

	if (at.ss_family == AF_INET6)
		((struct sockaddr_in6 *) &at)->sin6_port = htons(port);
	else
		((struct sockaddr_in *) &at)->sin_port = htons(port);
	return at;
}

/* What has a listener is in use, and what is not this host's cannot be bound. */
bool
pgq_socket_listen_at(PgqSocket *fresh, const PgqAddress *address, int index, uint16 port)
{
	struct sockaddr_storage at = with_port(address, index, port);
	struct addrinfo where = {.ai_family = at.ss_family,.ai_addr = (struct sockaddr *) &at,
	.ai_addrlen = pgq_address_size(&at)};

	fresh->fd = listen_on(&where);
	return fresh->fd != PGINVALID_SOCKET;
}

int
pgq_socket_accept(PgqSocket *listener, PgqSocket *sock, struct sockaddr_storage *from)
{
	socklen_t	size = sizeof(*from);
	pgsocket	fd;

	memset(from, 0, sizeof(*from));
	fd = accept(listener->fd, (struct sockaddr *) from, &size);
	if (fd == PGINVALID_SOCKET)
		return errno;
	if (!prepare(fd))
		return give_up(fd);
	sock->fd = fd;
	sock->fresh = true;
	return 0;
}

/* ---- connecting --------------------------------------------------------- */

int
pgq_socket_connect(PgqSocket *sock, const PgqAddress *address, int index, uint16 port)
{
	struct sockaddr_storage at = with_port(address, index, port);
	socklen_t	size = pgq_address_size(&at);
	pgsocket	fd;

	Assert(index >= 0 && index < address->count);
	Assert(sock->fd == PGINVALID_SOCKET);
	fd = socket(at.ss_family, SOCK_STREAM, 0);
	if (fd == PGINVALID_SOCKET)
		return errno;
	if (!prepare(fd))
		return give_up(fd);
	if (connect(fd, (struct sockaddr *) &at, size) != 0 &&
		errno != EINPROGRESS && errno != EINTR)
		return give_up(fd);
	sock->fd = fd;
	sock->fresh = true;
	sock->wanted = PGQ_WRITABLE;
	return 0;
}

/*
 * With a port out of the ephemeral range, connecting to the own host where nobody
 * listens can connect a socket to itself, and then keeps the peer from its port.
 */
static bool
is_connected_to_itself(pgsocket fd)
{
	struct sockaddr_storage near = {0};
	struct sockaddr_storage far = {0};
	socklen_t	near_size = sizeof(near);
	socklen_t	far_size = sizeof(far);

	return getsockname(fd, (struct sockaddr *) &near, &near_size) == 0 &&
		getpeername(fd, (struct sockaddr *) &far, &far_size) == 0 &&
		near_size == far_size && memcmp(&near, &far, near_size) == 0;
}

int
pgq_socket_connect_result(const PgqSocket *sock)
{
	struct sockaddr_storage far;
	socklen_t	far_size = sizeof(far);
	int			error = 0;
	socklen_t	error_size = sizeof(error);

	if (getsockopt(sock->fd, SOL_SOCKET, SO_ERROR, (void *) &error, &error_size) != 0)
		return errno;
	if (error != 0)
		return error;
	/* no error also means: not yet */
	if (getpeername(sock->fd, (struct sockaddr *) &far, &far_size) != 0)
		return errno == ENOTCONN ? EINPROGRESS : errno;
	return is_connected_to_itself(sock->fd) ? EADDRINUSE : 0;
}
