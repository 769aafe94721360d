/*
 * deputy.c
 *	  In the postmaster: starts and ends who speaks for this node while its server is down.
 *
 * What the deputy says is src/witness/deputy_main.c: a program of its own, since this process waits
 * for pg_rewind and the like.  It never runs beside the worker of this node: it is ended before
 * the boot goes on, holds the lock of the rewind, for which the next postmaster waits, and is
 * killed with this one.
 *
 * A server that restarts in place has no worker from the moment in which its children are told to
 * end, and a checkpoint may take longer than a lease after that: the deputy begins there, and lives
 * through the exec of this process.
 *
 * Rules: W8 (H125), S1, S2.
 */
#include "postgres.h"

#include <poll.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include "miscadmin.h"
#include "postmaster/postmaster.h"
#include "storage/ipc.h"

#include "base/guc.h"
#include "base/log_watch.h"
#include "base/program.h"
#include "net/state.h"
#include "rejoin.h"

#define DEPUTY_PROGRAM			"pg_quorum_witness"
#define STOP_TIMEOUT_MS		2000	/* for a state that is being written */

/* Its process id, for the next life of this process. */
#define DEPUTY_PID_ENV		"PG_QUORUM_DEPUTY"

static pid_t deputy_pid = 0;
static bool stopping = false;

static void on_shutdown_started(const char *message);
static void start_deputy_on_worker_exit(const char *message);
static void stop_deputy_at_exit(int code, Datum arg);
static void make_state_file_durable(void);

bool
pgq_deputy_is_installed(void)
{
	char		path[MAXPGPATH];

	return pgq_program_find(DEPUTY_PROGRAM, path);
}

void
pgq_deputy_init(void)
{
	const char *inherited_pid = getenv(DEPUTY_PID_ENV);

	if (inherited_pid != NULL)
		deputy_pid = atoi(inherited_pid);
	pgq_deputy_stop();
	on_proc_exit(stop_deputy_at_exit, 0);
	pgq_log_watch_register(PGQ_LOG_EVENT_FAST_SHUTDOWN, on_shutdown_started);
	pgq_log_watch_register(PGQ_LOG_EVENT_CHILD_EXITED, start_deputy_on_worker_exit);
}

static void
on_shutdown_started(const char *message)
{
	(void) message;
	stopping = true;
}

/*
 * No worker is started any more, and this one has shut the gate.  There may still be a walreceiver:
 * what the deputy promises forbids it to acknowledge anything (S2).
 */
static void
start_deputy_on_worker_exit(const char *message)
{
	(void) message;
	if (!stopping || deputy_pid != 0 || pgq_shared == NULL || pgq_shared->worker_pid != 0 ||
		!pgq_is_member() ||
		pg_atomic_read_u32(&pgq_shared->restart_mode) != PGQ_RESTART_FAST)
		return;
	pg_atomic_write_u64(&pgq_shared->fence_term, PG_UINT32_MAX);
	pg_memory_barrier();
	pgq_deputy_start();
}

void
pgq_deputy_start(void)
{
	PgqReport	report;
	char		path[MAXPGPATH];
	const char *argv[] = {
		path, "--deputy",
		psprintf("name=%s", pgq_node_name),
		psprintf("address=%s", pgq_address),
		psprintf("secret_file=%s", pgq_secret_file),
		psprintf("lease_duration=%dms", pgq_lease_duration),
		psprintf("death_proof=%s", pgq_death_proof ? "on" : "off"),
		psprintf("priority=%d", pgq_priority),
		psprintf("pg_port=%d", PostPortNumber),
		psprintf("http_address=%s", pgq_http_address),
		NULL
	};

	/* with such settings the worker takes no part either */
	if (deputy_pid != 0 || !pgq_program_find(DEPUTY_PROGRAM, path) ||
		!pgq_guc_check_current(&report))
		return;
	fflush(NULL);
	deputy_pid = fork();
	if (deputy_pid == 0)
		pgq_program_become(argv, NULL, STDERR_FILENO);
	if (deputy_pid < 0)
	{
		ereport(LOG, (errmsg("could not fork: %m")));
		deputy_pid = 0;
	}
	else
		(void) setenv(DEPUTY_PID_ENV, psprintf("%d", (int) deputy_pid), 1);
}

void
pgq_deputy_stop(void)
{
	pid_t		ended;
	int			status = -1;	/* not known: somebody else has reaped it */

	if (deputy_pid == 0)
		return;
	ended = waitpid(deputy_pid, &status, WNOHANG);
	if (ended == 0)
		(void) kill(deputy_pid, SIGTERM);
	for (int waited = 0; ended == 0 && waited < STOP_TIMEOUT_MS; waited++)
	{
		ended = waitpid(deputy_pid, &status, WNOHANG);
		if (ended == 0)
			(void) poll(NULL, 0, 1);
	}
	if (ended == 0)
	{
		(void) kill(deputy_pid, SIGKILL);
		while (waitpid(deputy_pid, &status, 0) < 0 && errno == EINTR)
			;
	}
	deputy_pid = 0;
	(void) unsetenv(DEPUTY_PID_ENV);
	if (WIFEXITED(status) && WEXITSTATUS(status) == 0)
		return;

	/* what asks it to end ends it at once while it waits for its port */
	if (!WIFSIGNALED(status) || WTERMSIG(status) != SIGTERM)
		ereport(LOG, (errmsg("quorum: the deputy of this node has failed")));
	make_state_file_durable();
}

static void
stop_deputy_at_exit(int code, Datum arg)
{
	(void) code;
	(void) arg;
	if (MyProcPid == PostmasterPid)
		pgq_deputy_stop();
}

/*
 * R1: who ended in the middle of a write, or could not write, may have left a state that is in the
 * cache and not on the disk.  What can be read is made durable before the worker promises by it.
 */
static void
make_state_file_durable(void)
{
	static QuorumHardState hard;
	char		reason[QUORUM_REASON_SIZE];

	if (pgq_state_read(&hard, reason) == PGQ_MEMBER && !pgq_state_write(&hard))
		ereport(FATAL,
				(errcode(ERRCODE_IO_ERROR),
				 errmsg("quorum: the state of this node could not be written"),
				 errhint("Repair the file system of the data directory, then start it again.")));
}
