/*
 * successor_probe.c
 *	  Find the best successor from which this leader could replicate.
 */
#include "postgres.h"

#include "base/shmem.h"
#include "blocking_tasks_and_probes.h"
#include "core/quorum_members.h"

/*
 * Return the named voter, or the best member that could take over if name is empty.  Members whose
 * index is a bit of "excluded" do not count.  Returns NULL if there is none.
 */
const QuorumMemberView *
pgq_successor_find_best(const QuorumView *view, const char *name, uint32 excluded)
{
	const QuorumMemberView *best = NULL;

	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *member = &view->members[i];

		if (member->is_self || member->member.kind != QUORUM_VOTER || (excluded >> i & 1) != 0 ||
			(name[0] != '\0' ? strcmp(name, member->member.name) != 0 : !member->can_take_over))
			continue;
		if (best == NULL || quorum_member_is_better_successor(member, best))
			best = member;
	}
	return best;
}

/*
 * Test the candidates of pgq_successor_find_best() from the best down, and return the first one
 * that this server could follow, or NULL.  *refused and "reason" describe the last failure.
 */
const QuorumMemberView *
pgq_successor_find_connectable(const QuorumView *view, const char *name,
							   const QuorumMemberView **refused, char *reason)
{
	const QuorumMemberView *best;
	uint32		excluded = 0;

	while ((best = pgq_successor_find_best(view, name, excluded)) != NULL &&
		   pgq_connection_probe_cannot_follow(&best->member, reason))
	{
		excluded |= 1 << (best - view->members);
		*refused = best;
		pgq_maintenance_probe_soon();	/* the next election must know too (rule E20) */
	}
	return best;
}

/* Publish the best successor that passes the test.  Runs in the maintenance worker. */
void
pgq_successor_probe_and_publish(void)
{
	static QuorumView view;
	const QuorumMemberView *best = NULL;
	const QuorumMemberView *refused;
	char		reason[QUORUM_REASON_SIZE];

	if (pgq_shmem_copy_view(&view))
		best = pgq_successor_find_connectable(&view, "", &refused, reason);
	pg_atomic_write_u64(&pgq_shared->probed_successor,
						(best != NULL ? best->member.id : QUORUM_NO_NODE) + UINT64CONST(1));
	pgq_shmem_wake_worker();
}
