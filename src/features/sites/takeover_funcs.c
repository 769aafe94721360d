/*
 * takeover_funcs.c
 *	  SQL functions with which "pg_quorum takeover" moves leadership to another site.
 *
 * These functions run in regular backends and pass requests to the quorum worker.  The decisions
 * are made in src/core/quorum_site_takeover.c and quorum_loss_estimate.c.  The command,
 * cmd_takeover.c, determines the sequence of calls.
 */
#include "postgres.h"

#include "lib/stringinfo.h"
#include "utils/timestamp.h"

#include "sql/leader_change.h"
#include "sql/sql.h"
#include "core/quorum_members.h"

#define REQUEST_TIMEOUT_US	(10 * USECS_PER_SEC)

PG_FUNCTION_INFO_V1(pgq_takeover_vote);
PG_FUNCTION_INFO_V1(pgq_check_takeover);
PG_FUNCTION_INFO_V1(pgq_takeover);

/*
 * SQL function quorum.takeover_vote(name, votes, timeout): make a member a voter or a non-voting
 * learner.  This is one step of moving the leadership to another site as planned, so voters are
 * temporarily allowed to be at two sites.  Must be called on the leader.
 */
Datum
pgq_takeover_vote(PG_FUNCTION_ARGS)
{
	QuorumAdmin request = {.type = QUORUM_ADMIN_CHANGE_KIND,.on = true};
	char	   *name = pgq_text_arg(fcinfo, 0, "name");

	request.kind = pgq_bool_arg(fcinfo, 1, "votes") ? QUORUM_VOTER : QUORUM_LEARNER;
	pgq_ask_leader(&request, name, pgq_timeout_arg(fcinfo, 2));
	PG_RETURN_VOID();
}

/*
 * Have the quorum worker check that no leader is alive and, if "execute" is set, make this node the
 * leader.  Raises an error if this server is not at the site named by the first SQL argument, or if
 * the request is refused.  On return, *view has the resulting state.
 */
static void
request_takeover(FunctionCallInfo fcinfo, bool execute, QuorumView *view)
{
	QuorumAdmin request = {.type = QUORUM_ADMIN_TAKE_OVER,.on = execute};
	char	   *site = pgq_text_arg(fcinfo, 0, "site");
	const QuorumMemberView *self;

	pgq_require_part(view);
	self = quorum_view_find(view, view->node_id);
	if (self == NULL || site[0] == '\0' || strcmp(self->member.site, site) != 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("this server is not at site \"%s\"", site),
				 errhint("A site takeover must be started on a member of the site that takes "
						 "over. The view quorum.members shows the site of each member.")));
	if (!execute || view->role != QUORUM_ROLE_LEADER || !pgq_request_is_repeated(&request))
		(void) pgq_ask_worker(&request, REQUEST_TIMEOUT_US);
	pgq_require_part(view);
}

/*
 * Return a palloc'd, comma-separated list of the other voting members that replied when the quorum
 * worker checked for a live leader before a takeover.  If "answered" is false, list those that did
 * not reply.
 */
static const char *
format_voter_names(const QuorumView *view, bool answered)
{
	StringInfoData names;

	initStringInfo(&names);
	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *member = &view->members[i];

		if (!member->is_self && member->member.kind != QUORUM_LEARNER &&
			member->answered == answered)
			appendStringInfo(&names, "%s%s", names.len > 0 ? ", " : "", member->member.name);
	}
	return names.data;
}

/*
 * SQL function quorum.check_takeover(site): perform a dry run of a takeover.  Returns one row with
 * the voters that did and did not reply, and the estimated data loss.
 */
Datum
pgq_check_takeover(PG_FUNCTION_ARGS)
{
	QuorumView *view = palloc(sizeof(QuorumView));
	const QuorumLoss *loss = &view->loss;
	PgqRow		row = {0};

	request_takeover(fcinfo, false, view);
	InitMaterializedSRF(fcinfo, 0);
	pgq_row_add_text(&row, format_voter_names(view, true));
	pgq_row_add_text(&row, format_voter_names(view, false));
	pgq_row_add(&row, TimestampTzGetDatum(GetCurrentTimestamp() - loss->heard_ago_us),
				loss->heard_ago_us != QUORUM_NEVER);
	pgq_row_add(&row, Float8GetDatum((double) loss->time_us / USECS_PER_SEC), loss->known);
	pgq_row_add_int8(&row, (int64) loss->bytes, loss->known);
	pgq_row_add_bool(&row, loss->certain, true);
	pgq_row_emit(&row, fcinfo);
	return (Datum) 0;
}

/*
 * SQL function quorum.takeover(site, timeout): make this server the leader after the site (data
 * center) with the voting members has failed, and wait until this server accepts writes.  The
 * function modifies no table, so it can be called on a standby.
 */
Datum
pgq_takeover(PG_FUNCTION_ARGS)
{
	QuorumView *view = palloc(sizeof(QuorumView));
	int64		timeout_us = pgq_timeout_arg(fcinfo, 1);
	QueryDesc  *statement = pgq_release_statement_snapshot();

	request_takeover(fcinfo, true, view);
	pgq_wait_until_it_serves(timeout_us);
	pgq_retake_statement_snapshot(statement);
	PG_RETURN_VOID();
}
