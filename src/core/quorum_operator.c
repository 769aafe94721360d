/*
 * quorum_operator.c
 *	  What an operator asks of a node: members come and go, hand over, pause, force.
 *
 * Every request has one outcome, done or failed with a reason; one is under way at a
 * time.  How a change of the set goes on safely is quorum_membership.c's business.
 */
#include <string.h>

#include "quorum_internal.h"

static bool
is_running(const QuorumNode *node, int index)
{
	return quorum_is_heard(node, index) && !quorum_peer_has_left(node, &node->peers[index]);
}

/* Whoever moved the data of a lost member elsewhere has to be told more. */
static QuorumRefusal
name_taken(const QuorumNode *node, int index)
{
	return is_running(node, index) ? QUORUM_REFUSAL_NAME_TAKEN : QUORUM_REFUSAL_NAME_OF_LOST;
}

static QuorumRefusal
refuse_add(QuorumNode *node, const QuorumAdmin *admin)
{
	if (node->hard.members.count >= QUORUM_MAX_NODES &&
		quorum_members_find_name(&node->hard.members, admin->name) < 0)
		return QUORUM_REFUSAL_SET_FULL;
	if (admin->kind == QUORUM_WITNESS && !quorum_members_room_for_witness(&node->hard.members) &&
		quorum_members_find_name(&node->hard.members, admin->name) < 0)
		return QUORUM_REFUSAL_WITNESSES;
	if (admin->name[0] == '\0' || admin->host[0] == '\0' || admin->quorum_port == 0)
		return QUORUM_REFUSAL_INCOMPLETE;
	for (int i = 0; i < node->hard.members.count; i++)
	{
		const QuorumMember *member = &node->hard.members.members[i];
		bool		same_name = quorum_text_equal(member->name, admin->name, QUORUM_NAME_SIZE);
		bool		same_address = member->quorum_port == admin->quorum_port &&
			quorum_text_equal(member->host, admin->host, QUORUM_HOST_SIZE);

		if (same_name == same_address)
			continue;
		node->outcome.in_the_way = member->id;
		return same_address ? QUORUM_REFUSAL_ADDRESS_TAKEN : name_taken(node, i);
	}
	return QUORUM_REFUSAL_NONE;
}

/*
 * Continue a request for a member that has this name and address already.  If that member has
 * stopped, the server at its address may be a new one, which must not be reported as added.
 */
static void
resume_add(QuorumNode *node, QuorumUpdate *update, int index, const QuorumAdmin *admin)
{
	QuorumMemberSet next = node->hard.members;
	QuorumMember *member = &next.members[index];

	quorum_outcome_is_about(node, member->id);
	if (quorum_member_joined(member) && member->kind == admin->kind && member->becomes == 0 &&
		is_running(node, index))
	{
		quorum_outcome_done(node, member->id);
		return;
	}
	if (quorum_member_joined(member) && member->becomes != admin->kind)
	{
		node->outcome.in_the_way = member->id;
		quorum_outcome_failed(node, name_taken(node, index));
		return;
	}
	if (admin->kind != QUORUM_LEARNER && member->becomes != admin->kind)
	{
		member->becomes = admin->kind;
		quorum_publish_member_set(node, update, &next);
	}
}

static void
add_member(QuorumNode *node, QuorumUpdate *update, const QuorumAdmin *admin)
{
	QuorumMemberSet next;
	QuorumMember *member;
	QuorumRefusal why = refuse_add(node, admin);
	int			index;

	if (why != QUORUM_REFUSAL_NONE)
	{
		quorum_outcome_failed(node, why);
		return;
	}
	index = quorum_members_find_name(&node->hard.members, admin->name);
	if (index >= 0)
	{
		resume_add(node, update, index, admin);
		return;
	}

	next = node->hard.members;
	member = &next.members[next.count++];
	memset(member, 0, sizeof(*member));
	member->id = next.next_node_id++;
	member->kind = QUORUM_LEARNER;
	member->becomes = admin->kind == QUORUM_LEARNER ? 0 : admin->kind;
	member->quorum_port = admin->quorum_port;
	if (admin->kind != QUORUM_WITNESS)
		quorum_text_copy(member->site, quorum_site_of_self(node), QUORUM_ZONE_SIZE);
	quorum_text_copy(member->name, admin->name, QUORUM_NAME_SIZE);
	quorum_text_copy(member->host, admin->host, QUORUM_HOST_SIZE);
	quorum_outcome_is_about(node, member->id);
	quorum_emit_note(update, QUORUM_NOTE_MEMBER_ADDED, node->hard.term, member->id, 0);
	quorum_publish_member_set(node, update, &next);
	quorum_invite_now(node);
}

/* A witness is what lets a member be left out (Y1). */
static bool
is_needed_witness(const QuorumMemberSet *set, int index)
{
	return set->members[index].kind == QUORUM_WITNESS &&
		quorum_members_left_out(set) >= quorum_members_witness_count(set);
}

/* Voters of the set that are here, and do not recover (S8). */
static int
whole_voters(const QuorumNode *node, const QuorumMemberSet *set)
{
	int			count = 0;

	for (int i = 0; i < node->hard.members.count; i++)
	{
		QuorumNodeId id = node->hard.members.members[i].id;
		const QuorumPeer *peer = &node->peers[i];

		if (quorum_members_votes(set, id) &&
			(id == node->hard.node_id || (quorum_peer_is_here(node, peer) && !peer->recovering)))
			count++;
	}
	return count;
}

/* Were this leader lost after it, nobody could be elected until others have recovered (W1). */
static bool
leaves_too_few_whole(const QuorumNode *node, const QuorumMemberSet *next)
{
	const QuorumMemberSet *set = &node->hard.members;

	return whole_voters(node, next) < quorum_members_majority(next) &&
		whole_voters(node, set) >= quorum_members_majority(set);
}

/* The next set lacks the vote of this member.  Who is away keeps no zone from being fatal (Y11). */
static void
lose_vote(QuorumNode *node, int index, const QuorumMemberSet *next)
{
	QuorumNodeId about = QUORUM_NO_NODE;
	QuorumRefusal why = quorum_peer_is_here(node, &node->peers[index]) ?
		quorum_zones_check_change_keeps_survival(&node->hard.members, next,
												 &about) : QUORUM_REFUSAL_NONE;

	if (leaves_too_few_whole(node, next))
		why = QUORUM_REFUSAL_TOO_FEW_INTACT;
	else if (why != QUORUM_REFUSAL_NONE)
		node->outcome.in_the_way = about;
	if (why != QUORUM_REFUSAL_NONE)
		quorum_outcome_failed(node, why);
	else
		quorum_reconfig_start_joint_rule(node, next);
}

/* The set without one member; a voter goes by way of the joint rule (M3). */
static void
remove_member(QuorumNode *node, int index)
{
	QuorumMemberSet next = node->hard.members;

	if (next.members[index].id == node->hard.node_id)
	{
		quorum_outcome_failed(node, QUORUM_REFUSAL_LEADER_REMOVED);
		return;
	}
	if (is_needed_witness(&node->hard.members, index))
	{
		for (int i = 0; i < next.count; i++)
		{
			if (next.members[i].left_out)
				node->outcome.in_the_way = next.members[i].id;
		}
		quorum_outcome_failed(node, QUORUM_REFUSAL_WITNESS_NEEDED);
		return;
	}
	for (int i = index; i + 1 < next.count; i++)
		next.members[i] = next.members[i + 1];
	next.count--;
	lose_vote(node, index, &next);
}

static QuorumRefusal
refuse_kind(const QuorumNode *node, const QuorumAdmin *admin, const QuorumMember *member)
{
	const QuorumMemberSet *set = &node->hard.members;

	if (admin->kind != QUORUM_VOTER && admin->kind != QUORUM_LEARNER)
		return QUORUM_REFUSAL_KIND;
	if (member->kind == QUORUM_WITNESS || member->becomes == QUORUM_WITNESS)
		return QUORUM_REFUSAL_WITNESS_STAYS;
	if (!quorum_member_joined(member))
		return QUORUM_REFUSAL_NOT_JOINED;
	if (member->kind == QUORUM_LEARNER || admin->kind == QUORUM_VOTER)
		return QUORUM_REFUSAL_NONE;
	if (member->id == node->hard.node_id)
		return QUORUM_REFUSAL_LEADER_LEARNER;
	if (quorum_members_witness_count(set) > 0 &&
		quorum_members_witness_count(set) >=
		quorum_members_vote_count(set) - quorum_members_witness_count(set) - 1)
		return QUORUM_REFUSAL_WITNESSES;
	return QUORUM_REFUSAL_NONE;
}

static QuorumRefusal
refuse_vote(QuorumNode *node, int index, bool takeover)
{
	const QuorumMember *member = &node->hard.members.members[index];
	QuorumRefusal why = QUORUM_REFUSAL_NONE;

	if (node->peers[index].report.late)
		why = QUORUM_REFUSAL_DELAYED_STANDBY;
	else if (!takeover && member->kind == QUORUM_LEARNER &&
			 quorum_site_is_remote_member(node, member))
		why = QUORUM_REFUSAL_OTHER_SITE;
	if (why != QUORUM_REFUSAL_NONE)
		node->outcome.in_the_way = member->id;
	return why;
}

/* F6: a takeover leaves one voter with data.  A witness votes again when there are two. */
static void
rest_witness(QuorumNode *node)
{
	QuorumMemberSet next = node->hard.members;
	int			index = 0;

	while (next.members[index].kind != QUORUM_WITNESS)
		index++;
	next.members[index].kind = QUORUM_LEARNER;
	next.members[index].becomes = QUORUM_WITNESS;
	if (is_needed_witness(&node->hard.members, index))
		quorum_outcome_failed(node, QUORUM_REFUSAL_WITNESS_NEEDED);
	else
		lose_vote(node, index, &next);
}

/* A voter loses its vote by way of the joint rule (M3); a learner gets one when it can (M5). */
static void
change_kind(QuorumNode *node, QuorumUpdate *update, const QuorumAdmin *admin, int index)
{
	const QuorumMember *member = &node->hard.members.members[index];
	QuorumRefusal why = refuse_kind(node, admin, member);
	QuorumMemberSet next = node->hard.members;

	if (why == QUORUM_REFUSAL_NONE && admin->kind == QUORUM_VOTER)
		why = refuse_vote(node, index, admin->on);
	if (why == QUORUM_REFUSAL_WITNESSES && admin->on)
		rest_witness(node);
	else if (why != QUORUM_REFUSAL_NONE)
		quorum_outcome_failed(node, why);
	else if (member->kind == admin->kind && member->becomes == 0)
		quorum_outcome_done(node, member->id);
	else if (member->kind == QUORUM_LEARNER)
	{
		next.members[index].becomes = admin->kind == QUORUM_VOTER ? QUORUM_VOTER : 0;
		quorum_publish_member_set(node, update, &next);
	}
	else
	{
		next.members[index].kind = QUORUM_LEARNER;
		next.members[index].left_out = false;
		lose_vote(node, index, &next);
	}
}

static QuorumRefusal
refuse_address(QuorumNode *node, const QuorumAdmin *admin, int index)
{
	if (admin->host[0] == '\0' || admin->quorum_port == 0)
		return QUORUM_REFUSAL_INCOMPLETE;
	if (node->role != QUORUM_ROLE_LEADER)
		return QUORUM_REFUSAL_NONE;
	if (node->hard.members.members[index].id == node->hard.node_id)
		return QUORUM_REFUSAL_LEADER_MOVED;
	for (int i = 0; i < node->hard.members.count; i++)
	{
		const QuorumMember *member = &node->hard.members.members[i];

		if (i == index || member->quorum_port != admin->quorum_port ||
			!quorum_text_equal(member->host, admin->host, QUORUM_HOST_SIZE))
			continue;
		node->outcome.in_the_way = member->id;
		return QUORUM_REFUSAL_ADDRESS_TAKEN;
	}
	return QUORUM_REFUSAL_NONE;
}

/*
 * M11.  Nodes that have all moved find nobody to elect.  So one that knows no leader is told by an
 * operator where it finds a member.  Its set stays the one that it was: who is in it, and what it
 * needs, is the same, and the next leader stamps the addresses that it has.
 */
static void
change_address(QuorumNode *node, QuorumUpdate *update, const QuorumAdmin *admin, int index)
{
	QuorumRefusal why = refuse_address(node, admin, index);
	QuorumMemberSet next = node->hard.members;

	if (why != QUORUM_REFUSAL_NONE)
	{
		quorum_outcome_failed(node, why);
		return;
	}
	next.members[index].quorum_port = admin->quorum_port;
	quorum_text_copy(next.members[index].host, admin->host, QUORUM_HOST_SIZE);
	if (node->role == QUORUM_ROLE_LEADER)
	{
		quorum_publish_member_set(node, update, &next);
		return;
	}
	node->hard.members = next;
	node->hard_dirty = true;
	quorum_outcome_done(node, next.members[index].id);
}

/* What is about one member that must exist. */
static void
ask_about_member(QuorumNode *node, QuorumUpdate *update, const QuorumAdmin *admin)
{
	int			index = quorum_members_find_name(&node->hard.members, admin->name);

	if (index < 0)
	{
		quorum_outcome_failed(node, QUORUM_REFUSAL_NO_MEMBER);
		return;
	}
	quorum_outcome_is_about(node, node->hard.members.members[index].id);
	if (admin->type == QUORUM_ADMIN_REMOVE_MEMBER)
		remove_member(node, index);
	else if (admin->type == QUORUM_ADMIN_CHANGE_KIND)
		change_kind(node, update, admin, index);
	else
		change_address(node, update, admin, index);
}

/* ---- pause and resume --------------------------------------------------- */

static void
pause(QuorumNode *node, QuorumUpdate *update, const QuorumAdmin *admin)
{
	QuorumMemberSet next = node->hard.members;

	quorum_outcome_is_about(node, node->hard.node_id);
	if (admin->limit_us < 0 || admin->limit_us > QUORUM_PAUSE_MAX_US)
	{
		quorum_outcome_failed(node, QUORUM_REFUSAL_LONG_PAUSE);
		return;
	}
	if (admin->limit_us == 0 && next.paused_until == 0)
	{
		quorum_outcome_done(node, node->hard.node_id);
		return;
	}
	next.paused_until = admin->limit_us == 0 ? 0 : node->now.wall + admin->limit_us;
	quorum_publish_member_set(node, update, &next);
}

/*
 * Nobody leads, so nobody can end the pause for all: this node stands in spite of it,
 * and ends it when it is elected.
 */
static void
resume_without_leader(QuorumNode *node)
{
	if (node->leader != QUORUM_NO_NODE)
	{
		quorum_outcome_failed(node, QUORUM_REFUSAL_NOT_LEADER);
		return;
	}
	node->resumed_until = node->hard.members.paused_until;
	quorum_outcome_is_about(node, node->hard.node_id);
	quorum_outcome_done(node, node->hard.node_id);
}

/* ---- requests ----------------------------------------------------------- */

/*
 * To lead without a majority needs no leader, nor does ending a pause that keeps one away, nor to
 * find the members that could elect one (M11).  An order is for another node (T9).
 */
static bool
needs_leader(const QuorumNode *node, const QuorumAdmin *admin)
{
	if (admin->type == QUORUM_ADMIN_FORCE || admin->type == QUORUM_ADMIN_TAKE_OVER ||
		admin->type == QUORUM_ADMIN_ORDER || admin->type == QUORUM_ADMIN_FAILOVER)
		return false;
	if (admin->type == QUORUM_ADMIN_CHANGE_ADDRESS)
		return node->leader != QUORUM_NO_NODE;
	return admin->type != QUORUM_ADMIN_PAUSE || admin->limit_us != 0 ||
		node->role == QUORUM_ROLE_LEADER;
}

void
quorum_on_admin(QuorumNode *node, QuorumUpdate *update, const QuorumAdmin *admin)
{
	QuorumRefusal why = QUORUM_REFUSAL_NONE;

	if (!needs_leader(node, admin))
		why = QUORUM_REFUSAL_NONE;
	else if (node->role != QUORUM_ROLE_LEADER || !node->leading.gate_open)
		why = QUORUM_REFUSAL_NOT_LEADER;
	else if (node->transfer.target != QUORUM_NO_NODE && !quorum_outcome_awaited(node))
		why = QUORUM_REFUSAL_HANDS_OVER;
	else if (node->change.step != QUORUM_CHANGE_NONE)
		why = QUORUM_REFUSAL_OTHER_CHANGE;
	else if (quorum_outcome_awaited(node))
		why = QUORUM_REFUSAL_OTHER_REQUEST;
	quorum_outcome_begin(node, admin);
	if (why != QUORUM_REFUSAL_NONE)
	{
		quorum_outcome_failed(node, why);
		return;
	}
	switch (admin->type)
	{
		case QUORUM_ADMIN_ADD_MEMBER:
			add_member(node, update, admin);
			break;
		case QUORUM_ADMIN_SWITCHOVER:
			why = quorum_transfer_start(node, update, admin);
			if (why != QUORUM_REFUSAL_NONE)
				quorum_outcome_failed(node, why);
			break;
		case QUORUM_ADMIN_REMOVE_MEMBER:
		case QUORUM_ADMIN_CHANGE_KIND:
		case QUORUM_ADMIN_CHANGE_ADDRESS:
			ask_about_member(node, update, admin);
			break;
		case QUORUM_ADMIN_FAILOVER:
			quorum_manual_failover_request(node, admin);
			break;
		case QUORUM_ADMIN_PAUSE:
			if (needs_leader(node, admin))
				pause(node, update, admin);
			else
				resume_without_leader(node);
			break;
		case QUORUM_ADMIN_FORCE:
			quorum_force_leadership(node, update, false);
			break;
		case QUORUM_ADMIN_TAKE_OVER:
			quorum_takeover_start_querying_voters(node, admin);
			break;
		case QUORUM_ADMIN_DEMOTE_CLUSTER:
		case QUORUM_ADMIN_PROMOTE_CLUSTER:
			quorum_demotion_handle_request(node, update, admin);
			break;
		case QUORUM_ADMIN_SET_ZONE:
		case QUORUM_ADMIN_SET_SITE:
		case QUORUM_ADMIN_PREFER:
		case QUORUM_ADMIN_SURVIVE_ZONE:
			quorum_placement_handle_request(node, update, admin);
			break;
		case QUORUM_ADMIN_ORDER:
			quorum_remote_switchover_forward_request(node, update, admin);
			break;
	}
}
