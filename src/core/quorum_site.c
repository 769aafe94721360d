/*
 * quorum_site.c
 *	  Sites: all voters with data are of one, members of another one have data and no vote.
 *
 * Either no member with data has a site, or each one does.  So no second site can exist before the
 * first one has a name, by which its members are told apart after a takeover.
 *
 * Rules (docs/internals/protocol.md): M12, M13.
 */
#include "quorum_internal.h"

static bool
has_data(const QuorumMember *member)
{
	return member->kind != QUORUM_WITNESS && member->becomes != QUORUM_WITNESS;
}

static bool
is_same_site(const char *a, const char *b)
{
	return quorum_text_equal(a, b, QUORUM_ZONE_SIZE);
}

/* During a takeover voters are of two sites: the one that counts is the leader's. */
const char *
quorum_site_of_self(const QuorumNode *node)
{
	const QuorumMemberSet *set = &node->hard.members;

	return set->members[quorum_members_find(set, node->hard.node_id)].site;
}

bool
quorum_site_is_remote_member(const QuorumNode *node, const QuorumMember *member)
{
	return has_data(member) && !is_same_site(member->site, quorum_site_of_self(node));
}

bool
quorum_site_has_mixed_voters(const QuorumNode *node)
{
	bool		mixed = false;

	for (int i = 0; i < node->hard.members.count; i++)
	{
		const QuorumMember *member = &node->hard.members.members[i];

		mixed = mixed || (member->kind == QUORUM_VOTER && quorum_site_is_remote_member(node, member));
	}
	return mixed;
}

/* A learner of another site stays one. */
static QuorumRefusal
set_learner_site(QuorumNode *node, QuorumMember *member, const char *site)
{
	const char *home = quorum_site_of_self(node);

	if (site[0] == '\0' || is_same_site(site, home))
	{
		quorum_text_copy(member->site, home, QUORUM_ZONE_SIZE);
		return QUORUM_REFUSAL_NONE;
	}
	if (home[0] == '\0')
	{
		node->outcome.in_the_way = node->hard.node_id;
		return QUORUM_REFUSAL_SITE_UNNAMED;
	}
	quorum_text_copy(member->site, site, QUORUM_ZONE_SIZE);
	member->becomes = 0;
	return QUORUM_REFUSAL_NONE;
}

/* Whoever is where this voter is gets the new name as well. */
static QuorumRefusal
rename_site(QuorumNode *node, QuorumMemberSet *next, const char *before, const char *site)
{
	for (int i = 0; i < next->count; i++)
	{
		QuorumMember *member = &next->members[i];

		if (is_same_site(member->site, before))
		{
			if (has_data(member) || before[0] != '\0')
				quorum_text_copy(member->site, site, QUORUM_ZONE_SIZE);
			continue;
		}
		if (!has_data(member) || (site[0] != '\0' && !is_same_site(member->site, site)))
			continue;
		node->outcome.in_the_way = member->id;
		return site[0] == '\0' ? QUORUM_REFUSAL_SITE_NEEDED : QUORUM_REFUSAL_SITE_TAKEN;
	}
	return QUORUM_REFUSAL_NONE;
}

QuorumRefusal
quorum_site_assign(QuorumNode *node, QuorumMemberSet *next, int index, const char *site)
{
	QuorumMember *member = &next->members[index];

	if (is_same_site(member->site, site))
		return QUORUM_REFUSAL_NONE;
	if (!has_data(member))
	{
		quorum_text_copy(member->site, site, QUORUM_ZONE_SIZE);
		return QUORUM_REFUSAL_NONE;
	}
	if (member->kind == QUORUM_LEARNER)
		return set_learner_site(node, member, site);
	return rename_site(node, next, node->hard.members.members[index].site, site);
}
