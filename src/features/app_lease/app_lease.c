/*
 * app_lease.c
 *	  Application leases: quorum.acquire(), quorum.renew() and quorum.release().
 *
 * An application lease gives one client exclusive use of a name for a limited time, its TTL.  Each
 * acquisition returns a fencing token that is larger than all earlier tokens of that name.
 *
 * The holder and token are stored in a table, so they survive a failover (see app_lease_table.c).
 * Expiry times and waiters exist only in the leader's shared memory (see app_lease_shmem.c).  The
 * functions run in backends of the leader, and serialize changes with a heavyweight lock on the
 * name.
 *
 * Implements rules N1-N5.
 */
#include "postgres.h"

#include "access/detoast.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "fmgr.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/latch.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/timestamp.h"

#include "app_lease.h"
#include "base/compat.h"
#include "base/libpq_backend.h"
#include "commit/commit_level.h"
#include "commit/commit_gate_and_lease.h"
#include "sql/sql.h"

PG_FUNCTION_INFO_V1(pgq_acquire);
PG_FUNCTION_INFO_V1(pgq_renew);
PG_FUNCTION_INFO_V1(pgq_release);
PG_FUNCTION_INFO_V1(pgq_get_lease);
PG_FUNCTION_INFO_V1(pgq_check_name);
PG_FUNCTION_INFO_V1(pgq_check_value);

#define NAME_SIZE_MAX	200
#define VALUE_SIZE_MAX	(1024 * 1024)
#define HOLDER_SIZE_MAX	200
#define TTL_MIN_US		(100 * INT64CONST(1000))
#define TTL_MAX_US		(7 * USECS_PER_DAY)
#define WAIT_MAX_US		USECS_PER_HOUR

/*
 * How long quorum.acquire() retries while another session has the name locked, even if the caller
 * does not want to wait for the lease.  Such a lock usually lasts for only a few milliseconds.
 */
#define BUSY_TIMEOUT_US		(100 * UINT64CONST(1000))
#define BUSY_SLEEP_MIN_US	UINT64CONST(1000)	/* first sleep between retries; doubled each time */
#define BUSY_SLEEP_MAX_US	(50 * UINT64CONST(1000))

static char *name_prefix = "";

/*
 * Define quorum.name_prefix and request shared memory.  Called from _PG_init() in the postmaster,
 * before the "quorum" GUC prefix is reserved.
 */
void
pgq_app_lease_init(void)
{
	DefineCustomStringVariable("quorum.name_prefix",
							   "Required prefix for the application locks and quorum.config keys of a session.",
							   "Set it with ALTER ROLE ... SET. An empty string allows any name.",
							   &name_prefix, "", PGC_SUSET, 0, NULL, NULL, NULL);
	pgq_app_lease_shmem_request();
}

/* ---- argument checking ---- */

/*
 * Raise an error if the name is empty or too long, or does not start with this session's
 * quorum.name_prefix.
 */
void
pgq_app_lease_require_valid_name(const char *name)
{
	if (name[0] == '\0' || strlen(name) > NAME_SIZE_MAX)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("name must be between 1 and %d bytes long", NAME_SIZE_MAX)));
	if (strncmp(name, name_prefix, strlen(name_prefix)) != 0)
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("permission denied for application lock or key \"%s\"", name),
				 errdetail("quorum.name_prefix restricts this session to names that begin with "
						   "\"%s\".", name_prefix)));
}

/*
 * SQL function quorum.check_name(name): return the name, or raise an error if this session may not
 * use it.  This lets the extension's SQL-language functions apply the same check as its C
 * functions.
 */
Datum
pgq_check_name(PG_FUNCTION_ARGS)
{
	pgq_app_lease_require_valid_name(pgq_text_arg(fcinfo, 0, "name"));
	PG_RETURN_DATUM(PG_GETARG_DATUM(0));
}

/*
 * SQL function quorum.check_value(value): return the value, or raise an error if it is too large
 * for quorum.config.  The size is limited because every member and every backup stores these
 * values.
 */
Datum
pgq_check_value(PG_FUNCTION_ARGS)
{
	Size		size;

	if (PG_ARGISNULL(0))
		PG_RETURN_NULL();
	size = toast_raw_datum_size(PG_GETARG_DATUM(0)) - VARHDRSZ;
	if (size > VALUE_SIZE_MAX)
		ereport(ERROR,
				(errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
				 errmsg("a value in quorum.config can be at most %d bytes long", VALUE_SIZE_MAX),
				 errdetail("The value is %zu bytes long.", size),
				 errhint("Store the value in a table of your own, and only a reference to it in quorum.config.")));
	PG_RETURN_DATUM(PG_GETARG_DATUM(0));
}

/*
 * Return an interval argument in microseconds.  Raises an error if it is null, has a month
 * component, or is outside the given range.
 */
static int64
get_duration_arg(FunctionCallInfo fcinfo, int arg, const char *arg_name, int64 min_us, int64 max_us)
{
	const Interval *given;
	int64		us = -1;

	if (!PG_ARGISNULL(arg))
	{
		given = PG_GETARG_INTERVAL_P(arg);
		if (given->month == 0 && given->day >= 0 && given->day <= 7 &&
			given->time >= 0 && given->time <= max_us)
			us = given->time + given->day * USECS_PER_DAY;
	}
	if (us < min_us || us > max_us)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("%s must be between %s and %s", arg_name,
						min_us == 0 ? "0" : "100 ms", max_us == TTL_MAX_US ? "7 days" : "1 hour")));
	return us;
}

/*
 * Return the fencing token in the given argument of a SQL function.  Raises an error if it is null.
 */
int64
pgq_app_lease_get_token_arg(FunctionCallInfo fcinfo, int arg)
{
	if (PG_ARGISNULL(arg))
		ereport(ERROR,
				(errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED),
				 errmsg("the token of the application lock must not be null"),
				 errhint("Pass the token that quorum.acquire() returned. That function returns "
						 "null if the application lock is already held.")));
	return PG_GETARG_INT64(arg);
}

/*
 * Return the "holder" argument, truncated to HOLDER_SIZE_MAX bytes.  The default is built from
 * application_name and the client's host.  The string only helps an administrator to identify the
 * holder.
 */
static const char *
get_holder_arg(FunctionCallInfo fcinfo, int arg)
{
	char	   *holder;

	if (!PG_ARGISNULL(arg))
		holder = text_to_cstring(PG_GETARG_TEXT_PP(arg));
	else
		holder = psprintf("%s at %s", application_name != NULL && application_name[0] != '\0' ?
						  application_name : "unknown program",
						  MyProcPort != NULL && MyProcPort->remote_host != NULL &&
						  MyProcPort->remote_host[0] != '\0' ? MyProcPort->remote_host :
						  "unknown host");
	holder[pg_mbcliplen(holder, (int) strlen(holder), HOLDER_SIZE_MAX)] = '\0';
	return holder;
}

/* ---- leadership and durability ---- */

/*
 * Raise an error unless this server is the leader and currently accepts writes, which requires that
 * a majority of the voters has confirmed its leadership recently.  The error tells the client how
 * to reach the leader.
 */
void
pgq_app_lease_require_leader(void)
{
	if (pgq_is_member() && !RecoveryInProgress() && pgq_gate_is_open_with_valid_lease())
		return;
	pgq_require_leader(palloc(sizeof(QuorumView)));
	ereport(ERROR,
			(errcode(ERRCODE_READ_ONLY_SQL_TRANSACTION),
			 errmsg("this node does not lead its cluster"),
			 errdetail_internal("%s", pgq_gate_refusal_reason()),
			 errhint("Reconnect with a connection string that lists all members and has "
					 "target_session_attrs=read-write.")));
}

/*
 * Make the current transaction wait at commit until it is replicated to a quorum, overriding
 * quorum.commit and synchronous_commit if necessary.  Otherwise a failover could lose the commit,
 * and the next leader would not know who holds the lease (rule N3).
 */
static void
force_quorum_commit(void)
{
	if (pgq_commit_level_is_async())
		(void) set_config_option("quorum.commit", "quorum", PGC_SUSET, PGC_S_SESSION,
								 GUC_ACTION_LOCAL, true, 0, false);
	if (synchronous_commit < SYNCHRONOUS_COMMIT_ON)
		(void) set_config_option("synchronous_commit", "on", PGC_USERSET, PGC_S_SESSION,
								 GUC_ACTION_LOCAL, true, 0, false);
}

/* ---- acquire ---------------------------------------------------------------------------- */

/*
 * Return a fencing token that is larger than any previous one for this lease name (rule N4).
 *
 * The result exceeds the token in the name's row, and all tokens replicated from another cluster
 * (see app_lease_logical_apply.c).  It is also at least the current time in microseconds.  That
 * keeps tokens increasing even if the table was restored from a backup that lacks the newest ones.
 */
static int64
next_token(const PgqAppLeaseRow *row)
{
	return Max(Max(row->key.token, pgq_app_lease_max_replicated_token(row)) + 1,
			   (int64) pgq_now_wall());
}

typedef enum AcquireResult
{
	ACQUIRED,
	HELD,						/* another client holds the lease */
	BUSY						/* another session has the name locked; retry soon */
} AcquireResult;

/*
 * Try once to acquire the lease, without waiting.  On ACQUIRED, row->key.token is the new token,
 * and the name stays locked until the end of the transaction.  On HELD, *expires_at is the
 * monotonic time at which the current lease expires unless it is renewed.
 */
static AcquireResult
try_to_acquire(PgqAppLeaseRow *row, int64 ttl_us, const char *holder, uint64 *expires_at)
{
	PgqAppLeaseKey next;

	if (!pgq_app_lease_row_try_lock_and_read(row, ExclusiveLock))
		return BUSY;
	if (row->held)
	{
		*expires_at = pgq_app_lease_expiry_time(&row->key, row->ttl_us);
		if (pgq_now_mono() < *expires_at)
		{
			pgq_app_lease_row_unlock(row, ExclusiveLock);
			return HELD;
		}
		pgq_app_lease_remove_entry(&row->key);
	}
	pgq_app_lease_load_db_into_shmem_once(row);
	next = row->key;
	next.token = next_token(row);
	pgq_app_lease_start_ttl_undo_on_abort(&next, ttl_us);
	force_quorum_commit();
	pgq_app_lease_row_upsert_and_close(row, next.token, ttl_us, holder);
	row->key = next;
	return ACQUIRED;
}

/*
 * Sleep until the given monotonic time or until the latch is set, and return true in the latter
 * case.  Processes interrupts, and terminates the session if the client has disconnected.
 */
static bool
wait_on_latch_until(uint64 until)
{
	uint64		now = pgq_now_mono();
	long		ms = until > now ? (long) Min((until - now + 999) / 1000, INT_MAX) : 0;
	WaitEventSet *set = pgq_create_wait_event_set(3);
	WaitEvent	event = {0};

	AddWaitEventToSet(set, WL_LATCH_SET, PGINVALID_SOCKET, MyLatch, NULL);
	AddWaitEventToSet(set, WL_EXIT_ON_PM_DEATH, PGINVALID_SOCKET, NULL, NULL);
	if (MyProcPort != NULL && WaitEventSetCanReportClosed())
		AddWaitEventToSet(set, WL_SOCKET_CLOSED, MyProcPort->sock, NULL, NULL);
	if (WaitEventSetWait(set, ms, &event, 1, PG_WAIT_EXTENSION) == 1 &&
		(event.events & WL_SOCKET_CLOSED) != 0)
	{
		ClientConnectionLost = true;
		InterruptPending = true;
	}
	FreeWaitEventSet(set);
	ResetLatch(MyLatch);
	CHECK_FOR_INTERRUPTS();
	return (event.events & WL_LATCH_SET) != 0;
}

/*
 * Acquire the lease, waiting up to wait_us for it to become free.  Waiters are served in order of
 * arrival.  Returns false on timeout, and raises an error if this server loses its leadership
 * meanwhile.
 */
static bool
acquire_with_wait(PgqAppLeaseRow *row, int64 ttl_us, const char *holder, int64 wait_us)
{
	uint64		started_at = pgq_now_mono();
	uint64		deadline = started_at + wait_us;
	uint64		sleep_us = BUSY_SLEEP_MIN_US;
	AcquireResult outcome;

	if (wait_us > 0)
		pgq_app_lease_queue_join(&row->key, deadline);
	for (;;)
	{
		uint64		limit = deadline;
		uint64		retry_at = deadline;

		outcome = pgq_app_lease_queue_is_first(&row->key) ?
			try_to_acquire(row, ttl_us, holder, &retry_at) : HELD;
		if (outcome == BUSY)
		{
			limit = Max(deadline, started_at + BUSY_TIMEOUT_US);
			retry_at = pgq_now_mono() + sleep_us;
			sleep_us = Min(2 * sleep_us, BUSY_SLEEP_MAX_US);
		}
		if (outcome == ACQUIRED || pgq_now_mono() >= limit)
			break;
		if (wait_on_latch_until(Min(retry_at, limit)))
			sleep_us = BUSY_SLEEP_MIN_US;
		pgq_app_lease_require_leader();
	}
	pgq_app_lease_queue_leave();
	return outcome == ACQUIRED;
}

/*
 * SQL function quorum.acquire(name, ttl, holder, wait): acquire a lease and return its fencing
 * token, or NULL if it did not become free within "wait".  Must be called on the leader, outside a
 * transaction block.
 */
Datum
pgq_acquire(PG_FUNCTION_ARGS)
{
	char	   *name = pgq_text_arg(fcinfo, 0, "name");
	int64		ttl_us = get_duration_arg(fcinfo, 1, "ttl", TTL_MIN_US, TTL_MAX_US);
	const char *holder = get_holder_arg(fcinfo, 2);
	int64		wait_us = get_duration_arg(fcinfo, 3, "wait", 0, WAIT_MAX_US);
	PgqAppLeaseRow row;

	pgq_app_lease_require_valid_name(name);
	pgq_app_lease_require_leader();
	PreventCommandIfReadOnly("quorum.acquire()");
	PreventInTransactionBlock(true, "quorum.acquire()");
	pgq_app_lease_row_init(&row, name);
	if (!acquire_with_wait(&row, ttl_us, holder, wait_us))
		PG_RETURN_NULL();
	PG_RETURN_INT64(row.key.token);
}

/* ---- renew and release ------------------------------------------------------------------ */

/*
 * SQL function quorum.renew(name, token): restart the lease's TTL and return true, or return false
 * if the lease has expired or was released.  Only shared memory is modified.  Must be called on the
 * leader.
 */
Datum
pgq_renew(PG_FUNCTION_ARGS)
{
	char	   *name = pgq_text_arg(fcinfo, 0, "name");
	int64		token = pgq_app_lease_get_token_arg(fcinfo, 1);
	bool		renewed;
	PgqAppLeaseRow row;

	pgq_app_lease_require_valid_name(name);
	pgq_app_lease_require_leader();
	pgq_app_lease_row_init(&row, name);
	row.key.token = token;
	renewed = pgq_app_lease_try_extend_in_shmem(&row.key);
	if (!renewed)
	{
		pgq_app_lease_row_lock_and_read(&row, ShareLock);
		renewed = pgq_app_lease_row_is_held_by(&row, token);
		if (renewed)
			pgq_app_lease_start_ttl(&row.key, row.ttl_us, false);
		pgq_app_lease_row_unlock(&row, ShareLock);
	}

	/*
	 * Check again that we are still the leader.  The next leader restarts all TTLs when it begins
	 * to accept writes.  If we still lead now, that moment is later than this renewal, so the next
	 * leader cannot expire the lease earlier than the client expects (rule N2).
	 */
	pgq_app_lease_require_leader();
	PG_RETURN_BOOL(renewed);
}

/*
 * SQL function quorum.release(name, token): release a lease.  Returns false if the token is not the
 * newest one for the name or was already released.  Must be called on the leader, outside a
 * transaction block.
 */
Datum
pgq_release(PG_FUNCTION_ARGS)
{
	char	   *name = pgq_text_arg(fcinfo, 0, "name");
	int64		token = pgq_app_lease_get_token_arg(fcinfo, 1);
	PgqAppLeaseRow row;

	pgq_app_lease_require_valid_name(name);
	pgq_app_lease_require_leader();
	PreventCommandIfReadOnly("quorum.release()");
	PreventInTransactionBlock(true, "quorum.release()");
	pgq_app_lease_row_init(&row, name);
	pgq_app_lease_row_lock_and_read(&row, ExclusiveLock);
	if (!row.held || row.key.token != token)
	{
		pgq_app_lease_row_unlock(&row, ExclusiveLock);
		PG_RETURN_BOOL(false);
	}
	pgq_app_lease_schedule_removal_at_commit(&row.key);
	force_quorum_commit();
	pgq_app_lease_row_upsert_and_close(&row, token, row.ttl_us, NULL);
	PG_RETURN_BOOL(true);
}

/* ---- quorum.leases ---------------------------------------------------------------------- */

/*
 * SQL function quorum.get_lease(name, token, ttl), used by the view quorum.leases: return the
 * lease's expiry time and its number of waiters.  Both are NULL on a standby or outside a cluster.
 */
Datum
pgq_get_lease(PG_FUNCTION_ARGS)
{
	TupleDesc	columns;
	PgqAppLeaseRow row;
	PgqRow		result = {0};
	int64		left;

	if (get_call_result_type(fcinfo, NULL, &columns) != TYPEFUNC_COMPOSITE)
		elog(ERROR, "return type must be a row type");
	pgq_app_lease_row_init(&row, text_to_cstring(PG_GETARG_TEXT_PP(0)));
	row.key.token = PG_GETARG_INT64(1);
	if (pgq_is_member() && !RecoveryInProgress())
	{
		left = (int64) (pgq_app_lease_expiry_time(&row.key, PG_GETARG_INTERVAL_P(2)->time) -
						pgq_now_mono());
		pgq_row_add(&result, TimestampTzGetDatum(GetCurrentTimestamp() + left), true);
		pgq_row_add_int4(&result, pgq_app_lease_queue_length(&row.key), true);
	}
	else
	{
		pgq_row_add_null(&result);
		pgq_row_add_null(&result);
	}
	PG_RETURN_DATUM(HeapTupleGetDatum(heap_form_tuple(BlessTupleDesc(columns), result.values,
													  result.nulls)));
}
