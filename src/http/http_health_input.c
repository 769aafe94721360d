/*
 * http_health_input.c
 *	  What this node knows of its cluster, for the verdict (http_cluster_health.c).
 *
 * It is as of this moment: what quorum.check() found may be a minute old, and stands below it.
 */
#include "http.h"

#include <string.h>

#include "core/quorum_members.h"

/* I1: its WAL comes from another member of its site. */
static bool
streams_from_other(const QuorumView *view, const QuorumMemberView *member)
{
	return member->source != QUORUM_NO_NODE && member->source != view->node_id &&
		member->stream_term == view->term;
}

static void
know_member(const HttpSnapshot *snapshot, const HttpLive *live, int index, HttpKnown *known)
{
	const QuorumView *view = &snapshot->view;
	const QuorumMemberView *member = &view->members[index];
	const HttpMember *more = &snapshot->members[index];

	known->name = member->member.name;
	known->votes = member->member.kind != QUORUM_LEARNER;
	known->leads = member->is_leader;
	known->reachable = http_reachable(view, member);
	known->idle = live->serves && more->stream == NULL && !member->is_self &&
		member->member.kind != QUORUM_WITNESS && !streams_from_other(view, member);
	if (member->reason[0] != '\0')
		known->reason = member->reason;
	if (member->member.kind == QUORUM_VOTER && !member->is_self)
		known->unfit = more->unfit[0] != '\0' ? more->unfit : quorum_member_unfit(member);
	if (member->is_self && snapshot->says[0] != '\0')
		known->says = snapshot->says;
	else if (member->member.kind == QUORUM_WITNESS && member->space_low)
		known->says = ": " QUORUM_FULL_TEXT;
}

/* Without a leader nobody asks learners whether they run. */
bool
http_reachable(const QuorumView *view, const QuorumMemberView *member)
{
	return member->is_self || member->heard ||
		(view->leader == QUORUM_NO_NODE && member->member.kind == QUORUM_LEARNER);
}

void
http_verdict(const HttpSnapshot *snapshot, const HttpLive *live, HttpVerdict *verdict)
{
	const QuorumView *view = &snapshot->view;
	const QuorumMemberView *heir = quorum_view_find(view, view->outlook.heir);
	HttpCluster cluster;
	char		paused[40] = "";
	HttpText	text;

	memset(&cluster, 0, sizeof(cluster));
	for (int i = 0; i < view->member_count && snapshot->takes_part; i++)
	{
		const QuorumMemberView *member = &view->members[i];

		know_member(snapshot, live, i, &cluster.members[cluster.count++]);
		if (!member->is_leader)
			continue;
		cluster.leader = member->member.name;
		cluster.serves = member->is_self ? live->serves : view->leader_serves;
	}
	cluster.voters = view->outlook.voters;
	cluster.needed = view->outlook.needed;
	cluster.reachable = view->outlook.reachable;
	cluster.heir = heir != NULL ? heir->member.name : NULL;
	cluster.heir_lacks = snapshot->heir_lacks[0] != '\0' ? snapshot->heir_lacks : NULL;
	cluster.fatal_zone = view->outlook.fatal_zone[0] != '\0' ? view->outlook.fatal_zone : NULL;
	if (view->leader == QUORUM_NO_NODE && snapshot->notice[0] != '\0')
		cluster.leaderless = snapshot->notice;
	if (view->paused_until != 0)
	{
		http_text_init(&text, paused, sizeof(paused) - 1);
		http_text_time(&text, view->paused_until, 0);
		http_text_add(&text, " UTC");
		cluster.paused = paused;
	}
	http_judge(&cluster, verdict);
	if (!snapshot->takes_part)
		verdict->health = HTTP_ALONE;
}
