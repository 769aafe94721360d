/*
 * background_worker.c
 *	  Starts background workers of PostgreSQL, and sees whether they run.
 *
 * How a background worker of this library begins its session in a database.
 *
 * It is the session of a superuser, in a database that may be somebody else's: whose owner can
 * say with ALTER DATABASE … SET what every session begins with, and make objects of any name.
 *
 * Not here: what may be called there (monitor/check_worker.c).
 */
#include "postgres.h"

#include "catalog/pg_authid.h"
#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "utils/guc.h"
#include "utils/memutils.h"

#include "background_worker.h"
#include "net/clock.h"

#define TELL_US		(60 * UINT64CONST(1000000))

/*
 * H257: a standby gives no snapshot to who is serializable, as everybody may be by default.
 * Limits of time are meant for people; not every release has all of them.  Nobody may write by
 * default while a maintenance lasts, and a restart is a part of it.
 */
static const char *const settings[][2] = {
	{"search_path", "pg_catalog, pg_temp"},
	{"role", "none"},
	{"default_transaction_isolation", "read committed"},
	{"default_transaction_read_only", "off"},
	{"lock_timeout", "0"},
	{"transaction_timeout", "0"},
};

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

void
pgq_own_session_begin(const char *database, Oid number)
{
	if (database != NULL)
		BackgroundWorkerInitializeConnection(database, NULL, 0);
	else
		BackgroundWorkerInitializeConnectionByOid(number, InvalidOid, 0);

	/* The owner may also have set session_authorization, which a client's login would override. */
	SetSessionAuthorization(BOOTSTRAP_SUPERUSERID, true);
	for (int i = 0; i < (int) lengthof(settings); i++)
	{
		if (GetConfigOption(settings[i][0], true, false) != NULL)
			SetConfigOption(settings[i][0], settings[i][1], PGC_SUSET, PGC_S_OVERRIDE);
	}
}
