/*
 * cutover_funcs.c
 *	  SQL functions of two clusters that follow each other: which of them takes writes of clients.
 *
 * Not here: what a turn means (src/core/quorum_cutover.c), nor what a standby cluster refuses
 * (commit/standby_cluster.c).
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "funcapi.h"
#include "utils/builtins.h"
#include "utils/timestamp.h"

#include "commit/standby_cluster.h"
#include "sql/sql.h"

PG_FUNCTION_INFO_V1(pgq_demote_cluster);
PG_FUNCTION_INFO_V1(pgq_decline_turn);
PG_FUNCTION_INFO_V1(pgq_promote_cluster);
PG_FUNCTION_INFO_V1(pgq_get_turn);
PG_FUNCTION_INFO_V1(pgq_expect_clients);

static void
send_cutover_request(FunctionCallInfo fcinfo, QuorumAdminType type)
{
	QuorumAdmin request = {.type = type};
	int64		turn = PG_GETARG_INT64(0);

	if (turn <= 0 || turn > PG_UINT32_MAX)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("turn must be between 1 and %u", PG_UINT32_MAX)));
	request.turn = (uint32) turn;
	pgq_ask_leader(&request, NULL, pgq_timeout_arg(fcinfo, 1));
}

/* quorum.demote_cluster(turn int8, timeout interval): when it returns, no client can commit */
Datum
pgq_demote_cluster(PG_FUNCTION_ARGS)
{
	int64		timeout_us = pgq_timeout_arg(fcinfo, 1);

	send_cutover_request(fcinfo, QUORUM_ADMIN_DEMOTE_CLUSTER);
	if (!pgq_standby_cluster_drain_writers(timeout_us))
		ereport(ERROR,
				(errcode(ERRCODE_QUERY_CANCELED),
				 errmsg("transactions of clients have not ended yet"),
				 errdetail("This is a standby cluster already: they cannot commit any more."),
				 errhint("Call quorum.demote_cluster() again with the same turn.")));
	PG_RETURN_VOID();
}

/* quorum.decline_turn(turn int8, timeout interval) */
Datum
pgq_decline_turn(PG_FUNCTION_ARGS)
{
	send_cutover_request(fcinfo, QUORUM_ADMIN_DECLINE_TURN);
	pgq_standby_cluster_resume_new_sessions();
	PG_RETURN_VOID();
}

/* quorum.promote_cluster(turn int8, timeout interval) */
Datum
pgq_promote_cluster(PG_FUNCTION_ARGS)
{
	send_cutover_request(fcinfo, QUORUM_ADMIN_PROMOTE_CLUSTER);
	PG_RETURN_VOID();
}

/* quorum.expect_clients(): nothing to wait for where they write already */
Datum
pgq_expect_clients(PG_FUNCTION_ARGS)
{
	QuorumView *view = palloc(sizeof(QuorumView));

	(void) fcinfo;
	pgq_require_leader(view);
	if (view->standby_cluster)
		pgq_standby_cluster_pause_new_sessions();
	PG_RETURN_VOID();
}

/*
 * quorum.get_turn(): one row on a member, none elsewhere.  A cluster that is about to give its turn
 * away is a standby cluster already, to whoever wants to know where clients write.
 */
Datum
pgq_get_turn(PG_FUNCTION_ARGS)
{
	QuorumView *view = palloc(sizeof(QuorumView));
	Datum		values[2];
	bool		nulls[2] = {false, false};
	TupleDesc	row;

	if (get_call_result_type(fcinfo, NULL, &row) != TYPEFUNC_COMPOSITE)
		elog(ERROR, "return type must be a row type");
	if (!pgq_sql_view(view))
		PG_RETURN_NULL();
	values[0] = BoolGetDatum(view->standby_cluster ||
							 pgq_request_under_way(QUORUM_ADMIN_DEMOTE_CLUSTER));
	values[1] = Int64GetDatum(view->turn);
	PG_RETURN_DATUM(HeapTupleGetDatum(heap_form_tuple(row, values, nulls)));
}
