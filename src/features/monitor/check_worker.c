/*
 * check_worker.c
 *	  Run quorum.check() periodically for the HTTP metrics and status page.
 *
 * quorum.check() reads catalogs and tests connections, so it runs in a short-lived background
 * worker with a database connection.  The monitor worker launches that worker once a minute, and
 * only while HTTP clients request the results.  While there are problems it runs more often, so
 * that a fix becomes visible quickly.  The results are stored in pgq_monitor->check_results under
 * pgq_monitor->lock.
 *
 * The HTTP port has no login, and a message may quote a setting, statement or command.  So we store
 * only the format of each message, and fill in only the arguments that is_public_argument() allows.
 *
 * The extension may be installed in any database.  Each run tries one database until it is found;
 * after a full unsuccessful round, the search slows down.
 *
 * The owner of another database could define a function with the same name.  We therefore call the
 * function only if it belongs to the extension, and only with the privileges of pg_monitor.
 */
#include "postgres.h"

#include "access/xact.h"
#include "catalog/dependency.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_proc.h"
#include "commands/extension.h"
#include "common/hashfn.h"
#include "common/string.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "parser/parse_func.h"
#include "storage/ipc.h"
#include "storage/lmgr.h"
#include "tcop/tcopprot.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#include "base/background_worker.h"
#include "base/shmem.h"
#include "broadcast/broadcast.h"
#include "core/quorum_members.h"
#include "http_monitor.h"
#include "state/database_list_file.h"

#define CHECK_INTERVAL_US		(60 * UINT64CONST(1000000))
#define RECHECK_INTERVAL_US		(10 * UINT64CONST(1000000))	/* used if the last check found a
															 * problem */
#define SHORT_INTERVAL_US		(2 * UINT64CONST(1000000))	/* used while searching for the
															 * extension's database, and after a
															 * change in the cluster */
#define FAILURES_MAX			100	/* slow down after this many workers have failed to connect */

/* The message and the format of each finding that was made in C, in turn. */
static List *formats;
static bool remembers_formats = false;

/*
 * Return a hash of the cluster's state, as far as findings depend on it.  Findings are outdated if
 * it has changed since their check began.
 */
uint32
pgq_check_worker_hash_state(const QuorumView *view)
{
	uint32		hash = hash_combine(view->term, view->leader);

	hash = hash_combine(hash, murmurhash32(view->electable));
	for (const QuorumMemberView *m = view->members; m < view->members + view->member_count; m++)
		hash = hash_combine(hash, murmurhash32((uint32) m->leader_report.kind << 24 |
											   m->reason.kind << 16 | m->has_left << 15 |
											   m->report.read_obstacle << 3 |
											   m->member.left_out << 2 | m->heard << 1 |
											   (m->report.replay_state == QUORUM_LAG_PAUSED)));
	return hash;
}

/* Return the time between the starts of two check workers, which depends on the last result. */
static uint64
check_interval_us(int failures, bool outdated)
{
	const PgqCheckResults *last = &pgq_monitor->check_results;
	uint64		us;

	LWLockAcquire(pgq_monitor->lock, LW_SHARED);
	if (last->checked_at == 0 || last->database == 0)
		us = last->extension_not_found ||
			failures > FAILURES_MAX ? CHECK_INTERVAL_US : SHORT_INTERVAL_US;
	else if (outdated)
		us = SHORT_INTERVAL_US;
	else if (last->count > 0 && strcmp(last->findings[0].severity, "ok") != 0)
		us = RECHECK_INTERVAL_US;	/* problems are sorted first, so findings[0] is enough */
	else
		us = CHECK_INTERVAL_US;
	LWLockRelease(pgq_monitor->lock);
	return us;
}

/*
 * Launch a background worker to run quorum.check(), if the interval has elapsed and none is
 * running.  Called in the monitor worker when an HTTP request needs the findings.  Does not wait
 * for the result.  "outdated" means that the cluster has changed since the last check.
 */
void
pgq_check_worker_launch_if_due(bool outdated)
{
	static BackgroundWorkerHandle *checkup = NULL;
	static uint64 launched_at = 0;
	static int	failures = 0;	/* consecutive launches without a known database */
	uint64		now = pgq_now_mono();
	PgqBgworkerSpec job = {"pg_quorum check", "pgq_check_worker_main", BgWorkerStart_ConsistentState, true, 0};

	if ((launched_at != 0 && now - launched_at < check_interval_us(failures, outdated)) ||
		pgq_bgworker_is_running(&checkup))
		return;
	launched_at = now;
	failures = pgq_monitor->check_results.database != 0 ? 0 : failures + 1;
	job.arg = Int32GetDatum(failures);
	(void) pgq_bgworker_start(&job, &checkup);
}

/* In the check worker, remember the format of a finding's message.  Elsewhere, do nothing. */
void
pgq_check_worker_remember_format(const char *message, const char *format)
{
	MemoryContext caller;

	if (!remembers_formats)
		return;
	caller = MemoryContextSwitchTo(TopMemoryContext);
	formats = lappend(lappend(formats, pstrdup(message)), pstrdup(format));
	MemoryContextSwitchTo(caller);
}

/*
 * Return true if anyone may see this argument of a message: a number or time span that is not a
 * quoted value, the name of a member, setting or replication slot, or one of our own words.
 * "before" is the text that precedes it.
 */
static bool
is_public_argument(const char *argument, const char *before, const QuorumView *view)
{
	static const char *const words[] = {"", "data", "WAL", "minutes", "hours", "days", "soon", " is", "s are", "s"};

	if (quorum_view_find_name(view, argument) != NULL ||
		GetConfigOption(argument, true, false) != NULL)
		return true;
	if (pg_str_endswith(before, "slot \"") || pg_str_endswith(before, "slot "))
		return argument[strspn(argument, "abcdefghijklmnopqrstuvwxyz0123456789_\", ")] == '\0';
	if (pg_str_endswith(before, "\""))
		return false;
	if (strncmp(argument, "in ", 3) == 0)
		argument += 3 + strspn(argument + 3, "0123456789 ");
	argument += strspn(argument, "0123456789.-");
	for (size_t i = 0; i < lengthof(words); i++)
		if (strcmp(argument, words[i]) == 0)
			return true;
	return false;
}

/*
 * Reword the end of a text, so that it is complete without the value that would follow.  Returns
 * false if we know no such wording.
 */
static bool
reword_without_value(StringInfo text)
{
	static const char *const wordings[][2] = {
		{": ", ""}, {" (", ""}, {"the certificate \"", "a certificate"}, {"the library \"", "a library"},
		{"the private key \"", "a private key"}, {"role \"", "a role"}, {"database \"", "a database"},
		{"publication \"", "a publication"}, {"read \"", "read a file"}, {"fails for \"", "fails"},
		{" of \"", " of a configuration file"}, {" is \"", " has an unsuitable value"},
		{"file system of the ", "file system of a tablespace"}, {"clock of ", "clock of a standby"},
		{"does not match ", "does not match the configured one"}, {"only until ", "only for a limited time"}
	};

	for (size_t i = 0; i < lengthof(wordings); i++)
	{
		if (!pg_str_endswith(text->data, wordings[i][0]))
			continue;
		text->len -= (int) strlen(wordings[i][0]);
		appendStringInfoString(text, wordings[i][1]);
		return true;
	}
	return false;
}

/*
 * Return a message without the arguments that are not public, or NULL if that would leave a gap.
 * The result is built from the format, so a format that does not match reveals no value.
 */
static const char *
omit_values(const char *message, const char *format, const QuorumView *view)
{
	StringInfoData text;

	initStringInfo(&text);
	while (*format != '\0')
	{
		const char *end;
		const char *argument;

		if (format[0] != '%' || *++format == '%')
		{
			appendStringInfoChar(&text, *format++);
			message += *message != '\0';
			continue;
		}

		/* Skip the conversion.  Its argument ends where the next words of the format begin. */
		format += strspn(format, "0123456789.*$lz");
		format += *format != '\0';
		end = *format != '\0' ? strstr(message, pnstrdup(format, strcspn(format, "%"))) : NULL;
		argument = end != NULL ? pnstrdup(message, end - message) : message;
		message += strlen(argument);
		if (is_public_argument(argument, text.data, view))
			appendStringInfoString(&text, argument);
		else if (!reword_without_value(&text))
			return NULL;
		else if (*format == '"' || *format == ')')
		{
			format++;
			message += *message != '\0';
		}
	}
	return text.data;
}

/* Return a column of the current SPI result.  NULL becomes "otherwise". */
static const char *
get_result_column(int row, int column, const char *otherwise)
{
	char	   *value = SPI_getvalue(SPI_tuptable->vals[row], SPI_tuptable->tupdesc, column);

	return value != NULL ? value : otherwise;
}

/* Fill in a finding from a row of the current SPI result. */
static void
store_finding(int row, const QuorumView *view, HttpFinding *finding)
{
	const char *message = get_result_column(row, 3, "");
	const char *format = get_result_column(row, 4, "%s");
	const char *shown;

	strlcpy(finding->severity, get_result_column(row, 1, ""), sizeof(finding->severity));
	strlcpy(finding->topic, get_result_column(row, 2, ""), sizeof(finding->topic));
	for (int i = 0; i < list_length(formats); i += 2)
		if (strcmp(list_nth(formats, i), message) == 0)
			format = list_nth(formats, i + 1);
	shown = omit_values(message, format, view);

	/* A check that has passed is not worth a line without its values. */
	if (strcmp(finding->severity, "ok") == 0 && (shown == NULL || strcmp(shown, message) != 0))
		shown = "";
	else if (shown == NULL)
		shown = psprintf("a check of the topic \"%s\" has failed", finding->topic);
	strlcpy(finding->what, shown, sizeof(finding->what));
}

/*
 * Return true if quorum.check() exists in the current database and belongs to the pg_quorum
 * extension.  The function is locked until the end of the transaction, so that it cannot be dropped
 * and recreated before we call it.
 */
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

/*
 * Return the OID of the next database that allows connections, in OID order and wrapping around
 * after the last.  Returns InvalidOid if there is none.  Requires an SPI connection.
 */
static Oid
next_database_oid(void)
{
	static const char query[] =
		"SELECT oid FROM pg_database WHERE datallowconn AND datconnlimit <> -2"
		" ORDER BY oid <= (SELECT oid FROM pg_database WHERE datname = current_database()), oid";
	bool		isnull;

	if (SPI_execute(query, true, 1) != SPI_OK_SELECT || SPI_processed == 0)
		return InvalidOid;
	return DatumGetObjectId(SPI_getbinval(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 1,
										  &isnull));
}

/*
 * Run quorum.check() as pg_monitor and store its rows in *result.  Only HTTP_FINDINGS_MAX rows fit,
 * so errors and warnings are sorted first.  The format of a finding that is made in SQL is the
 * longest string constant of the function that matches the message.
 */
static void
run_quorum_check(PgqCheckResults *result)
{
	static const char query[] =
		"SELECT severity, topic, what, (SELECT format FROM pg_proc, string_to_table(prosrc, '''') format"
		" WHERE oid = 'quorum.check()'::regprocedure AND what LIKE replace(format, '%s', '%') ESCAPE ''"
		" ORDER BY length(format) DESC LIMIT 1) FROM quorum.check() WITH ORDINALITY"
		" ORDER BY array_position(ARRAY['error', 'warning'], severity), ordinality";
	static QuorumView view;
	Oid			user;
	int			context;

	pgq_shmem_copy_view(&view);
	result->state_hash = pgq_check_worker_hash_state(&view);
	remembers_formats = true;
	GetUserIdAndSecContext(&user, &context);
	SetUserIdAndSecContext(ROLE_PG_MONITOR, context | SECURITY_LOCAL_USERID_CHANGE |
						   SECURITY_RESTRICTED_OPERATION);
	if (SPI_execute(query, false, HTTP_FINDINGS_MAX) != SPI_OK_SELECT)
		elog(ERROR, "quorum.check() returned no rows");
	SetUserIdAndSecContext(user, context);
	result->count = (int) SPI_processed;
	for (int i = 0; i < result->count; i++)
		store_finding(i, &view, &result->findings[i]);
	result->checked_at = pgq_now_wall();
}

static void
publish_result(const PgqCheckResults *result)
{
	LWLockAcquire(pgq_monitor->lock, LW_EXCLUSIVE);
	pgq_monitor->check_results = *result;
	LWLockRelease(pgq_monitor->lock);
}

/*
 * Return the OID of the database that stores the cluster-wide settings, according to the broadcast
 * record, or InvalidOid if there is none.  The extension must be installed there.
 */
static Oid
settings_database_oid(void)
{
	const PgqBroadcastItem *item =
		pgq_broadcast_find_item(pgq_broadcast_last_items(), PGQ_ITEM_DATABASE);

	return item != NULL ? (Oid) strtoul(item->version, NULL, 10) : InvalidOid;
}

/*
 * Connect to the database that has, or might have, the extension, and copy the previous check
 * result into *result.
 *
 * If that database no longer exists, connecting ends this process with a FATAL error.  We clear the
 * database OID in shared memory first, so that the next worker does not fail in the same way.  That
 * worker tries the database that stores the cluster-wide settings, and later workers try a list of
 * likely database names.
 */
static void
connect_to_database(PgqCheckResults *result, int failures)
{
	static PgqDatabaseList databases;
	const char *name = NULL;

	LWLockAcquire(pgq_monitor->lock, LW_EXCLUSIVE);
	*result = pgq_monitor->check_results;
	pgq_monitor->check_results.database = 0;
	LWLockRelease(pgq_monitor->lock);
	if (result->database == 0 && failures == 1)
		result->database = (int) settings_database_oid();
	if (result->database == 0)
	{
		pgq_database_list_load_candidates(&databases, "");
		name = databases.names[(failures - 1) % databases.count];
	}
	pgq_bgworker_connect_db_as_superuser(name, (Oid) result->database);
}

/*
 * Main function of the check worker.  Runs quorum.check() and publishes its findings or, if the
 * extension is not in this database, records which database to try next.  "arg" is the number of
 * consecutive launches without a known database.
 */
void
pgq_check_worker_main(Datum arg)
{
	static PgqCheckResults result;
	bool		installed;

	pgq_bgworker_handle_signals(die);
	connect_to_database(&result, DatumGetInt32(arg));

	StartTransactionCommand();
	(void) SPI_connect();
	PushActiveSnapshot(GetTransactionSnapshot());

	/*
	 * Publish the database before running the check, so that the next worker finds it even if the
	 * check fails.
	 */
	installed = is_extension_installed();
	result.database = (int) (installed ? MyDatabaseId : next_database_oid());
	result.extension_not_found = !installed &&
		(result.extension_not_found || (Oid) result.database <= MyDatabaseId);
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
