/*
 * proxy_peer_loss.c
 *	  Detect the loss of the host at the other end of a forwarded session.
 *
 * When a proxy loses power, the sessions of all its clients remain on the target, possibly holding
 * locks, while those clients reconnect through another member.  The kernel would retransmit
 * unacknowledged data for 15 minutes.
 *
 * TCP_USER_TIMEOUT would shorten that, but it also closes connections whose peer is alive and
 * merely not reading, such as a client that is processing a batch of rows or a server that is
 * running a long statement.  We check the retransmission count instead, so that forwarded sessions
 * end if and only if the host is lost (rule J11).
 *
 * The loss of the client's host is for the session's own TCP settings to detect.  They take effect
 * on the target, which does not have the client's socket.  The target therefore reports them in
 * ParameterStatus messages, and the proxy applies them.  Clients ignore those messages.
 *
 * Runs in the backends at both ends.  proxy_io.c detects a leader that has been replaced.
 */
#include "postgres.h"

#include <netinet/tcp.h>
#include <sys/socket.h>

#include "miscadmin.h"
#include "utils/guc.h"
#include "utils/timeout.h"
#include "utils/timestamp.h"

#include "base/libpq_backend.h"
#include "proxy.h"

#define LOST_AFTER_RETRANSMITS	6	/* with exponential backoff, about 13 s on a local network */
#define CHECK_INTERVAL_MS		5000

/*
 * TCP keepalives detect a lost host when no data is in flight.  The values match those of other
 * connections between members (base/conninfo.c).  Fewer probes would end healthy sessions on a
 * network that loses packets.
 */
#define KEEPALIVE_IDLE_S		5
#define KEEPALIVE_INTERVAL_S	1
#define KEEPALIVE_COUNT			6
#define KEEPALIVE_COUNT_MAX		127 /* Linux rejects more */

/* The settings that PostgreSQL applies to the socket of a client.  For each, 0 means unset. */
static const struct
{
	const char *name;
	const int  *value;
	int			(*apply) (int value, Port *port);
}			tcp_settings[] = {
	{"tcp_keepalives_idle", &tcp_keepalives_idle, pq_setkeepalivesidle},
	{"tcp_keepalives_interval", &tcp_keepalives_interval, pq_setkeepalivesinterval},
	{"tcp_keepalives_count", &tcp_keepalives_count, pq_setkeepalivescount},
	{"tcp_user_timeout", &tcp_user_timeout, pq_settcpusertimeout},
};

/*
 * On the target, send the TCP settings that have changed to the proxy.  Called before each
 * ReadyForQuery message.
 */
void
pgq_proxy_report_tcp_settings(void)
{
	static int	reported[lengthof(tcp_settings)];

	for (size_t i = 0; i < lengthof(tcp_settings); i++)
	{
		char		body[PGQ_PROXY_TCP_REPORT_SIZE];
		int			length;

		if (*tcp_settings[i].value == reported[i])
			continue;
		reported[i] = *tcp_settings[i].value;
		length = snprintf(body, sizeof(body), "%s%c%d", tcp_settings[i].name, '\0', reported[i]);
		(void) pq_putmessage('S', body, length + 1);
	}
}

/*
 * On the proxy, examine the body of a ParameterStatus message from the target, and apply a TCP
 * setting to the client's socket.  If the session has no value, this server's own one applies.
 */
void
pgq_proxy_apply_tcp_setting(const char *body, size_t size)
{
	for (size_t i = 0; i < lengthof(tcp_settings); i++)
	{
		size_t		name_size = strlen(tcp_settings[i].name) + 1;
		int			value;

		if (size <= name_size || body[size - 1] != '\0' ||
			memcmp(body, tcp_settings[i].name, name_size) != 0)
			continue;
		value = atoi(body + name_size);
		(void) tcp_settings[i].apply(value > 0 ? value : *tcp_settings[i].value, MyProcPort);
	}
}

/* Return the number of keepalive probes with which a session survives an outage of one lease. */
int
pgq_proxy_keepalive_count(void)
{
	int			count = pgq_lease_duration / (1000 * KEEPALIVE_INTERVAL_S) + 2;

	return Max(KEEPALIVE_COUNT, Min(count, KEEPALIVE_COUNT_MAX));
}

/*
 * Return true if the peer has not acknowledged data on this TCP socket after LOST_AFTER_RETRANSMITS
 * retransmissions and two leases; the backoff can stall a connection for twice the outage.
 * Safe to call in a signal handler.
 */
bool
pgq_proxy_is_peer_unreachable(int sock)
{
	struct tcp_info info = {0};
	socklen_t	length = sizeof(info);

	return getsockopt(sock, IPPROTO_TCP, TCP_INFO, &info, &length) == 0 &&
		info.tcpi_unacked > 0 && info.tcpi_retransmits >= LOST_AFTER_RETRANSMITS &&
		info.tcpi_last_ack_recv > 2 * (uint32) pgq_lease_duration;
}

/*
 * Timeout handler: shut down the client socket if the proxy's host is lost.  This is safe at any
 * time, and the backend then sees an ordinary client disconnect.
 */
static void
shutdown_socket_if_peer_lost(void)
{
	if (pgq_proxy_is_peer_unreachable(MyProcPort->sock))
		(void) shutdown(MyProcPort->sock, SHUT_RDWR);
}

/* Set a TCP keepalive option on the client socket, unless the user has configured a value. */
static void
set_keepalive_default(int option, int value, int configured)
{
	if (configured == 0)
		(void) setsockopt(MyProcPort->sock, IPPROTO_TCP, option, &value, sizeof(value));
}

/* Subtransaction callback: an error inside a savepoint cancels all timeouts too. */
static void
rearm_after_subxact_abort(SubXactEvent event, SubTransactionId id pg_attribute_unused(),
						  SubTransactionId parent pg_attribute_unused(),
						  void *arg pg_attribute_unused())
{
	if (event == SUBXACT_EVENT_ABORT_SUB)
		pgq_proxy_arm_peer_check();
}

/*
 * In a session that another member has forwarded to us, enable TCP keepalives and a periodic check
 * that ends the session if that member's host goes down.  Must be called again at the end of each
 * transaction, because error recovery cancels all timeouts.
 */
void
pgq_proxy_arm_peer_check(void)
{
	static TimeoutId watch = MAX_TIMEOUTS;

	if (watch == MAX_TIMEOUTS)
	{
		/*
		 * Make PostgreSQL cache the system defaults before we change them, so that SHOW reports the
		 * same values as in other sessions.
		 */
		(void) pq_getkeepalivesidle(MyProcPort);
		(void) pq_getkeepalivesinterval(MyProcPort);
		(void) pq_getkeepalivescount(MyProcPort);
		set_keepalive_default(TCP_KEEPIDLE, KEEPALIVE_IDLE_S, MyProcPort->keepalives_idle);
		set_keepalive_default(TCP_KEEPINTVL, KEEPALIVE_INTERVAL_S, MyProcPort->keepalives_interval);
		set_keepalive_default(TCP_KEEPCNT, pgq_proxy_keepalive_count(),
							  MyProcPort->keepalives_count);
		watch = RegisterTimeout(USER_TIMEOUT, shutdown_socket_if_peer_lost);
		RegisterSubXactCallback(rearm_after_subxact_abort, NULL);
	}
	if (!get_timeout_active(watch))
		enable_timeout_every(watch,
							 TimestampTzPlusMilliseconds(GetCurrentTimestamp(), CHECK_INTERVAL_MS),
							 CHECK_INTERVAL_MS);
}
