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

#define NO_SLOT_LOG_INTERVAL_US		(60 * UINT64CONST(1000000))

/*
 * H257: a standby gives no snapshot to who is serializable, as everybody may be by default.
 * Limits of time are meant for people; not every release has all of them.  Nobody may write by
 * default while a maintenance lasts, and a restart is a part of it.
 */
static const char *const session_settings[][2] = {
	{"search_path", "pg_catalog, pg_temp"},
	{"role", "none"},
	{"default_transaction_isolation", "read committed"},
	{"default_transaction_read_only", "off"},
	{"lock_timeout", "0"},
	{"transaction_timeout", "0"},
};

static BackgroundWorker
build_bgworker(const PgqBgworkerSpec *spec, int restart_time)
{
	BackgroundWorker worker = {
		.bgw_flags = BGWORKER_SHMEM_ACCESS |
			(spec->needs_database ? BGWORKER_BACKEND_DATABASE_CONNECTION : 0),
		.bgw_start_time = spec->start_time,
		.bgw_restart_time = restart_time,
		.bgw_main_arg = spec->arg
	};

	strlcpy(worker.bgw_library_name, "pg_quorum", sizeof(worker.bgw_library_name));
	strlcpy(worker.bgw_function_name, spec->function, sizeof(worker.bgw_function_name));
	strlcpy(worker.bgw_name, spec->name, sizeof(worker.bgw_name));
	strlcpy(worker.bgw_type, spec->name, sizeof(worker.bgw_type));
	return worker;
}

void
pgq_bgworker_register(const PgqBgworkerSpec *spec)
{
	BackgroundWorker worker = build_bgworker(spec, 1);

	RegisterBackgroundWorker(&worker);
}

/* Who needs one tries again and again. */
static void
log_no_free_worker_slot(const PgqBgworkerSpec *spec)
{
	static uint64 logged_at = 0;
	uint64		now = pgq_now_mono();

	if (logged_at != 0 && now - logged_at < NO_SLOT_LOG_INTERVAL_US)
		return;
	logged_at = now;
	ereport(LOG,
			(errmsg("quorum: no background worker is left for \"%s\"", spec->name),
			 errhint("Raise max_worker_processes.")));
}

bool
pgq_bgworker_start(const PgqBgworkerSpec *spec, BackgroundWorkerHandle **handle)
{
	BackgroundWorker worker = build_bgworker(spec, BGW_NEVER_RESTART);
	MemoryContext context = MemoryContextSwitchTo(TopMemoryContext);
	bool		started = RegisterDynamicBackgroundWorker(&worker, handle);

	MemoryContextSwitchTo(context);
	if (!started)
		log_no_free_worker_slot(spec);
	return started;
}

bool
pgq_bgworker_is_running(BackgroundWorkerHandle **handle)
{
	pid_t		pid;

	if (*handle == NULL)
		return false;
	if (GetBackgroundWorkerPid(*handle, &pid) != BGWH_STOPPED)
		return true;
	pfree(*handle);
	*handle = NULL;
	return false;
}

void
pgq_bgworker_connect(const char *database, Oid database_oid)
{
	if (database != NULL)
		BackgroundWorkerInitializeConnection(database, NULL, 0);
	else
		BackgroundWorkerInitializeConnectionByOid(database_oid, InvalidOid, 0);

	/* The owner may also have set session_authorization, which a client's login would override. */
	SetSessionAuthorization(BOOTSTRAP_SUPERUSERID, true);
	for (int i = 0; i < (int) lengthof(session_settings); i++)
	{
		if (GetConfigOption(session_settings[i][0], true, false) != NULL)
			SetConfigOption(session_settings[i][0], session_settings[i][1], PGC_SUSET, PGC_S_OVERRIDE);
	}
}
