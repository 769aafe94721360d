/*
 * check_prewarm.c
 *	  quorum.check(): page cache state of the next leader.
 */
#include "postgres.h"

#include "core/quorum_members.h"
#include "prewarm.h"

/*
 * Report what percentage of the leader's cached pages is also in memory on the standby most likely
 * to become the next leader.  Reports only on the leader, and only if that standby has sent a
 * percentage.  Called by quorum.check() for topic "failover".
 */
void
pgq_check_successor_prewarm_percent(PgqReportFinding found, const QuorumView *view)
{
	const QuorumMemberView *successor = quorum_view_find(view, view->outlook.heir);
	int			percent = successor == NULL ? -1 :
		pgq_prewarm_level_to_percent(successor->report.warm);

	if (view->role == QUORUM_ROLE_LEADER && percent >= 0)
		found("ok", pg_atomic_read_u32(&pgq_prewarm->pages_truncated) == 0 ? NULL :
			  "There are too many files to examine all of them, so most small files were skipped.", NULL, "%s has cached %d %% of the pages that the leader uses",
			  successor->member.name, percent);
}
