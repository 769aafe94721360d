/*
 * refusal_errors.c
 *	  A refusal of the core as an error, and what a server needs that takes no part.
 *
 * SQLSTATE, text and hint of the former are those of quorum_words.c.
 */
#include "postgres.h"

#include "lib/stringinfo.h"
#include "miscadmin.h"

#include "core/quorum_words.h"
#include "sql.h"
#include "core/quorum_members.h"

/* Votes of a zone; NULL: all. */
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

/* A text of the table, with what it says of that member. */
static const char *
expand_message_template(const char *text, const QuorumView *view, const QuorumMember *member)
{
	StringInfoData result;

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
		else if (*text == 'z')
			appendStringInfoString(&result, member->zone);
		else if (*text == 's')
			appendStringInfoString(&result, member->site);
		else if (*text == 'v' || *text == 't')
			appendStringInfo(&result, "%d", count_votes_in_zone(view, *text == 'v' ? member->zone : NULL));
		else
			appendStringInfo(&result, "%s:%u", member->host, member->quorum_port);
	}
	return result.data;
}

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
			 words->detail != NULL && member != NULL ?
			 errdetail("%s", expand_message_template(words->detail, view, member)) : 0,
			 words->hint != NULL ? errhint("%s", expand_message_template(words->hint, view, member)) : 0));
}

/* ---- a server that takes no part --------------------------------------------------------- */

const char *
pgq_nonparticipant_hint(void)
{
	if (pgq_shared == NULL)
		return "Put it into shared_preload_libraries, and restart.";
	if (pgq_shared->boot_membership == PGQ_NO_MEMBER && !pgq_is_member())
		return "Start a cluster on its primary with quorum.bootstrap().";
	if (pgq_shared->boot_membership == PGQ_STATE_FOREIGN)
		return psprintf("Run \"pg_quorum rejoin -D %s\" on this host.", DataDir);
	return "Correct what the detail names, and restart.";
}
