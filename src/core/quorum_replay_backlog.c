/*
 * quorum_replay_backlog.c
 *	  Measure how fast each member replays its backlog, and estimate the time that is left.
 *
 * The size of a backlog says little: replay is a hundred times slower if it must read data pages
 * from disk.  Every node measures all members by the positions that they report anyway, so this
 * works for members of any release.  Implements rule T14.
 *
 * A member that has caught up replays only as fast as the leader writes, so its speed is forgotten.
 * The time during which replay is stalled is not counted either, because a leader change ends
 * pauses and cancels conflicting queries.
 */
#include "quorum_replay_backlog.h"

#include <string.h>

#include "quorum_internal.h"

#define SECOND_US			INT64_C(1000000)
#define MEASURED_MIN_BYTES	(UINT64_C(64) * 1024)	/* a smaller backlog counts as none */
#define WINDOW_US			(SECOND_US / 2) /* replay time for one measurement */
#define AVERAGED_WINDOWS	8
#define ESTIMATE_MAX_S		(UINT64_C(365) * 86400)
#define SHORT_REPLAY_US		(QUORUM_SHORT_REPLAY_S * SECOND_US)

/* A longer replay is reported, once the estimate has been that high for LONG_REPLAY_GRACE_US. */
#define LONG_REPLAY_US			(30 * SECOND_US)
#define LONG_REPLAY_GRACE_US	(10 * SECOND_US)

/* Return the time that a backlog takes at a speed, or 0 if the speed is not known. */
static QuorumTime
replay_time(uint64_t backlog, uint64_t bytes_per_s)
{
	if (bytes_per_s == 0)
		return 0;
	if (backlog / bytes_per_s >= ESTIMATE_MAX_S)
		return (QuorumTime) ESTIMATE_MAX_S * SECOND_US;
	return (QuorumTime) ((double) backlog / (double) bytes_per_s * SECOND_US);
}

static void
add_progress(QuorumReplayMeter *meter, uint64_t bytes, QuorumTime elapsed_us)
{
	meter->window_bytes += bytes;
	meter->window_us += elapsed_us;
	if (meter->window_us < WINDOW_US)
		return;
	meter->recent_speed = meter->window_bytes * SECOND_US / (uint64_t) meter->window_us;
	meter->average_speed = meter->average_speed == 0 ? meter->recent_speed :
		(meter->average_speed * (AVERAGED_WINDOWS - 1) + meter->recent_speed) / AVERAGED_WINDOWS;
	meter->window_bytes = 0;
	meter->window_us = 0;
}

static void
measure_member(const QuorumNode *node, QuorumReplayMeter *meter, QuorumLsn received,
			   QuorumLsn replayed)
{
	uint64_t	backlog = quorum_replay_backlog(received, replayed);
	QuorumTime	elapsed_us = node->now.mono - meter->advanced_at;

	/* The replay position goes back when the member restarts. */
	if (backlog < MEASURED_MIN_BYTES || replayed < meter->replay_lsn)
		memset(meter, 0, sizeof(*meter));
	if (backlog < MEASURED_MIN_BYTES)
		return;

	/* A member reports several times within a lease, so a longer silence is a standstill. */
	if (meter->backlog == 0 || elapsed_us > node->config.lease_us + WINDOW_US)
		meter->recent_speed = 0;
	else if (replayed > meter->replay_lsn)
		add_progress(meter, replayed - meter->replay_lsn, elapsed_us);
	if (replayed > meter->replay_lsn)
		meter->advanced_at = node->now.mono;
	meter->replay_lsn = replayed;
	meter->backlog = backlog;

	if (replay_time(backlog, meter->average_speed) <= LONG_REPLAY_US)
		meter->long_since = 0;
	else if (meter->long_since == 0)
		meter->long_since = node->now.mono;
}

/*
 * Update the measurements of all members, including this one.  Called after each event.
 */
void
quorum_replay_measure(QuorumNode *node)
{
	for (int i = 0; i < node->hard.members.count; i++)
	{
		QuorumPeer *peer = &node->peers[i];

		if (peer->id != node->hard.node_id)
			measure_member(node, &peer->replay, peer->position.lsn, peer->replay_lsn);
		else
			measure_member(node, &peer->replay,
						   node->facts.position.lsn - node->facts.incomplete_bytes,
						   node->facts.phase == QUORUM_PHASE_PRIMARY ? 0 : node->facts.replay_lsn);
	}
}

/*
 * Estimate the remaining replay of the member at this index.
 *
 * The last measurement decides whether an optional action must wait, because the average may stem
 * from WAL of another kind.  Without one, only a negligible backlog counts as short.
 */
QuorumReplayEstimate
quorum_replay_estimate(const QuorumNode *node, int index)
{
	const QuorumReplayMeter *meter = &node->peers[index].replay;
	QuorumReplayEstimate estimate = {.bytes = meter->backlog};

	estimate.time_us = replay_time(meter->backlog, meter->average_speed);
	if (meter->recent_speed == 0)
		estimate.must_wait = meter->backlog >= QUORUM_BACKLOG_NEGLIGIBLE;
	else
		estimate.must_wait = estimate.time_us > SHORT_REPLAY_US ||
			replay_time(meter->backlog, meter->recent_speed) > SHORT_REPLAY_US;
	estimate.is_long = meter->long_since != 0 &&
		node->now.mono - meter->long_since >= LONG_REPLAY_GRACE_US;
	return estimate;
}

/* Return true if this node's own replay would delay its promotion (rule E21). */
bool
quorum_has_long_replay(const QuorumNode *node)
{
	int			self = quorum_members_find(&node->hard.members, node->hard.node_id);

	return quorum_replay_estimate(node, self).must_wait;
}
