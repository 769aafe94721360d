/*
 * http_cluster_health_input.c
 *	  Derive the input of the cluster health classification from a snapshot.
 *
 * The classification itself is in classify.c.  It uses only current information.  The
 * findings of quorum.check(), which may be a minute old, are displayed separately.
 */
#include "http.h"

#include <string.h>

#include "core/quorum_members.h"

/*
 * Return true if the member streams the current term's WAL from a member other than this node.
 * Standbys in a remote data center do that, so that the WAL crosses the link only once (rule I1).
 */
static bool
is_cascading_standby(const QuorumView *view, const QuorumMemberView *member)
{
	return member->report.source != QUORUM_NO_NODE && member->report.source != view->node_id &&
		member->stream_term == view->term;
}

/*
 * Return true if this node knows that the standby at the given index receives no WAL.  The leader
 * knows that about every standby, and a standby about itself and from the leader's report.
 */
bool
http_member_lacks_stream(const HttpSnapshot *snapshot, const HttpLiveStatus *live, int index)
{
	const QuorumView *view = &snapshot->view;
	const QuorumMemberView *member = &view->members[index];

	/* A witness without a vote is listed as a learner. */
	if (member->is_leader || member->member.kind == QUORUM_WITNESS ||
		member->member.becomes == QUORUM_WITNESS)
		return false;
	if (live->serves)
		return snapshot->members[index].walsender_state == NULL && !member->is_self &&
			!is_cascading_standby(view, member);
	if (member->is_self && snapshot->server.present && view->leader_serves &&
		!snapshot->server.streams)
		return true;

	/* The first report of a new leader takes a second, but its heartbeats show who follows it. */
	if (view->leader_serves && !member->is_self && member->position.tli < view->term &&
		(member->report.read_obstacle == QUORUM_READS_NOT_READY ||
		 member->report.read_obstacle == QUORUM_READS_NOT_STREAMING))
		return true;
	return pgq_reason_kind(&member->leader_report) == PGQ_PROBLEM_NO_WAL;
}

/*
 * Fill in the health information for the member at the given index.  *health must be zeroed by the
 * caller.
 */
static void
fill_member_health(const HttpSnapshot *snapshot, const HttpLiveStatus *live, int index,
				   PgqMemberHealth *health)
{
	const QuorumView *view = &snapshot->view;
	const QuorumMemberView *member = &view->members[index];
	const HttpMemberStats *stats = &snapshot->members[index];
	const QuorumReason *own_reason = member->is_self ? &snapshot->notice : &member->reason;

	health->name = member->member.name;
	health->votes = member->member.kind != QUORUM_LEARNER;
	health->witness = member->member.kind == QUORUM_WITNESS;
	health->leads = member->is_leader;
	health->out_of_sync = member->member.left_out;
	health->reachable = member->is_self || member->heard;
	health->outdated = stats->unelectable_reason.kind == PGQ_PROBLEM_OUTDATED;
	health->not_streaming = http_member_lacks_stream(snapshot, live, index);
	if (own_reason->text[0] != '\0')
		health->reason = health->own_reason = own_reason->text;
	else if (member->has_left || member->report.read_obstacle == QUORUM_READS_NOT_READY)
		health->reason = member->has_left ? "it has stopped or is restarting" : "it is starting";
	health->own_kind = pgq_reason_kind(own_reason);
	if (member->member.kind == QUORUM_VOTER && !member->is_self)
	{
		health->unelectable_reason = stats->unelectable_reason.text[0] != '\0' ?
			stats->unelectable_reason.text : quorum_member_unfit(member);
		health->unelectable_kind = pgq_reason_kind(&stats->unelectable_reason);
	}
	if (member->handed_over && health->not_streaming && health->unelectable_reason == NULL)
		health->own_kind = PGQ_PROBLEM_HANDED_OVER;
	if (member->member.kind == QUORUM_WITNESS && member->report.space_low)
	{
		health->own_reason = QUORUM_FULL_TEXT;
		health->own_kind = PGQ_PROBLEM_DISK_FULL;
	}
	health->reported = member->leader_report.text[0] != '\0' ? member->leader_report.text : NULL;
	health->reported_kind = pgq_reason_kind(&member->leader_report);
}

/*
 * Classify the cluster's health from a snapshot.  The result is PGQ_STANDALONE if this node is not
 * a member.  Problem texts are copied into the report, but report->leader points into the snapshot.
 */
void
http_build_health_report(const HttpSnapshot *snapshot, const HttpLiveStatus *live,
						 PgqHealthReport *report)
{
	const QuorumView *view = &snapshot->view;
	const QuorumMemberView *successor = quorum_view_find(view, view->outlook.heir);
	PgqCluster cluster;
	char		paused[40] = "";
	HttpBuffer	text;

	memset(&cluster, 0, sizeof(cluster));
	for (int i = 0; i < view->member_count && snapshot->is_member; i++)
	{
		const QuorumMemberView *member = &view->members[i];

		fill_member_health(snapshot, live, i, &cluster.members[cluster.count++]);
		if (!member->is_leader)
			continue;
		cluster.leader = member->member.name;
		cluster.serves = member->is_self ? live->serves : view->leader_serves;
	}
	cluster.manual_failover = view->manual_failover;
	cluster.voters = view->outlook.voters;
	cluster.needed = view->outlook.needed;
	cluster.reachable = view->outlook.reachable;
	cluster.successor = successor != NULL && (view->outlook.works || view->paused_until != 0) ?
		successor->member.name : NULL;
	cluster.successor_problems = snapshot->successor_problems[0] != '\0' ?
		snapshot->successor_problems : NULL;
	cluster.fatal_zone = view->outlook.fatal_zone[0] != '\0' ? view->outlook.fatal_zone : NULL;
	if ((view->leader == QUORUM_NO_NODE && snapshot->notice.text[0] != '\0') ||
		snapshot->notice.kind == PGQ_PROBLEM_NO_LEADER)
	{
		cluster.no_leader_reason = snapshot->notice.text;
		cluster.no_leader_kind = pgq_reason_kind(&snapshot->notice);
	}
	if (view->removed)
		cluster.removed = snapshot->name;
	if (view->paused_until == 0 && cluster.voters - cluster.reachable >= cluster.needed)
		cluster.isolated = snapshot->name;
	if (view->paused_until != 0)
	{
		http_buf_init(&text, paused, sizeof(paused) - 1);
		http_buf_append_timestamp(&text, view->paused_until, 0);
		http_buf_append(&text, " UTC");
		cluster.paused = paused;
	}
	pgq_classify_cluster_health(&cluster, report);
	if (!snapshot->is_member)
		report->health = PGQ_STANDALONE;
}
