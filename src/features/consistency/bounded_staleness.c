/*
 * bounded_staleness.c
 *	  quorum.read_max_age: limit how stale the data read on a standby may be.
 *
 * The limit covers catalogs as well as rows, so a statement must wait for replay before it is
 * analyzed.  PostgreSQL has no hook at that point.  The earliest one is the namespace search event
 * of object_access_hook, which fires when a statement resolves its first name: in parse analysis,
 * in the revalidation of a prepared statement, and in a fast-path function call.  We make sure that
 * it fires by invalidating the cached search path between statements.  The statement holds no new
 * lock yet.  We release its snapshot, which could block the replay that we wait for, and afterwards
 * accept invalidation messages and take a new snapshot.  Utility commands that resolve their names
 * during execution wait in ProcessUtility_hook instead.
 *
 * A statement can get past that event: it may fail in an earlier lookup, or use no schema at all.
 * It then waits when it raises its error or starts to execute.  If the catalogs have changed
 * meanwhile, its analysis may be obsolete, and it fails with a request to repeat it.
 *
 * Only the client's top-level statement waits, because inside a function outer snapshots are still
 * in use.  A REPEATABLE READ transaction keeps its snapshot.  In that case BEGIN waits, provided
 * that no snapshot has been taken yet, and the age is measured at BEGIN.
 *
 * Runs in the backends of a standby.  commit/replay_staleness.c determines the age of the data
 * (rule Q6).  A "data time" is a CLOCK_BOOTTIME value such that all commits acknowledged before it
 * are visible.
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "catalog/namespace.h"
#include "catalog/pg_namespace.h"
#include "commands/portalcmds.h"
#include "common/hashfn.h"
#include "executor/execdesc.h"
#include "miscadmin.h"
#include "tcop/pquery.h"
#include "tcop/tcopprot.h"
#include "utils/guc.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"
#include "utils/varlena.h"

#include "base/compat.h"
#include "base/libpq_backend.h"
#include "commit/fence.h"
#include "commit/replay_staleness.h"
#include "commit/read_level.h"
#include "commit/replay_deadlock.h"
#include "consistency.h"

#define SQLSTATE_DATA_TOO_OLD	MAKE_SQLSTATE('Q', 'R', '0', '0', '3')

#define AGE_MS_MAX		(24 * 60 * 60 * 1000)

/*
 * How long any statement waits before we examine whether it reads data at all.  This spares most
 * statements a second run of the parser, and delays a status query on a stale standby only briefly.
 */
#define UNCONDITIONAL_WAIT_MS	20

/* Progress of the client's current statement.  Maintained only while quorum.read_max_age is set. */
typedef enum StatementStage
{
	STAGE_UNRESOLVED,			/* it has neither resolved a name nor called a function */
	STAGE_UNCHECKED,			/* it may have used the catalogs without waiting */
	STAGE_CHECKED				/* it has waited, or need not */
} StatementStage;

static int	read_max_age = -1;

static StatementStage stage = STAGE_UNRESOLVED;
static bool catalogs_changed = false;	/* invalidations arrived during the current statement */
static bool check_covers_next_message = false;	/* that message had arrived before the check */
static bool is_watching_messages = false;	/* on_message_end() is going to be called */
static TimestampTz finished_message_time = 0;	/* statement_timestamp() of the previous message */

/* Freshness of the transaction snapshot under REPEATABLE READ. */
static struct
{
	uint64		checked_at;		/* when data_time was determined; 0 = not yet */
	uint64		data_time;		/* the snapshot sees all commits acknowledged by this time */
}			xact_snapshot;

static void watch_for_statement_end(void);
static void watch_for_message_end(void);

/* Return true if quorum.read_max_age is set and this is a client's session on a standby. */
static inline bool
max_age_applies(void)
{
	return read_max_age >= 0 && MyBackendType == B_BACKEND && RecoveryInProgress();
}

/* ---- waiting for replay ---- */

static bool
is_within_max_age(uint64 data_time, uint64 checked_at)
{
	return read_max_age < 0 ||
		(data_time != 0 &&
		 (data_time >= checked_at || checked_at - data_time <= (uint64) read_max_age * 1000));
}

static void
raise_data_too_old(uint64 data_time, uint64 checked_at, const char *hint)
{
	FlushErrorState();			/* for replace_stale_lookup_error() */
	ereport(ERROR,
			(errcode(SQLSTATE_DATA_TOO_OLD),
			 errmsg("the data on this server are older than quorum.read_max_age allows"),
			 data_time == 0 ? errdetail("This server cannot determine the age of its data, so it "
										"treats them as too old.") :
			 errdetail("The data are " UINT64_FORMAT " ms old, and the limit is %d ms.",
					   (checked_at - data_time + 999) / 1000, read_max_age),
			 errhint("%s", hint)));
}

static void
raise_catalogs_too_old(void)
{
	FlushErrorState();			/* for replace_stale_lookup_error() */
	ereport(ERROR,
			(errcode(SQLSTATE_DATA_TOO_OLD),
			 errmsg("the statement used catalog entries older than quorum.read_max_age allows"),
			 errdetail("The statement began while this standby was too far behind the leader. "
					   "When the standby caught up, WAL replay changed the system catalogs that "
					   "the statement had already used."),
			 errhint("Run the transaction again.")));
}

/*
 * Wait until this standby has replayed all commits that were acknowledged more than
 * quorum.read_max_age before "now", and update the catalog caches.
 *
 * Returns the CLOCK_BOOTTIME value up to which all acknowledged commits are visible.  It is earlier
 * than requested if the wait timed out, or was abandoned because this session blocks replay.
 */
static uint64
wait_for_fresh_data(uint64 now, int timeout_ms)
{
	uint64		wanted = read_max_age < 0 ? 0 : now - Min(now - 1, (uint64) read_max_age * 1000);
	uint64		data_time;

	InvalidateCatalogSnapshot();
	data_time = pgq_replay_staleness_wait_until_fresh(wanted,
													  pgq_now_mono() + (uint64) timeout_ms * 1000);
	if (IsTransactionState())
		AcceptInvalidationMessages();
	return data_time;
}

/* Wait until the data satisfies quorum.read_max_age as of "now", or raise an ERROR. */
static void
require_fresh_data(uint64 now)
{
	uint64		data_time;

	stage = STAGE_CHECKED;
	data_time = wait_for_fresh_data(now, pgq_read_timeout);
	if (!is_within_max_age(data_time, now))
		raise_data_too_old(data_time, pgq_now_boot(), pgq_session_blocks_replay() ?
						   "Run the transaction again, because WAL replay is waiting for one of its locks." :
						   "Run the query on another member or on the leader.");
}

/*
 * Return true if the snapshot of this REPEATABLE READ transaction satisfies quorum.read_max_age.
 * If its age has not been recorded, the snapshot has only just been taken, and we record it now.
 */
static bool
is_xact_snapshot_fresh(void)
{
	if (xact_snapshot.checked_at == 0)
	{
		xact_snapshot.checked_at = pgq_now_boot();
		xact_snapshot.data_time = pgq_replay_staleness_wait_until_fresh(0, 0);
	}
	return is_within_max_age(xact_snapshot.data_time, xact_snapshot.checked_at);
}

/*
 * Raise an ERROR if the snapshot of this REPEATABLE READ transaction is older than
 * quorum.read_max_age allows.
 *
 * Outside a transaction block, the hint suggests BEGIN.  BEGIN can wait for replay before the
 * snapshot is taken, whereas a single statement has already taken it when our hooks run.
 */
static void
require_fresh_xact_snapshot(void)
{
	stage = STAGE_CHECKED;
	if (!is_xact_snapshot_fresh())
		raise_data_too_old(xact_snapshot.data_time, xact_snapshot.checked_at, IsTransactionBlock() ?
						   "Run the query on another member or on the leader." :
						   "Begin a transaction with BEGIN, which waits for newer data.");
}

/* ---- the regular check, before the first name is resolved ---- */

/* Hash the identity of a schema and whether the current role may use it. */
static uint32
hash_schema_access(const char *name)
{
	Oid			schema = name != NULL ? get_namespace_oid(name, true) : InvalidOid;

	return hash_combine(schema, OidIsValid(schema) && pgq_has_schema_usage(schema, GetUserId()));
}

/*
 * Hash what PostgreSQL has already looked up when it reports a search of "schema": that schema and
 * those of search_path, with their privileges.
 */
static uint32
hash_visible_schemas(Oid schema)
{
	const char *schema_name = get_namespace_name(schema);
	uint32		hash = schema_name != NULL ? string_hash(schema_name, NAMEDATALEN) : 0;
	List	   *names;

	hash = hash_combine(hash, hash_schema_access(schema_name));
	(void) SplitIdentifierString(pstrdup(namespace_search_path), ',', &names);
	foreach_ptr(const char, name, names)
	{
		if (strcmp(name, "$user") == 0)
			name = GetUserNameFromId(GetUserId(), true);
		hash = hash_combine(hash, hash_schema_access(name));
	}
	return hash;
}

/* Return true if the backend is preparing a client's statement that has used no catalog yet. */
static bool pg_attribute_hot
is_before_first_name(void)
{
	/* The login, Sync and Close do not set the statement timestamp. */
	return stage == STAGE_UNRESOLVED && max_age_applies() && ActivePortal == NULL &&
		MessageContext != NULL && GetCurrentStatementStartTimestamp() != finished_message_time;
}

/* Return false if the current message is known to request only the server's status, or a write. */
static bool
message_reads_data(void)
{
	return debug_query_string == NULL || pgq_statement_reads_data(debug_query_string, -1);
}

/*
 * Release the snapshot of the previous SELECT in a pipeline or transaction block, if the client has
 * fetched all its rows.  PostgreSQL keeps it in the unnamed portal until the next Bind, where it
 * could block the replay that we wait for.  The client may still use the portal, so we shut down
 * only its executor, as COMMIT does for a holdable cursor.  There are no rows left to store.
 */
static void
release_finished_portal_snapshot(void)
{
	Portal		portal = GetPortalByName("");

	if (portal == NULL || portal->status != PORTAL_READY || portal->queryDesc == NULL ||
		!portal->atEnd || (portal->cursorOptions & CURSOR_OPT_SCROLL) != 0)
		return;
	PortalCreateHoldStore(portal);
	PersistHoldablePortal(portal);
}

/*
 * Enforce quorum.read_max_age if the client's statement is about to resolve its first name, in
 * "schema".  Waits for replay and replaces the active snapshot, or raises an ERROR.  Called from
 * object_access_hook for OAT_NAMESPACE_SEARCH, possibly while the search path is being computed.
 */
void
pgq_staleness_enforce_on_namespace_search(Oid schema)
{
	bool		had_snapshot;
	uint32		schemas_before;
	uint64		now;

	if (!is_before_first_name())
		return;
	stage = STAGE_UNCHECKED;
	watch_for_message_end();
	if (IsolationUsesXactSnapshot() && FirstSnapshotSet)
	{
		if (is_xact_snapshot_fresh() || message_reads_data())
			require_fresh_xact_snapshot();
		return;
	}

	schemas_before = hash_visible_schemas(schema);
	release_finished_portal_snapshot();
	had_snapshot = ActiveSnapshotSet();
	if (had_snapshot)
		PopActiveSnapshot();
	now = pgq_now_boot();
	if (is_within_max_age(wait_for_fresh_data(now, Min(UNCONDITIONAL_WAIT_MS, pgq_read_timeout)),
						  now))
		stage = STAGE_CHECKED;
	else if (message_reads_data())
		require_fresh_data(now);
	if (had_snapshot)
		PushActiveSnapshot(GetTransactionSnapshot());
	if (hash_visible_schemas(schema) != schemas_before)
		raise_catalogs_too_old();

	/* A Bind that was sent together with its Parse need not wait for the leader again. */
	check_covers_next_message = stage == STAGE_CHECKED && pgq_client_has_buffered_data();
}

/*
 * Note that a function is about to run.  It may use the active snapshot and start subtransactions,
 * so the names that it resolves must not trigger the wait.  Called from object_access_hook.
 */
void
pgq_staleness_note_function_call(void)
{
	if (read_max_age >= 0 && stage == STAGE_UNRESOLVED)
		stage = STAGE_UNCHECKED;
}

/* ---- statements that have not waited before their analysis ---- */

/* Return true if the message being reported is an ERROR.  Called in an error context callback. */
static bool
is_reporting_error(void)
{
	MemoryContext caller = MemoryContextSwitchTo(MessageContext);
	ErrorData  *message = CopyErrorData();
	bool		is_error = message->elevel == ERROR;

	FreeErrorData(message);
	MemoryContextSwitchTo(caller);
	return is_error;
}

/*
 * Error context callback: replace an error that may result from stale catalogs, such as an unknown
 * schema or enum label, if it is raised before the statement has waited.
 *
 * Notices and warnings come here too, with the same SQLSTATEs.  The statement continues after them,
 * and still needs its snapshot.
 */
static void
replace_stale_lookup_error(void *arg pg_attribute_unused())
{
	int			category = ERRCODE_TO_CATEGORY(geterrcode());

	/* An input function has reached our hook only when it named its type in the error message. */
	if (category == ERRCODE_DATA_EXCEPTION && stage == STAGE_CHECKED && catalogs_changed &&
		ActivePortal == NULL && max_age_applies() && !IsolationUsesXactSnapshot() &&
		is_reporting_error())
		raise_catalogs_too_old();
	if (!is_before_first_name() || !IsTransactionState() || geterrcode() == ERRCODE_SYNTAX_ERROR ||
		(category != ERRCODE_SYNTAX_ERROR_OR_ACCESS_RULE_VIOLATION &&
		 category != ERRCODE_INVALID_SCHEMA_NAME && category != ERRCODE_DATA_EXCEPTION) ||
		!is_reporting_error())
		return;
	if (IsolationUsesXactSnapshot() && FirstSnapshotSet)
	{
		require_fresh_xact_snapshot();
		return;
	}
	if (ActiveSnapshotSet())
		PopActiveSnapshot();
	require_fresh_data(pgq_now_boot());
	if (catalogs_changed)
		raise_catalogs_too_old();
}

/*
 * Enforce quorum.read_max_age for a top-level SELECT that has not waited yet: wait for replay and
 * replace the query's snapshot, or raise an ERROR.  Called from ExecutorStart_hook.
 */
void
pgq_staleness_enforce_for_select(QueryDesc *query)
{
	/*
	 * Skip queries that are not the portal's own.  A function used for partition pruning can run
	 * queries while the portal's statement is still starting.
	 */
	if (!max_age_applies() || !pgq_fence_is_outermost() || ActivePortal == NULL ||
		!list_member_ptr(ActivePortal->stmts, query->plannedstmt) || !ActiveSnapshotSet())
		return;
	watch_for_statement_end();
	if (stage == STAGE_CHECKED || query->operation != CMD_SELECT ||
		(IsolationUsesXactSnapshot() && is_xact_snapshot_fresh()) ||
		(pgq_fence_shows_only_status(query->plannedstmt) &&
		 !pgq_statement_reads_data(query->sourceText, query->plannedstmt->stmt_location)))
		return;
	if (IsolationUsesXactSnapshot())
	{
		require_fresh_xact_snapshot();
		return;
	}
	PopActiveSnapshot();
	if (ActiveSnapshotSet())	/* a cursor inside a function: an outer snapshot is active, so do
								 * not wait */
	{
		PushActiveSnapshot(query->snapshot);
		return;
	}
	UnregisterSnapshot(query->snapshot);
	query->snapshot = InvalidSnapshot;
	require_fresh_data(pgq_now_boot());
	if (catalogs_changed)
		raise_catalogs_too_old();
	PushActiveSnapshot(GetTransactionSnapshot());
	query->snapshot = RegisterSnapshot(GetActiveSnapshot());
}

/* ---- utility commands ---- */

/*
 * Wait for fresh data before a utility command, or raise an ERROR.  The portal's snapshots are
 * released and taken again, as PostgreSQL does for COMMIT inside a procedure.
 */
static void
require_fresh_data_for_portal(Portal portal)
{
	bool		had_snapshot = portal->portalSnapshot != InvalidSnapshot;
	bool		held = portal->holdSnapshot != InvalidSnapshot;

	if (IsolationUsesXactSnapshot() && (FirstSnapshotSet || xact_snapshot.checked_at != 0))
	{
		require_fresh_xact_snapshot();
		return;
	}
	if (held)
		UnregisterSnapshotFromOwner(portal->holdSnapshot, portal->resowner);
	portal->holdSnapshot = InvalidSnapshot;
	if (had_snapshot)
		ForgetPortalSnapshots();
	require_fresh_data(pgq_now_boot());
	if (had_snapshot)
		EnsurePortalSnapshotExists();
	if (held)
		portal->holdSnapshot = RegisterSnapshotOnOwner(GetActiveSnapshot(), portal->resowner);
}

/* Return true if the command switches to a role, which it must look up in the catalogs. */
static bool
sets_role(const VariableSetStmt *stmt)
{
	return stmt->kind == VAR_SET_VALUE &&
		(pg_strcasecmp(stmt->name, "role") == 0 ||
		 pg_strcasecmp(stmt->name, "session_authorization") == 0);
}

/*
 * Enforce quorum.read_max_age for a top-level utility command that reads data or catalogs, raising
 * an ERROR if they are too old.  Called from ProcessUtility_hook.
 *
 * Returns true for BEGIN, START TRANSACTION and SET.  The caller must then call
 * pgq_staleness_wait_after_begin_or_set() after executing the command.
 */
bool
pgq_staleness_enforce_for_utility(const Node *stmt, ProcessUtilityContext context)
{
	if (context != PROCESS_UTILITY_TOPLEVEL)
		return false;
	if (max_age_applies() && ActivePortal != NULL)
	{
		bool		is_analyzed = IsA(stmt, CallStmt) || IsA(stmt, DeclareCursorStmt) ||
			IsA(stmt, ExplainStmt);

		watch_for_statement_end();
		if (stage != STAGE_CHECKED &&
			(is_analyzed || IsA(stmt, CopyStmt) || IsA(stmt, DoStmt) || IsA(stmt, ExecuteStmt) ||
			 IsA(stmt, LockStmt) || IsA(stmt, PrepareStmt) ||
			 (IsA(stmt, VariableSetStmt) && sets_role((const VariableSetStmt *) stmt))))
		{
			require_fresh_data_for_portal(ActivePortal);
			if (is_analyzed && catalogs_changed && !IsolationUsesXactSnapshot())
				raise_catalogs_too_old();
		}
		stage = STAGE_CHECKED;
	}
	if (IsA(stmt, TransactionStmt))
		return ((const TransactionStmt *) stmt)->kind == TRANS_STMT_BEGIN ||
			((const TransactionStmt *) stmt)->kind == TRANS_STMT_START;

	/* SET may change the isolation level or quorum.read_max_age. */
	return IsA(stmt, VariableSetStmt);
}

/*
 * In a REPEATABLE READ transaction block on a standby, wait for fresh data if no snapshot has been
 * taken yet, and record the data's age.
 *
 * Data that is too old is not an error here.  Only the first query fails, so the client can still
 * raise quorum.read_max_age before then.
 */
void
pgq_staleness_wait_after_begin_or_set(void)
{
	uint64		now;

	if (max_age_applies() && ActivePortal != NULL)
		watch_for_statement_end();
	if (!IsolationUsesXactSnapshot() || !RecoveryInProgress() || MyBackendType != B_BACKEND ||
		!IsTransactionBlock() || (xact_snapshot.checked_at != 0 && is_xact_snapshot_fresh()))
		return;
	now = pgq_now_boot();
	if (!FirstSnapshotSet)
	{
		xact_snapshot.data_time = wait_for_fresh_data(now, pgq_read_timeout);
		xact_snapshot.checked_at = now;
	}
	else if (xact_snapshot.checked_at == 0)	/* no age was recorded, as after COMMIT AND CHAIN */
	{
		xact_snapshot.data_time = 0;
		xact_snapshot.checked_at = now;
	}
}

/* ---- statement boundaries ---- */

/*
 * PostgreSQL has no hook between statements either, so we use memory context callbacks: those of
 * MessageContext, which is reset before each protocol message is read, and those of the portal of
 * each statement in a simple query.
 */

/* Prepare for the client's next statement, so that its first name lookup reaches our hook. */
static void
expect_statement(void *arg pg_attribute_unused())
{
	static ErrorContextCallback error_callback = {.callback = replace_stale_lookup_error};

	stage = STAGE_UNRESOLVED;
	catalogs_changed = false;
	check_covers_next_message = false;
	assign_search_path(namespace_search_path, NULL);

	/* Between statements the stack is empty.  PostgreSQL removes our entry after every error. */
	if (error_context_stack == NULL)
		error_context_stack = &error_callback;
}

/* If the active portal belongs to a simple query, which may have more statements, await its end. */
static void
watch_for_statement_end(void)
{
	MemoryContextCallback *callback;

	watch_for_message_end();
	if (ActivePortal->visible || ActivePortal->name[0] != '\0')
		return;
	callback = MemoryContextAllocZero(ActivePortal->portalContext, sizeof(*callback));
	callback->func = expect_statement;
	MemoryContextRegisterResetCallback(ActivePortal->portalContext, callback);
}

static void
renew_message_callback(void *arg pg_attribute_unused())
{
	is_watching_messages = false;
	watch_for_message_end();
}

/*
 * Reset callback of MessageContext.  It cannot register itself again, because it would be called at
 * once.  A child context does that when it is deleted, which is the first step of the next reset.
 */
static void
on_message_end(void *arg pg_attribute_unused())
{
	static MemoryContextCallback renewal = {.func = renew_message_callback};

	is_watching_messages = max_age_applies();
	if (!is_watching_messages)
	{
		stage = STAGE_UNRESOLVED;
		return;
	}
	MemoryContextRegisterResetCallback(AllocSetContextCreate(MessageContext, "quorum.read_max_age",
															 ALLOCSET_SMALL_SIZES), &renewal);
	finished_message_time = GetCurrentStatementStartTimestamp();
	if (check_covers_next_message)
		check_covers_next_message = false;
	else
		expect_statement(NULL);

	/* Parse may have taken the transaction's snapshot without reaching one of our hooks. */
	if (IsolationUsesXactSnapshot() && FirstSnapshotSet)
		(void) is_xact_snapshot_fresh();
}

/* Have on_message_end() called after each protocol message, until the setting is turned off. */
static void
watch_for_message_end(void)
{
	static MemoryContextCallback callback = {.func = on_message_end};

	if (is_watching_messages || MessageContext == NULL)
		return;
	is_watching_messages = true;
	MemoryContextRegisterResetCallback(MessageContext, &callback);
}

/*
 * Transaction callback: clear the recorded snapshot age at commit or abort.  At the end of the
 * login, prepare for the first statement.
 */
void
pgq_staleness_reset_at_xact_end(XactEvent event)
{
	if (event != XACT_EVENT_COMMIT && event != XACT_EVENT_ABORT)
		return;
	xact_snapshot.checked_at = 0;
	if (!max_age_applies())
		return;
	watch_for_message_end();
	if (MessageContext == NULL)
	{
		finished_message_time = GetCurrentStatementStartTimestamp();
		expect_statement(NULL);
	}
}

/* ---- the setting ---- */

/* Invalidation messages that are accepted at the start of a transaction precede all lookups. */
static void
note_relation_change(Datum arg pg_attribute_unused(), Oid relation pg_attribute_unused())
{
	catalogs_changed |= IsTransactionState();
}

static void
note_catalog_change(Datum arg, PgqSysCacheId cache pg_attribute_unused(),
					uint32 hash pg_attribute_unused())
{
	note_relation_change(arg, InvalidOid);
}

/* Register for changes of the objects that an analyzed statement depends on, once per process. */
static void
watch_for_catalog_changes(void)
{
	static const int caches[] = {
		AUTHMEMROLEMEM, AUTHOID, ENUMOID, NAMESPACEOID, OPEROID, PROCOID, TYPEOID
	};
	static bool is_registered = false;

	if (is_registered)
		return;
	is_registered = true;
	CacheRegisterRelcacheCallback(note_relation_change, (Datum) 0);
	for (size_t i = 0; i < lengthof(caches); i++)
		CacheRegisterSyscacheCallback(caches[i], note_catalog_change, (Datum) 0);
}

/* GUC assign hook: start to follow the session's statements when the limit is turned on. */
static void
assign_read_max_age(int value, void *extra pg_attribute_unused())
{
	if (value < 0 || read_max_age >= 0)
		return;
	watch_for_catalog_changes();
	if (MyBackendType != B_BACKEND || MessageContext == NULL)
		return;
	watch_for_message_end();

	/* A reload takes effect between two statements.  Otherwise one is under way already. */
	if (IsTransactionOrTransactionBlock())
		stage = STAGE_UNCHECKED;
	else
		expect_statement(NULL);
}

/*
 * Define quorum.read_max_age.  Called from _PG_init() in the postmaster.
 */
void
pgq_staleness_define_max_age_guc(void)
{
	DefineCustomIntVariable("quorum.read_max_age",
							"Sets the maximum age of the data that a query on a standby may read.",
							"-1 allows any age. With 0, a query sees every commit that was "
							"acknowledged before it began.",
							&read_max_age, -1, -1, AGE_MS_MAX, PGC_USERSET, GUC_UNIT_MS,
							NULL, assign_read_max_age, NULL);
}
