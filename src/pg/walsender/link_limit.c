/*
 * link_limit.c
 *	  Ask the kernel whether the link limits what a walsender can send.
 *
 * This is a separate file because the kernel's definition of struct tcp_info conflicts with the
 * shorter one of glibc, which PostgreSQL's headers include.
 */
#include "postgres.h"

#include <linux/tcp.h>
#include <netinet/in.h>
#include <sys/socket.h>

#include "link_limit.h"
#include "net/clock.h"

#define FAST_LINK			UINT64CONST(64000000)	/* bytes/s; beyond it, the CPU is the limit */
#define FAST_LINK_MEMORY_US UINT64CONST(50000)

/*
 * Return true if earlier data still wait for the link, and the link is slower than compression.
 *
 * The first condition keeps compression from ever leaving the link idle.  On a long link the data
 * wait in flight, where they fill the send buffer.  The kernel sizes that buffer so generously that
 * they take a quarter of it only at its upper limit.
 *
 * A busy host or a slow standby can lower the rates that TCP measures, but cannot raise them.  One
 * fast sample therefore outweighs the slow ones that follow it.  That memory serves only one socket
 * in each process.
 */
bool
pgq_link_is_limit(int sock)
{
	static uint64 fast_until = 0;
	struct tcp_info tcp = {0};
	int			buffer = 0;
	socklen_t	tcp_size = sizeof(tcp);
	socklen_t	buffer_size = sizeof(buffer);
	uint64		now = pgq_now_mono();

	if (getsockopt(sock, IPPROTO_TCP, TCP_INFO, &tcp, &tcp_size) != 0 ||
		getsockopt(sock, SOL_SOCKET, SO_SNDBUF, &buffer, &buffer_size) != 0)
		return false;
	if (tcp.tcpi_delivery_rate >= FAST_LINK)
		fast_until = now + FAST_LINK_MEMORY_US;
	return now >= fast_until &&
		(tcp.tcpi_notsent_bytes > 0 || (int64) tcp.tcpi_unacked * tcp.tcpi_snd_mss >= buffer / 4);
}
