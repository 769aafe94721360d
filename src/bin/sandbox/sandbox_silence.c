/*
 * sandbox_silence.c
 *	  The connections that the fault lost-host has left without a response, and their clients.
 *
 * A silenced socket receives nothing, not even the client's FIN.  The state of the client's end
 * therefore comes from the kernel's table of TCP sockets.  All of this runs in the relay process.
 */
#include "sandbox.h"

#include <netinet/ip.h>
#include <netinet/tcp.h>
#include <unistd.h>

#define WATCH_INTERVAL_MS	250
#define FORGET_MS			3000	/* a single scan can miss a socket while the table changes */

typedef struct Silenced
{
	int			fd;
	unsigned int client_port;
	bool		awaits_reply;
	int64		stalled_since;	/* like all times, from monotonic_ms() */
	int64		seen_at;		/* when the client's end was last found open */
} Silenced;

static Silenced *silenced;
static int	silenced_count;

/*
 * Make the kernel drop every packet for this socket, without an acknowledgment or a reset.  Exits
 * on failure.
 *
 * We require a TCP signature, which no client sends.  If the kernel lacks that feature, we require
 * a higher time to live than the default.  A socket filter would need CAP_NET_ADMIN.
 */
void
sandbox_silence_socket(int fd)
{
	struct tcp_md5sig signature = {.tcpm_addr.ss_family = AF_INET, .tcpm_keylen = 1};
	socklen_t	size = sizeof(signature.tcpm_addr);
	int			ttl;

	(void) getpeername(fd, (struct sockaddr *) &signature.tcpm_addr, &size);
	if (setsockopt(fd, IPPROTO_TCP, TCP_MD5SIG, &signature, sizeof(signature)) == 0)
		return;
	size = sizeof(ttl);
	if (getsockopt(fd, IPPROTO_IP, IP_TTL, &ttl, &size) == 0 && ttl == MAXTTL)
		pg_fatal("could not silence a connection: net.ipv4.ip_default_ttl must be less than %d", MAXTTL);
	if (setsockopt(fd, IPPROTO_IP, IP_MINTTL, &(int) {MAXTTL}, sizeof(int)) != 0)
		pg_fatal("could not silence a connection: %m");
}

/* Take over a silenced socket, and keep it open for as long as its client does. */
void
sandbox_silence_add(int fd, bool awaits_reply)
{
	struct sockaddr_in client = {0};
	socklen_t	size = sizeof(client);
	int64		now = monotonic_ms();

	(void) getpeername(fd, (struct sockaddr *) &client, &size);
	silenced = pg_realloc(silenced, (silenced_count + 1) * sizeof(Silenced));
	silenced[silenced_count++] = (Silenced) {fd, ntohs(client.sin_port), awaits_reply, now, now};
}

/* Record which clients in a table of /proc/net are still connected, and which have sent data. */
static void
scan_sockets(const char *path, unsigned int relay_port, int64 now)
{
	FILE	   *table = fopen(path, "r");
	char		line[256];

	while (table != NULL && fgets(line, sizeof(line), table) != NULL)
	{
		unsigned int local_port;
		unsigned int remote_port;
		unsigned int state;
		unsigned int unacknowledged;

		if (sscanf(line, "%*d: %*[^:]:%x %*[^:]:%x %x %x",
				   &local_port, &remote_port, &state, &unacknowledged) != 4 ||
			remote_port != relay_port || state != TCP_ESTABLISHED)
			continue;
		for (Silenced *entry = silenced; entry < silenced + silenced_count; entry++)
		{
			if (entry->client_port != local_port)
				continue;
			entry->seen_at = now;
			if (unacknowledged > 0 && !entry->awaits_reply)
				entry->stalled_since = now;
			entry->awaits_reply |= unacknowledged > 0;
		}
	}
	if (table != NULL)
		fclose(table);
}

/*
 * Update command_waits and command_hangs in the sandbox's progress, and close the sockets whose
 * clients have given up.  traffic_at is when the relay last received data.
 *
 * A connection without a request may be idle in a pool, or its client may wait for a notification.
 * It counts as hanging only while the command uses no other connection either.
 */
void
sandbox_silence_watch(const Sandbox *sandbox, int64 traffic_at)
{
	static int64 watched_at;
	int64		now = monotonic_ms();
	bool		waits = false;

	if (silenced_count == 0 || now - watched_at < WATCH_INTERVAL_MS)
		return;
	watched_at = now;
	scan_sockets("/proc/net/tcp", sandbox->port, now);
	scan_sockets("/proc/net/tcp6", sandbox->port, now); /* Java uses IPv6 sockets for IPv4 too */
	for (int i = silenced_count - 1; i >= 0; i--)
	{
		Silenced   *entry = &silenced[i];

		if (!entry->awaits_reply)
			entry->stalled_since = Max(entry->stalled_since, traffic_at);
		waits |= entry->seen_at == now && entry->awaits_reply;
		if (entry->seen_at - entry->stalled_since > SANDBOX_HANG_SECONDS * 1000)
			sandbox->progress->command_hangs = true;
		if (now - entry->seen_at > FORGET_MS)
		{
			close(entry->fd);
			*entry = silenced[--silenced_count];
		}
	}
	sandbox->progress->command_waits = waits;
}
