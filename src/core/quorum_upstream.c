/*
 * quorum_upstream.c
 *	  Choose the member from which this node streams WAL.
 *
 * WAL should cross the link to a remote site only once.  One member of each remote site therefore
 * streams from the leader, and the others cascade from that member (rule I1).  It keeps that role
 * as long as it is able to (rule I2).
 *
 * There is no election.  Every member applies the same ordering to the information in the leader's
 * heartbeats, so members with the same information never form a cycle.
 */
#include "quorum_upstream.h"

#include <string.h>

#include "quorum_members.h"
#include "quorum_walpos.h"

static bool
is_same_site(const QuorumMember *a, const QuorumMember *b)
{
	return quorum_text_equal(a->site, b->site, QUORUM_ZONE_SIZE);
}

/*
 * Return true if the member is a permanent learner at a different site than the leader.  If there
 * is no leader, we compare with any voter, since all voters with data are at one site (rule M12).
 */
bool
quorum_is_remote_site_learner(const QuorumView *view, const QuorumMember *member)
{
	const QuorumMemberView *home = quorum_view_find(view, view->leader);

	for (int i = 0; i < view->member_count && home == NULL; i++)
	{
		if (view->members[i].member.kind == QUORUM_VOTER)
			home = &view->members[i];
	}
	return home != NULL && member->kind == QUORUM_LEARNER && member->becomes == 0 &&
		!is_same_site(member, &home->member);
}

/*
 * Return true if the server that the member streams from, or last streamed from, is outside the
 * member's own site.  A member that streamed from the previous leader counts, as it will stream
 * from the next one too.
 */
static bool
streams_from_other_site(const QuorumView *view, const QuorumMemberView *member)
{
	const QuorumMemberView *source = quorum_view_find(view, member->report.source);

	return source != NULL && !is_same_site(&source->member, &member->member);
}

/*
 * Return true if a is better suited than b to receive the leader's WAL for their site and pass it
 * on to the other members there.  A member that already streams from outside the site is preferred;
 * if neither does, the one with more WAL.  The lower node ID breaks ties, which makes the order
 * total.
 */
static bool
is_better_upstream(const QuorumView *view, const QuorumMemberView *a, const QuorumMemberView *b)
{
	bool		direct = streams_from_other_site(view, a);
	int			order = quorum_walpos_compare(a->position, b->position);

	if (direct != streams_from_other_site(view, b))
		return direct;
	if (!direct && order != 0)
		return order > 0;
	return a->member.id < b->member.id;
}

/*
 * Return true if the member is healthy, can serve a WAL stream, and is not too far behind "best",
 * the most advanced WAL position at its site.
 */
static bool
can_be_upstream(const QuorumMemberView *member, QuorumWalPos best)
{
	return member->heard && member->report.passes_on && !member->recovering && !member->diverged &&
		member->position.tli != 0 &&
		(member->position.tli != best.tli ||
		 member->position.lsn + QUORUM_UPSTREAM_MAX_LAG_BYTES >= best.lsn);
}

/*
 * Return the member from which this node should stream: the leader, or the cascading standby of
 * this node's site.  Returns QUORUM_NO_NODE if there is no leader.  refused[i] is true if streaming
 * from view->members[i] has failed, which excludes that member.
 */
QuorumNodeId
quorum_upstream_choose(const QuorumView *view, const bool *refused)
{
	const QuorumMemberView *self = quorum_view_find(view, view->node_id);
	const QuorumMemberView *chosen = NULL;
	QuorumWalPos best = {0, 0};

	if (view->leader == QUORUM_NO_NODE || self == NULL ||
		!quorum_is_remote_site_learner(view, &self->member))
		return view->leader;
	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *member = &view->members[i];

		if (is_same_site(&member->member, &self->member) && member->heard &&
			quorum_walpos_compare(member->position, best) > 0)
			best = member->position;
	}
	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *member = &view->members[i];

		if (is_same_site(&member->member, &self->member) && !refused[i] &&
			quorum_is_remote_site_learner(view, &member->member) && can_be_upstream(member, best) &&
			(chosen == NULL || is_better_upstream(view, member, chosen)))
			chosen = member;
	}
	return chosen == NULL || chosen == self ? view->leader : chosen->member.id;
}
