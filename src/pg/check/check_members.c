/*
 * check_members.c
 *	  Checks of quorum.check() for degraded, duplicated and misconfigured members.
 *
 * Reports members that would serve clients poorly as leader, node IDs that two servers claim, and
 * members with a different cluster secret.
 */
#include "postgres.h"

#include "base/shmem.h"
#include "check.h"
#include "core/quorum_words.h"
#include "health/health.h"
#include "net/shared_strings.h"
#include "sql/sql.h"

/*
 * Report each voter that has a problem that would affect clients if it were the leader, or that
 * does affect them because it is the leader.  Elections prefer members without such problems, but
 * choose one with them if they must (rule E14).  The findings belong to the topic "clients".
 */
void
pgq_check_degraded_members(PgqReportFinding report, const QuorumView *view)
{
	pgq_health_check_host_compat();
	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *member = &view->members[i];
		QuorumDegradation all = member->is_self ? member->lacks | pgq_health_host_problems() :
			view->role == QUORUM_ROLE_LEADER ? member->lacks & QUORUM_DEGRADED_FOLLOWERS : 0;
		char		description[2 * QUORUM_REASON_SIZE];

		if (all == 0 || member->member.kind != QUORUM_VOTER)
			continue;
		quorum_lacks_text(all, description, sizeof(description));
		report((all & QUORUM_DEGRADED_SEVERE) != 0 && member->is_leader ? "error" : "warning",
			   member->is_leader ? "Another member leads as soon as one is ready that does not lack it." :
			   "Members that lack less lead first.", "Its server log says more.",
			   member->is_leader ? "%s leads, and clients miss something: %s" :
			   "clients would miss something if %s led: %s", member->member.name, description);
	}
}

/*
 * Return true if the member at this index is connected, but has a cluster secret that this server
 * no longer accepts.  Connections survive a reload, so the mismatch would otherwise show only at
 * the next reconnect.
 */
static bool
has_mismatched_secret(const QuorumView *view, int index)
{
	const QuorumMemberView *member = &view->members[index];

	return !member->is_self && member->heard &&
		(pg_atomic_read_u32(&pgq_shared->secret_rejected_mask) >> index & 1) != 0;
}

/*
 * Report, under the topic "members", each member that two servers claim to be or that has a
 * different cluster secret.
 */
void
pgq_check_member_identities(PgqReportFinding report, const QuorumView *view)
{
	for (int i = 0; i < view->member_count; i++)
	{
		const char *name = view->members[i].member.name;

		if (pgq_member_is_duplicated(view, &view->members[i]))
			report("error", "One of them is a copy, maybe of the whole machine. The server log says where it is.",
				   "Stop the copy. Then restart the other one if it is refused, too.",
				   PGQ_DUPLICATE_ID_TEXT " %s", name);
		if (has_mismatched_secret(view, i))
			report("error", "This server will refuse its next connection.",
				   "Correct the files with the secret, and reload.", "%s has another secret", name);
	}
}
