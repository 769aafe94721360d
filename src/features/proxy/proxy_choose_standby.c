/*
 * proxy_choose_standby.c
 *	  Choose the target for a session with quorum.connect_to = standby.
 *
 * Only healthy standbys are eligible.  We prefer the zone of this server, since the client chose to
 * connect here, and then the lowest replay lag.  Standbys with similar lag are chosen at random.
 * Runs in the forwarding backend.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "common/pg_prng.h"

#include "base/shmem.h"
#include "core/quorum_members.h"
#include "proxy.h"

/* Replay lag is compared in units of this size, so that small differences do not matter. */
#define LAG_BUCKET_BYTES		(1024 * 1024)

#define OTHER_ZONE_PENALTY	(UINT64CONST(1) << 60)

static bool
is_eligible_standby(const QuorumView *view, const QuorumMemberView *member)
{
	return !member->is_self && member->heard && member->member.pg_port != 0 &&
		member->member.kind != QUORUM_WITNESS && !member->late && !member->recovering &&
		!member->diverged && !member->is_leader &&
		(view->role != QUORUM_ROLE_LEADER || member->stream_term == view->term) &&
		(member->lacks & (QUORUM_DEGRADED_SESSIONS | QUORUM_DEGRADED_DATABASE |
						  QUORUM_DEGRADED_DAMAGE)) == 0;
}

/*
 * Return true if this server is a standby that is fit for reads, so that a session with
 * quorum.connect_to = standby may stay here.  Reads only shared memory.
 */
bool
pgq_proxy_local_standby_is_fit(void)
{
	static QuorumView view;

	return RecoveryInProgress() && !pgq_shared->is_delayed && pgq_shmem_copy_view(&view) &&
		view.leader != QUORUM_NO_NODE;
}

/* Rank a standby by zone and then by replay lag.  Lower is better. */
static uint64
rank_standby(const QuorumMemberView *member, const QuorumMemberView *self,
			 const QuorumMemberView *leader)
{
	uint64		behind = leader->replay_lsn > member->replay_lsn ?
		leader->replay_lsn - member->replay_lsn : 0;
	bool		near = strcmp(member->member.zone, self->member.zone) == 0 &&
		strcmp(member->member.site, self->member.site) == 0;

	return behind / LAG_BUCKET_BYTES + (near ? 0 : OTHER_ZONE_PENALTY);
}

/*
 * Store in *target the best healthy standby that is not among the first "tries" entries of "tried".
 * Returns false if there is none or no leader is known.
 */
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
