/*
 * bgworker_start.c
 *	  Starts background workers of PostgreSQL, and sees whether they run.
 */
#include "base.h"

#include "utils/memutils.h"

#define TELL_US		(60 * UINT64CONST(1000000))

static BackgroundWorker
worker_of(const PgqJob *job, int restart_time)
{
	BackgroundWorker worker = {
		.bgw_flags = BGWORKER_SHMEM_ACCESS |
			(job->sql ? BGWORKER_BACKEND_DATABASE_CONNECTION : 0),
		.bgw_start_time = job->start,
		.bgw_restart_time = restart_time,
		.bgw_main_arg = job->arg
	};

	strlcpy(worker.bgw_library_name, "pg_quorum", sizeof(worker.bgw_library_name));
	strlcpy(worker.bgw_function_name, job->function, sizeof(worker.bgw_function_name));
	strlcpy(worker.bgw_name, job->name, sizeof(worker.bgw_name));
	strlcpy(worker.bgw_type, job->name, sizeof(worker.bgw_type));
	return worker;
}

void
pgq_background_register(const PgqJob *job)
{
	BackgroundWorker worker = worker_of(job, 1);

	RegisterBackgroundWorker(&worker);
}

/* Who needs one tries again and again. */
static void
tell_no_room(const PgqJob *job)
{
	static uint64 told_at = 0;
	uint64		now = pgq_now_mono();

	if (told_at != 0 && now - told_at < TELL_US)
		return;
	told_at = now;
	ereport(LOG,
			(errmsg("quorum: no background worker is left for \"%s\"", job->name),
			 errhint("Raise max_worker_processes.")));
}

bool
pgq_background_start(const PgqJob *job, BackgroundWorkerHandle **process)
{
	BackgroundWorker worker = worker_of(job, BGW_NEVER_RESTART);
	MemoryContext context = MemoryContextSwitchTo(TopMemoryContext);
	bool		started = RegisterDynamicBackgroundWorker(&worker, process);

	MemoryContextSwitchTo(context);
	if (!started)
		tell_no_room(job);
	return started;
}

bool
pgq_background_runs(BackgroundWorkerHandle **process)
{
	pid_t		pid;

	if (*process == NULL)
		return false;
	if (GetBackgroundWorkerPid(*process, &pid) != BGWH_STOPPED)
		return true;
	pfree(*process);
	*process = NULL;
	return false;
}
