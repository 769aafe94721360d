/*
 * http_process.c
 *	  The process that answers on the HTTP port.
 *
 * The postmaster restarts the whole server when a background worker is killed or crashes, since it
 * may have left anything in shared memory.  What reads requests of strangers is therefore no
 * background worker but a child of one: whatever ends it, its parent starts another.  It has given
 * back all shared memory but what it reads gate and lease from, and can write to none.
 *
 * So nothing here may call what uses shared memory, nor report an error as the server does.
 */
#include "postgres.h"

#include <poll.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <unistd.h>

#include "storage/pmsignal.h"

#include "base/compat.h"
#include "base/files.h"
#include "commit/standby_cluster.h"
#include "http/http.h"
#include "monitor.h"

#define WORKER_STALL_TIMEOUT_US	INT64CONST(30000000)	/* it does its chores once a second */
#define PARENT_TIMEOUT_MS	1000
#define MAPS_SIZE		(256 * 1024)

/* How old a snapshot may be: a flood of requests costs few of them. */
#define BASIC_SNAPSHOT_TTL_US	20000
#define FULL_SNAPSHOT_TTL_US		200000

static const PgqHttpShared *http_shared;
static int	parent_sock;				/* the line to it */

pg_noreturn static void http_process_main(const char *addresses);
static void unmap_shared_memory(void);

pid_t
pgq_http_process_start(const char *addresses, const PgqHttpShared *shared, int *sock)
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

/* ---- what the port asks for ---------------------------------------------------------------- */

/* As pgq_gate_may_serve(), without the signal by which a backend hears of a death. */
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
	live->worker_alive = last_loop_at == 0 || (int64) (pgq_now_mono() - last_loop_at) < WORKER_STALL_TIMEOUT_US;
}

static const HttpSnapshot *
get_snapshot(HttpSnapshotLevel level)
{
	static uint64 taken_at[HTTP_SNAPSHOT_WITH_CHECK + 1];
	static bool request_pending = false;	/* and not answered yet */
	static bool timed_out = false;
	uint64		now = pgq_now_mono();
	struct pollfd pfd = {parent_sock, POLLIN, 0};
	const char	wanted = (char) (PGQ_HTTP_MSG_SNAPSHOT + (int) level);
	char		message = wanted;

	if (!request_pending && taken_at[level] != 0 &&
		now - taken_at[level] < (level >= HTTP_SNAPSHOT_FULL ? FULL_SNAPSHOT_TTL_US : BASIC_SNAPSHOT_TTL_US))
		return &http_shared->snapshot;
	if (!request_pending && send(parent_sock, &message, 1, MSG_NOSIGNAL) != 1)
		return NULL;
	request_pending = true;
	if (poll(&pfd, 1, timed_out ? 0 : PARENT_TIMEOUT_MS) <= 0 || recv(parent_sock, &message, 1, 0) != 1)
	{
		timed_out = true;
		return NULL;
	}
	request_pending = timed_out = false;
	if (message != wanted)
		return get_snapshot(level);		/* that was the answer to an earlier question */
	for (int i = HTTP_SNAPSHOT_BASIC; i <= (int) level; i++)
		taken_at[i] = now;
	return &http_shared->snapshot;
}

static void
log_message(const char *text)
{
	char		message[PGQ_HTTP_MSG_MAX];

	snprintf(message, sizeof(message), "%c%s", PGQ_HTTP_MSG_LOG, text);
	(void) send(parent_sock, message, strlen(message), MSG_NOSIGNAL | MSG_DONTWAIT);
}

/* ---- its life ------------------------------------------------------------------------------ */

static void
http_process_main(const char *addresses)
{
	static const HttpCallbacks host = {get_live_status, get_snapshot, log_message};

	http_server_setup_signals();
	unmap_shared_memory();
	http_server_run(addresses, parent_sock, &host);
	_exit(0);
}

/* One mapping that the server shares and writes to. */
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
	/* with huge pages the parts may not be whole ones: then all of it stays, to be read only */
	if (keep > from)
		(void) munmap((void *) from, keep - from);
	if (keep_end < to)
		(void) munmap((void *) keep_end, to - keep_end);
}

/*
 * The kernel lists the mappings of a process.  Where it does not, the child lives with what it has:
 * it is the same program.
 */
static void
unmap_shared_memory(void)
{
	static char maps[MAPS_SIZE];
	char	   *rest = maps;
	char	   *line;

	(void) pgq_file_read("/proc/self/maps", maps, sizeof(maps));
	while ((line = strsep(&rest, "\n")) != NULL)
	{
		unsigned long from;
		unsigned long to;
		char		perms[5];

		if (sscanf(line, "%lx-%lx %4s", &from, &to, perms) == 3 && perms[1] == 'w' &&
			perms[3] == 's')
			unmap_shared_range(from, to);
	}
}
