/*
 * cutover_funcs.c
 *	  SQL functions that switch client writes between two clusters.
 *
 * During a major upgrade one cluster accepts client writes, and the other is a standby cluster that
 * replicates from it.  Each cutover has a number, called the "turn" in SQL, which ensures that at
 * most one of them accepts writes.
 *
 * These functions run in the calling backend and pass requests to the quorum worker.  The protocol
 * is in src/core/quorum_cutover.c, and commit/standby_cluster_readonly.c rejects writes in a
 * standby cluster.
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "funcapi.h"
#include "libpq/crypt.h"
#include "utils/builtins.h"
#include "utils/timestamp.h"

#include "base/caller_check.h"
#include "commit/standby_cluster_readonly.h"
#include "commit/subscription_stream.h"
#include "sql/sql.h"

PG_FUNCTION_INFO_V1(pgq_demote_cluster);
PG_FUNCTION_INFO_V1(pgq_decline_turn);
PG_FUNCTION_INFO_V1(pgq_promote_cluster);
PG_FUNCTION_INFO_V1(pgq_get_turn);
PG_FUNCTION_INFO_V1(pgq_expect_clients);
PG_FUNCTION_INFO_V1(pgq_upgrade_verifier);

/*
 * Pass a request for switching client writes between two clusters to the leader's quorum worker,
 * and wait for the result.  The SQL arguments are "turn", the sequence number of this switch, and a
 * timeout.
 */
static void
send_cutover_request(FunctionCallInfo fcinfo, QuorumAdminType type)
{
	QuorumAdmin request = {.type = type};
	int64		turn = PG_GETARG_INT64(0);

	pgq_require_superuser_or_replication("switch writes between clusters");
	if (turn <= 0 || turn > PG_UINT32_MAX)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("argument \"turn\" must be between 1 and %u", PG_UINT32_MAX),
				 errdetail("During a major upgrade, \"turn\" is the sequence number of a switch "
						   "of client writes between the old and the new cluster.")));
	request.turn = (uint32) turn;
	pgq_ask_leader(&request, NULL, pgq_timeout_arg(fcinfo, 1));
}

/*
 * SQL function quorum.demote_cluster(turn int8, timeout interval).  Makes this whole cluster reject
 * client writes, so that the other cluster of a major upgrade can take over.  "turn" is the
 * sequence number of that switch.  When the function returns, no client transaction can commit
 * here.
 */
Datum
pgq_demote_cluster(PG_FUNCTION_ARGS)
{
	int64		timeout_us = pgq_timeout_arg(fcinfo, 1);

	send_cutover_request(fcinfo, QUORUM_ADMIN_DEMOTE_CLUSTER);
	if (!pgq_standby_cluster_drain_writers(timeout_us))
		ereport(ERROR,
				(errcode(ERRCODE_QUERY_CANCELED),
				 errmsg("timed out waiting for client transactions to end after the demotion of "
						"this cluster"),
				 errdetail("This cluster is now a standby cluster, and rejects new commits. "
						   "However, a transaction that had already begun to commit may still "
						   "complete."),
				 errhint("Call quorum.demote_cluster() again with the same arguments. Do not let "
						 "the other cluster accept writes until that call succeeds.")));
	PG_RETURN_VOID();
}

/*
 * SQL function quorum.decline_turn(turn int8, timeout interval).  Records that this cluster will
 * not take over client writes from the other cluster in the switch with sequence number "turn".
 * New sessions that were held back in expectation of the switch are released.
 */
Datum
pgq_decline_turn(PG_FUNCTION_ARGS)
{
	send_cutover_request(fcinfo, QUORUM_ADMIN_DECLINE_TURN);
	pgq_standby_cluster_resume_new_sessions();
	PG_RETURN_VOID();
}

/*
 * SQL function quorum.promote_cluster(turn int8, timeout interval).  Makes this cluster, which has
 * been replicating from the other cluster of a major upgrade, accept client writes.  "turn" is the
 * sequence number of that switch.
 */
Datum
pgq_promote_cluster(PG_FUNCTION_ARGS)
{
	send_cutover_request(fcinfo, QUORUM_ADMIN_PROMOTE_CLUSTER);
	PG_RETURN_VOID();
}

/*
 * SQL function quorum.expect_clients().  Announces that this cluster is about to take over client
 * writes in a major upgrade.  New sessions on its leader then wait a few seconds for that to
 * happen.  Does nothing if this cluster already accepts writes.
 */
Datum
pgq_expect_clients(PG_FUNCTION_ARGS)
{
	QuorumView *view = palloc(sizeof(QuorumView));

	pgq_require_superuser_or_replication("switch writes between clusters");
	pgq_require_leader(view);
	if (view->standby_cluster)
		pgq_standby_cluster_pause_new_sessions();
	PG_RETURN_VOID();
}

/*
 * SQL function quorum.get_turn().  Returns whether this is a standby cluster (one that rejects
 * client writes during a major upgrade), and the sequence number of the last switch between the two
 * clusters.  Returns NULL on a server that is not a member.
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

/*
 * SQL function upgrade_verifier(), which "pg_quorum upgrade" creates temporarily.  Returns a SCRAM
 * verifier of the password with which this cluster subscribes to the other one.
 */
Datum
pgq_upgrade_verifier(PG_FUNCTION_ARGS)
{
	PG_RETURN_TEXT_P(cstring_to_text(encrypt_password(PASSWORD_TYPE_SCRAM_SHA_256, PGQ_UPGRADE_ROLE,
													  pgq_subscription_upgrade_password())));
}
