/*
 * read_your_writes.c
 *	  Report the position of each commit to the client, and wait for it on any member.
 *
 * The client receives quorum.position in a ParameterStatus message, before the ReadyForQuery that
 * follows a commit.  We send that message ourselves, from a wrapper of PqCommMethods.  Changing a
 * GUC_REPORT variable would have the same effect, but adds a fifth to the cost of a small commit.
 *
 * A client passes that position to another member with SET quorum.read_after.  The wait happens in
 * the check hook, because SET takes no snapshot and later queries therefore see the commit (rule
 * Q4).
 */
#include "postgres.h"

#include "access/parallel.h"
#include "access/xlog.h"
#include "miscadmin.h"
#include "tcop/dest.h"
#include "utils/guc.h"
#include "utils/inval.h"
#include "utils/snapmgr.h"

#include "base/libpq_backend.h"
#include "base/server_layout.h"
#include "base/shmem.h"
#include "commit/fence.h"
#include "commit/replay_deadlock.h"
#include "consistency.h"
#include "redo/replay_batching.h"

#define SQLSTATE_POSITION_TIMEOUT	MAKE_SQLSTATE('Q', 'R', '0', '0', '1')
#define SQLSTATE_POSITION_LOST		MAKE_SQLSTATE('Q', 'R', '0', '0', '2')

#define POSITION_GUC_NAME	"quorum.position"

#define TIMEOUT_MS_MAX	(10 * 60 * 1000)
#define POLL_MS_MAX		10

/* Limit for the wait during a login, which is not shown in pg_stat_activity or cancellable. */
#define LOGIN_TIMEOUT_MS_MAX	5000

static bool position_guc_dummy;	/* its value is unused; show_position() supplies the text */
static bool report_position = true;
static char *read_after;
static int	read_after_timeout = 5000;

/* The body of the ParameterStatus message: the name, then the position of the last commit. */
static char status_message[sizeof(POSITION_GUC_NAME) + PGQ_POSITION_SIZE] = POSITION_GUC_NAME;
static char *const last_commit_position = status_message + sizeof(POSITION_GUC_NAME);

static bool report_this_commit = false;	/* report the position of the commit in progress */
static bool report_pending = false;	/* the client has not received last_commit_position */
static const PQcommMethods *previous_methods = NULL;

static const char *pg_attribute_hot
show_position(void)
{
	return last_commit_position;
}

/* Send a message to the client.  A pending position is sent ahead of a ReadyForQuery. */
static int pg_attribute_hot
putmessage_with_position(char type, const char *body, size_t length)
{
	if (type == 'Z' && report_pending)
	{
		report_pending = false;
		(void) previous_methods->putmessage('S', status_message, sizeof(POSITION_GUC_NAME) +
											strlen(last_commit_position) + 1);
	}
	return previous_methods->putmessage(type, body, length);
}

/* Arrange for last_commit_position to be sent with the next ReadyForQuery. */
static void
schedule_position_report(void)
{
	static PGQ_FUNCTION_TABLE(PQcommMethods, methods);

	if (previous_methods == NULL)
	{
		previous_methods = PqCommMethods;
		methods.copy = *previous_methods;
		methods.copy.putmessage = putmessage_with_position;
		PqCommMethods = &methods.copy;
	}
	report_pending = true;
}

/*
 * Transaction callback: update quorum.position when a transaction that has written something
 * commits.  Read-only transactions and rollbacks leave it unchanged.  Must be called before
 * pgq_fence_on_xact() for the same event.
 *
 * A background worker may send its output to another process, which expects no such message.
 */
void
pgq_position_token_update_at_commit(XactEvent event)
{
	if (event == XACT_EVENT_PRE_COMMIT)
		report_this_commit = report_position && whereToSendOutput == DestRemote &&
			MyBackendType != B_BG_WORKER && !RecoveryInProgress() &&
			pgq_fence_writes() && pgq_position_token_prepare_to_format();
	else if (event == XACT_EVENT_COMMIT && report_this_commit)
	{
		pgq_position_token_format(XactLastCommitEnd, last_commit_position);
		schedule_position_report();
	}
}

/* Set the error fields of a GUC check hook and return false.  detail and hint may be NULL. */
static bool
reject_guc_value(int sqlstate, const char *message, const char *detail, const char *hint)
{
	GUC_check_errcode(sqlstate);
	GUC_check_errmsg("%s", message);
	if (detail != NULL)
		GUC_check_errdetail("%s", detail);
	if (hint != NULL)
		GUC_check_errhint("%s", hint);
	return false;
}

/*
 * Poll until the position is no longer pending, the timeout expires, or this session blocks replay.
 * Returns the last status.  During a login, raises FATAL if the client disconnects.
 */
static PgqPositionStatus
wait_for_position(const PgqPosition *wanted, bool is_login)
{
	int			timeout_ms = Min(read_after_timeout,
								 is_login ? LOGIN_TIMEOUT_MS_MAX : TIMEOUT_MS_MAX);
	uint64		deadline = pgq_now_mono() + (uint64) timeout_ms * 1000;
	PgqPositionStatus status;

	InvalidateCatalogSnapshot();
	for (long poll_ms = 1;
		 (status = pgq_position_token_get_visibility(wanted)) == PGQ_POSITION_PENDING &&
		 pgq_now_mono() < deadline && !pgq_session_blocks_replay();
		 poll_ms = Min(poll_ms + 1, POLL_MS_MAX))
	{
		if (is_login && !pq_check_connection())
			ereport(FATAL,
					(errcode(ERRCODE_CONNECTION_FAILURE),
					 errmsg("connection to client lost while waiting for quorum.read_after")));
		pgq_replay_batching_suspend();
		pgq_latch_sleep(poll_ms);
	}

	/*
	 * Within a transaction, PostgreSQL updates its catalog caches only when it takes a new lock.
	 * Later statements must see the commit's DDL and privileges in any case.
	 */
	if (IsTransactionState())
		AcceptInvalidationMessages();
	return status;
}

/*
 * GUC check hook for quorum.read_after: wait until this server has replayed the given WAL position.
 * Rejects the value if that WAL was lost in a failover or does not arrive in time.
 *
 * Values from configuration files or from role and database settings are only parsed, since no
 * client is waiting for them.  A parallel worker does not wait either, because its parent backend
 * has already waited.
 */
static bool
check_read_after(char **value, void **extra pg_attribute_unused(), GucSource source)
{
	PgqPosition wanted;
	const char *rest;

	if (**value == '\0')
		return true;
	rest = pgq_position_token_parse(*value, &wanted);
	if (rest == NULL || *rest != '\0')
		return reject_guc_value(ERRCODE_INVALID_PARAMETER_VALUE,
								psprintf("\"%s\" is not a valid WAL position token", *value),
								"Use the value of quorum.position after a commit.", NULL);
	if (source < PGC_S_CLIENT || source == PGC_S_TEST || !IsUnderPostmaster ||
		InitializingParallelWorker)
		return true;
	if (FirstSnapshotSet && IsolationUsesXactSnapshot())
		return reject_guc_value(ERRCODE_ACTIVE_SQL_TRANSACTION,
								"quorum.read_after must be set before the first query of this transaction",
								NULL, "Use the SET command instead of set_config(), because "
									  "calling a function is itself a query.");
	switch (wait_for_position(&wanted, source == PGC_S_CLIENT && MyProcPort != NULL))
	{
		case PGQ_POSITION_VISIBLE:
			return true;
		case PGQ_POSITION_PENDING:
			return reject_guc_value(SQLSTATE_POSITION_TIMEOUT,
									psprintf("the commit at %s was not replayed on this server in time", *value), NULL,
									ActiveSnapshotSet() ?
									"Use the SET command instead of set_config(), because a "
									"running query can block WAL replay." :
									"Run the query on another member or on the leader.");
		case PGQ_POSITION_LOST:
			return reject_guc_value(SQLSTATE_POSITION_LOST,
									psprintf("the commit at %s was lost in a leader change", *value),
									"The current leader does not have this commit.", NULL);
		case PGQ_POSITION_OTHER_CLUSTER:
			break;
	}
	return reject_guc_value(ERRCODE_INVALID_PARAMETER_VALUE,
							psprintf("the commit at %s belongs to another cluster", *value), NULL, NULL);
}

/*
 * Define quorum.position, quorum.read_after and the related settings, and initialize
 * position_token.c.  Called from _PG_init() in the postmaster.
 */
void
pgq_read_your_writes_init(void)
{
	pgq_shmem_register_block(&pgq_position_token_block);
	DefineCustomBoolVariable(POSITION_GUC_NAME, "Shows the WAL position of the last commit of this session.",
							 "The value is reported to the client after each commit.",
							 &position_guc_dummy, false, PGC_INTERNAL,
							 GUC_REPORT | GUC_NOT_IN_SAMPLE | GUC_DISALLOW_IN_FILE |
							 GUC_NO_RESET_ALL,
							 NULL, NULL, show_position);
	DefineCustomBoolVariable("quorum.report_position",
							 "Reports the WAL position of each commit to the client.",
							 NULL, &report_position, true, PGC_USERSET, 0, NULL, NULL, NULL);
	DefineCustomStringVariable("quorum.read_after",
							   "Makes reads see the commit at this position. SET waits until the "
							   "commit has been replayed.",
							   "The position is a value that quorum.position has reported.", &read_after, "", PGC_USERSET, 0,
							   check_read_after, NULL, NULL);
	DefineCustomIntVariable("quorum.read_after_timeout",
							"Sets the maximum time that SET quorum.read_after waits.",
							NULL, &read_after_timeout, 5000, 1, TIMEOUT_MS_MAX, PGC_USERSET,
							GUC_UNIT_MS, NULL, NULL, NULL);
}
