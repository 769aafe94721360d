/*
 * refusal_errors.c
 *	  Report a request that the consensus state machine refused as an ERROR.
 *
 * The SQLSTATE, message and hint come from the table in quorum_words.c.  This file also provides
 * the hint for a server that does not participate in a cluster.  Runs in the backend that made the
 * request.
 */
#include "postgres.h"

#include "lib/stringinfo.h"
#include "miscadmin.h"

#include "core/quorum_words.h"
#include "net/messages_matched_by_cli.h"
#include "sql.h"
#include "core/quorum_members.h"

/* Return the number of voting members in the zone, or in the whole cluster if zone is NULL. */
static int
count_votes_in_zone(const QuorumView *view, const char *zone)
{
	int			votes = 0;

	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMember *member = &view->members[i].member;

		if (member->kind != QUORUM_LEARNER && (zone == NULL || strcmp(member->zone, zone) == 0))
			votes++;
	}
	return votes;
}

/*
 * Return a palloc'd copy of a message from quorum_words.c with its placeholders expanded.  %d is
 * the data directory.  %n, %i, %a, %z and %s are the member's name, ID, address, zone and site.  %v
 * is the number of votes in its zone, and %t the total number.  %r describes its replay backlog.
 */
static const char *
expand_message_template(const char *text, const QuorumView *view, const QuorumMember *member)
{
	StringInfoData result;
	char		replay[QUORUM_REASON_SIZE];

	initStringInfo(&result);
	for (; *text != '\0'; text++)
	{
		if (strncmp(text, "%d", 2) == 0)
		{
			appendStringInfoString(&result, DataDir);
			text++;
		}
		else if (*text != '%' || member == NULL)
			appendStringInfoChar(&result, *text);
		else if (*++text == 'n')
			appendStringInfoString(&result, member->name);
		else if (*text == 'i')
			appendStringInfo(&result, "%u", member->id);
		else if (*text == 'r')
			appendStringInfoString(&result,
								   pgq_reason_for_replay(quorum_view_find(view, member->id),
														 replay));
		else if (*text == 'z')
			appendStringInfoString(&result, member->zone);
		else if (*text == 's')
			appendStringInfoString(&result, member->site);
		else if (*text == 'v' || *text == 't')
			appendStringInfo(&result, "%d",
							 count_votes_in_zone(view, *text == 'v' ? member->zone : NULL));
		else
			appendStringInfo(&result, "%s:%u", member->host, member->quorum_port);
	}
	return result.data;
}

/*
 * Raise the ERROR for a refused request.  blocking_member is the member that caused the refusal, or
 * 0.  "reason" is the message if the refusal comes with its own text instead of one from
 * quorum_words.c.
 */
void
pgq_raise_refusal_error(QuorumRefusal refusal, QuorumNodeId blocking_member, const char *reason)
{
	const QuorumRefusalWords *words = quorum_refusal_words(refusal);
	const char *state = words->sqlstate;
	QuorumView *view = palloc(sizeof(QuorumView));
	const QuorumMemberView *found = pgq_sql_view(view) ?
		quorum_view_find(view, blocking_member) : NULL;
	const QuorumMember *member = found != NULL ? &found->member : NULL;

	ereport(ERROR,
			(errcode(MAKE_SQLSTATE(state[0], state[1], state[2], state[3], state[4])),
			 errmsg("%s", refusal == QUORUM_REFUSAL_CUSTOM ? reason :
					expand_message_template(words->message, view, member)),
			 refusal == QUORUM_REFUSAL_REPAIR_RUNNING ?
			 err_generic_string(PG_DIAG_CONSTRAINT_NAME, PGQ_CONSTRAINT_NO_REPAIR) : 0,
			 refusal == QUORUM_REFUSAL_TARGET_REPLAYS ?
			 err_generic_string(PG_DIAG_CONSTRAINT_NAME, PGQ_CONSTRAINT_SHORT_REPLAY) : 0,
			 words->detail != NULL && member != NULL ?
			 errdetail("%s", expand_message_template(words->detail, view, member)) : 0,
			 words->hint != NULL ? errhint("%s", expand_message_template(words->hint, view, member)) :
			 0));
}

/*
 * Raise an ERROR that gives the cause, if the member with this ID is still waiting to join or to
 * get its vote.  Called when a request about that member has timed out.
 */
void
pgq_raise_error_if_member_not_ready(QuorumNodeId id)
{
	QuorumView *view = palloc(sizeof(QuorumView));
	const QuorumMemberView *found = pgq_sql_view(view) ? quorum_view_find(view, id) : NULL;
	const char *hint = "The server log of that member shows the cause.";
	const char *detail;

	if (found == NULL || found->member.kind != QUORUM_LEARNER ||
		(quorum_member_joined(&found->member) && found->member.becomes == 0))
		return;
	if (!found->heard)
	{
		detail = psprintf("It does not answer at %s:%u", found->member.host, found->member.quorum_port);
		hint = quorum_refusal_words(QUORUM_REFUSAL_NO_ANSWER)->hint;
	}
	else if (found->reason.text[0] != '\0')
	{
		detail = psprintf("It reports: %s", found->reason.text);
		hint = "Correct the cause; the member keeps trying. It connects with its own quorum.conninfo, "
			"and ignores primary_conninfo.";
	}
	else if (found->member.becomes == QUORUM_VOTER && found->stream_term != view->term)
		detail = "It does not stream from this server yet";
	else
		return;
	ereport(ERROR,
			(errcode(ERRCODE_QUERY_CANCELED),
			 errmsg("%s", quorum_refusal_words(QUORUM_REFUSAL_NOT_DONE_YET)->message),
			 errdetail("Member \"%s\" is not ready. %s.", found->member.name, detail),
			 errhint("%s", hint)));
}

/* ---- servers that do not participate in a cluster ---------------------------------------- */

/*
 * Return a hint that tells the operator how to make this server participate in a cluster.
 */
const char *
pgq_nonparticipant_hint(void)
{
	if (pgq_shared == NULL)
		return "Add pg_quorum to shared_preload_libraries, and restart.";
	if (pgq_shared->boot_membership == PGQ_NO_MEMBER && !pgq_is_member())
		return "To create a cluster, run \"pg_quorum init\" on the primary, or call quorum.bootstrap() there.";
	if (pgq_shared->boot_membership == PGQ_STATE_FOREIGN)
		return psprintf("Run \"pg_quorum rejoin -D %s\" on this host.", DataDir);
	return "Correct the problem described in the detail, and restart.";
}
