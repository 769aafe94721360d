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

#define NO_INTERFACE	0x7ffffff0	/* the kernel counts them from 1 */
#define PORTS_MAX		64			/* as PostgreSQL */
#define FILES_MAX		1024		/* the ports are among the first files of a postmaster */

/*
 * A client that says nothing is not waited for.  The others may be hundreds, and each needs a
 * process on a machine that is busy with the next leader.  No new ones come, so they become fewer:
 * only a server where none has got an answer for some time ends without the rest of them.
 */
#define PATIENCE_US		UINT64CONST(100000)
#define ANSWER_US		UINT64CONST(500000)
#define LIMIT_US		UINT64CONST(5000000)

/* The worker has other work, too, and a look at hundreds of processes takes time from them. */
#define TURN_US			UINT64CONST(10000)
#define NAP_US			UINT64CONST(200)

typedef struct LastCallShared
{
	pg_atomic_uint32 asked;		/* worker -> postmaster: how often it was asked ... */
	pg_atomic_uint32 answered;	/* ... and which of these it has answered last: */
	pg_atomic_uint32 queue;		/* does anybody wait to be accepted? */
	volatile bool starts[FLEXIBLE_ARRAY_MEMBER];	/* by place among the processes: its client was
													 * let in, and has no first answer yet */
} LastCallShared;

static LastCallShared *shared = NULL;

/* The postmaster's. */
static volatile sig_atomic_t has_memory = false;
static bool inherited[FILES_MAX];	/* ports of whoever has started this server */
static struct pollfd ports[PORTS_MAX];
static int	port_count = 0;

static void on_question(int signal);

static bool
is_port(int file)
{
	int			listens = 0;
	socklen_t	length = sizeof(listens);

	return getsockopt(file, SOL_SOCKET, SO_ACCEPTCONN, &listens, &length) == 0 && listens != 0;
}

/* PostgreSQL opens its own ports later. */
void
pgq_last_call_init(void)
{
	static const PgqBlock block = {"pg_quorum last call", &shared, offsetof(LastCallShared, starts),
	sizeof(bool), NULL};
	struct sigaction action = {.sa_handler = on_question, .sa_flags = SA_RESTART};

	pgq_shmem_register_block(&block);
	for (int file = 0; file < FILES_MAX; file++)
		inherited[file] = is_port(file);

	/* PostgreSQL keeps this signal free in the postmaster, so that children may have it */
	(void) sigfillset(&action.sa_mask);
	(void) sigaction(SIGUSR2, &action, NULL);
}

/* ---- in the postmaster ---------------------------------------------------------------------- */

static void
forget_memory(int code pg_attribute_unused(), Datum arg pg_attribute_unused())
{
	has_memory = false;
}

bool
pgq_last_call_boot(void)
{
	on_shmem_exit(forget_memory, 0);
	has_memory = true;
	return port_count > 0;
}

static void
refuse_clients(int port)
{
	struct sockaddr_un address = {.sun_family = AF_UNSPEC};
	socklen_t	length = sizeof(address) - 1;
	int			nowhere = NO_INTERFACE;

	if (getsockname(port, (struct sockaddr *) &address, &length) != 0)
		return;
	if (address.sun_family != AF_UNIX)
		(void) setsockopt(port, SOL_SOCKET, SO_BINDTOIFINDEX, &nowhere, sizeof(nowhere));
	else if (address.sun_path[0] != '\0')
		(void) unlink(address.sun_path);
}

static void
close_ports(void)
{
	for (int file = 0; file < FILES_MAX && port_count < PORTS_MAX; file++)
	{
		if (inherited[file] || !is_port(file))
			continue;
		refuse_clients(file);
		ports[port_count++] = (struct pollfd) {.fd = file, .events = POLLIN};
	}
}

/* Between any two instructions of the postmaster: nothing but system calls. */
static void
on_question(int signal pg_attribute_unused())
{
	int			saved_errno = errno;

	if (has_memory && getpid() == PostmasterPid)
	{
		uint32		asked = pg_atomic_read_u32(&shared->asked);

		if (port_count == 0)
			close_ports();
		pg_atomic_write_u32(&shared->queue, poll(ports, port_count, 0) > 0);
		pg_write_barrier();
		pg_atomic_write_u32(&shared->answered, asked);
	}
	errno = saved_errno;
}

/* ---- in a session --------------------------------------------------------------------------- */

bool
pgq_last_call_has_begun(void)
{
	return pg_atomic_read_u32(&shared->answered) != 0;
}

void
pgq_last_call_starts(bool starts)
{
	shared->starts[pgq_my_proc_number()] = starts;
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
typedef struct Newcomers
{
	int			count;
	uint64		who;			/* changes when one of them has its answer */
	uint64		steps;
	bool		run;			/* one of them works, or waits for a core */
} Newcomers;

/* How often a process has stopped for something, which it does with each packet of its client. */
static uint64
steps_of(pid_t pid, bool *runs)
{
	static const char *const counts[] = {"\nvoluntary_ctxt_switches:", "\nnonvoluntary_ctxt_switches:"};
	char		path[64];
	char		text[4096];
	uint64		steps = 0;

	snprintf(path, sizeof(path), "/proc/%d/status", (int) pid);
	(void) pgq_file_read(path, text, sizeof(text));
	for (int i = 0; i < (int) lengthof(counts); i++)
	{
		const char *line = strstr(text, counts[i]);

		steps += line != NULL ? strtoull(line + strlen(counts[i]), NULL, 10) : 0;
	}
	*runs = *runs || strstr(text, "\nState:\tR") != NULL;
	return steps;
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
find_newcomers(Newcomers *found)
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
							   (OidIsValid(proc->databaseId) && !shared->starts[i])))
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
			found->who += (uint64) pid * (uint64) pid;
			found->steps += steps_of(pid, &found->run);
		}
	}
	pfree(known);
}

/*
 * A postmaster that was asked between accept() and fork() knows of no client in its queue, and has
 * no process for it.  The next answer comes behind the fork.
 */
static bool
all_answered(uint64 *moved_at, uint64 *answered_at)
{
	static int	quiet = 0;		/* answers in a row */
	static Newcomers before = {.count = -1};
	Newcomers	now;
	uint32		asked = pg_atomic_read_u32(&shared->asked);

	if (pg_atomic_read_u32(&shared->answered) != asked)
	{
		*moved_at = pgq_now_mono(); /* the postmaster waits for a core */
		return false;
	}
	pg_read_barrier();
	quiet = asked != 0 && pg_atomic_read_u32(&shared->queue) == 0 ? quiet + 1 : 0;
	find_newcomers(&now);
	if (now.count != before.count || now.who != before.who)
		*answered_at = *moved_at = pgq_now_mono();
	else if (now.run || now.steps != before.steps || is_machine_busy())
		*moved_at = pgq_now_mono();
	before = now;
	if (quiet > 1 && now.count == 0)
		return true;
	pg_atomic_write_u32(&shared->asked, asked + 1);
	(void) kill(PostmasterPid, SIGUSR2);
	return false;
}

/* One that could not start again begins anew with its ports (H242). */
static bool
is_sure_to_restart(void)
{
	char		problem[QUORUM_REASON_SIZE];

	return pg_atomic_read_u32(&pgq_shared->deferred_stop_signal) != 0 || pgq_start_possible(problem);
}

void
pgq_last_call_begin(void)
{
	static bool examined = false;

	if (examined || pg_atomic_read_u32(&shared->asked) != 0)
		return;
	examined = true;
	if (!is_sure_to_restart())
		return;
	pg_atomic_write_u32(&shared->asked, 1);
	(void) kill(PostmasterPid, SIGUSR2);
}

bool
pgq_last_call(void)
{
	static uint64 begun_at = 0;
	static uint64 moved_at;
	static uint64 answered_at;
	static bool over;
	uint64		now = pgq_now_mono();
	uint64		until = now + TURN_US;

	if (begun_at == 0)
	{
		begun_at = moved_at = answered_at = now;
		over = !is_sure_to_restart();
	}
	if (!over)
		pg_atomic_write_u32(&pgq_shared->stepping_down, 1);
	while (!over && now < until)
	{
		uint64		looked_at = now;

		over = all_answered(&moved_at, &answered_at);
		now = pgq_now_mono();
		over = over || now > moved_at + PATIENCE_US || now > answered_at + ANSWER_US ||
			now > begun_at + LIMIT_US;
		if (!over)
			pg_usleep((long) Max(NAP_US, now - looked_at));
		now = pgq_now_mono();
	}
	return over;
}
