/*
 * check_degradation.c
 *	  What quorum.check() finds out about members with which clients would miss something.
 */
#include "postgres.h"

#include "core/quorum_words.h"
#include "health/health.h"
#include "check.h"

/* E14.  Others lead first, and when they cannot, clients miss this. */
void
pgq_check_clients(PgqFound found, const QuorumView *view)
{
	pgq_serving_try_host();
	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *member = &view->members[i];
		QuorumLacks all = member->is_self ? member->lacks | pgq_serving_host_lacks() :
			view->role == QUORUM_ROLE_LEADER ? member->lacks & QUORUM_LACKS_FOLLOWERS : 0;
		char		lacks[2 * QUORUM_REASON_SIZE];

		if (all == 0 || member->member.kind != QUORUM_VOTER)
			continue;
		quorum_lacks_text(all, lacks, sizeof(lacks));
		found((all & QUORUM_LACKS_GRAVE) != 0 && member->is_leader ? "error" : "warning",
			  member->is_leader ? "Another member leads as soon as one is ready that does not lack it." :
			  "Members that lack less lead first.", "Its server log says more.",
			  member->is_leader ? "%s leads, and clients miss something: %s" :
			  "clients would miss something if %s led: %s", member->member.name, lacks);
	}
}
