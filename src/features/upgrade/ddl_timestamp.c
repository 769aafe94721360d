/*
 * ddl_timestamp.c
 *	  The time at which a command was given: it is the current time where the other cluster runs it.
 *
 * The bounds of a partition, a default such as 'today' and the values of a new column may depend
 * on it.
 */
#include "postgres.h"

#include "access/parallel.h"
#include "access/xact.h"
#include "catalog/pg_proc.h"
#include "nodes/nodeFuncs.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"

#include "ddl.h"

/*
 * PostgreSQL has this function for processes that work on the transaction of another one, and
 * asserts that this is one of them.
 */
void
pgq_ddl_set_start_timestamps(TimestampTz transaction, TimestampTz statement)
{
	int			number = ParallelWorkerNumber;

	ParallelWorkerNumber = 0;
	SetParallelStartTimestamps(transaction, statement);
	ParallelWorkerNumber = number;
}

/* Commands that release 1.2 has noted come without their time. */
static bool have_origin_timestamp = false;

void
pgq_ddl_forget_origin_timestamp(void)
{
	have_origin_timestamp = false;
}

void
pgq_ddl_use_origin_timestamp(TimestampTz at)
{
	pgq_ddl_set_start_timestamps(at, at);
	have_origin_timestamp = true;
}

/* The casts depend on the time zone, which comes with a command as well. */
static bool
is_nondeterministic_function(Oid function, void *context)
{
	(void) context;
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

bool
pgq_ddl_expr_is_nondeterministic(Node *value, void *context)
{
	if (value == NULL)
		return false;
	if (IsA(value, SQLValueFunction))
		return !have_origin_timestamp || ((SQLValueFunction *) value)->op > SVFOP_LOCALTIMESTAMP_N;
	return IsA(value, NextValueExpr) || check_functions_in_node(value, is_nondeterministic_function, context) ||
		expression_tree_walker(value, pgq_ddl_expr_is_nondeterministic, context);
}
