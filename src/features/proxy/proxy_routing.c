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
#define LEVEL_BYTES		(1024 * 1024)

#define ANOTHER_ZONE	(UINT64CONST(1) << 60)

static bool
is_healthy(const QuorumView *view, const QuorumMemberView *member)
{
	return !member->is_self && member->heard && member->member.pg_port != 0 &&
		member->member.kind != QUORUM_WITNESS && !member->late && !member->recovering &&
		!member->diverged && !member->is_leader &&
		(view->role != QUORUM_ROLE_LEADER || member->stream_term == view->term) &&
		(member->lacks & (QUORUM_LACKS_SESSIONS | QUORUM_LACKS_DATABASE)) == 0;
}

/* Lower is better. */
static uint64
rank(const QuorumMemberView *member, const QuorumMemberView *self, const QuorumMemberView *leader)
{
	uint64		behind = leader->replay_lsn > member->replay_lsn ?
		leader->replay_lsn - member->replay_lsn : 0;
	bool		near = strcmp(member->member.zone, self->member.zone) == 0 &&
		strcmp(member->member.site, self->member.site) == 0;

	return behind / LEVEL_BYTES + (near ? 0 : ANOTHER_ZONE);
}

bool
pgq_relay_find_standby(const QuorumView *view, const QuorumNodeId *tried, int tries,
					   QuorumMember *place)
{
	const QuorumMemberView *self = quorum_view_find(view, view->node_id);
	const QuorumMemberView *leader = quorum_view_find(view, view->leader);
	const QuorumMemberView *best = NULL;
	uint64		best_rank = PG_UINT64_MAX;
	uint32		level = 0;

	for (int i = 0; i < view->member_count && self != NULL && leader != NULL; i++)
	{
		const QuorumMemberView *member = &view->members[i];
		uint64		its_rank = rank(member, self, leader);
		bool		again = false;

		for (int j = 0; j < tries; j++)
			again |= tried[j] == member->member.id;
		if (again || !is_healthy(view, member) || its_rank > best_rank)
			continue;
		level = its_rank < best_rank ? 1 : level + 1;
		best_rank = its_rank;
		if (pg_prng_double(&pg_global_prng_state) * level < 1.0)
			best = member;
	}
	if (best != NULL)
		*place = best->member;
	return best != NULL;
}
