/*
 * staggered_restart.c
 *	  Standbys that restart over the same record of the WAL do so one after the other.
 *
 * They come to it at the same moment.  If all restarted then, no client could read, and commits
 * would wait.  Those whose turn has not come replay nothing, but they receive WAL, and commits
 * count on them.
 *
 * Rules: H48.
 */
#include "postgres.h"

#include "access/xlogrecovery.h"
#include "postmaster/startup.h"

#include "base/compat.h"
#include "base/shmem.h"
#include "boot.h"

/* A voter that takes longer, or has been away for longer, is not waited for. */
#define MAX_WAIT_US	(60 * INT64CONST(1000000))
#define POLL_US		100000L

/*
 * Has a voter with a lower number not replayed the record yet?  Nobody waits without a leader, nor
 * who has just been elected: others wait for him.
 */
static bool
other_voter_restarts_first(void)
{
	static QuorumView view;
	XLogRecPtr	replay_lsn = GetXLogReplayRecPtr(NULL);

	if (!pgq_shmem_copy_view(&view) || view.leader == QUORUM_NO_NODE ||
		view.leader == view.node_id)
		return false;
	for (int i = 0; i < view.member_count; i++)
	{
		const QuorumMemberView *member = &view.members[i];

		if (member->member.kind == QUORUM_VOTER && member->member.id < view.node_id &&
			!member->is_leader && member->heard_ago_us < MAX_WAIT_US && member->replay_lsn <= replay_lsn)
			return true;
	}
	return false;
}

void
pgq_stagger_restart(void)
{
	uint64		until = pgq_now_mono() + (uint64) MAX_WAIT_US;

	while (pgq_now_mono() < until && other_voter_restarts_first())
	{
		pg_atomic_write_u32(&pgq_shared->replay_awaits_restart, 1);
		ProcessStartupProcInterrupts();
		pg_usleep(POLL_US);
	}
}
