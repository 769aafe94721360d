/*
 * proxy_keepalive.c
 *	  Notices that the host at the other end of a session that is passed on is lost.
 *
 * A direct client that vanishes leaves one session behind.  A member that loses its power leaves
 * those of all its clients, maybe with locks, while these clients come back by another member.
 * For 15 minutes the kernel goes on sending what is not acknowledged.
 *
 * TCP_USER_TIMEOUT would end that, but also connections whose other side is there, and reads
 * nothing: a client with a page of rows to think about, a server whose statement takes long.
 *
 * Not here: a leader that another one has replaced (proxy.c).
 *
 * Rules:
 *	J11	sessions that a member has passed on end when its host is lost, and only then
 */
#include "postgres.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#include "miscadmin.h"
#include "utils/timeout.h"
#include "utils/timestamp.h"

#include "proxy.h"

/* Port keeps its layout without the GSSAPI headers, which a build need not have. */
#undef ENABLE_GSS
#include "libpq/libpq.h"

#define LOST_AFTER_RETRANSMITS		6		/* each after twice the time: 13 s between two hosts of a site */
#define CHECK_INTERVAL_MS			5000

/* When nothing is to be acknowledged, as in the sessions between members (base/conninfo.c). */
#define KEEPALIVE_IDLE_S			5
#define KEEPALIVE_INTERVAL_S		2
#define KEEPALIVE_COUNT			3

bool
pgq_proxy_is_peer_unreachable(int sock)
{
	struct tcp_info info = {0};
	socklen_t	length = sizeof(info);

	return getsockopt(sock, IPPROTO_TCP, TCP_INFO, &info, &length) == 0 &&
		info.tcpi_unacked > 0 && info.tcpi_retransmits >= LOST_AFTER_RETRANSMITS;
}

/* At any moment: the session finds that its client has gone. */
static void
shutdown_socket_if_peer_lost(void)
{
	if (pgq_proxy_is_peer_unreachable(MyProcPort->sock))
		(void) shutdown(MyProcPort->sock, SHUT_RDWR);
}

static void
set_keepalive_default(int option, int value, int configured)
{
	if (configured == 0)
		(void) setsockopt(MyProcPort->sock, IPPROTO_TCP, option, &value, sizeof(value));
}

void
pgq_proxy_arm_peer_check(void)
{
	static TimeoutId watch = MAX_TIMEOUTS;

	if (watch == MAX_TIMEOUTS)
	{
		/* PostgreSQL notes what it finds first: the session shows the defaults that others have */
		(void) pq_getkeepalivesidle(MyProcPort);
		(void) pq_getkeepalivesinterval(MyProcPort);
		(void) pq_getkeepalivescount(MyProcPort);
		set_keepalive_default(TCP_KEEPIDLE, KEEPALIVE_IDLE_S, MyProcPort->keepalives_idle);
		set_keepalive_default(TCP_KEEPINTVL, KEEPALIVE_INTERVAL_S, MyProcPort->keepalives_interval);
		set_keepalive_default(TCP_KEEPCNT, KEEPALIVE_COUNT, MyProcPort->keepalives_count);
		watch = RegisterTimeout(USER_TIMEOUT, shutdown_socket_if_peer_lost);
	}
	if (!get_timeout_active(watch))
		enable_timeout_every(watch, TimestampTzPlusMilliseconds(GetCurrentTimestamp(), CHECK_INTERVAL_MS),
							 CHECK_INTERVAL_MS);
}
