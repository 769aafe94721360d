/*
 * quorum_force_leader.c
 *	  Make this node the leader without a majority, at an operator's request.
 *
 * The node rewrites its member set so that it is the only voter, and then elects itself.  Commits
 * that exist only on the unreachable members are lost.  Implements rules F1 and F2.
 */
#include "quorum_internal.h"

/*
 * Return why this node cannot be forced to become leader, or QUORUM_REFUSAL_NONE if it can.  A
 * learner may have the best copy of the data, so it can be forced too.  One at a remote site needs
 * site_takeover, because its site then replaces that of the voters (rule M12).
 */
static QuorumRefusal
check_force_allowed(const QuorumNode *node, bool site_takeover)
{
	int			self = quorum_members_find(&node->hard.members, node->hard.node_id);

	if (node->role == QUORUM_ROLE_LEADER)
		return QUORUM_REFUSAL_LEADS_ALREADY;
	if (quorum_removal_term(node) != 0 ||
		(quorum_is_removed(node) && node->removed_by.term <= node->hard.term))
		return QUORUM_REFUSAL_REMOVED;
	if (quorum_is_witness(node) ||
		(!site_takeover && node->hard.members.members[self].kind != QUORUM_VOTER &&
		 quorum_has_voters_at_other_site(node)))
		return QUORUM_REFUSAL_NO_DATA_VOTER;
	if (node->facts.report.late)
		return QUORUM_REFUSAL_DELAYED_STANDBY;
	if (node->leader != QUORUM_NO_NODE)
		return QUORUM_REFUSAL_FOLLOWS;
	if (quorum_leader_may_have_lease(node))
		return QUORUM_REFUSAL_OLD_LEASE;
	return QUORUM_REFUSAL_NONE;
}

/*
 * Choose a term at least QUORUM_FORCE_TERM_GAP ahead of the current one, whose remainder modulo
 * QUORUM_MAX_NODES is this node's index in the member set.  Two nodes that are forced on opposite
 * sides of a network partition thus never write the same timeline (rule S4).
 */
static QuorumTerm
choose_forced_term(const QuorumHardState *hard)
{
	QuorumTerm	term = hard->term + QUORUM_FORCE_TERM_GAP;
	QuorumTerm	self_index = (QuorumTerm) quorum_members_find(&hard->members, hard->node_id);

	return term + (self_index + QUORUM_MAX_NODES - term % QUORUM_MAX_NODES) % QUORUM_MAX_NODES;
}

/*
 * Return the kind (voter or witness) that another member should get once it has caught up with the
 * forced leader, or 0 if it stays a non-voting learner.  Normally it regains its previous kind.  If
 * this node's site is taking over from a failed site, the members with data at this site become
 * voters, except for delayed standbys (rule F7).
 */
static QuorumMemberKind
member_kind_after_catchup(const QuorumNode *node, int index, bool site_takeover)
{
	const QuorumMemberSet *set = &node->hard.members;
	const QuorumMember *member = &set->members[index];
	const QuorumMember *self = &set->members[quorum_members_find(set, node->hard.node_id)];

	if (member->kind == QUORUM_WITNESS || member->becomes == QUORUM_WITNESS)
		return QUORUM_WITNESS;
	if (!site_takeover)
		return member->kind == QUORUM_LEARNER ? member->becomes : QUORUM_VOTER;
	return !node->peers[index].report.late &&
		quorum_text_equal(member->site, self->site, QUORUM_ZONE_SIZE) ? QUORUM_VOTER : 0;
}

/*
 * Rewrite the hard state so that this node is the only voter.  The other members become learners
 * and regain their votes one at a time as they catch up.
 *
 * The local WAL becomes authoritative, even if it is incomplete.  The term jumps ahead, so that it
 * exceeds the terms that the other members are likely to reach before they hear from us.
 */
static void
become_sole_voter(QuorumNode *node, bool site_takeover)
{
	QuorumHardState *hard = &node->hard;

	for (int i = 0; i < hard->members.count; i++)
	{
		QuorumMember *member = &hard->members.members[i];
		bool		self = member->id == hard->node_id;

		member->left_out = false;
		member->becomes = self ? 0 : member_kind_after_catchup(node, i, site_takeover);
		member->kind = self ? QUORUM_VOTER : QUORUM_LEARNER;
	}
	if (node->facts.newest_tli > hard->term)
		hard->term = node->facts.newest_tli;
	hard->term = choose_forced_term(hard);
	hard->vote = QUORUM_NO_NODE;
	hard->recovering = false;
	hard->votes_by = (QuorumWalPos) {0, 0};
	hard->ack_floor = node->facts.acked_record_end;
	hard->members.id.term = hard->term;
	hard->members.id.version++;
	hard->members.paused_until = 0;
	hard->members.survives_zone = false;
}

/*
 * Force this node to become leader without a majority.  With site_takeover, the members of this
 * node's site become the new voters; otherwise the previous voters do.  The result is reported in
 * node->outcome.  On failure the node's state is unchanged.
 */
void
quorum_force_leadership(QuorumNode *node, QuorumUpdate *update, bool site_takeover)
{
	QuorumHardState before = node->hard;
	QuorumSetId removed_by = node->removed_by;
	QuorumRefusal refusal = check_force_allowed(node, site_takeover);
	QuorumReason reason;

	if (refusal != QUORUM_REFUSAL_NONE)
	{
		node->outcome.in_the_way = node->hard.node_id;
		quorum_outcome_failed(node, refusal);
		return;
	}

	/*
	 * Forget any report that this node was removed from the cluster.  check_force_allowed() has
	 * made sure that no such report is still in effect.  The member set that it came from may no
	 * longer exist, and must not block the election (rule M8).
	 */
	node->removed_by = (QuorumSetId) {0, 0};
	become_sole_voter(node, site_takeover);
	if (!quorum_may_stand(node, &reason))
	{
		node->hard = before;
		node->removed_by = removed_by;
		quorum_outcome_told(node, reason.text);
		return;
	}
	quorum_become_follower(node, node->hard.term);
	node->hard_dirty = true;
	node->boot_hold = false;
	node->promise_until = 0;
	node->pending_vote.candidate = QUORUM_NO_NODE;
	quorum_standing_over(node);

	/* Start an election now.  As the only voter, this node wins it in the same step. */
	node->standing.election_at = node->now.mono;
	quorum_outcome_is_about(node, node->hard.node_id);
	quorum_outcome_done(node, node->hard.node_id);
	quorum_emit_note(update, QUORUM_NOTE_FORCED, node->hard.term, node->hard.node_id, 0);
}
