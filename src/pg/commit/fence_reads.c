/*
 * fence_reads.c
 *	  In every client backend: a node that does not lead answers no reads but its own status.
 *
 * It does not judge commits (fence.c).
 *
 * Rules:
 *	S6, V10	no reads before the gate is open
 *	S7, R25	the lease is looked at after the rows were read: what was read while it was
 *			valid is what the leader had; an error is an answer, too
 *	Q11		an answer waits for the unwaited commits of subscriptions that it may rest on
 */
#include "postgres.h"

#include "access/xlog.h"
#include "catalog/namespace.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_proc.h"
#include "executor/executor.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "nodes/plannodes.h"
#include "optimizer/optimizer.h"
#include "tcop/pquery.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"

#include "base/compat.h"
#include "former_leader_disconnect.h"
#include "switchover_drain.h"
#include "fence.h"
#include "commit_gate_and_lease.h"
#include "pages_ahead.h"
#include "read_level.h"
#include "sequence_durability.h"
#include "subscription_commit.h"

#define STATUS_SCHEMA	"quorum"

static bool called = false;		/* by the client itself, in this transaction */
static int	depth = 0;			/* queries of functions run inside that of the client */
static bool sent_by_client = false; /* the last statement that began at depth 0 */
static bool error_is_judged = false;	/* the next error need not wait in the log hook */

/* The last query, if a quorum has all that its snapshot shows.  Never dereferenced. */
static const QueryDesc *confirmed_query = NULL;

static bool is_client(void) pg_attribute_hot;
static bool are_immutable(const List *expressions);
static bool writes(const PlannedStmt *pstmt) pg_attribute_hot;
static bool is_request(PlannedStmt *pstmt) pg_attribute_hot;
static bool may_begin(const PlannedStmt *pstmt) pg_attribute_hot;
static void check_query(PlannedStmt *pstmt) pg_attribute_hot;
static void confirm_query(PlannedStmt *pstmt);
static bool is_top_level(void) pg_attribute_hot;
static bool await_subscriptions(PlannedStmt *pstmt) pg_attribute_hot;
static void refuse_unconfirmed(const char *what);
static void refuse(const char *what);
static bool plan_shows_status(Plan *plan, Oid *schema);
static bool list_shows_status(List *plans, Oid *schema);
static bool calls_other_functions(Node *node, void *schema);
static bool is_other_function(Oid function, void *schema);

/*
 * A function call of the protocol (libpq's PQfn, which reads large objects) passes neither
 * executor nor utilities: no portal is active.  Functions that the planner evaluates are not
 * volatile.
 */
void
pgq_fence_call(Oid function)
{
	if (function == F_NEXTVAL)
		pgq_sequence_mark_xact_called_nextval();
	else if (function == F_CURRVAL || function == F_LASTVAL)
		pgq_sequence_mark_xact_may_have_value();
	if (ActivePortal != NULL || !pgq_is_member() ||
		MyBackendType != B_BACKEND || func_volatile(function) != PROVOLATILE_VOLATILE)
		return;
	called = true;
	pgq_pages_ahead_check_statement(NULL);
	pgq_fence_check_read();
}

/* After reading counts (S7); nothing of ours runs at the end of the call, so its commit is it. */
void
pgq_fence_confirm_calls(void)
{
	sent_by_client |= called;
	if (called)
		pgq_fence_confirm_read();
	error_is_judged = true;		/* the deferred triggers have run */
}

void
pgq_fence_forget_calls(void)
{
	called = error_is_judged = false;
}

/* SQL comes over connections for replication as well. */
static bool
is_client(void)
{
	return MyBackendType == B_BACKEND || MyBackendType == B_WAL_SENDER;
}

/* For reads that do not pass the executor. */
void
pgq_fence_check_read(void)
{
	if (!is_client() || pgq_read_level_is_local())
		return;
	if (!pgq_gate_is_open_with_valid_lease() && !RecoveryInProgress() &&
		!pgq_wait_for_first_gate_open())
		refuse("read");
}

/* After such a read: what the client asked for is confirmed, as a query of its own is. */
void
pgq_fence_confirm_read(void)
{
	pgq_fence_check_read();
	if (is_client() && depth == 0 && pgq_read_level_waits() &&
		!pgq_read_level_confirm(pgq_gate_is_open_with_valid_lease))
		refuse("read");
	if (is_top_level() && !await_subscriptions(NULL))
		refuse_unconfirmed("read");
}

static bool
is_immutable_call(Oid function, const List *arguments)
{
	return func_volatile(function) == PROVOLATILE_IMMUTABLE && are_immutable(arguments);
}

/* Like !contain_mutable_functions(), whose general walk adds 5 % to a trivial query. */
static bool
are_immutable(const List *expressions)
{
	ListCell   *cell;

	foreach(cell, expressions)
	{
		Node	   *node = lfirst(cell);
		bool		is_immutable;

		if (IsA(node, TargetEntry))
			node = (Node *) ((TargetEntry *) node)->expr;
		if (IsA(node, OpExpr))
			is_immutable = is_immutable_call(((OpExpr *) node)->opfuncid, ((OpExpr *) node)->args);
		else if (IsA(node, FuncExpr))
			is_immutable = is_immutable_call(((FuncExpr *) node)->funcid,
											 ((FuncExpr *) node)->args);
		else
			is_immutable = IsA(node, Const) || IsA(node, Param) || !contain_mutable_functions(node);
		if (!is_immutable)
			return false;
	}
	return true;
}

/*
 * Return true if a function runs this query, and it merely applies immutable built-in functions to
 * its parameters.  Such a query reads nothing, so it needs no check.
 */
bool
pgq_fence_is_nested_computation(const PlannedStmt *pstmt)
{
	const Plan *plan = pstmt->planTree;

	/* A plan depends on each function and domain that is not built in. */
	return depth > 0 && pstmt->relationOids == NIL && pstmt->invalItems == NIL &&
		pstmt->subplans == NIL && IsA(plan, Result) && plan->lefttree == NULL &&
		plan->qual == NIL && ((const Result *) plan)->resconstantqual == NULL &&
		are_immutable(plan->targetlist);
}

/*
 * Before: a fenced node need not work for nothing.  After: this is the check that counts.
 * Parallel workers are no client backends; their leader looks for them.
 */
bool
pgq_fence_begin_query(const QueryDesc *query)
{
	PlannedStmt *pstmt = query->plannedstmt;
	bool		served;
	bool		judged;

	pgq_drain_before_statement(pstmt->relationOids != NIL || writes(pstmt));
	if (writes(pstmt))
		pgq_sequence_mark_xact_may_have_value();
	served = may_begin(pstmt);
	judged = served && !is_request(pstmt);
	if (!served)
	{
		pgq_pages_ahead_check_statement(writes(pstmt) || pstmt->rowMarks != NIL ? NULL : pstmt);
		check_query(pstmt);
	}
	if (query != confirmed_query || !query->already_executed || pstmt->rowMarks != NIL)
		confirmed_query = NULL;
	return judged;
}

void
pgq_fence_fail_query(const QueryDesc *query, bool judged, MemoryContext caller)
{
	error_is_judged = is_top_level();
	if (judged)
		pgq_fence_judge_error(caller, writes(query->plannedstmt));
}

/* A write that returns no rows is confirmed by its commit. */
static inline bool
returns_answer(const PlannedStmt *pstmt)
{
	return pstmt->commandType == CMD_SELECT || pstmt->hasReturning || !pgq_fence_writes();
}

void
pgq_fence_end_query(const QueryDesc *query)
{
	PlannedStmt *pstmt = query->plannedstmt;

	/* Also after a nested query, because its function can pass rows on in a notice. */
	check_query(pstmt);
	if (depth == 0 && pgq_read_level_waits())
		confirm_query(pstmt);

	/* Outside a running portal, this is the query of a function, which the planner may call. */
	if (!is_top_level() || ActivePortal == NULL || ActivePortal->status != PORTAL_ACTIVE)
		return;

	if (query != confirmed_query && returns_answer(pstmt) && !await_subscriptions(pstmt))
		refuse_unconfirmed("read");
	confirmed_query = pgq_read_level_is_local() ? NULL : query;
}

/*
 * Deferred triggers, and functions that the planner calls, run outside any statement, but are
 * connected to SPI.  SPI has no test for that, so we ask it for a relation that cannot exist.  We
 * must ask now, because a function that fails stays connected until the abort.
 */
void
pgq_fence_enter_statement(void)
{
	if (depth++ > 0)
		return;
	sent_by_client = is_client() && SPI_unregister_relation("") == SPI_ERROR_UNCONNECTED;
	error_is_judged = false;
}

void
pgq_fence_leave_statement(void)
{
	Assert(depth > 0);
	depth--;
}

/* Return true if the result or error of the statement that has just ended goes to the client. */
static bool
is_top_level(void)
{
	return depth == 0 && sent_by_client;
}

/*
 * Wait until a quorum has the commits of subscriptions that the client's statement may have seen.
 * "pstmt" is its plan, or NULL.  If the result is false, call refuse_unconfirmed().
 */
static bool
await_subscriptions(PlannedStmt *pstmt)
{
	XLogRecPtr	lsn = pgq_subscription_commit_unconfirmed_lsn();

	return likely(lsn == InvalidXLogRecPtr) || pgq_read_level_is_local() ||
		(pstmt != NULL && pgq_fence_shows_only_status(pstmt)) || pgq_subscription_commit_await(lsn);
}

/* Raise the error that explains why an answer is withheld. */
static void
refuse_unconfirmed(const char *what)
{
	error_is_judged = true;
	CHECK_FOR_INTERRUPTS();
	if (!pgq_gate_is_open_with_valid_lease())
		refuse(what);
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("the read was not confirmed by a quorum within %d ms", pgq_read_timeout),
			 errdetail("The statement may have read changes of a subscription that a failover could still undo."),
			 errhint("Try again. If the error persists, query the view quorum.members. With "
					 "quorum.read_consistency = local, reads do not wait.")));
}

bool
pgq_fence_is_outermost(void)
{
	return depth == 0;
}

static bool
writes(const PlannedStmt *pstmt)
{
	return pstmt->commandType != CMD_SELECT || pstmt->hasModifyingCTE;
}

/*
 * The gate shuts for a hand-over, and who asked for it is told why it has failed.  Found out before
 * the query runs: nothing can be looked up in an error.
 */
static bool
is_request(PlannedStmt *pstmt)
{
	/* A plan that calls only built-in functions depends on none. */
	return depth == 0 && pstmt->relationOids == NIL && pstmt->invalItems != NIL &&
		pgq_fence_shows_only_status(pstmt);
}

/*
 * What is written without a lease would have to be rewound, so a write looks at it before, too.
 * A read can send rows and notices before it ends, so its snapshot must show no abandoned commit.
 */
static bool
may_begin(const PlannedStmt *pstmt)
{
	if (!writes(pstmt) && pgq_shared != NULL && pgq_gate_is_open_with_unrevoked_lease())
		return true;
	return pgq_gate_is_open_with_valid_lease();
}

/*
 * That a key exists already, or that nothing was found, is an answer that rests on what was read.
 * Without the lease the cluster may never have had that.  Who was cancelled or terminated knows it.
 */
void
pgq_fence_judge_error(MemoryContext context, bool write)
{
	if (!is_client() || (!write && pgq_read_level_is_local()) || RecoveryInProgress() ||
		ERRCODE_TO_CATEGORY(geterrcode()) == ERRCODE_OPERATOR_INTERVENTION)
		return;
	error_is_judged = is_top_level();
	if (error_is_judged)
		LWLockReleaseAll();		/* as the abort is about to; the wait takes locks of its own */
	if (pgq_gate_is_open_with_valid_lease() && (!error_is_judged || await_subscriptions(NULL)))
		return;
	MemoryContextSwitchTo(context);
	FlushErrorState();
	InterruptHoldoffCount = 0;	/* as any error does, so that a cancel request is reported */
	refuse_unconfirmed(write ? "write" : "read");
}

void
pgq_fence_hold_back_late_error(const ErrorData *edata)
{
	if (edata->elevel != ERROR || error_is_judged || depth > 0 || !is_client() ||
		!pgq_fence_writes())
		return;
	LWLockReleaseAll();			/* see pgq_fence_judge_error() */
	sent_by_client = true;
	if (pgq_subscription_commit_unconfirmed_lsn() != InvalidXLogRecPtr)
		pgq_fence_judge_error(TopMemoryContext, true);
}

/* The query of the client, not those of its functions, is confirmed: it ends last. */
static void
confirm_query(PlannedStmt *pstmt)
{
	if (is_client() && pstmt->commandType == CMD_SELECT &&
		!pgq_fence_shows_only_status(pstmt) &&
		!pgq_read_level_confirm(pgq_gate_is_open_with_valid_lease))
		refuse("read");
}

/*
 * A pool asks SELECT 1 to learn whether its connection is healthy, and that of a server that hands
 * over is not.  Who asks the extension is answered: only its functions make such a plan depend on
 * anything.
 */
static bool
may_show_status(PlannedStmt *pstmt)
{
	return (pstmt->invalItems != NIL || !pgq_drain_in_progress()) &&
		pgq_fence_shows_only_status(pstmt);
}

static void
check_query(PlannedStmt *pstmt)
{
	if (!is_client() || pgq_gate_is_open_with_valid_lease() || RecoveryInProgress())
		return;
	if (!writes(pstmt) && (pgq_read_level_is_local() || may_show_status(pstmt)))
		return;
	if (!pgq_wait_for_first_gate_open())
		refuse(writes(pstmt) ? "write" : "read");
}

static void
refuse(const char *what)
{
	int			level = pgq_not_leader_elevel();

	ereport(level,
			(errcode(pgq_not_leader_sqlstate(level)),
			 level == FATAL ?
			 errmsg("terminating connection because this server is not the leader: %s refused", what) :
			 errmsg("%s refused because this server is not the leader", what),
			 errdetail_internal("%s", pgq_gate_refusal_reason()),
			 errhint("Reconnect with a connection string that lists all members and has "
					 "target_session_attrs=read-write.")));
}

/*
 * May a fenced node answer this?  Yes when the plan scans no relation at all and calls
 * nothing but functions of our own schema and harmless ones of pg_catalog.  Only then
 * can no stale row get out.  Functions that run queries come by here again.
 */
bool
pgq_fence_shows_only_status(PlannedStmt *pstmt)
{
	Oid			schema = get_namespace_oid(STATUS_SCHEMA, true);

	return plan_shows_status(pstmt->planTree, &schema) &&
		list_shows_status(pstmt->subplans, &schema);
}

static bool
list_shows_status(List *plans, Oid *schema)
{
	ListCell   *cell;

	foreach(cell, plans)
	{
		if (!plan_shows_status((Plan *) lfirst(cell), schema))
			return false;
	}
	return true;
}

/* Only node types whose every expression is looked at here; all others scan something. */
static bool
plan_shows_status(Plan *plan, Oid *schema)
{
	List	   *expressions;

	if (plan == NULL)
		return true;
	expressions = list_make2(plan->targetlist, plan->qual);

	switch (nodeTag(plan))
	{
		case T_ProjectSet:
		case T_CteScan:
		case T_Material:
		case T_Sort:
		case T_IncrementalSort:
		case T_Unique:
		case T_Group:
		case T_Agg:
			break;
		case T_WindowAgg:
			expressions = lappend(expressions, ((WindowAgg *) plan)->startOffset);
			expressions = lappend(expressions, ((WindowAgg *) plan)->endOffset);
			break;
		case T_Result:
			expressions = lappend(expressions, ((Result *) plan)->resconstantqual);
			break;
		case T_FunctionScan:
			expressions = lappend(expressions, ((FunctionScan *) plan)->functions);
			break;
		case T_ValuesScan:
			expressions = lappend(expressions, ((ValuesScan *) plan)->values_lists);
			break;
		case T_Limit:
			expressions = lappend(expressions, ((Limit *) plan)->limitOffset);
			expressions = lappend(expressions, ((Limit *) plan)->limitCount);
			break;
		case T_NestLoop:
			expressions = lappend(expressions, ((Join *) plan)->joinqual);
			break;
		case T_MergeJoin:
			expressions = lappend(expressions, ((Join *) plan)->joinqual);
			expressions = lappend(expressions, ((MergeJoin *) plan)->mergeclauses);
			break;
		case T_HashJoin:
			expressions = lappend(expressions, ((Join *) plan)->joinqual);
			expressions = lappend(expressions, ((HashJoin *) plan)->hashclauses);
			expressions = lappend(expressions, ((HashJoin *) plan)->hashkeys);
			break;
		case T_Hash:
			expressions = lappend(expressions, ((Hash *) plan)->hashkeys);
			break;
		case T_SubqueryScan:
			if (!plan_shows_status(((SubqueryScan *) plan)->subplan, schema))
				return false;
			break;
		case T_Append:
			if (!list_shows_status(((Append *) plan)->appendplans, schema))
				return false;
			break;
		default:
			return false;
	}

	return !calls_other_functions((Node *) expressions, schema) &&
		plan_shows_status(plan->lefttree, schema) &&
		plan_shows_status(plan->righttree, schema);
}

static bool
calls_other_functions(Node *node, void *schema)
{
	if (node == NULL)
		return false;
	if (check_functions_in_node(node, is_other_function, schema))
		return true;
	return expression_tree_walker(node, calls_other_functions, schema);
}

/*
 * Volatile functions of pg_catalog may read tables behind the executor's back (lo_get,
 * nextval); of those only the ones that tell about the server itself are harmless.  Others read no
 * rows but of the catalogs, except for those that return whole tables.
 */
static bool
is_other_function(Oid function, void *schema)
{
	Oid			namespace = get_func_namespace(function);

	if (OidIsValid(namespace) && namespace == *(Oid *) schema)
		return false;
	if (namespace != PG_CATALOG_NAMESPACE)
		return true;
	switch (function)
	{
		case F_TABLE_TO_XML:
		case F_TABLE_TO_XML_AND_XMLSCHEMA:
		case F_SCHEMA_TO_XML:
		case F_SCHEMA_TO_XML_AND_XMLSCHEMA:
		case F_DATABASE_TO_XML:
		case F_DATABASE_TO_XML_AND_XMLSCHEMA:
			return true;
		case F_PG_IS_IN_RECOVERY:
		case F_CLOCK_TIMESTAMP:
		case F_PG_CURRENT_WAL_LSN:
		case F_PG_CURRENT_WAL_FLUSH_LSN:
		case F_PG_LAST_WAL_RECEIVE_LSN:
		case F_PG_LAST_WAL_REPLAY_LSN:
			return false;
		default:
			return func_volatile(function) == PROVOLATILE_VOLATILE;
	}
}
