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

#define WORKER_LATE_US	INT64CONST(30000000)	/* it does its chores once a second */
#define PARENT_LATE_MS	1000
#define MAPS_SIZE		(256 * 1024)

/* How old a snapshot may be: a flood of requests costs few of them. */
#define STATE_AGE_US	20000
#define ALL_AGE_US		200000

static const PgqBoard *board;
static int	parent;				/* the line to it */

pg_noreturn static void answer_forever(const char *addresses);
static void give_back_memory(void);

pid_t
pgq_port_start(const char *addresses, const PgqBoard *shared_board, int *line)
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
		board = shared_board;
		parent = ends[1];
		answer_forever(addresses);
	}
	(void) close(ends[1]);
	*line = ends[0];
	if (pid < 0)
		(void) close(ends[0]);
	return pid;
}

/* ---- what the port asks for ---------------------------------------------------------------- */

/* As pgq_gate_may_serve(), without the signal by which a backend hears of a death. */
static void
look_live(HttpLiveStatus *live)
{
	uint64		until = pg_atomic_read_u64(&pgq_shared->lease_until);
	uint64		now = pgq_now_boot();
	uint64		turned = pg_atomic_read_u64(&pgq_shared->worker_alive_at);

	live->lease_left_us = until > now ? (int64) (until - now) : 0;
	live->serves = pgq_is_member() && pg_atomic_read_u32(&pgq_shared->gate_open) != 0 &&
		until > now && PostmasterIsAliveInternal();
	live->standby_cluster = pgq_is_standby_cluster();
	live->worker_alive = turned == 0 || (int64) (pgq_now_mono() - turned) < WORKER_LATE_US;
}

static const HttpSnapshot *
look(HttpSnapshotLevel need)
{
	static uint64 taken_at[HTTP_SNAPSHOT_WITH_CHECK + 1];
	static bool asked = false;	/* and not answered yet */
	static bool late = false;
	uint64		now = pgq_now_mono();
	struct pollfd line = {parent, POLLIN, 0};
	const char	wanted = (char) (PGQ_PORT_LOOKS + (int) need);
	char		message = wanted;

	if (!asked && taken_at[need] != 0 &&
		now - taken_at[need] < (need >= HTTP_SNAPSHOT_FULL ? ALL_AGE_US : STATE_AGE_US))
		return &board->snapshot;
	if (!asked && send(parent, &message, 1, MSG_NOSIGNAL) != 1)
		return NULL;
	asked = true;
	if (poll(&line, 1, late ? 0 : PARENT_LATE_MS) <= 0 || recv(parent, &message, 1, 0) != 1)
	{
		late = true;
		return NULL;
	}
	asked = late = false;
	if (message != wanted)
		return look(need);		/* that was the answer to an earlier question */
	for (int i = HTTP_SNAPSHOT_BASIC; i <= (int) need; i++)
		taken_at[i] = now;
	return &board->snapshot;
}

static void
say(const char *text)
{
	char		message[PGQ_PORT_MESSAGE_MAX];

	snprintf(message, sizeof(message), "%c%s", PGQ_PORT_SAYS, text);
	(void) send(parent, message, strlen(message), MSG_NOSIGNAL | MSG_DONTWAIT);
}

/* ---- its life ------------------------------------------------------------------------------ */

static void
answer_forever(const char *addresses)
{
	static const HttpCallbacks host = {look_live, look, say};

	http_server_setup_signals();
	give_back_memory();
	http_server_run(addresses, parent, &host);
	_exit(0);
}

/* One mapping that the server shares and writes to. */
static void
give_back(uintptr_t from, uintptr_t to)
{
	uintptr_t	page = (uintptr_t) sysconf(_SC_PAGESIZE);
	uintptr_t	keep = (uintptr_t) pgq_shared / page * page;
	uintptr_t	keep_end = ((uintptr_t) (pgq_shared + 1) + page - 1) / page * page;

	if ((uintptr_t) board >= from && (uintptr_t) board < to)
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
give_back_memory(void)
{
	static char maps[MAPS_SIZE];
	char	   *rest = maps;
	char	   *line;

	(void) pgq_file_read("/proc/self/maps", maps, sizeof(maps));
	while ((line = strsep(&rest, "\n")) != NULL)
	{
		unsigned long from;
		unsigned long to;
		char		rights[5];

		if (sscanf(line, "%lx-%lx %4s", &from, &to, rights) == 3 && rights[1] == 'w' &&
			rights[3] == 's')
			give_back(from, to);
	}
}
