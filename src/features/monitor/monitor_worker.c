/*
 * monitor_worker.c
 *	  The monitor worker, which supervises the HTTP process and supplies its data.
 *
 * This background worker forks the process that serves HTTP (see http_process.c), restarts it when
 * it exits, and fills in a status snapshot whenever that process requests one.  It has no database
 * connection, so it runs for the whole lifetime of the server and needs no free connection slot.
 * For a health check it takes no lock that the quorum worker might have to wait for.
 *
 * The quorum worker launches it as a dynamic background worker when quorum.http_address is set, and
 * it exits when the setting is cleared.  A server without HTTP thus keeps all of its
 * max_worker_processes, and changing the address needs no restart.  pgq_monitor->worker_pid
 * ensures that only one monitor worker runs.
 */
#include "postgres.h"

#include <sys/mman.h>
#include <sys/socket.h>
#include <unistd.h>

#include "miscadmin.h"
#include "pgstat.h"
#include "postmaster/bgworker.h"
#include "postmaster/interrupt.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "utils/guc.h"
#include "utils/memutils.h"

#include "base/background_worker.h"
#include "base/guc.h"
#include "http_monitor.h"
#include "shared/processes.h"

#define RESTART_DELAY_MS	1000	/* minimum time between two starts of the HTTP process */
#define BLOCK_NAME			"pg_quorum monitor"

PgqMonitorShared *pgq_monitor = NULL;

static HttpSnapshot *http_shared;
static pid_t child_pid = -1;	/* PID of the HTTP process; -1 = not running */
static int	child_sock;			/* socket to the HTTP process */
static uint64 started_at;

static void
init_shared_state(void)
{
	pgq_monitor->lock = &GetNamedLWLockTranche(BLOCK_NAME)->lock;
}

const PgqBlock pgq_monitor_block =
	{BLOCK_NAME, &pgq_monitor, sizeof(PgqMonitorShared), 0, init_shared_state};

/*
 * Kill the HTTP process, if it is still alive, and reap it.  SIGKILL is safe because the process
 * modifies no shared state.
 */
static void
stop_http_process(void)
{
	(void) close(child_sock);
	(void) kill(child_pid, SIGKILL);
	(void) pgq_wait_for_child(child_pid);
	child_pid = -1;
}

/*
 * before_shmem_exit callback: stop the HTTP process, and clear worker_pid so that a new monitor
 * worker can start.
 */
static void
monitor_on_exit(int code, Datum arg)
{
	uint32		self = (uint32) MyProcPid;

	if (child_pid >= 0)
		stop_http_process();
	(void) pg_atomic_compare_exchange_u32(&pgq_monitor->worker_pid, &self, 0);
}

static void
start_http_process(const char *address)
{
	started_at = pgq_now_mono();
	child_pid = pgq_http_process_start(address, http_shared, &child_sock);
	if (child_pid < 0)
		ereport(LOG, (errmsg("quorum: could not start the HTTP server process: %m")));
}

/*
 * Receive and handle one log message or status request from the HTTP process.
 *
 * If the process has exited, restart it.  If it exited within RESTART_DELAY_MS of being started, we
 * leave the restart to the main loop, which waits first.
 */
static void
handle_child_message(MemoryContext context, const char *address)
{
	char		message[PGQ_HTTP_MSG_MAX + 1];
	ssize_t		length = recv(child_sock, message, PGQ_HTTP_MSG_MAX, MSG_DONTWAIT);

	if (length < 0 && (errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR))
		return;
	if (length <= 0)
	{
		stop_http_process();
		ereport(LOG, (errmsg("quorum: the HTTP server process has exited, restarting it")));
		if (pgq_now_mono() - started_at > RESTART_DELAY_MS * UINT64CONST(1000))
			start_http_process(address);
		return;
	}
	message[length] = '\0';
	if (message[0] == PGQ_HTTP_MSG_LOG)
	{
		ereport(LOG, (errmsg("quorum: %s", message + 1)));
		return;
	}
	pgq_monitor_take_snapshot(http_shared,
							  (HttpSnapshotLevel) (message[0] - PGQ_HTTP_MSG_SNAPSHOT));
	if (message[0] == PGQ_HTTP_MSG_SNAPSHOT + HTTP_SNAPSHOT_WITH_CHECK)
		pgq_check_worker_launch_if_due(http_shared->findings_outdated);
	(void) send(child_sock, message, 1, MSG_NOSIGNAL | MSG_DONTWAIT);
	MemoryContextReset(context);
}

/*
 * Reload the configuration.  If quorum.http_address has changed, stop the HTTP process so that the
 * main loop restarts it on the new address.  If the setting is now empty, exit.
 */
static void
reload_config(char **address)
{
	ConfigReloadPending = false;
	ProcessConfigFile(PGC_SIGHUP);
	if (strcmp(*address, pgq_http_address) == 0)
		return;
	if (child_pid >= 0)
		stop_http_process();
	if (pgq_http_address[0] == '\0')
	{
		ereport(LOG,
				(errmsg("quorum: HTTP port is closed"),
				 errdetail("quorum.http_address is now empty.")));
		proc_exit(0);
	}
	*address = MemoryContextStrdup(TopMemoryContext, pgq_http_address);
}

/*
 * Main function of the monitor worker.  Starts the HTTP process and serves its requests until
 * shutdown.  Exits at once if quorum.http_address is empty or another monitor worker is running.
 */
void
pgq_monitor_main(Datum arg)
{
	uint32		no_pid = 0;
	char	   *address = MemoryContextStrdup(TopMemoryContext, pgq_http_address);
	MemoryContext context = AllocSetContextCreate(TopMemoryContext, "pg_quorum http",
												  ALLOCSET_DEFAULT_SIZES);

	pgq_bgworker_handle_signals(SignalHandlerForShutdownRequest);
	if (address[0] == '\0' ||
		!pg_atomic_compare_exchange_u32(&pgq_monitor->worker_pid, &no_pid, (uint32) MyProcPid))
		proc_exit(0);
	before_shmem_exit(monitor_on_exit, (Datum) 0);
	http_shared = mmap(NULL, sizeof(HttpSnapshot), PROT_READ | PROT_WRITE,
					   MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	if (http_shared == MAP_FAILED)
		ereport(FATAL,
				(errcode(ERRCODE_OUT_OF_MEMORY),
				 errmsg("could not map memory for the HTTP port: %m"),
				 errdetail("Without this memory, the server cannot answer requests on "
						   "quorum.http_address.")));
	MemoryContextSwitchTo(context);
	start_http_process(address);

	while (!ShutdownRequestPending)
	{
		int			events = WL_LATCH_SET | WL_EXIT_ON_PM_DEATH |
			(child_pid >= 0 ? WL_SOCKET_READABLE : WL_TIMEOUT);
		int			seen =
			WaitLatchOrSocket(MyLatch, events, child_pid >= 0 ? child_sock : PGINVALID_SOCKET,
							  RESTART_DELAY_MS, PG_WAIT_EXTENSION);

		if (seen & WL_LATCH_SET)
			ResetLatch(MyLatch);
		CHECK_FOR_INTERRUPTS();
		if (ConfigReloadPending)
			reload_config(&address);
		if (ShutdownRequestPending)
			break;
		if (child_pid >= 0 && (seen & WL_SOCKET_READABLE))
			handle_child_message(context, address);
		else if (child_pid < 0 && (seen & WL_TIMEOUT))
			start_http_process(address);
	}
	proc_exit(0);
}

/*
 * Launch the monitor worker if quorum.http_address is set and none is running.  The quorum worker
 * calls this once a second, since the setting may have changed or the monitor worker may have
 * exited.
 */
void
pgq_monitor_launch_if_needed(void)
{
	static const PgqBgworkerSpec job = {"pg_quorum http", "pgq_monitor_main", BgWorkerStart_PostmasterStart,
	false, 0};
	static BackgroundWorkerHandle *handle = NULL;

	/*
	 * Check worker_pid as well as our handle, because a previous quorum worker may have launched
	 * the monitor worker.
	 */
	if (pgq_http_address[0] == '\0' || pg_atomic_read_u32(&pgq_monitor->worker_pid) != 0 ||
		pgq_bgworker_is_running(&handle))
		return;
	pgq_bgworker_start_permanent(&job, &handle);
}
