/*
 * plan_members.c
 *	  What the leader of a rolling restart sees of the members: who is healthy, who can be spared.
 *
 * Not here: what follows from it (plan_run.c).
 */
#include "postgres.h"

#include "access/xlog.h"
#include "storage/lwlock.h"

#include "base/files.h"
#include "base/shmem.h"
#include "rolling.h"
#include "sql/sql.h"

uint64
pgq_member_boot_nonce(const QuorumMemberView *member)
{
	uint64		boot_nonce = 0;

	if (member->is_self)
		return pgq_shared->boot_nonce;
	LWLockAcquire(pgq_shared->lock, LW_SHARED);
	for (int i = 0; i < PGQ_INCARNATIONS_MAX; i++)
	{
		if (pgq_shared->incarnations[i].id == member->member.id)
			boot_nonce = pgq_shared->incarnations[i].boot_nonce;
	}
	LWLockRelease(pgq_shared->lock);
	return boot_nonce;
}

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

bool
pgq_rolling_member_is_healthy(const QuorumView *view, const QuorumMemberView *member, char *reason)
{
	static QuorumNodeId id;		/* which one was seen to come back … */
	static uint64 boot_nonce;
	static XLogRecPtr target_lsn;		/* … when the log had this length */
	const char *problem = pgq_reason_not_electable(view, member, reason);

	if (member->is_self)
		return true;
	if (id != member->member.id || boot_nonce != pgq_member_boot_nonce(member))
	{
		id = member->member.id;
		boot_nonce = pgq_member_boot_nonce(member);
		target_lsn = GetFlushRecPtr(NULL);
	}
	if (member->heard && member->stream_term == view->term && member->stream_flush >= target_lsn &&
		!member->recovering && !member->diverged && !member->member.left_out &&
		(member->member.kind != QUORUM_VOTER ||
		 (member->in_sync_rule && member->replay_lsn >= target_lsn)))
		return true;
	if (problem == NULL || member->member.kind == QUORUM_LEARNER)
		problem = member->stream_term != view->term ? "it does not stream" : "it has not caught up";
	if (problem != reason)
		strlcpy(reason, problem, QUORUM_REASON_SIZE);
	return false;
}

static bool
is_active_sync_standby(const QuorumView *view, const QuorumMemberView *member)
{
	return member->heard && member->in_sync_rule && member->stream_term == view->term &&
		!member->diverged;
}

/*
 * Without a majority of the votes nobody can be left out (M4): commits would wait for that member,
 * and a lease would end.  NULL = the others have one, or never could.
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
 * With two voters nobody is spare: then it is enough that no third one is missing.  Behind a leader
 * that restarts one of the others leads, and needs as many beside itself, unless there are enough
 * witnesses to leave one more server out.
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
