/*
 * check_worker.c
 *	  Runs quorum.check() for the metrics and the page of the HTTP port.
 *
 * The function asks catalogs and tries connections, so a background worker of its own calls it,
 * once a minute, and only while somebody asks for one of them.  What is wrong is looked at more
 * often: who repairs it wants to see that it is gone.  The function lives in the database where the
 * extension was created, which may be any: they are looked at one after the other, and slowly when
 * it is in none.
 *
 * Other databases may have a function of that name as well, made by their owner.  Only a member
 * of the extension is called, and with the rights of pg_monitor, which is granted it.
 */
#include "postgres.h"

#include "access/xact.h"
#include "catalog/dependency.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_proc.h"
#include "commands/extension.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "parser/parse_func.h"
#include "postmaster/interrupt.h"
#include "storage/ipc.h"
#include "storage/lmgr.h"
#include "tcop/tcopprot.h"
#include "utils/builtins.h"
#include "utils/snapmgr.h"

#include "base/background_worker.h"
#include "base/database_list.h"
#include "base/shmem.h"
#include "broadcast/broadcast.h"
#include "monitor.h"

#define CHECK_INTERVAL_US		(60 * UINT64CONST(1000000))
#define RECHECK_INTERVAL_US		(10 * UINT64CONST(1000000)) /* something was wrong */
#define NEXT_DATABASE_DELAY_US		(2 * UINT64CONST(1000000))	/* another database */
#define FAILURES_MAX	100		/* of processes that end before they have looked */

/* From the beginning of one check to that of the next. */
static uint64
check_interval_us(int failures)
{
	const PgqCheckResults *last = &pgq_shared->check_results;
	uint64		us;

	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	if (last->checked_at == 0 || last->database == 0)
		us = last->extension_not_found || failures > FAILURES_MAX ? CHECK_INTERVAL_US : NEXT_DATABASE_DELAY_US;
	else if (last->count > 0 && strcmp(last->findings[0].severity, "ok") != 0)
		us = RECHECK_INTERVAL_US;			/* what is wrong comes first */
	else
		us = CHECK_INTERVAL_US;
	LWLockRelease(pgq_shared->lock);
	return us;
}

void
pgq_check_worker_launch_if_due(void)
{
	static BackgroundWorkerHandle *checkup = NULL;
	static uint64 launched_at = 0;
	static int	failures = 0;	/* in a row, and one for the first try */
	uint64		now = pgq_now_mono();
	PgqBgworkerSpec		job = {"pg_quorum check", "pgq_checkup_main", BgWorkerStart_ConsistentState, true, 0};

	if ((launched_at != 0 && now - launched_at < check_interval_us(failures)) || pgq_bgworker_is_running(&checkup))
		return;
	launched_at = now;
	failures = pgq_shared->check_results.database != 0 ? 0 : failures + 1;
	job.arg = Int32GetDatum(failures);
	(void) pgq_bgworker_start(&job, &checkup);
}

static void
copy_result_column(int row, int column, char *to, size_t size)
{
	char	   *value = SPI_getvalue(SPI_tuptable->vals[row], SPI_tuptable->tupdesc, column);

	strlcpy(to, value != NULL ? value : "", size);
}

/* The lock keeps it what it is until the end of the transaction. */
static bool
is_extension_installed(void)
{
	List	   *name = list_make2(makeString(pstrdup("quorum")), makeString(pstrdup("check")));
	Oid			extension = get_extension_oid("pg_quorum", true);
	Oid			function = LookupFuncName(name, 0, NULL, true);

	if (!OidIsValid(extension) || !OidIsValid(function))
		return false;
	LockDatabaseObject(ProcedureRelationId, function, 0, AccessShareLock);
	return getExtensionOfObject(ProcedureRelationId, function) == extension;
}

/* By number, and the first one after the last. */
static Oid
next_database_oid(void)
{
	static const char query[] =
		"SELECT oid FROM pg_database WHERE datallowconn AND datconnlimit <> -2"
		" ORDER BY oid <= (SELECT oid FROM pg_database WHERE datname = current_database()), oid";
	bool		isnull;

	if (SPI_execute(query, true, 1) != SPI_OK_SELECT || SPI_processed == 0)
		return InvalidOid;
	return DatumGetObjectId(SPI_getbinval(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 1, &isnull));
}

/* There is no room for more: what is wrong comes first. */
static void
run_quorum_check(PgqCheckResults *result)
{
	static const char query[] =
		"SELECT severity, topic, what, detail, hint FROM quorum.check() WITH ORDINALITY"
		" ORDER BY array_position(ARRAY['error', 'warning'], severity), ordinality";
	Oid			user;
	int			context;

	GetUserIdAndSecContext(&user, &context);
	SetUserIdAndSecContext(ROLE_PG_MONITOR, context | SECURITY_LOCAL_USERID_CHANGE |
						   SECURITY_RESTRICTED_OPERATION);
	if (SPI_execute(query, false, HTTP_FINDINGS_MAX) != SPI_OK_SELECT)
		elog(ERROR, "quorum.check() gives no rows");
	SetUserIdAndSecContext(user, context);
	result->count = (int) SPI_processed;
	for (int i = 0; i < result->count; i++)
	{
		HttpFinding *finding = &result->findings[i];

		copy_result_column(i, 1, finding->severity, sizeof(finding->severity));
		copy_result_column(i, 2, finding->topic, sizeof(finding->topic));
		copy_result_column(i, 3, finding->what, sizeof(finding->what));
		copy_result_column(i, 4, finding->detail, sizeof(finding->detail));
		copy_result_column(i, 5, finding->hint, sizeof(finding->hint));
	}
	result->checked_at = pgq_now_wall();
}

static void
publish_result(const PgqCheckResults *result)
{
	LWLockAcquire(pgq_shared->lock, LW_EXCLUSIVE);
	pgq_shared->check_results = *result;
	LWLockRelease(pgq_shared->lock);
}

/* That with the common settings, if there are some. */
static Oid
settings_database_oid(void)
{
	const PgqBroadcastItem *item = pgq_broadcast_find_item(pgq_broadcast_last_items(), PGQ_ITEM_DATABASE);

	return item != NULL ? (Oid) strtoul(item->version, NULL, 10) : InvalidOid;
}

/*
 * To the database that is known to have the extension, or may have it.  One that is gone ends this
 * process: then the next one begins with what databases there usually are.
 */
static void
connect_to_database(PgqCheckResults *result, int failures)
{
	static PgqDatabaseList databases;
	const char *name = NULL;

	LWLockAcquire(pgq_shared->lock, LW_EXCLUSIVE);
	*result = pgq_shared->check_results;
	pgq_shared->check_results.database = 0;
	LWLockRelease(pgq_shared->lock);
	if (result->database == 0 && failures == 1)
		result->database = (int) settings_database_oid();
	if (result->database == 0)
	{
		pgq_database_list_load(&databases, "");
		name = databases.names[(failures - 1) % databases.count];
	}
	pgq_bgworker_connect(name, (Oid) result->database);
}

void
pgq_checkup_main(Datum arg)
{
	static PgqCheckResults result;
	bool		installed;

	pqsignal(SIGTERM, die);
	BackgroundWorkerUnblockSignals();
	connect_to_database(&result, DatumGetInt32(arg));

	StartTransactionCommand();
	(void) SPI_connect();
	PushActiveSnapshot(GetTransactionSnapshot());

	/* whatever becomes of the check, the next one comes here as well */
	installed = is_extension_installed();
	result.database = (int) (installed ? MyDatabaseId : next_database_oid());
	result.extension_not_found = !installed && (result.extension_not_found || (Oid) result.database <= MyDatabaseId);
	if (!installed)
		result.checked_at = 0;
	publish_result(&result);
	if (installed)
	{
		run_quorum_check(&result);
		publish_result(&result);
	}
	PopActiveSnapshot();
	(void) SPI_finish();
	CommitTransactionCommand();
	proc_exit(0);
}
