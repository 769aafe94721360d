/*
 * proxy_routing.c
 *	  Which standby gets a session that wants one.
 *
 * A healthy one: in the zone of this server, which the client has chosen, rather than in another
 * one, then the one that is least behind.  Chance chooses among those that are about level.
 */
#include "postgres.h"

#include "common/pg_prng.h"

#include "core/quorum_members.h"
#include "proxy.h"

/* What one lacks more than another, in bytes, without being worse. */
#define LAG_BUCKET_BYTES		(1024 * 1024)

#define OTHER_ZONE_PENALTY	(UINT64CONST(1) << 60)

static bool
is_eligible_standby(const QuorumView *view, const QuorumMemberView *member)
{
	return !member->is_self && member->heard && member->member.pg_port != 0 &&
		member->member.kind != QUORUM_WITNESS && !member->late && !member->recovering &&
		!member->diverged && !member->is_leader &&
		(view->role != QUORUM_ROLE_LEADER || member->stream_term == view->term) &&
		(member->lacks & (QUORUM_DEGRADED_SESSIONS | QUORUM_DEGRADED_DATABASE)) == 0;
}

/* Lower is better. */
static uint64
rank_standby(const QuorumMemberView *member, const QuorumMemberView *self, const QuorumMemberView *leader)
{
	uint64		behind = leader->replay_lsn > member->replay_lsn ?
		leader->replay_lsn - member->replay_lsn : 0;
	bool		near = strcmp(member->member.zone, self->member.zone) == 0 &&
		strcmp(member->member.site, self->member.site) == 0;

	return behind / LAG_BUCKET_BYTES + (near ? 0 : OTHER_ZONE_PENALTY);
}

bool
pgq_proxy_choose_standby(const QuorumView *view, const QuorumNodeId *tried, int tries,
					   QuorumMember *target)
{
	const QuorumMemberView *self = quorum_view_find(view, view->node_id);
	const QuorumMemberView *leader = quorum_view_find(view, view->leader);
	const QuorumMemberView *best = NULL;
	uint64		best_rank = PG_UINT64_MAX;
	uint32		ties = 0;

	for (int i = 0; i < view->member_count && self != NULL && leader != NULL; i++)
	{
		const QuorumMemberView *member = &view->members[i];
		uint64		its_rank = rank_standby(member, self, leader);
		bool		already_tried = false;

		for (int j = 0; j < tries; j++)
			already_tried |= tried[j] == member->member.id;
		if (already_tried || !is_eligible_standby(view, member) || its_rank > best_rank)
			continue;
		ties = its_rank < best_rank ? 1 : ties + 1;
		best_rank = its_rank;
		if (pg_prng_double(&pg_global_prng_state) * ties < 1.0)
			best = member;
	}
	if (best != NULL)
		*target = best->member;
	return best != NULL;
}
