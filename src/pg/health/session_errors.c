/*
 * session_errors.c
 *	  Use the errors of client sessions as evidence of this server's health.
 *
 * Any role can raise an error with any SQLSTATE and message, so we identify an error by the source
 * file and function of PostgreSQL that raised it.  RAISE and foreign servers cannot set those.
 *
 * A role can still provoke genuine errors, for example with a setting of its own database.  An
 * error therefore never marks this server as faulty.  It only triggers the health probe or an
 * inspection, whose results no role controls.  The exception are the limits of PostgreSQL, which
 * are reported as they are hit, and never cause a handover (rule G7).
 *
 * Errors are examined in emit_log_hook, in any process, without locks or memory allocation.
 */
#include "postgres.h"

#include "access/transam.h"
#include "miscadmin.h"
#include "postmaster/postmaster.h"
#include "replication/walsender.h"
#include "storage/proc.h"

#include "base/compat.h"
#include "health.h"

/* How long a limit is reported after a session last hit it. */
#define LIMIT_REPORT_US		UINT64CONST(10000000)
#define MULTIXACT_REPORT_US	UINT64CONST(60000000)	/* few statements need a multixact */

#define FORK_FAILURE_MESSAGE	"could not fork new process for connection"

static bool
is_raised_in_file(const ErrorData *edata, const char *file)
{
	return edata->filename != NULL && strcmp(edata->filename, file) == 0;
}

static bool
is_raised_in_function(const ErrorData *edata, const char *function)
{
	return edata->funcname != NULL && strcmp(edata->funcname, function) == 0;
}

/*
 * Return true if PostgreSQL raised this error because a data file is missing, unreadable or
 * corrupt.  A lack of disk space or file descriptors does not count.
 */
bool
pgq_health_is_storage_error(const ErrorData *edata)
{
	if (ERRCODE_TO_CATEGORY(edata->sqlerrcode) == ERRCODE_INSUFFICIENT_RESOURCES)
		return false;
	if (is_raised_in_file(edata, "bufmgr.c") || is_raised_in_file(edata, "nbtpage.c"))
		return edata->sqlerrcode == ERRCODE_DATA_CORRUPTED ||
			edata->sqlerrcode == ERRCODE_INDEX_CORRUPTED;
	return is_raised_in_file(edata, "md.c") || is_raised_in_file(edata, "relmapper.c") ||
		is_raised_in_file(edata, "slru.c") || is_raised_in_function(edata, "ValidatePgVersion");
}

/*
 * Return the server-wide limit that the error reports, or PGQ_LIMIT_COUNT.  The connection limits
 * of a role or a database are raised in other functions.
 */
static PgqLimit
limit_of_error(const ErrorData *edata)
{
	if (edata->sqlerrcode == ERRCODE_PROGRAM_LIMIT_EXCEEDED &&
		is_raised_in_function(edata, "GetNewMultiXactId"))
		return PGQ_LIMIT_MULTIXACTS;
	if (edata->elevel != FATAL)
		return PGQ_LIMIT_COUNT;

	/* A login has not reached normal processing yet; exit_on_error makes later errors FATAL too. */
	if (edata->sqlerrcode == ERRCODE_OUT_OF_MEMORY && is_raised_in_file(edata, "lock.c") &&
		!IsNormalProcessingMode())
		return PGQ_LIMIT_LOCKS;
	if (edata->sqlerrcode == ERRCODE_TOO_MANY_CONNECTIONS && !am_walsender &&
		(is_raised_in_function(edata, "InitProcess") ||
		 is_raised_in_function(edata, "InitPostgres")))
		return PGQ_LIMIT_CONNECTIONS;
	return PGQ_LIMIT_COUNT;
}

/* Request the tests that can confirm or refute that a login failed because of this server. */
static void
examine_failed_login(const ErrorData *edata)
{
	int			category = ERRCODE_TO_CATEGORY(edata->sqlerrcode);

	if (edata->sqlerrcode == ERRCODE_TOO_MANY_CONNECTIONS)
		return;
	if (is_raised_in_file(edata, "dfmgr.c"))
		pgq_inspection_request_for_database(InvalidOid);	/* a library to preload */
	else if (OidIsValid(MyDatabaseId) && (is_raised_in_function(edata, "InitPostgres") ||
										  category == ERRCODE_INTERNAL_ERROR))
		pgq_inspection_request_for_database(MyDatabaseId);	/* its directory, or its locale */
	else if (category == ERRCODE_INSUFFICIENT_RESOURCES || category == ERRCODE_SYSTEM_ERROR)
		pg_atomic_write_u32(&pgq_health_shared->probe_wanted, 1);
}

/*
 * Record a limit that the error reports, or request a test of the fault that it suggests.  Called
 * from emit_log_hook for every message.
 */
void
pgq_health_note_limit_or_fault_from_error(const ErrorData *edata)
{
	PgqLimit	limit;

	if (pgq_health_shared == NULL)
		return;
	if (MyProcPid == PostmasterPid && edata->message_id != NULL &&
		strncmp(edata->message_id, FORK_FAILURE_MESSAGE, strlen(FORK_FAILURE_MESSAGE)) == 0)
		pg_atomic_write_u32(&pgq_health_shared->probe_wanted, 1);
	if (edata->elevel < ERROR || MyProcPort == NULL)
		return;
	if (edata->saved_errno == ENOSPC || edata->saved_errno == EDQUOT || edata->saved_errno == EROFS)
		pg_atomic_write_u32(&pgq_health_shared->probe_wanted, 1);
	limit = limit_of_error(edata);
	if (limit != PGQ_LIMIT_COUNT)
		pg_atomic_write_u64(&pgq_health_shared->limit_reached_at[limit], pgq_now_mono());
	if (OidIsValid(MyDatabaseId) &&
		(pgq_health_is_storage_error(edata) ||
		 (IsNormalProcessingMode() && is_raised_in_file(edata, "dfmgr.c"))))
		pgq_inspection_request_for_database(MyDatabaseId);
	else if (!IsNormalProcessingMode() && !pgq_health_is_probe_session())
		examine_failed_login(edata);
}

static bool
limit_was_reached_within(PgqLimit limit, uint64 interval_us)
{
	uint64		at = pg_atomic_read_u64(&pgq_health_shared->limit_reached_at[limit]);

	return at != 0 && pgq_now_mono() - at < interval_us;
}

/*
 * Return a description of the limit because of which this primary refuses logins or writes, or NULL
 * if there is none.  Does not block.
 */
const char *
pgq_health_describe_reached_limit(void)
{
	/* Both values are read atomically, and a stale one is corrected by the next call. */
	TransactionId next_xid = XidFromFullTransactionId(pgq_transam_variables->nextXid);
	TransactionId stop_xid = pgq_transam_variables->xidStopLimit;

	if (TransactionIdIsNormal(stop_xid) && TransactionIdFollowsOrEquals(next_xid, stop_xid))
		return "transaction ID wraparound is imminent; VACUUM the database with the oldest datfrozenxid";
	if (limit_was_reached_within(PGQ_LIMIT_MULTIXACTS, MULTIXACT_REPORT_US))
		return "multixact wraparound is imminent; VACUUM the database with the oldest datminmxid";
	if (limit_was_reached_within(PGQ_LIMIT_LOCKS, LIMIT_REPORT_US))
		return "the lock table is full (max_locks_per_transaction)";
	if (limit_was_reached_within(PGQ_LIMIT_CONNECTIONS, LIMIT_REPORT_US) &&
		!pgq_have_free_procs(pgq_reserved_connections() + 1))
		return "all connection slots are in use (max_connections)";
	if (pg_atomic_read_u32(&pgq_health_shared->read_only) != 0)
		return "default_transaction_read_only is on in the server's configuration";
	return NULL;
}
