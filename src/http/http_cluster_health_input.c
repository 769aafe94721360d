/*
 * http_cluster_health_input.c
 *	  Derive the input of the cluster health classification from a snapshot.
 *
 * The classification itself is in http_cluster_health.c.  It uses only current information.  The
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
	return member->source != QUORUM_NO_NODE && member->source != view->node_id &&
		member->stream_term == view->term;
}

/* Return the problem that the leader has reported for this member, or NULL. */
static const char *
find_leader_report(const QuorumView *view, const QuorumMemberView *member)
{
	const char *report = view->leader_report;
	size_t		length = strlen(member->member.name);

	return strncmp(report, member->member.name, length) == 0 &&
		(report[length] == ' ' || report[length] == ':') ? report : NULL;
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
	const char *report = find_leader_report(view, member);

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
	return report != NULL &&
		strstr(report, HTTP_NO_WAL_TEXT) == report + strlen(member->member.name);
}

/*
 * Fill in the health information for the member at the given index.  *health must be zeroed by the
 * caller.
 */
static void
fill_member_health(const HttpSnapshot *snapshot, const HttpLiveStatus *live, int index,
				   HttpMemberHealth *health)
{
	const QuorumView *view = &snapshot->view;
	const QuorumMemberView *member = &view->members[index];
	const HttpMemberStats *stats = &snapshot->members[index];
	const char *own_reason = member->is_self ? snapshot->notice : member->reason;

	health->name = member->member.name;
	health->votes = member->member.kind != QUORUM_LEARNER;
	health->leads = member->is_leader;
	health->reachable = http_member_is_reachable(view, member);
	health->not_streaming = http_member_lacks_stream(snapshot, live, index);
	health->leader_report = find_leader_report(view, member);
	if (own_reason[0] != '\0')
		health->reason = health->own_reason = own_reason;
	if (member->member.kind == QUORUM_VOTER && !member->is_self)
		health->unelectable_reason = stats->unelectable_reason[0] != '\0' ?
			stats->unelectable_reason : quorum_member_unfit(member);
	if (member->member.kind == QUORUM_WITNESS && member->space_low)
		health->own_reason = QUORUM_FULL_TEXT;
}

/*
 * Return true if the member is this node or was heard from recently.  Only a leader monitors
 * learners, so they are assumed to be reachable while there is no leader.
 */
bool
http_member_is_reachable(const QuorumView *view, const QuorumMemberView *member)
{
	return member->is_self || member->heard ||
		(view->leader == QUORUM_NO_NODE && member->member.kind == QUORUM_LEARNER);
}

/*
 * Classify the cluster's health from a snapshot.  The result is HTTP_STANDALONE if this node is not
 * a member.  Problem texts are copied into the report, but report->leader points into the snapshot.
 */
void
http_build_health_report(const HttpSnapshot *snapshot, const HttpLiveStatus *live,
						 HttpHealthReport *report)
{
	const QuorumView *view = &snapshot->view;
	const QuorumMemberView *successor = quorum_view_find(view, view->outlook.heir);
	HttpCluster cluster;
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
	cluster.voters = view->outlook.voters;
	cluster.needed = view->outlook.needed;
	cluster.reachable = view->outlook.reachable;
	cluster.successor = successor != NULL ? successor->member.name : NULL;
	cluster.successor_problems = snapshot->successor_problems[0] != '\0' ?
		snapshot->successor_problems : NULL;
	cluster.fatal_zone = view->outlook.fatal_zone[0] != '\0' ? view->outlook.fatal_zone : NULL;
	if (view->leader == QUORUM_NO_NODE && snapshot->notice[0] != '\0')
		cluster.no_leader_reason = snapshot->notice;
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
	http_classify_cluster_health(&cluster, report);
	if (!snapshot->is_member)
		report->health = HTTP_STANDALONE;
}
