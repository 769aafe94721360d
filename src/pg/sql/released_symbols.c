/*
 * released_symbols.c
 *	  Entry points that only the SQL objects of earlier releases name.
 *
 * A released script never changes, and CREATE FUNCTION fails if the library lacks the symbol.  The
 * objects of an earlier release are also in use from a restart with this library until the
 * extension is updated.  Runs in backends.
 */
#include "postgres.h"

#include "sql.h"

#define ALIAS(symbol, function) \
	PG_FUNCTION_INFO_V1(symbol); \
	Datum symbol(PG_FUNCTION_ARGS) { return function(fcinfo); } \
	extern int no_such_variable

/* Up to version 2.0, the views join several functions, whose OUT parameters name the columns. */
ALIAS(pgq_get_status, pgq_get_status_columns);
ALIAS(pgq_get_lease_length, pgq_get_status_columns);
ALIAS(pgq_get_survival, pgq_get_status_columns);
ALIAS(pgq_get_next_leader, pgq_get_status_columns);
ALIAS(pgq_get_members, pgq_get_member_columns);
ALIAS(pgq_get_places, pgq_get_member_columns);
ALIAS(pgq_get_learners, pgq_get_member_columns);
ALIAS(pgq_get_lag_causes, pgq_get_member_columns);
ALIAS(pgq_get_reason_kind, pgq_kind_of_shown_reason);

static Datum
reject_upgrade_with_copy(PG_FUNCTION_ARGS)
{
	ereport(ERROR,
			(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
			 errmsg("this release of pg_quorum cannot continue a major upgrade with a copy"),
			 errhint("Run pg_quorum 2.0 on all members of both clusters, and end the upgrade with "
					 "\"pg_quorum upgrade --finish\" or \"--remove\".")));
}

ALIAS(pgq_decline_turn, reject_upgrade_with_copy);
ALIAS(pgq_expect_clients, reject_upgrade_with_copy);

/* The triggers of an unfinished upgrade must reject DDL that the other cluster would miss. */
ALIAS(pgq_note_command, reject_upgrade_with_copy);
ALIAS(pgq_run_command, reject_upgrade_with_copy);

static Datum
reject_old_page_comparison(PG_FUNCTION_ARGS)
{
	ereport(ERROR,
			(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
			 errmsg("this member compares pages only for pg_quorum 2.1 or later"),
			 errhint("Finish the upgrade of the cluster, and run the new \"pg_quorum check --data\".")));
}

ALIAS(pgq_empty_pages, reject_old_page_comparison);
ALIAS(pgq_first_written_page, reject_old_page_comparison);
ALIAS(pgq_report_lost_page, reject_old_page_comparison);
