/*
 * monitor.c
 *	  The background worker that keeps the HTTP port: starts the process that answers there, and
 *	  tells it what this server knows.
 *
 * It has shared memory and no database connection, so it runs from the first moment of the server
 * to the last, and needs no free connection.  It looks at the server only when somebody asks, and
 * for a health check takes no lock that the worker of this node might have to wait for.
 *
 * Starts the background worker of the HTTP port when quorum.http_address asks for one.
 *
 * The worker is not registered with the postmaster: a server without an address keeps all of its
 * max_worker_processes, and a new address needs no restart.  The worker ends by itself when the
 * address goes.
 */
#include "postgres.h"

#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/wait.h>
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
#include "monitor.h"

#define RESTART_MS	1000		/* between two starts of the port */

static PgqBoard *board;
static pid_t port = -1;			/* the process; -1 = none */
static int	line;				/* to it */
static uint64 started_at;

/* It has ended, or shall: whatever it was doing, nobody depends on it. */
static void
end_port(void)
{
	int			status = 0;

	(void) close(line);
	(void) kill(port, SIGKILL);
	while (waitpid(port, &status, 0) < 0 && errno == EINTR)
		;
	port = -1;
}

static void
leave(int code, Datum arg)
{
	uint32		self = (uint32) MyProcPid;

	(void) code;
	(void) arg;
	if (port >= 0)
		end_port();
	(void) pg_atomic_compare_exchange_u32(&pgq_shared->http_pid, &self, 0);
}

static void
start_port(const char *address)
{
	started_at = pgq_now_mono();
	port = pgq_port_start(address, board, &line);
	if (port < 0)
		ereport(LOG, (errmsg("quorum: could not start the process of the HTTP port: %m")));
}

/* One message of the port. */
static void
listen_to_port(MemoryContext context, const char *address)
{
	char		message[PGQ_PORT_MESSAGE_MAX + 1];
	ssize_t		length = recv(line, message, PGQ_PORT_MESSAGE_MAX, MSG_DONTWAIT);

	if (length < 0 && (errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR))
		return;
	if (length <= 0)
	{
		end_port();
		ereport(LOG, (errmsg("quorum: the process of the HTTP port has ended: starting another")));
		if (pgq_now_mono() - started_at > RESTART_MS * UINT64CONST(1000))
			start_port(address);
		return;
	}
	message[length] = '\0';
	if (message[0] == PGQ_PORT_SAYS)
	{
		ereport(LOG, (errmsg("quorum: %s", message + 1)));
		return;
	}
	if (message[0] == PGQ_PORT_LOOKS + HTTP_SNAPSHOT_WITH_CHECK)
		pgq_checkup_step();
	pgq_sample(&board->snapshot, (HttpSnapshotLevel) (message[0] - PGQ_PORT_LOOKS));
	(void) send(line, message, 1, MSG_NOSIGNAL | MSG_DONTWAIT);
	MemoryContextReset(context);
}

/* A new address is a new port; none at all is the end of this process. */
static void
reload(char **address)
{
	ConfigReloadPending = false;
	ProcessConfigFile(PGC_SIGHUP);
	if (strcmp(*address, pgq_http_address) == 0)
		return;
	if (port >= 0)
		end_port();
	if (pgq_http_address[0] == '\0')
	{
		ereport(LOG, (errmsg("quorum: HTTP port is closed")));
		proc_exit(0);
	}
	*address = MemoryContextStrdup(TopMemoryContext, pgq_http_address);
}

void
pgq_monitor_main(Datum arg)
{
	uint32		nobody = 0;
	char	   *address = MemoryContextStrdup(TopMemoryContext, pgq_http_address);
	MemoryContext context = AllocSetContextCreate(TopMemoryContext, "pg_quorum http",
												  ALLOCSET_DEFAULT_SIZES);

	(void) arg;
	pqsignal(SIGHUP, SignalHandlerForConfigReload);
	pqsignal(SIGTERM, SignalHandlerForShutdownRequest);
	BackgroundWorkerUnblockSignals();
	if (address[0] == '\0' ||
		!pg_atomic_compare_exchange_u32(&pgq_shared->http_pid, &nobody, (uint32) MyProcPid))
		proc_exit(0);
	before_shmem_exit(leave, (Datum) 0);
	board = mmap(NULL, sizeof(PgqBoard), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	if (board == MAP_FAILED)
		ereport(FATAL,
				(errcode(ERRCODE_OUT_OF_MEMORY),
				 errmsg("could not map memory for the HTTP port: %m")));
	MemoryContextSwitchTo(context);
	start_port(address);

	while (!ShutdownRequestPending)
	{
		int			events = WL_LATCH_SET | WL_EXIT_ON_PM_DEATH |
			(port >= 0 ? WL_SOCKET_READABLE : WL_TIMEOUT);
		int			seen = WaitLatchOrSocket(MyLatch, events, port >= 0 ? line : PGINVALID_SOCKET,
											 RESTART_MS, PG_WAIT_EXTENSION);

		if (seen & WL_LATCH_SET)
			ResetLatch(MyLatch);
		CHECK_FOR_INTERRUPTS();
		if (ConfigReloadPending)
			reload(&address);
		if (ShutdownRequestPending)
			break;
		if (port >= 0 && (seen & WL_SOCKET_READABLE))
			listen_to_port(context, address);
		else if (port < 0 && (seen & WL_TIMEOUT))
			start_port(address);
	}
	proc_exit(0);
}

void
pgq_http_step(void)
{
	static const PgqBgworkerSpec job = {"pg_quorum http", "pgq_monitor_main", BgWorkerStart_PostmasterStart,
	false, 0};
	static BackgroundWorkerHandle *keeper = NULL;

	/* one with a number may be from the time of another worker */
	if (pgq_http_address[0] == '\0' || pg_atomic_read_u32(&pgq_shared->http_pid) != 0 ||
		pgq_bgworker_is_running(&keeper))
		return;
	(void) pgq_bgworker_start(&job, &keeper);
}
