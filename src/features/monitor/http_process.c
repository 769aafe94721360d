/*
 * http_process.c
 *	  Isolated child process that serves HTTP requests for a member.
 *
 * If a background worker crashes, the postmaster restarts the whole server, because shared memory
 * may be corrupt.  Requests from untrusted clients are therefore parsed not in a background worker
 * but in a child of one (see monitor_worker.c), which the parent simply restarts.
 *
 * The child unmaps the server's shared memory, except for a read-only mapping of pgq_shared, from
 * which it reads the gate and the lease.  It gets everything else by requesting snapshots from its
 * parent.  Code that runs in the child must not take locks, use other shared memory or call
 * ereport().
 */
#include "postgres.h"

#include <poll.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <unistd.h>

#include "storage/pmsignal.h"

#include "base/compat.h"
#include "base/files.h"
#include "commit/standby_cluster_readonly.h"
#include "http/http.h"
#include "http_monitor.h"

/* /liveness fails if the quorum worker, which normally loops every second, stalls this long */
#define WORKER_STALL_TIMEOUT_US	INT64CONST(30000000)
#define PARENT_TIMEOUT_MS		1000	/* how long to wait for a snapshot */
#define MAPS_SIZE				(256 * 1024)

/*
 * How long the HTTP process reuses the status data (a "snapshot") that it got from its parent, so
 * that a flood of requests causes little work in the server.
 */
#define BASIC_SNAPSHOT_TTL_US	20000
#define FULL_SNAPSHOT_TTL_US	200000

static const HttpSnapshot *http_shared;
static int	parent_sock;		/* socket to the monitor worker */

pg_noreturn static void http_process_main(const char *addresses);
static void unmap_shared_memory(void);

/*
 * Fork the HTTP process.  Returns its PID, or -1 with errno set on failure.  *sock receives the
 * parent's end of a socket pair, which carries the child's messages; closing it makes the child
 * exit.  Called in the monitor worker.
 */
pid_t
pgq_http_process_start(const char *addresses, const HttpSnapshot *shared, int *sock)
{
	int			ends[2];
	pid_t		pid;

	if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0)
		return -1;
	fflush(NULL);
	pid = fork();
	if (pid == 0)
	{
		(void) close(ends[0]);
		http_shared = shared;
		parent_sock = ends[1];
		http_process_main(addresses);
	}
	(void) close(ends[1]);
	*sock = ends[0];
	if (pid < 0)
		(void) close(ends[0]);
	return pid;
}

/* ---- callbacks of the HTTP server ---- */

/*
 * HTTP callback: read from shared memory whether this server is a leader that accepts writes, how
 * long its leader lease remains valid, and whether the quorum worker is alive.
 *
 * We cannot call pgq_gate_is_open_with_valid_lease() for the first of these.  Its
 * PostmasterIsAlive() test relies on the postmaster death signal, which this process does not
 * receive.
 */
static void
get_live_status(HttpLiveStatus *live)
{
	uint64		until = pg_atomic_read_u64(&pgq_shared->lease_until);
	uint64		now = pgq_now_boot();
	uint64		last_loop_at = pg_atomic_read_u64(&pgq_shared->worker_alive_at);

	live->lease_left_us = until > now ? (int64) (until - now) : 0;
	live->serves = pgq_is_member() && pg_atomic_read_u32(&pgq_shared->gate_open) != 0 &&
		until > now && PostmasterIsAliveInternal();
	live->standby_cluster = pgq_is_standby_cluster();
	live->worker_alive = last_loop_at == 0 ||
		(int64) (pgq_now_mono() - last_loop_at) < WORKER_STALL_TIMEOUT_US;
}

/*
 * HTTP callback: return the server's status data at the given level of detail.  If the cached
 * snapshot of it is too old, request a new one from the parent process.
 *
 * Returns NULL if the parent does not respond in time.  After such a timeout, later calls return
 * NULL immediately until the overdue response has arrived.
 */
static const HttpSnapshot *
get_snapshot(HttpSnapshotLevel level)
{
	static uint64 taken_at[HTTP_SNAPSHOT_WITH_CHECK + 1];
	static bool request_pending = false;	/* a request was sent and awaits its response */
	static bool timed_out = false;
	uint64		now = pgq_now_mono();
	struct pollfd pfd = {parent_sock, POLLIN, 0};
	const char	wanted = (char) (PGQ_HTTP_MSG_SNAPSHOT + (int) level);
	char		message = wanted;

	if (!request_pending && taken_at[level] != 0 &&
		now - taken_at[level] < (level >= HTTP_SNAPSHOT_FULL ? FULL_SNAPSHOT_TTL_US :
								 BASIC_SNAPSHOT_TTL_US))
		return http_shared;
	if (!request_pending && send(parent_sock, &message, 1, MSG_NOSIGNAL) != 1)
		return NULL;
	request_pending = true;
	if (poll(&pfd, 1, timed_out ? 0 : PARENT_TIMEOUT_MS) <= 0 ||
		recv(parent_sock, &message, 1, 0) != 1)
	{
		timed_out = true;
		return NULL;
	}
	request_pending = timed_out = false;
	if (message != wanted)
		return get_snapshot(level);	/* that response was to an earlier request */
	for (int i = HTTP_SNAPSHOT_BASIC; i <= (int) level; i++)
		taken_at[i] = now;
	return http_shared;
}

/*
 * HTTP callback: pass a message to the parent, which writes it to the server log.  The message is
 * dropped if the socket is full.
 */
static void
log_message(const char *text)
{
	char		message[PGQ_HTTP_MSG_MAX];

	snprintf(message, sizeof(message), "%c%s", PGQ_HTTP_MSG_LOG, text);
	(void) send(parent_sock, message, strlen(message), MSG_NOSIGNAL | MSG_DONTWAIT);
}

/* ---- process startup ---- */

static void
http_process_main(const char *addresses)
{
	static const HttpCallbacks host = {get_live_status, get_snapshot, log_message};

	http_server_setup_signals();
	unmap_shared_memory();
	http_server_run(addresses, parent_sock, &host);
	_exit(0);
}

/*
 * Unmap one writable shared memory mapping, with two exceptions: the mapping that we share with our
 * parent (http_shared) is left alone, and the pages that contain pgq_shared stay mapped read-only.
 */
static void
unmap_shared_range(uintptr_t from, uintptr_t to)
{
	uintptr_t	page = (uintptr_t) sysconf(_SC_PAGESIZE);
	uintptr_t	keep = (uintptr_t) pgq_shared / page * page;
	uintptr_t	keep_end = ((uintptr_t) (pgq_shared + 1) + page - 1) / page * page;

	if ((uintptr_t) http_shared >= from && (uintptr_t) http_shared < to)
		return;
	if (keep >= to || keep_end <= from)
	{
		(void) munmap((void *) from, to - from);
		return;
	}
	(void) mprotect((void *) from, to - from, PROT_READ);

	/*
	 * With huge pages, munmap() fails unless the range is aligned to them.  The memory then stays
	 * mapped, but read-only.
	 */
	if (keep > from)
		(void) munmap((void *) from, keep - from);
	if (keep_end < to)
		(void) munmap((void *) keep_end, to - keep_end);
}

/*
 * Give up write access to the server's shared memory, using /proc/self/maps to find the mappings.
 * If that file is unavailable, the process keeps them and runs without this protection.
 */
static void
unmap_shared_memory(void)
{
	char		maps[MAPS_SIZE];
	char	   *rest = maps;
	char	   *line;

	(void) pgq_file_read("/proc/self/maps", maps, sizeof(maps));
	while ((line = strsep(&rest, "\n")) != NULL)
	{
		unsigned long from;
		unsigned long to;
		char		perms[5];

		if (sscanf(line, "%lx-%lx %4s", &from, &to, perms) == 3 && perms[1] == 'w' &&
			perms[3] == 's' && strstr(line, ".profraw") == NULL)	/* keep coverage counters */
			unmap_shared_range(from, to);
	}
}
