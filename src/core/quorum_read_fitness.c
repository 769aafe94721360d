/*
 * quorum_read_fitness.c
 *	  The definition of a standby that is fit for reads (rule Q9).
 *
 * Such a standby hears a leader, streams its WAL, replays it without delay, has no fault that
 * affects readers, and is not excluded by the operator.  The proxy, the HTTP health checks and the
 * status views all use this definition, for the local member and for the others.
 *
 * Each standby determines the conditions that only it can see (QuorumReport.read_obstacle) and
 * reports them to the leader, which passes them on in its heartbeats.
 */
#include "quorum_members.h"

#define FAULTS_THAT_AFFECT_READS \
	(QUORUM_DEGRADED_SESSIONS | QUORUM_DEGRADED_DATABASE | QUORUM_DEGRADED_DAMAGE)

/*
 * Return why "member" is not fit for reads as far as this node knows, or QUORUM_READS_FIT.  An
 * obstacle for which quorum_read_obstacle_is_replay_lag() holds is returned only if there is no
 * other.
 */
QuorumReadObstacle
quorum_read_obstacle(const QuorumView *view, const QuorumMemberView *member)
{
	const QuorumMemberView *leader = quorum_view_find(view, view->leader);

	if (member->is_leader || member->member.kind == QUORUM_WITNESS)
		return QUORUM_READS_NOT_STANDBY;
	if (leader == NULL || !leader->heard || !member->heard)
		return QUORUM_READS_NO_LEADER;
	if (member->recovering || member->diverged || (member->lacks & QUORUM_DEGRADED_STARTING) != 0)
		return QUORUM_READS_NOT_READY;
	if ((member->lacks & FAULTS_THAT_AFFECT_READS) != 0)
		return QUORUM_READS_FAULTY;
	if (member->report.read_obstacle != QUORUM_READS_FIT)
		return (QuorumReadObstacle) member->report.read_obstacle;

	/* These facts can be newer than the member's report. */
	if (view->role == QUORUM_ROLE_LEADER && member->stream_term != view->term)
		return QUORUM_READS_NOT_STREAMING;
	return member->report.late || member->report.data_age_us != 0 ? QUORUM_READS_DELAYED :
		QUORUM_READS_FIT;
}

/*
 * Return true if the obstacle only makes the data old.  A client that states its own limit for the
 * lag may accept such a standby.
 */
bool
quorum_read_obstacle_is_replay_lag(QuorumReadObstacle obstacle)
{
	return obstacle == QUORUM_READS_DELAYED || obstacle == QUORUM_READS_PAUSED ||
		obstacle == QUORUM_READS_STALLED;
}

/*
 * Return a description of an obstacle, as a constant string.
 */
const char *
quorum_read_obstacle_text(QuorumReadObstacle obstacle)
{
	switch (obstacle)
	{
		case QUORUM_READS_FIT:
			return "it is fit for reads";
		case QUORUM_READS_NOT_STANDBY:
			return "it is not a standby";
		case QUORUM_READS_NO_LEADER:
			return "it has no contact with a leader";
		case QUORUM_READS_NOT_READY:
			return "it is starting or recovering";
		case QUORUM_READS_FAULTY:
			return "it has a fault that affects sessions";
		case QUORUM_READS_EXCLUDED:
			return "quorum.serve_reads is off";
		case QUORUM_READS_NOT_STREAMING:
			return "it receives no WAL";
		case QUORUM_READS_DELAYED:
			return "its replay is delayed";
		case QUORUM_READS_PAUSED:
			return "its replay is paused";
		case QUORUM_READS_STALLED:
			return "its replay has stalled";
	}
	return "it reports a reason that this release does not know";
}
