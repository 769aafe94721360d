/*
 * listener_drain.c
 *	  Refuse new connections and answer pending ones before a planned restart.
 *
 * When PostgreSQL shuts down, it silently closes connections that are still in the accept queue or
 * in the startup or authentication exchange.  libpq treats a closed connection as a final error and
 * does not try its remaining hosts.
 *
 * We therefore first make the listen sockets refuse new connections, so that new clients move on to
 * their next host at once.  The postmaster still accepts the queued connections, and their backends
 * reject them with SQLSTATE 57P03 (see former_leader_disconnect.c).  The server may restart when no
 * pending client is left (rule T7).
 *
 * Closing a listen socket would drop the queued connections.  Instead we bind it to a network
 * interface that does not exist: the kernel then keeps the queue and refuses new connections.
 * Linux allows this without privileges since 5.7.  It cannot be undone, so the server must restart
 * afterwards.
 *
 * Only the postmaster has the listen sockets.  The process that wants the restart, usually the
 * quorum worker, sends it requests with SIGUSR2 and reads the replies from a shared memory block.
 * No locks are used.  Established sessions are handled in switchover_drain.c, and engine_act.c
 * decides when to restart.
 */
#include "postgres.h"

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
#include "shared/processes.h"

#ifndef SO_BINDTOIFINDEX
#define SO_BINDTOIFINDEX	62
#endif

#define NONEXISTENT_IFINDEX	0x7ffffff0	/* far above any real interface index; the kernel counts
										 * from 1 */
#define LISTEN_SOCKETS_MAX	64	/* same as MAXLISTEN in postmaster.c */
#define SCANNED_FDS_MAX		1024	/* listen sockets have low descriptor numbers in the
									 * postmaster */

/*
 * Time limits for answering the clients that are still connecting before a restart.  There may be
 * hundreds, each needing a new process on a busy host.  Their number can only shrink, so we wait as
 * long as there is progress.
 *
 * - IDLE_TIMEOUT_US: give up if none of their backends has run for this long, which means that the
 *   clients are silent.
 * - PROGRESS_TIMEOUT_US: give up if no such client has been answered for this long.
 * - DRAIN_TIMEOUT_US: overall limit.
 */
#define IDLE_TIMEOUT_US		UINT64CONST(100000)
#define PROGRESS_TIMEOUT_US	UINT64CONST(500000)
#define DRAIN_TIMEOUT_US	UINT64CONST(5000000)

/*
 * Time limit for one call of pgq_listener_drain_advance_and_check_done(), because the quorum worker
 * has other work.  Between scans we sleep at least MIN_SLEEP_US, since scanning hundreds of
 * processes takes CPU time away from them.
 */
#define TIME_SLICE_US	UINT64CONST(10000)
#define MIN_SLEEP_US	UINT64CONST(200)

typedef struct ListenerDrainShared
{
	pg_atomic_uint32 request_count;	/* number of requests sent to the postmaster */
	pg_atomic_uint32 reply_count;	/* value of request_count that the postmaster last replied to */
	pg_atomic_uint32 accept_pending;	/* in the last reply, an accept queue was not empty */

	/* by proc number: the client is authenticated, but has not had its first response */
	volatile bool session_starting[FLEXIBLE_ARRAY_MEMBER];
} ListenerDrainShared;

static ListenerDrainShared *shared = NULL;

/*
 * State local to the postmaster.  The signal handler must not touch shared memory unless
 * shmem_attached is set.
 */
static volatile sig_atomic_t shmem_attached = false;
static bool inherited[SCANNED_FDS_MAX];	/* by descriptor: listen sockets inherited from the parent
										 * process */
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

/*
 * Request the shared memory block and install the SIGUSR2 handler.  Called from _PG_init() in the
 * postmaster.
 *
 * PostgreSQL has not opened its listen sockets yet, so any that are open now were inherited and are
 * recorded to be left alone.
 */
void
pgq_listener_drain_install_handler_and_shmem(void)
{
	static const PgqBlock block = {"pg_quorum last call", &shared, offsetof(ListenerDrainShared, session_starting),
	sizeof(bool), NULL};
	struct sigaction action = {.sa_handler = handle_drain_signal, .sa_flags = SA_RESTART};

	pgq_shmem_register_block(&block);
	for (int file = 0; file < SCANNED_FDS_MAX; file++)
		inherited[file] = is_listen_socket(file);

	/* The postmaster itself does not use SIGUSR2; PostgreSQL reserves it for child processes. */
	(void) sigfillset(&action.sa_mask);
	(void) sigaction(SIGUSR2, &action, NULL);
}

/* ---- in the postmaster ---------------------------------------------------------------------- */

static void
mark_shmem_detached(int code pg_attribute_unused(), Datum arg pg_attribute_unused())
{
	shmem_attached = false;
}

/*
 * Record that shared memory is available.  Called in the postmaster at startup and after a crash.
 *
 * Returns true if the listen sockets were already disabled.  That cannot be undone, so the caller
 * must restart the server.
 */
bool
pgq_listener_drain_shmem_startup(void)
{
	on_shmem_exit(mark_shmem_detached, 0);
	shmem_attached = true;
	return listen_socket_count > 0;
}

/*
 * Make a listen socket refuse new connections without dropping the queued ones.  A TCP socket is
 * bound to a nonexistent interface; the file of a Unix socket is removed.
 */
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

/*
 * Find the postmaster's listen sockets among its file descriptors, disable them, and record them in
 * listen_sockets.
 */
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

/*
 * SIGUSR2 handler of the postmaster.  Disables the listen sockets on the first request, and replies
 * to every request with whether connections are waiting to be accepted.  It can interrupt the
 * postmaster anywhere, so it must be async-signal-safe.
 */
static void
handle_drain_signal(int signal pg_attribute_unused())
{
	int			saved_errno = errno;

	if (shmem_attached && getpid() == PostmasterPid)
	{
		uint32		asked = pg_atomic_read_u32(&shared->request_count);

		if (listen_socket_count == 0)
			disable_all_listen_sockets();
		pg_atomic_write_u32(&shared->accept_pending,
							poll(listen_sockets, listen_socket_count, 0) > 0);
		pg_write_barrier();
		pg_atomic_write_u32(&shared->reply_count, asked);
	}
	errno = saved_errno;
}

/* ---- in a backend ------------------------------------------------------------------------ */

/*
 * Return true once the postmaster has disabled its listen sockets.
 */
bool
pgq_listener_drain_sockets_are_disabled(void)
{
	return pg_atomic_read_u32(&shared->reply_count) != 0;
}

/*
 * Set or clear the flag that makes a planned restart wait for this backend.  A client backend sets
 * it after authentication and clears it at the end of its first transaction, when session startup
 * is complete.
 */
void
pgq_listener_drain_set_session_starting(bool starting)
{
	shared->session_starting[pgq_my_proc_number()] = starting;
}

/* ---- in the process that requests the restart -------------------------------------------- */

static int
compare_pids(const void *a, const void *b)
{
	pid_t		one = *(const pid_t *) a;
	pid_t		other = *(const pid_t *) b;

	return (one > other) - (one < other);
}

/*
 * Summary of the backends whose clients are still waiting for the result of their connection
 * attempt.
 */
typedef struct PendingClients
{
	int			count;
	uint64		pid_checksum;	/* changes when the set of these backends changes */
	uint64		context_switches;
	bool		any_runnable;	/* at least one is running or waiting for a CPU */
} PendingClients;

/*
 * Return true if there are more runnable processes than CPUs.  A client on this host may then be
 * silent only because it is waiting for a CPU.
 */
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
 * Find the backends whose clients have not had a first response.  These are the children of the
 * postmaster that have no PGPROC yet, and the client backends that have not completed session
 * startup.
 */
static void
scan_pending_clients(PendingClients *found)
{
	char		text[256 * 1024];
	char		path[64];
	pid_t	   *known = palloc(sizeof(pid_t) * ProcGlobal->allProcCount);
	int			count = 0;

	memset(found, 0, sizeof(*found));
	for (uint32 i = 0; i < ProcGlobal->allProcCount; i++)
	{
		const volatile PGPROC *proc = &ProcGlobal->allProcs[i];

		/* The first MaxConnections PGPROC entries belong to client backends. */
		if (proc->pid != 0 && (i >= (uint32) MaxConnections ||
							   (OidIsValid(proc->roleId) && !shared->session_starting[i])))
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
			char		state;

			found->count++;
			found->pid_checksum += (uint64) pid * (uint64) pid;

			/* This number grows with every packet that the process receives from its client. */
			found->context_switches += pgq_process_context_switches(pid, &state);
			found->any_runnable |= state == 'R';
		}
	}
	pfree(known);
}

/*
 * Return true if no client is waiting in an accept queue or in session startup; otherwise send the
 * postmaster a new request if it has replied to the last one.  Advances *activity_at if a pending
 * backend may have run, and *progress_at if the set of pending backends changed.
 *
 * Two consecutive replies must report empty queues.  If the signal arrives between accept() and
 * fork(), the client is neither in the queue nor visible as a process, but it has a process by the
 * next reply.
 */
static bool
all_clients_answered(uint64 *activity_at, uint64 *progress_at)
{
	static int	empty_replies = 0;	/* consecutive replies that reported empty accept queues */
	static PendingClients before = {.count = -1};
	PendingClients now;
	uint32		requests = pg_atomic_read_u32(&shared->request_count);

	if (pg_atomic_read_u32(&shared->reply_count) != requests)
	{
		*activity_at = pgq_now_mono();	/* no reply yet: the postmaster is waiting for a CPU */
		return false;
	}
	pg_read_barrier();
	empty_replies = requests != 0 &&
		pg_atomic_read_u32(&shared->accept_pending) == 0 ? empty_replies + 1 : 0;
	scan_pending_clients(&now);
	if (now.count != before.count || now.pid_checksum != before.pid_checksum)
		*progress_at = *activity_at = pgq_now_mono();
	else if (now.any_runnable || now.context_switches != before.context_switches ||
			 is_machine_busy())
		*activity_at = pgq_now_mono();
	before = now;
	if (empty_replies > 1 && now.count == 0)
		return true;
	pg_atomic_write_u32(&shared->request_count, requests + 1);
	(void) kill(PostmasterPid, SIGUSR2);
	return false;
}

/*
 * Return true if the postmaster will really exit or re-execute itself, so that it is safe to
 * disable its listen sockets.  If the server could not start again, for example because of a bad
 * configuration, we do a crash restart instead, which keeps using the existing sockets (hazard
 * H242).
 */
static bool
is_restart_certain(void)
{
	char		problem[QUORUM_REASON_SIZE];

	return pg_atomic_read_u32(&pgq_shared->deferred_stop_signal) != 0 ||
		pgq_preflight_can_start(problem);
}

/*
 * Ask the postmaster to disable its listen sockets, without waiting for pending clients.  The
 * quorum worker calls this as soon as it knows that the server must restart.  Does nothing if the
 * drain has already started or the server could not start again.
 */
void
pgq_listener_drain_request_socket_shutdown(void)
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

/*
 * Refuse new connections and wait, for about TIME_SLICE_US, until the clients that are still
 * connecting have been answered.  Call this repeatedly right before a restart until it returns
 * true.
 *
 * Returns true when every such client has been answered or a time limit has expired.  If the server
 * could not start again, it returns true at once and leaves the listen sockets alone.
 */
bool
pgq_listener_drain_advance_and_check_done(void)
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
		done = done || now > activity_at + IDLE_TIMEOUT_US ||
			now > progress_at + PROGRESS_TIMEOUT_US ||
			now > started_at + DRAIN_TIMEOUT_US;
		if (!done)
			pg_usleep((long) Max(MIN_SLEEP_US, now - checked_at));
		now = pgq_now_mono();
	}
	return done;
}
