/*
 * staggered_restart.c
 *	  Stagger restarts of standbys that the same WAL record triggers.
 *
 * A WAL record can require larger settings than the standbys have, and all of them reach it at the
 * same time (hazard H48).  If they restarted together, no client could read from a standby and
 * commits would wait.  They therefore restart in order of node ID.  A waiting standby replays
 * nothing, but it still receives WAL and counts toward the commit quorum.
 *
 * Runs in the startup process.
 */
#include "postgres.h"

#include "access/xlogrecovery.h"
#include "postmaster/startup.h"

#include "base/compat.h"
#include "base/shmem.h"
#include "boot.h"

/*
 * Longest wait for other voters.  A voter that has been silent for longer than this is not waited
 * for at all.
 */
#define MAX_WAIT_US	(60 * INT64CONST(1000000))
#define POLL_US		100000L

/*
 * Return true if another standby should restart before this one: a voter with a lower node ID that
 * has not yet replayed past the WAL record that forces the restart.  Returns false if there is no
 * leader or this member has just been elected, because the cluster then needs us back as soon as
 * possible.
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
			!member->is_leader && member->heard_ago_us < MAX_WAIT_US &&
			member->replay_lsn <= replay_lsn)
			return true;
	}
	return false;
}

/*
 * Wait, for at most MAX_WAIT_US, until the voters with lower node IDs have restarted and replayed
 * the current record.  Called in the startup process before it requests a restart that the other
 * standbys need as well.
 */
void
pgq_wait_for_lower_id_voters_to_restart(void)
{
	uint64		until = pgq_now_mono() + (uint64) MAX_WAIT_US;

	while (pgq_now_mono() < until && other_voter_restarts_first())
	{
		pg_atomic_write_u32(&pgq_shared->replay_awaits_restart, 1);
		ProcessStartupProcInterrupts();
		pg_usleep(POLL_US);
	}
}
