/*
 * http_start.c
 *	  Starts the background worker of the HTTP port when quorum.http_address asks for one.
 *
 * The worker is not registered with the postmaster: a server without an address keeps all of its
 * max_worker_processes, and a new address needs no restart.  The worker ends by itself when the
 * address goes.
 */
#include "postgres.h"

#include "base/base.h"
#include "base/guc.h"
#include "monitor.h"

void
pgq_http_step(void)
{
	static const PgqJob job = {"pg_quorum http", "pgq_monitor_main", BgWorkerStart_PostmasterStart,
	false, 0};
	static BackgroundWorkerHandle *keeper = NULL;

	/* one with a number may be from the time of another worker */
	if (pgq_http_address[0] == '\0' || pg_atomic_read_u32(&pgq_shared->http_pid) != 0 ||
		pgq_background_runs(&keeper))
		return;
	(void) pgq_background_start(&job, &keeper);
}
