/*
 * quorum_upstream.c
 *	  From whom a member streams, so that the line to another site carries the WAL once.
 *
 * There is no vote on it: each member of the site finds it out from what the leader tells all of
 * them, by one order.  So members that know the same never stream in a circle.
 *
 * Rules:
 *	I1	one member of a site streams from the leader, the others from that one
 *	I2	who does so continues to: the others are looked at only when it cannot
 */
#include "quorum_upstream.h"

#include <string.h>

#include "quorum_members.h"
#include "quorum_walpos.h"

static const QuorumMemberView *
find_member(const QuorumView *view, QuorumNodeId id)
{
	for (int i = 0; i < view->member_count; i++)
	{
		if (view->members[i].member.id == id)
			return &view->members[i];
	}
	return NULL;
}

static bool
is_same_site(const QuorumMember *a, const QuorumMember *b)
{
	return quorum_text_equal(a->site, b->site, QUORUM_ZONE_SIZE);
}

/* Without a leader all voters with data are of one site (M12). */
bool
quorum_is_remote_site_learner(const QuorumView *view, const QuorumMember *member)
{
	const QuorumMemberView *home = find_member(view, view->leader);

	for (int i = 0; i < view->member_count && home == NULL; i++)
	{
		if (view->members[i].member.kind == QUORUM_VOTER)
			home = &view->members[i];
	}
	return home != NULL && member->kind == QUORUM_LEARNER && member->becomes == 0 &&
		!is_same_site(member, &home->member);
}

/* Does its WAL come from outside its site?  From the last leader counts: it will from the next. */
static bool
streams_from_other_site(const QuorumView *view, const QuorumMemberView *member)
{
	const QuorumMemberView *source = find_member(view, member->source);

	return source != NULL && !is_same_site(&source->member, &member->member);
}

/* Is a the better one to pass WAL on?  Total, and the same for all who know the same. */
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

static bool
can_be_upstream(const QuorumMemberView *member, QuorumWalPos best)
{
	return member->heard && member->passes_on && !member->recovering && !member->diverged &&
		member->position.tli != 0 &&
		(member->position.tli != best.tli ||
		 member->position.lsn + QUORUM_UPSTREAM_MAX_LAG_BYTES >= best.lsn);
}

QuorumNodeId
quorum_upstream_choose(const QuorumView *view, const bool *refused)
{
	const QuorumMemberView *self = find_member(view, view->node_id);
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
