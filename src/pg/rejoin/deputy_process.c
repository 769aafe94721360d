/*
 * deputy_process.c
 *	  Start and stop the deputy, which represents this member while its server is down.
 *
 * The deputy acknowledges heartbeats and votes during a rewind, clone or in-place restart, so that
 * the leader keeps its lease (rule W8, hazard H125).  It is a separate program
 * (src/witness/deputy_main.c), because the postmaster is busy waiting for pg_rewind and similar
 * programs.
 *
 * The deputy and the quorum worker must never run together, or the member could vote twice in a
 * term (rule S1).  The deputy is stopped before the startup continues, holds the rejoin lock for
 * which the next postmaster waits, and is killed if this postmaster dies.
 *
 * In an in-place restart the quorum worker exits first, and the shutdown checkpoint may then take
 * longer than a leader lease.  The deputy is therefore started when the worker exits, and survives
 * the postmaster's exec.
 *
 * All functions except pgq_deputy_is_installed() run in the postmaster.
 */
#include "postgres.h"

#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include "miscadmin.h"
#include "postmaster/postmaster.h"
#include "storage/fd.h"
#include "storage/ipc.h"
#include "storage/pg_shmem.h"

#include "base/guc.h"
#include "base/log_event_watch.h"
#include "base/program.h"
#include "net/state.h"
#include "rejoin.h"
#include "shared/processes.h"
#include "shared/running_copy_markers.h"

#define DEPUTY_PROGRAM	"pg_quorum_witness"
#define DETACH_TIMEOUT_MS	10000
#define STOP_TIMEOUT_MS	2000	/* time after SIGTERM to finish writing the state file */

/*
 * Environment variable that passes the PID of the running DEPUTY_PROGRAM across the postmaster's
 * exec in an in-place restart.
 */
#define DEPUTY_PID_ENV		"PG_QUORUM_DEPUTY"

static pid_t deputy_pid = 0;
static bool stopping = false;
static QuorumReason reported;	/* what the deputy reports as the reason of this member */

static void on_shutdown_started(const char *message);
static void start_deputy_on_worker_exit(const char *message);
static void stop_deputy_at_exit(int code, Datum arg);
static void make_state_file_durable(void);

/*
 * Return true if the executable of the deputy is installed.  The deputy is the program that answers
 * heartbeats and votes for this member while its server is down.  The leader relies on this result
 * when it decides whether to allow a rewind (rule W8).
 */
bool
pgq_deputy_is_installed(void)
{
	char		path[MAXPGPATH];

	return pgq_program_find(DEPUTY_PROGRAM, path);
}

/*
 * Set up the deputy, the helper process that votes for this member while its server is down.  Stop
 * the one that was started before an in-place restart, if any, and arrange for a new one to start
 * at the next in-place restart.  Called from _PG_init() in the postmaster.
 */
void
pgq_deputy_stop_old_and_arm_next(void)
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
	stopping = true;
}

/*
 * If the quorum worker has exited during the fast shutdown of an in-place restart, start the
 * deputy, which votes and answers heartbeats in its place.  Called whenever the postmaster logs the
 * exit of a child.
 *
 * The worker has disabled commits and will not be restarted, but a walreceiver may still be
 * running.  The deputy may promise a newer term, after which no WAL of the old leader must be
 * acknowledged (rule S2).  We therefore first set fence_term to its maximum, which stops all
 * acknowledgements.
 */
static void
start_deputy_on_worker_exit(const char *message)
{
	if (!stopping || deputy_pid != 0 || pgq_shared == NULL || pgq_shared->worker_pid != 0 ||
		!pgq_is_member() ||
		pg_atomic_read_u32(&pgq_shared->restart_mode) != PGQ_RESTART_FAST)
		return;
	pg_atomic_write_u64(&pgq_shared->fence_term, PG_UINT32_MAX);
	pg_memory_barrier();
	pgq_deputy_start();
}

/*
 * Run the deputy in a child process, and return its PID or -1.  Waits until the child has detached
 * from shared memory, because the restarted server would take it for a backend and refuse to start.
 */
static pid_t
fork_deputy(const char **argv)
{
	int			detached[2];
	pid_t		pid;

	if (pipe2(detached, O_CLOEXEC) != 0)
		return -1;
	pid = pgq_program_fork();
	if (pid == 0)
	{
		PGSharedMemoryDetach();
		pgq_program_become(argv, NULL, STDERR_FILENO);
	}
	close(detached[1]);
	while (poll(&(struct pollfd) {.fd = detached[0]}, 1, DETACH_TIMEOUT_MS) < 0 && errno == EINTR)
		;
	close(detached[0]);
	return pid;
}

/*
 * Start the deputy, the helper process that votes and answers heartbeats for this member while its
 * server is down.  Does nothing if it is already running or cannot run.  Must be called in the
 * postmaster while there is no quorum worker.
 */
void
pgq_deputy_start(void)
{
	PgqReport	report;
	char		path[MAXPGPATH];
	const char *argv[] = {
		path, "--deputy",
		psprintf("name=%s", pgq_node_name),
		psprintf("address=%s", pgq_address),
		psprintf("listen_all=%s", pgq_listen_all ? "on" : "off"),
		psprintf("secret_file=%s", pgq_secret_file),
		psprintf("lease_duration=%dms", pgq_lease_duration),
		psprintf("death_proof=%s", pgq_death_proof ? "on" : "off"),
		psprintf("priority=%d", pgq_priority),
		psprintf("pg_port=%d", PostPortNumber),
		psprintf("http_address=%s", pgq_http_address),
		reported.text[0] != '\0' ? psprintf("reason_kind=%d", reported.kind) : NULL,
		psprintf("reason=%s", reported.text),
		NULL
	};

	/*
	 * Start nothing if the settings are invalid.  The quorum worker would not take part in
	 * elections with them, so the deputy, which stands in for it, must not either.
	 */
	if (deputy_pid != 0 || !pgq_program_find(DEPUTY_PROGRAM, path) ||
		!pgq_guc_current_values_allow_membership(&report))
		return;
	deputy_pid = fork_deputy(argv);
	if (deputy_pid < 0)
	{
		ereport(LOG, (errmsg("could not fork: %m")));
		deputy_pid = 0;
	}
	else
		(void) setenv(DEPUTY_PID_ENV, psprintf("%d", (int) deputy_pid), 1);
}

/*
 * Like pgq_deputy_start(), but this and later deputies report why the server is down.  A running
 * one is replaced if it has another reason.
 */
void
pgq_deputy_start_with_reason(const QuorumReason *reason)
{
	if (strcmp(reason->text, reported.text) != 0)
		pgq_deputy_stop();
	reported = *reason;
	pgq_deputy_start();
}

/*
 * Have the deputy report to the leader which copy is running, so that the leader does not resign
 * meanwhile (rule G12).  If the marker cannot be created, the copy merely lacks that protection.
 */
void
pgq_deputy_report_copy(QuorumCopy copy)
{
	int			fd;

	(void) unlink(PGQ_RUNNING_REWIND_MARKER);
	(void) unlink(PGQ_RUNNING_CLONE_MARKER);
	if (copy == QUORUM_COPY_NONE || deputy_pid == 0)
		return;
	fd = BasicOpenFile(copy == QUORUM_COPY_REWIND ? PGQ_RUNNING_REWIND_MARKER :
					   PGQ_RUNNING_CLONE_MARKER, O_WRONLY | O_CREAT);
	if (fd >= 0)
		close(fd);
}

/*
 * Stop the deputy (the helper process that votes while this server is down), if there is one, and
 * wait for it to exit.  It is killed after STOP_TIMEOUT_MS.  On return no other process can write
 * the member's state file.
 */
void
pgq_deputy_stop(void)
{
	pid_t		ended;
	int			status = -1;	/* stays -1 if the postmaster has already reaped the deputy */

	pgq_deputy_report_copy(QUORUM_COPY_NONE);	/* also after a crash */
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
		status = pgq_wait_for_child(deputy_pid);
	}
	deputy_pid = 0;
	(void) unsetenv(DEPUTY_PID_ENV);
	if (WIFEXITED(status) && WEXITSTATUS(status) == 0)
		return;

	/* Death by SIGTERM is not a failure: it happens if the deputy is still waiting for its port. */
	if (!WIFSIGNALED(status) || WTERMSIG(status) != SIGTERM)
		ereport(LOG,
				(errmsg("quorum: the voting helper process of this member ended abnormally"),
				 errdetail("While this server is down for a rewind or clone, a helper process "
						   "votes in its place. After the helper failed, this member could not "
						   "vote in elections. The helper is not needed once the server is "
						   "running again.")));
	make_state_file_durable();
}

static void
stop_deputy_at_exit(int code, Datum arg)
{
	if (MyProcPid == PostmasterPid)
		pgq_deputy_stop();
}

/*
 * Rewrite the state file, which holds the member's term and vote, after the deputy process exited
 * abnormally.  An interrupted or failed write may have left a state that is in the page cache but
 * not on disk, and the quorum worker must not make promises based on it (rule R1).  Raises FATAL if
 * the write fails.
 */
static void
make_state_file_durable(void)
{
	static QuorumHardState hard;
	char		reason[QUORUM_REASON_SIZE];

	if (pgq_state_read(&hard, reason) == PGQ_MEMBER && !pgq_state_write(&hard))
		ereport(FATAL,
				(errcode(ERRCODE_IO_ERROR),
				 errmsg("quorum: could not write the state file of this member"),
				 errhint("Repair the file system of the data directory, then start the server again.")));
}
