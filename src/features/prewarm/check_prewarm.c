/*
 * check_prewarm.c
 *	  What quorum.check() says of the next leader: how many of the pages in use it has in memory.
 */
#include "postgres.h"

#include "core/quorum_members.h"
#include "prewarm.h"

/* Only a leader knows it; a member that has had no list yet says nothing. */
void
pgq_check_prewarm(PgqReportFinding found, const QuorumView *view)
{
	const QuorumMemberView *successor = quorum_view_find(view, view->outlook.heir);
	int			percent = successor == NULL ? -1 : pgq_prewarm_level_to_percent(successor->warm);

	if (view->role == QUORUM_ROLE_LEADER && percent >= 0)
		found("ok", pg_atomic_read_u32(&pgq_prewarm->pages_truncated) == 0 ? NULL :
			  "There are too many files to count all: most small ones are left out.", NULL, "%s has %d %% of the pages in memory that are in use on the leader",
			  successor->member.name, percent);
}
