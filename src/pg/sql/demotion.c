/*
 * demotion.c
 *	  SQL functions with which a major upgrade makes the old cluster read-only, or writable again.
 *
 * These functions run in the calling backend and pass requests to the quorum worker.  The protocol
 * is in src/core/quorum_demotion.c, and commit/standby_cluster_readonly.c rejects the writes.
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "funcapi.h"

#include "base/caller_check.h"
#include "sql.h"

PG_FUNCTION_INFO_V1(pgq_demote_cluster);
PG_FUNCTION_INFO_V1(pgq_promote_cluster);
PG_FUNCTION_INFO_V1(pgq_get_turn);

/*
 * Pass a request to the leader's quorum worker, and wait for the result.  The SQL arguments are
 * "turn", the sequence number of the request, and a timeout.
 */
static void
send_request(FunctionCallInfo fcinfo, QuorumAdminType type)
{
	QuorumAdmin request = {.type = type};
	int64		turn = PG_GETARG_INT64(0);

	pgq_require_superuser_or_replication("switch writes between clusters");
	if (turn <= 0 || turn > PG_UINT32_MAX)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("argument \"turn\" must be between 1 and %u", PG_UINT32_MAX)));
	request.turn = (uint32) turn;
	pgq_ask_leader(&request, NULL, pgq_timeout_arg(fcinfo, 1));
}

/*
 * SQL function quorum.demote_cluster(turn int8, timeout interval).  Makes this whole cluster reject
 * commits.  One that is already in progress can still complete.
 */
Datum
pgq_demote_cluster(PG_FUNCTION_ARGS)
{
	send_request(fcinfo, QUORUM_ADMIN_DEMOTE_CLUSTER);
	PG_RETURN_VOID();
}

/* SQL function quorum.promote_cluster(turn int8, timeout interval).  Reverts a demotion. */
Datum
pgq_promote_cluster(PG_FUNCTION_ARGS)
{
	send_request(fcinfo, QUORUM_ADMIN_PROMOTE_CLUSTER);
	PG_RETURN_VOID();
}

/*
 * SQL function quorum.get_turn().  Returns whether this cluster is demoted, and the sequence number
 * of the last demotion or promotion.  Returns NULL on a server that is not a member.
 *
 * A cluster that is still being demoted is already reported as a standby cluster, so that callers
 * do not send writes to it.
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
