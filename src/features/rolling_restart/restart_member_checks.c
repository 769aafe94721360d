/*
 * restart_member_checks.c
 *	  Health and availability checks on members during a rolling restart.
 *
 * These functions tell from the cluster view whether a member can be restarted without losing the
 * quorum, and whether it has recovered from its restart.  They run on the leader, mostly in the
 * rolling restart worker (restart_worker.c), which acts on the results.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "storage/lwlock.h"

#include "base/files.h"
#include "base/shmem.h"
#include "rolling_restart.h"
#include "sql/sql.h"
#include "commit/switchover_target_connectable.h"

/*
 * Return true if no other member is a voter with data, so that none could take over as leader.
 */
bool
pgq_rolling_is_only_voter(const QuorumView *view)
{
	for (int i = 0; i < view->member_count; i++)
	{
		if (!view->members[i].is_self && view->members[i].member.kind == QUORUM_VOTER)
			return false;
	}
	return true;
}

/*
 * Return true if the member has recovered from its restart.  Otherwise store the cause in reason
 * (QUORUM_REASON_SIZE bytes).
 *
 * When we first notice that the member has restarted, we remember our own flush LSN.  The member
 * must be streaming and must have flushed WAL up to that LSN.  A voter must also have replayed that
 * WAL and count as a synchronous standby.  The leader itself is always healthy.  The LSN is
 * remembered for only one member at a time.
 */
bool
pgq_rolling_member_is_healthy(const QuorumView *view, const QuorumMemberView *member, char *reason)
{
	static QuorumNodeId id;		/* member that target_lsn was recorded for */
	static uint64 boot_nonce;
	static XLogRecPtr target_lsn;	/* our flush LSN when we first saw this boot_nonce */
	QuorumReason buffer;
	const char *problem = pgq_reason_not_electable(view, member, &buffer);

	if (member->is_self)
		return true;
	if (id != member->member.id || boot_nonce != pgq_member_boot_nonce(member->member.id))
	{
		id = member->member.id;
		boot_nonce = pgq_member_boot_nonce(member->member.id);
		target_lsn = GetFlushRecPtr(NULL);
	}
	if (member->heard && member->stream_term == view->term && member->stream_flush >= target_lsn &&
		!member->recovering && !member->diverged && !member->member.left_out &&
		(member->member.kind != QUORUM_VOTER ||
		 (member->in_sync_rule && member->replay_lsn >= target_lsn)))
		return true;
	if (problem == NULL || member->member.kind == QUORUM_LEARNER)
		problem = member->stream_term != view->term ? "it does not stream" : "it has not caught up";
	strlcpy(reason, problem, QUORUM_REASON_SIZE);
	return false;
}

/*
 * Return true if the member is reachable, streams in the current term and can acknowledge commits.
 */
static bool
is_active_sync_standby(const QuorumView *view, const QuorumMemberView *member)
{
	return member->heard && member->in_sync_rule && member->stream_term == view->term &&
		!member->diverged;
}

/*
 * Check whether a majority of the voters and witnesses stays reachable while "member" restarts.  If
 * not, return one of the unreachable ones.  Otherwise return NULL.  We also return NULL if the
 * cluster has only two votes, since restarting one of them can never leave a majority.
 *
 * The majority is needed to exclude the restarting member from the synchronous standbys (rule M4).
 * Without it, commits would wait for that member and the leader lease would expire.
 */
static const QuorumMemberView *
find_missing_majority_voter(const QuorumView *view, const QuorumMemberView *member)
{
	const QuorumMemberView *missing = NULL;
	int			votes = 0;
	int			available = 0;

	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *other = &view->members[i];

		if (other->member.kind == QUORUM_LEARNER)
			continue;
		votes++;
		if (other == member)
			continue;
		available += other->heard;
		missing = other->heard ? missing : other;
	}
	return votes > 2 && available <= votes / 2 ? missing : NULL;
}

/*
 * Return true if commits and elections can continue while the member restarts.  Otherwise store the
 * cause in reason (QUORUM_REASON_SIZE bytes).
 *
 * We require as many other synchronous standbys as a commit needs.  Restarting the leader requires
 * one more, because one standby will become the new leader.  The extra one is not needed if more
 * witnesses are reachable than servers are already excluded from the synchronous standbys, since
 * the old leader can then be excluded too.
 *
 * We never require more standbys than exist; otherwise a cluster of two voters could not be
 * restarted.  The leader's restart begins a new term, so it also waits for rewinds (rule T13).
 */
bool
pgq_rolling_member_can_restart(const QuorumView *view, const QuorumMemberView *member, char *reason)
{
	int			others = 0;
	int			available = 0;
	int			witnesses = 0;
	int			left_out = 0;
	int			need = view->sync.need;
	const QuorumMemberView *missing = find_missing_majority_voter(view, member);
	const QuorumMemberView *repairing = pgq_switchover_find_repairing(view);

	if (member->is_self && repairing != NULL)
		return pgq_because(reason, "member \"%s\" is being rewound or cloned", repairing->member.name);
	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *other = &view->members[i];

		witnesses += other->member.kind == QUORUM_WITNESS && other->heard;
		left_out += other->member.left_out;
		if (other->is_self || other == member || other->member.kind != QUORUM_VOTER)
			continue;
		others++;
		available += is_active_sync_standby(view, other);
	}
	if (member->is_self && left_out >= witnesses)
		need++;
	need = Min(need, others);
	if (available < need)
		return pgq_because(reason, "%d of %d other standbys in sync, %d needed", available, others, need);
	if (missing != NULL)
		return pgq_because(reason, "%s \"%s\" is not reachable",
						   missing->member.kind == QUORUM_WITNESS ? "witness" : "member",
						   missing->member.name);
	return true;
}
