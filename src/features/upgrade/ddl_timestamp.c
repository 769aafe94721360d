/*
 * ddl_timestamp.c
 *	  Run replicated DDL with the timestamp of its original transaction.
 *
 * Partition bounds, a default such as 'today', and the values of a new column can depend on the
 * current time.  The apply worker therefore makes now() return the same value as in the cluster
 * where the command was issued.
 */
#include "postgres.h"

#include "access/parallel.h"
#include "access/xact.h"
#include "catalog/pg_proc.h"
#include "nodes/nodeFuncs.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"

#include "base/compat.h"
#include "ddl.h"

/*
 * Set the start timestamps of the current transaction and statement.  PostgreSQL offers this only
 * for parallel workers and asserts that the caller is one, so we briefly pose as one.
 */
void
pgq_ddl_set_start_timestamps(TimestampTz transaction, TimestampTz statement)
{
	int			number = ParallelWorkerNumber;

	ParallelWorkerNumber = 0;
	SetParallelStartTimestamps(transaction, statement);
	ParallelWorkerNumber = number;
}

/*
 * True if we know when the replicated DDL command being applied was originally executed.  Commands
 * recorded by release 1.2 carry no timestamp.
 */
static bool have_origin_timestamp = false;

/*
 * Forget the original timestamp of the previous replicated DDL command.  Called before applying the
 * settings of the next command, which may or may not include a timestamp.
 */
void
pgq_ddl_forget_origin_timestamp(void)
{
	have_origin_timestamp = false;
}

/*
 * Make "at", the start time of the command's original transaction, the current transaction and
 * statement timestamp.
 */
void
pgq_ddl_use_origin_timestamp(TimestampTz at)
{
	pgq_ddl_set_start_timestamps(at, at);
	have_origin_timestamp = true;
}

/*
 * Return true if the function may return different results in the two clusters.  now() and the
 * casts from timestamptz are deterministic if the command came with its timestamp, because its time
 * zone is replicated as well.
 */
static bool
is_nondeterministic_function(Oid function, void *context)
{
	switch (function)
	{
		case F_NOW:
		case F_TRANSACTION_TIMESTAMP:
		case F_TIMESTAMP_TIMESTAMPTZ:
		case F_DATE_TIMESTAMPTZ:
			return !have_origin_timestamp;
		default:
			return func_volatile(function) != PROVOLATILE_IMMUTABLE;
	}
}

/*
 * Tree walker that returns true if the expression may evaluate differently in the two clusters,
 * although the command's timestamp and settings are replicated.
 */
bool
pgq_ddl_expr_is_nondeterministic(Node *value, void *context)
{
	if (value == NULL)
		return false;
	if (IsA(value, SQLValueFunction))
		return !have_origin_timestamp || ((SQLValueFunction *) value)->op > SVFOP_LOCALTIMESTAMP_N;
	return IsA(value, NextValueExpr) ||
		check_functions_in_node(value, is_nondeterministic_function, context) ||
		expression_tree_walker(value, pgq_ddl_expr_is_nondeterministic, context);
}
