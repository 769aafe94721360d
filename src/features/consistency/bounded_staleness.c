/*
 * bounded_staleness.c
 *	  quorum.read_max_age: limit how stale the data read on a standby may be.
 *
 * A query must wait for replay before it takes its snapshot, but PostgreSQL has already taken one
 * when our hook runs.  We therefore release that snapshot, wait, and take a new one; keeping it
 * could block the very replay that we wait for.  A utility command that runs queries waits once,
 * before the first of them.  Only the client's top-level statement waits, because inside a
 * function, even one called by the planner, outer snapshots are still in use.
 *
 * A REPEATABLE READ transaction keeps its snapshot.  In that case BEGIN waits, provided that no
 * snapshot has been taken yet, and the age is measured at BEGIN.
 *
 * Runs in the backends of a standby.  commit/replay_staleness.c determines the age of the data
 * (rule Q6).  A "data time" is a CLOCK_BOOTTIME value such that all commits acknowledged before it
 * are visible.
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "executor/execdesc.h"
#include "miscadmin.h"
#include "tcop/pquery.h"
#include "utils/guc.h"
#include "utils/snapmgr.h"

#include "base/shmem.h"
#include "commit/fence.h"
#include "commit/replay_staleness.h"
#include "commit/read_level.h"
#include "commit/replay_deadlock.h"
#include "consistency.h"

#define SQLSTATE_DATA_TOO_OLD	MAKE_SQLSTATE('Q', 'R', '0', '0', '3')

#define AGE_MS_MAX		(24 * 60 * 60 * 1000)

static int	read_max_age = -1;

/* Freshness of the transaction snapshot under REPEATABLE READ. */
static struct
{
	uint64		checked_at;		/* when data_time was determined; 0 = not yet */
	uint64		data_time;		/* the snapshot sees all commits acknowledged by this time */
}			xact_snapshot;

static void
record_xact_snapshot_age(void)
{
	xact_snapshot.checked_at = pgq_now_boot();
	xact_snapshot.data_time = pgq_replay_staleness_wait_until_fresh(0, 0);
}

/*
 * Transaction callback: clear the recorded snapshot age at commit or abort.
 */
void
pgq_staleness_reset_at_xact_end(XactEvent event)
{
	if (event == XACT_EVENT_COMMIT || event == XACT_EVENT_ABORT)
		xact_snapshot.checked_at = 0;
}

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
	ereport(ERROR,
			(errcode(SQLSTATE_DATA_TOO_OLD),
			 errmsg("the data of this server are older than quorum.read_max_age allows"),
			 data_time == 0 ? errdetail("It is not known how old they are.") :
			 errdetail("They are " UINT64_FORMAT " ms old, and %d ms are allowed.",
					   (checked_at - data_time + 999) / 1000, read_max_age),
			 errhint("%s", hint)));
}

/*
 * Wait until this standby has replayed all commits that were acknowledged more than
 * quorum.read_max_age before "now".
 *
 * Returns the CLOCK_BOOTTIME value up to which all acknowledged commits are visible.  It is earlier
 * than requested if the wait timed out, or was abandoned because this session blocks replay.
 */
static uint64
wait_for_fresh_data(uint64 now)
{
	uint64		wanted = read_max_age < 0 ? 0 : now - Min(now - 1, (uint64) read_max_age * 1000);

	return pgq_replay_staleness_wait_until_fresh(wanted,
												 pgq_now_mono() + (uint64) pgq_read_timeout * 1000);
}

/* Wait until the data satisfies quorum.read_max_age, or raise an ERROR. */
static void
require_fresh_data(void)
{
	uint64		now = pgq_now_boot();
	uint64		data_time = wait_for_fresh_data(now);

	if (!is_within_max_age(data_time, now))
		raise_data_too_old(data_time, pgq_now_boot(), pgq_session_blocks_replay() ?
						   "Run the transaction again: replay waits for one of its locks." :
						   "Ask another member, or the leader.");
}

/*
 * Raise an ERROR if the snapshot of this REPEATABLE READ transaction is older than
 * quorum.read_max_age allows.
 *
 * Outside a transaction block, the hint suggests BEGIN.  BEGIN can wait for replay before the
 * snapshot is taken, whereas a single statement has already taken it when our hook runs.
 */
static void
check_xact_snapshot_age(void)
{
	if (!is_within_max_age(xact_snapshot.data_time, xact_snapshot.checked_at))
		raise_data_too_old(xact_snapshot.data_time, xact_snapshot.checked_at, IsTransactionBlock() ?
						   "Ask another member, or the leader." :
						   "Begin a transaction with BEGIN, which waits for newer data.");
}

/*
 * Return true if quorum.read_max_age is set and this is a client's top-level statement on a
 * standby.  Queries run by functions or by the planner are not checked separately; the check of the
 * top-level statement covers them.
 */
static bool
max_age_applies(void)
{
	return read_max_age >= 0 && MyBackendType == B_BACKEND && RecoveryInProgress() &&
		pgq_fence_is_outermost() && ActivePortal != NULL;
}

/*
 * Enforce quorum.read_max_age for a top-level SELECT: wait for replay and replace the query's
 * snapshot.  Raises an ERROR if the data is still too old.  Under REPEATABLE READ it only checks
 * the transaction snapshot.  Called from ExecutorStart_hook.
 */
void
pgq_staleness_enforce_for_select(QueryDesc *query)
{
	/*
	 * Skip queries that are not the portal's own.  A function used for partition pruning can run
	 * queries while the portal's statement is still starting.
	 */
	if (!max_age_applies() || !list_member_ptr(ActivePortal->stmts, query->plannedstmt) ||
		!ActiveSnapshotSet() || query->operation != CMD_SELECT)
		return;
	if (IsolationUsesXactSnapshot() && xact_snapshot.checked_at == 0)
		record_xact_snapshot_age();
	if (pgq_fence_shows_only_status(query->plannedstmt))
		return;
	if (IsolationUsesXactSnapshot())
	{
		check_xact_snapshot_age();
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
	InvalidateCatalogSnapshot();
	require_fresh_data();
	PushActiveSnapshot(GetTransactionSnapshot());
	query->snapshot = RegisterSnapshot(GetActiveSnapshot());
}

/*
 * Release the portal's snapshots, wait for fresh data, and take new ones.  This is the same
 * technique that PostgreSQL uses for COMMIT inside a procedure.
 */
static void
wait_without_snapshot(Portal portal)
{
	bool		held = portal->holdSnapshot != InvalidSnapshot;

	if (held)
		UnregisterSnapshotFromOwner(portal->holdSnapshot, portal->resowner);
	portal->holdSnapshot = InvalidSnapshot;
	ForgetPortalSnapshots();
	InvalidateCatalogSnapshot();
	require_fresh_data();
	EnsurePortalSnapshotExists();
	if (held)
		portal->holdSnapshot = RegisterSnapshotOnOwner(GetActiveSnapshot(), portal->resowner);
}

static void
enforce_max_age_for_utility(void)
{
	if (!max_age_applies() || ActivePortal->portalSnapshot == InvalidSnapshot)
		return;
	if (!IsolationUsesXactSnapshot())
		wait_without_snapshot(ActivePortal);
	else
	{
		if (xact_snapshot.checked_at == 0)
			record_xact_snapshot_age();
		check_xact_snapshot_age();
	}
}

/*
 * Enforce quorum.read_max_age for a top-level utility command that runs queries, raising an ERROR
 * if the data is too old.  Called from ProcessUtility_hook.
 *
 * Returns true for BEGIN, START TRANSACTION and SET.  The caller must then call
 * pgq_staleness_wait_before_first_snapshot() after executing the command.
 */
bool
pgq_staleness_enforce_for_utility(const Node *stmt, ProcessUtilityContext context)
{
	if (context != PROCESS_UTILITY_TOPLEVEL)
		return false;
	switch (nodeTag(stmt))
	{
		case T_CallStmt:
		case T_CopyStmt:
		case T_DeclareCursorStmt:
		case T_DoStmt:
		case T_ExecuteStmt:
		case T_ExplainStmt:
			enforce_max_age_for_utility();
			return false;
		case T_TransactionStmt:
			return ((const TransactionStmt *) stmt)->kind == TRANS_STMT_BEGIN ||
				((const TransactionStmt *) stmt)->kind == TRANS_STMT_START;

			/* SET may change the isolation level or quorum.read_max_age. */
		case T_VariableSetStmt:
			return true;
		default:
			return false;
	}
}

/*
 * In a REPEATABLE READ transaction block on a standby, wait for fresh data if no snapshot has been
 * taken yet, and record the data's age.
 *
 * Data that is too old is not an error here.  Only the first query fails, so the client can still
 * raise quorum.read_max_age before then.
 */
void
pgq_staleness_wait_before_first_snapshot(void)
{
	uint64		now;

	if (!IsolationUsesXactSnapshot() || !RecoveryInProgress() || MyBackendType != B_BACKEND ||
		!IsTransactionBlock() ||
		(xact_snapshot.checked_at != 0 &&
		 is_within_max_age(xact_snapshot.data_time, xact_snapshot.checked_at)))
		return;
	now = pgq_now_boot();
	if (!FirstSnapshotSet)
	{
		InvalidateCatalogSnapshot();
		xact_snapshot.data_time = wait_for_fresh_data(now);
		xact_snapshot.checked_at = now;
	}
	else if (xact_snapshot.checked_at == 0)	/* no age was recorded, as after COMMIT AND CHAIN */
	{
		xact_snapshot.data_time = 0;
		xact_snapshot.checked_at = now;
	}
}

/*
 * Define quorum.read_max_age.  Called from _PG_init() in the postmaster.
 */
void
pgq_staleness_define_max_age_guc(void)
{
	DefineCustomIntVariable("quorum.read_max_age",
							"How old the data may be that a query on a standby sees.",
							"-1: any age; 0: it sees all that was acknowledged before it began.",
							&read_max_age, -1, -1, AGE_MS_MAX, PGC_USERSET, GUC_UNIT_MS,
							NULL, NULL, NULL);
}
