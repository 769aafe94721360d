/*
 * bounded_staleness.c
 *	  quorum.read_max_age: a session bounds how far behind the member may be that it reads from.
 *
 * A query waits before it takes its snapshot, which PostgreSQL has done already when the first hook
 * runs: so it gives that one up, and takes a new one.  Who kept it would hold up the replay that it
 * waits for.  A command that runs queries waits once, before the first of them.  Only the client's
 * own statement waits: below a function, also one that the planner calls, are snapshots of others.
 *
 * A transaction with REPEATABLE READ keeps its snapshot.  There BEGIN waits, as long as it has
 * none, and the age counts from BEGIN.
 *
 * Rules: Q6.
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
#include "commit/read_age.h"
#include "commit/read_level.h"
#include "commit/replay_deadlock.h"
#include "consistency.h"

#define SQLSTATE_DATA_TOO_OLD	MAKE_SQLSTATE('Q', 'R', '0', '0', '3')

#define AGE_MS_MAX		(24 * 60 * 60 * 1000)

static int	read_max_age = -1;

/* What the snapshot of a transaction that keeps it shows at least. */
static struct
{
	uint64		checked_at;				/* when that was so; 0 = not known */
	uint64		data_time;			/* the moment of which the data are */
}			xact_snapshot;

static void
record_xact_snapshot_age(void)
{
	xact_snapshot.checked_at = pgq_now_boot();
	xact_snapshot.data_time = pgq_read_age_wait(0, 0);
}

void
pgq_staleness_on_xact(XactEvent event)
{
	if (event == XACT_EVENT_COMMIT || event == XACT_EVENT_ABORT)
		xact_snapshot.checked_at = 0;
}

static bool
is_within_max_age(uint64 data_time, uint64 checked_at)
{
	return read_max_age < 0 ||
		(data_time != 0 && (data_time >= checked_at || checked_at - data_time <= (uint64) read_max_age * 1000));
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

/* Until a read shows all that was acknowledged so long before now. */
static uint64
wait_for_fresh_data(uint64 now)
{
	uint64		wanted = read_max_age < 0 ? 0 : now - Min(now - 1, (uint64) read_max_age * 1000);

	return pgq_read_age_wait(wanted, pgq_now_mono() + (uint64) pgq_read_timeout * 1000);
}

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

/* A statement without BEGIN has its snapshot before anything can wait. */
static void
check_xact_snapshot_age(void)
{
	if (!is_within_max_age(xact_snapshot.data_time, xact_snapshot.checked_at))
		raise_data_too_old(xact_snapshot.data_time, xact_snapshot.checked_at, IsTransactionBlock() ?
			   "Ask another member, or the leader." :
			   "Begin a transaction with BEGIN, which waits for newer data.");
}

/* A statement of the client: what functions run, and the planner, sees what that one sees. */
static bool
max_age_applies(void)
{
	return read_max_age >= 0 && MyBackendType == B_BACKEND && RecoveryInProgress() &&
		pgq_fence_is_outermost() && ActivePortal != NULL;
}

void
pgq_staleness_before_query(QueryDesc *query)
{
	/* A function that chooses partitions runs while the portal's own statement begins. */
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
	if (ActiveSnapshotSet())	/* the cursor of a function has a portal of its own */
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

/* As a COMMIT in a procedure does it. */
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

bool
pgq_staleness_before_utility(const Node *stmt, ProcessUtilityContext context)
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

			/* of the isolation level, or of how old the data may be */
		case T_VariableSetStmt:
			return true;
		default:
			return false;
	}
}

/* Only a query is refused: until then a client can allow for older data. */
void
pgq_staleness_after_begin_or_set(void)
{
	uint64		now;

	if (!IsolationUsesXactSnapshot() || !RecoveryInProgress() || MyBackendType != B_BACKEND ||
		!IsTransactionBlock() || (xact_snapshot.checked_at != 0 && is_within_max_age(xact_snapshot.data_time, xact_snapshot.checked_at)))
		return;
	now = pgq_now_boot();
	if (!FirstSnapshotSet)
	{
		InvalidateCatalogSnapshot();
		xact_snapshot.data_time = wait_for_fresh_data(now);
		xact_snapshot.checked_at = now;
	}
	else if (xact_snapshot.checked_at == 0)		/* behind COMMIT AND CHAIN nobody has looked */
	{
		xact_snapshot.data_time = 0;
		xact_snapshot.checked_at = now;
	}
}

void
pgq_staleness_init(void)
{
	DefineCustomIntVariable("quorum.read_max_age",
							"How old the data may be that a query on a standby sees.",
							"-1: any age; 0: it sees all that was acknowledged before it began.",
							&read_max_age, -1, -1, AGE_MS_MAX, PGC_USERSET, GUC_UNIT_MS,
							NULL, NULL, NULL);
}
