/*
 * takeover.c
 *	  SQL functions with which pg_quorum takeover moves the leadership to another site.
 *
 * Not here: what they mean (src/core/quorum_takeover.c, quorum_loss_estimate.c), nor their order, which is
 * the command's (src/bin/takeover/cmd_takeover.c).
 */
#include "postgres.h"

#include "lib/stringinfo.h"
#include "utils/timestamp.h"

#include "sql/sql.h"
#include "core/quorum_members.h"

#define REQUEST_TIMEOUT_US	(10 * USECS_PER_SEC)

PG_FUNCTION_INFO_V1(pgq_takeover_vote);
PG_FUNCTION_INFO_V1(pgq_check_takeover);
PG_FUNCTION_INFO_V1(pgq_takeover);

/* quorum.takeover_vote(name text, votes bool, timeout interval): on the leader */
Datum
pgq_takeover_vote(PG_FUNCTION_ARGS)
{
	QuorumAdmin request = {.type = QUORUM_ADMIN_CHANGE_KIND,.on = true};
	char	   *name = pgq_text_arg(fcinfo, 0, "name");

	request.kind = pgq_bool_arg(fcinfo, 1, "votes") ? QUORUM_VOTER : QUORUM_LEARNER;
	pgq_ask_leader(&request, name, pgq_timeout_arg(fcinfo, 2));
	PG_RETURN_VOID();
}

/* Asks whether a leader lives, and leads if so wanted; view is as it was after that. */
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
				 errhint("Call this on a member of that site: see quorum.members.")));
	(void) pgq_ask_worker(&request, REQUEST_TIMEOUT_US);
	pgq_require_part(view);
}

/* The other voters that have answered, or those that have not. */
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

/* quorum.check_takeover(site text): who has answered, and what would be lost */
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

/* quorum.takeover(site text, timeout interval): writes nothing itself, so it works on a standby */
Datum
pgq_takeover(PG_FUNCTION_ARGS)
{
	QuorumView *view = palloc(sizeof(QuorumView));
	int64		timeout_us = pgq_timeout_arg(fcinfo, 1);

	request_takeover(fcinfo, true, view);
	pgq_wait_until_it_serves(timeout_us);
	PG_RETURN_VOID();
}
