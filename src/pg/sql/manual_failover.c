/*
 * manual_failover.c
 *	  quorum.failover(): let this member run for election although failover is manual.
 *
 * The election is an ordinary one.  It needs a majority, and a member that lacks an acknowledged
 * commit cannot win it (see core/quorum_manual_failover.c).  Runs in a backend on a standby.
 */
#include "postgres.h"

#include "utils/builtins.h"

#include "core/quorum_members.h"
#include "leader_change.h"
#include "sql.h"

/* Short, so that pgq_yield_to_replay() comes before the cancellation of conflicting queries. */
#define POLL_MS		1
#define RETRY_MS	10

PG_FUNCTION_INFO_V1(pgq_failover);

/* Raise the error for an election that has not produced a leader in time. */
static void
report_no_leader(const QuorumView *view)
{
	QuorumReason buffer;
	const char *reason = pgq_reason_for_node_status(view, &buffer);

	if (!view->electable)
		reason = view->not_electable.text;
	else if (reason[0] == '\0' || view->awaits_failover)
		reason = "too few voters are reachable, or another member has more WAL";
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("no leader was elected in time"),
			 errdetail("This member was not elected: %s.", reason),
			 errhint("To allow any member to be elected, run \"pg_quorum failover\" without a "
					 "member name.")));
}

/*
 * quorum.failover(timeout interval): return the name of the leader once it accepts writes.  That
 * may be another member, and it may have been the leader before the call.
 */
Datum
pgq_failover(PG_FUNCTION_ARGS)
{
	QuorumAdmin	request = {.type = QUORUM_ADMIN_FAILOVER,.limit_us = pgq_timeout_arg(fcinfo, 0)};
	uint64		give_up_at = pgq_now_mono() + request.limit_us;
	QuorumView *view = palloc(sizeof(QuorumView));
	bool		requested = false;
	const QuorumMemberView *leader;
	QueryDesc  *statement = pgq_release_statement_snapshot();

	pgq_require_part(view);
	while ((leader = quorum_view_find(view, view->leader)) == NULL)
	{
		if (pgq_now_mono() >= give_up_at)
			report_no_leader(view);
		requested = requested || pgq_try_worker(&request, request.limit_us);
		pgq_latch_sleep(requested ? POLL_MS : RETRY_MS);
		pgq_require_part(view);
	}
	leader = pgq_await_serving_leader(leader, view->term, give_up_at);
	pgq_retake_statement_snapshot(statement);
	PG_RETURN_TEXT_P(cstring_to_text(leader->member.name));
}
