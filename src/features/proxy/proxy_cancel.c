/*
 * proxy_cancel.c
 *	  Forward a cancel request to the server that runs a forwarded session.
 *
 * Like libpq, we wait until the target closes the connection, which means that it has signaled the
 * backend.  The client's next statement is forwarded only after that, so it cannot be canceled by
 * mistake.  We do not use PQcancel(), which would wait forever for a hung server.  Runs in the
 * forwarding backend.
 */
#include "postgres.h"

#include <sys/socket.h>
#include <unistd.h>

#include "libpq/pqcomm.h"
#include "miscadmin.h"
#include "port/pg_bswap.h"
#include "storage/latch.h"
#include "utils/wait_event.h"

#include "base/compat.h"
#include "base/shmem.h"
#include "proxy.h"

#define CANCEL_TIMEOUT_US		UINT64CONST(2000000)

/* Wait for an event on the socket.  Returns false when the monotonic time "until" is reached. */
static bool
wait_for_socket(pgsocket sock, int event, uint64 until)
{
	while (pgq_now_mono() < until)
	{
		if (WaitLatchOrSocket(MyLatch, WL_TIMEOUT | WL_EXIT_ON_PM_DEATH | event, sock,
							  (long) ((until - pgq_now_mono()) / 1000) + 1,
							  PG_WAIT_EXTENSION) & event)
			return true;
	}
	return false;
}

/*
 * Connect, send the packet and wait for the server to close the connection.  Returns false on error
 * or timeout.
 */
static bool
send_cancel_packet(pgsocket sock, const struct sockaddr_storage *address, socklen_t length,
				   const char *packet, size_t size)
{
	uint64		until = pgq_now_mono() + CANCEL_TIMEOUT_US;
	char		nothing;
	ssize_t		got;

	if (!pg_set_noblock(sock) ||
		(connect(sock, (const struct sockaddr *) address, length) != 0 && errno != EINPROGRESS) ||
		!wait_for_socket(sock, WL_SOCKET_WRITEABLE, until) ||
		send(sock, packet, size, MSG_NOSIGNAL) != (ssize_t) size)
		return false;
	do
	{
		if (!wait_for_socket(sock, WL_SOCKET_READABLE, until))
			return false;
		got = recv(sock, &nothing, 1, 0);
	} while (got > 0 || (got < 0 && (errno == EAGAIN || errno == EINTR)));
	return true;
}

/*
 * Send a cancel request with this key to the peer of socket "server", over a new connection.
 * Blocks for at most two seconds.  A failure is only logged.
 */
void
pgq_proxy_forward_cancel(int server, const PgqProxyCancelKey *key)
{
	struct sockaddr_storage address = {0};
	socklen_t	length = sizeof(address);
	char		packet[2 * sizeof(uint32) + sizeof(key->bytes)];
	uint32		size = 2 * sizeof(uint32) + key->size;
	uint32		head[2] = {pg_hton32(size), pg_hton32(CANCEL_REQUEST_CODE)};
	int			sock = getpeername(server, (struct sockaddr *) &address, &length) == 0 ?
		socket(address.ss_family, SOCK_STREAM, 0) : -1;

	memcpy(packet, head, sizeof(head));
	memcpy(packet + sizeof(head), key->bytes, key->size);
	if (sock < 0 || !send_cancel_packet(sock, &address, length, packet, size))
		ereport(LOG,
				(errmsg("quorum: could not pass on a cancel request: %m")));
	if (sock >= 0)
		close(sock);
}
