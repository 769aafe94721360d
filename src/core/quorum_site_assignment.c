/*
 * quorum_site_assignment.c
 *	  Assign members to sites (data centers).
 *
 * All voters with data are at one site; members at other sites have data but no vote (rule M12).
 * Either all members with data have a site name, or none has (rule M13).  A second site therefore
 * cannot be created until the first has a name, which identifies its members after a takeover.
 */
#include "quorum_internal.h"

/* Return true unless the member is a witness or is joining as one. */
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

/*
 * Return the name of this node's site (data center), which may be empty.  The leader's site counts
 * as the site of the voters.  That holds even while a remote site is taking over, when voters
 * temporarily exist at two sites.
 */
const char *
quorum_site_of_self(const QuorumNode *node)
{
	const QuorumMemberSet *set = &node->hard.members;

	return set->members[quorum_members_find(set, node->hard.node_id)].site;
}

/*
 * Return true if the member has data and is at a different site than this node.  Such a member can
 * become a voter only through a site takeover (rule M12).
 */
bool
quorum_site_is_remote_member(const QuorumNode *node, const QuorumMember *member)
{
	return has_data(member) && !is_same_site(member->site, quorum_site_of_self(node));
}

/*
 * Return true if some voter with data is at a different site than this leader.  That means that a
 * site takeover is in progress or was interrupted.
 */
bool
quorum_has_voters_at_other_site(const QuorumNode *node)
{
	bool		mixed = false;

	for (int i = 0; i < node->hard.members.count; i++)
	{
		const QuorumMember *member = &node->hard.members.members[i];

		mixed = mixed ||
			(member->kind == QUORUM_VOTER && quorum_site_is_remote_member(node, member));
	}
	return mixed;
}

/*
 * Move a learner to the given site; an empty name means the site of the voters.  Moving it to
 * another site cancels any pending promotion to voter, and is refused while the voters' site has no
 * name.
 */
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

/*
 * Rename the voters' site for all members that are at it.  Refuses if members with data at another
 * site already use the new name, or if the new name is empty while another site exists.
 */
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

/*
 * Set the site of the member at the given index in the member set "next".  A witness or learner
 * moves individually; for a voter, its whole site is renamed.  Returns QUORUM_REFUSAL_NONE, or the
 * reason for refusing after recording the conflicting member in node->outcome.
 */
QuorumRefusal
quorum_site_move_member_or_rename_site(QuorumNode *node, QuorumMemberSet *next, int index,
									   const char *site)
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
