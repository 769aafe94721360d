/*
 * listener_drain.c
 *	  Before a planned restart every client that has reached this server gets an answer.
 *
 * PostgreSQL ends without a word to a client that it has not let in yet: its process still reads
 * the first packet, or a password, or the postmaster has not accepted the connection.  libpq takes
 * a connection that was closed for its final answer, and asks none of its other hosts.
 *
 * So the ports of the server refuse new clients first, as they do while it restarts: these go on to
 * their next host at once.  The postmaster accepts those that were there before, and their
 * processes send them on with 57P03 (client_disconnect.c).  When none is left the server may end.
 *
 * A port that was closed would drop the clients that wait in its queue.  One that is bound to a
 * network interface that does not exist keeps them, and the kernel refuses all others.  Linux
 * allows that without privileges since 5.7, and nobody can undo it: from there on the server has to
 * restart.
 *
 * Not here: sessions that were let in (drain.c), and when the server restarts (engine_act.c).
 *
 * Rule: T7.
 */
#include "postgres.h"

#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "miscadmin.h"
#include "storage/ipc.h"
#include "storage/proc.h"

#include "base/compat.h"
#include "base/files.h"
#include "base/shmem.h"
#include "boot.h"
#include "preflight/preflight.h"

#ifndef SO_BINDTOIFINDEX
#define SO_BINDTOIFINDEX	62
#endif

#define NONEXISTENT_IFINDEX	0x7ffffff0	/* the kernel counts them from 1 */
#define LISTEN_SOCKETS_MAX		64			/* as PostgreSQL */
#define SCANNED_FDS_MAX		1024		/* the ports are among the first files of a postmaster */

/*
 * A client that says nothing is not waited for.  The others may be hundreds, and each needs a
 * process on a machine that is busy with the next leader.  No new ones come, so they become fewer:
 * only a server where none has got an answer for some time ends without the rest of them.
 */
#define IDLE_TIMEOUT_US		UINT64CONST(100000)
#define PROGRESS_TIMEOUT_US		UINT64CONST(500000)
#define DRAIN_TIMEOUT_US		UINT64CONST(5000000)

/* The worker has other work, too, and a look at hundreds of processes takes time from them. */
#define TIME_SLICE_US			UINT64CONST(10000)
#define MIN_SLEEP_US			UINT64CONST(200)

typedef struct ListenerDrainShared
{
	pg_atomic_uint32 request_count;		/* worker -> postmaster: how often it was asked ... */
	pg_atomic_uint32 reply_count;	/* ... and which of these it has answered last: */
	pg_atomic_uint32 accept_pending;		/* does anybody wait to be accepted? */
	volatile bool session_starting[FLEXIBLE_ARRAY_MEMBER];	/* by place among the processes: its client was
													 * let in, and has no first answer yet */
} ListenerDrainShared;

static ListenerDrainShared *shared = NULL;

/* The postmaster's. */
static volatile sig_atomic_t shmem_attached = false;
static bool inherited[SCANNED_FDS_MAX];	/* ports of whoever has started this server */
static struct pollfd listen_sockets[LISTEN_SOCKETS_MAX];
static int	listen_socket_count = 0;

static void handle_drain_signal(int signal);

static bool
is_listen_socket(int fd)
{
	int			listens = 0;
	socklen_t	length = sizeof(listens);

	return getsockopt(fd, SOL_SOCKET, SO_ACCEPTCONN, &listens, &length) == 0 && listens != 0;
}

/* PostgreSQL opens its own ports later. */
void
pgq_listener_drain_init(void)
{
	static const PgqBlock block = {"pg_quorum last call", &shared, offsetof(ListenerDrainShared, session_starting),
	sizeof(bool), NULL};
	struct sigaction action = {.sa_handler = handle_drain_signal, .sa_flags = SA_RESTART};

	pgq_shmem_register_block(&block);
	for (int file = 0; file < SCANNED_FDS_MAX; file++)
		inherited[file] = is_listen_socket(file);

	/* PostgreSQL keeps this signal free in the postmaster, so that children may have it */
	(void) sigfillset(&action.sa_mask);
	(void) sigaction(SIGUSR2, &action, NULL);
}

/* ---- in the postmaster ---------------------------------------------------------------------- */

static void
mark_shmem_detached(int code pg_attribute_unused(), Datum arg pg_attribute_unused())
{
	shmem_attached = false;
}

bool
pgq_listener_drain_shmem_startup(void)
{
	on_shmem_exit(mark_shmem_detached, 0);
	shmem_attached = true;
	return listen_socket_count > 0;
}

static void
disable_listen_socket(int fd)
{
	struct sockaddr_un address = {.sun_family = AF_UNSPEC};
	socklen_t	length = sizeof(address) - 1;
	int			nowhere = NONEXISTENT_IFINDEX;

	if (getsockname(fd, (struct sockaddr *) &address, &length) != 0)
		return;
	if (address.sun_family != AF_UNIX)
		(void) setsockopt(fd, SOL_SOCKET, SO_BINDTOIFINDEX, &nowhere, sizeof(nowhere));
	else if (address.sun_path[0] != '\0')
		(void) unlink(address.sun_path);
}

static void
disable_all_listen_sockets(void)
{
	for (int file = 0; file < SCANNED_FDS_MAX && listen_socket_count < LISTEN_SOCKETS_MAX; file++)
	{
		if (inherited[file] || !is_listen_socket(file))
			continue;
		disable_listen_socket(file);
		listen_sockets[listen_socket_count++] = (struct pollfd) {.fd = file, .events = POLLIN};
	}
}

/* Between any two instructions of the postmaster: nothing but system calls. */
static void
handle_drain_signal(int signal pg_attribute_unused())
{
	int			saved_errno = errno;

	if (shmem_attached && getpid() == PostmasterPid)
	{
		uint32		asked = pg_atomic_read_u32(&shared->request_count);

		if (listen_socket_count == 0)
			disable_all_listen_sockets();
		pg_atomic_write_u32(&shared->accept_pending, poll(listen_sockets, listen_socket_count, 0) > 0);
		pg_write_barrier();
		pg_atomic_write_u32(&shared->reply_count, asked);
	}
	errno = saved_errno;
}

/* ---- in a session --------------------------------------------------------------------------- */

bool
pgq_listener_drain_has_started(void)
{
	return pg_atomic_read_u32(&shared->reply_count) != 0;
}

void
pgq_listener_drain_set_session_starting(bool starting)
{
	shared->session_starting[pgq_my_proc_number()] = starting;
}

/* ---- in the worker -------------------------------------------------------------------------- */

static int
compare_pids(const void *a, const void *b)
{
	pid_t		one = *(const pid_t *) a;
	pid_t		other = *(const pid_t *) b;

	return (one > other) - (one < other);
}

/* Clients that were not let in yet. */
typedef struct PendingClients
{
	int			count;
	uint64		pid_checksum;			/* changes when one of them has its answer */
	uint64		context_switches;
	bool		any_runnable;			/* one of them works, or waits for a core */
} PendingClients;

/* How often a process has stopped for something, which it does with each packet of its client. */
static uint64
count_context_switches(pid_t pid, bool *runnable)
{
	static const char *const counts[] = {"\nvoluntary_ctxt_switches:", "\nnonvoluntary_ctxt_switches:"};
	char		path[64];
	char		text[4096];
	uint64		switches = 0;

	snprintf(path, sizeof(path), "/proc/%d/status", (int) pid);
	(void) pgq_file_read(path, text, sizeof(text));
	for (int i = 0; i < (int) lengthof(counts); i++)
	{
		const char *line = strstr(text, counts[i]);

		switches += line != NULL ? strtoull(line + strlen(counts[i]), NULL, 10) : 0;
	}
	*runnable = *runnable || strstr(text, "\nState:\tR") != NULL;
	return switches;
}

/* More processes want to run than there are cores: a client on this machine may be one of them. */
static bool
is_machine_busy(void)
{
	static long cores = 0;
	char		text[256];
	int			running = 0;

	if (cores == 0)
		cores = sysconf(_SC_NPROCESSORS_ONLN);
	return pgq_file_read("/proc/loadavg", text, sizeof(text)) > 0 &&
		sscanf(text, "%*s %*s %*s %d", &running) == 1 && running > cores;
}

/*
 * Any other process of this server is in shared memory.  A session that begins is there, too, and
 * its client still waits for the first answer.
 */
static void
scan_pending_clients(PendingClients *found)
{
	static char text[256 * 1024];
	char		path[64];
	pid_t	   *known = palloc(sizeof(pid_t) * ProcGlobal->allProcCount);
	int			count = 0;

	memset(found, 0, sizeof(*found));
	for (uint32 i = 0; i < ProcGlobal->allProcCount; i++)
	{
		const volatile PGPROC *proc = &ProcGlobal->allProcs[i];

		/* PostgreSQL gives the first places to clients */
		if (proc->pid != 0 && (i >= (uint32) MaxConnections ||
							   (OidIsValid(proc->databaseId) && !shared->session_starting[i])))
			known[count++] = proc->pid;
	}
	qsort(known, count, sizeof(pid_t), compare_pids);

	snprintf(path, sizeof(path), "/proc/%d/task/%d/children", PostmasterPid, PostmasterPid);
	(void) pgq_file_read(path, text, sizeof(text));
	for (char *next = text; *next != '\0'; next += strcspn(next, " "), next += *next == ' ')
	{
		pid_t		pid = atoi(next);

		if (bsearch(&pid, known, count, sizeof(pid_t), compare_pids) == NULL &&
			pgq_relaunch_is_child(pid))
		{
			found->count++;
			found->pid_checksum += (uint64) pid * (uint64) pid;
			found->context_switches += count_context_switches(pid, &found->any_runnable);
		}
	}
	pfree(known);
}

/*
 * A postmaster that was asked between accept() and fork() knows of no client in its queue, and has
 * no process for it.  The next answer comes behind the fork.
 */
static bool
all_clients_answered(uint64 *activity_at, uint64 *progress_at)
{
	static int	empty_replies = 0;		/* answers in a row */
	static PendingClients before = {.count = -1};
	PendingClients	now;
	uint32		requests = pg_atomic_read_u32(&shared->request_count);

	if (pg_atomic_read_u32(&shared->reply_count) != requests)
	{
		*activity_at = pgq_now_mono(); /* the postmaster waits for a core */
		return false;
	}
	pg_read_barrier();
	empty_replies = requests != 0 && pg_atomic_read_u32(&shared->accept_pending) == 0 ? empty_replies + 1 : 0;
	scan_pending_clients(&now);
	if (now.count != before.count || now.pid_checksum != before.pid_checksum)
		*progress_at = *activity_at = pgq_now_mono();
	else if (now.any_runnable || now.context_switches != before.context_switches || is_machine_busy())
		*activity_at = pgq_now_mono();
	before = now;
	if (empty_replies > 1 && now.count == 0)
		return true;
	pg_atomic_write_u32(&shared->request_count, requests + 1);
	(void) kill(PostmasterPid, SIGUSR2);
	return false;
}

/* One that could not start again begins anew with its ports (H242). */
static bool
is_restart_certain(void)
{
	char		problem[QUORUM_REASON_SIZE];

	return pg_atomic_read_u32(&pgq_shared->deferred_stop_signal) != 0 || pgq_preflight_can_start(problem);
}

void
pgq_listener_drain_start(void)
{
	static bool examined = false;

	if (examined || pg_atomic_read_u32(&shared->request_count) != 0)
		return;
	examined = true;
	if (!is_restart_certain())
		return;
	pg_atomic_write_u32(&shared->request_count, 1);
	(void) kill(PostmasterPid, SIGUSR2);
}

bool
pgq_listener_drain_poll(void)
{
	static uint64 started_at = 0;
	static uint64 activity_at;
	static uint64 progress_at;
	static bool done;
	uint64		now = pgq_now_mono();
	uint64		until = now + TIME_SLICE_US;

	if (started_at == 0)
	{
		started_at = activity_at = progress_at = now;
		done = !is_restart_certain();
	}
	if (!done)
		pg_atomic_write_u32(&pgq_shared->stepping_down, 1);
	while (!done && now < until)
	{
		uint64		checked_at = now;

		done = all_clients_answered(&activity_at, &progress_at);
		now = pgq_now_mono();
		done = done || now > activity_at + IDLE_TIMEOUT_US || now > progress_at + PROGRESS_TIMEOUT_US ||
			now > started_at + DRAIN_TIMEOUT_US;
		if (!done)
			pg_usleep((long) Max(MIN_SLEEP_US, now - checked_at));
		now = pgq_now_mono();
	}
	return done;
}
