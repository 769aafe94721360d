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
 * pauses and cancels conflicting queries.  quorum_lag_estimate.c uses the same meter.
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

/* Return the time that a backlog takes at a speed, or 0 if the speed is not known. */
QuorumTime
quorum_backlog_time(uint64_t backlog, uint64_t bytes_per_s)
{
	if (bytes_per_s == 0)
		return 0;
	if (backlog / bytes_per_s >= ESTIMATE_MAX_S)
		return (QuorumTime) ESTIMATE_MAX_S * SECOND_US;
	return (QuorumTime) ((double) backlog / (double) bytes_per_s * SECOND_US);
}

/* A member reports several times within a lease, so a longer time without progress is real. */
QuorumTime
quorum_backlog_standstill_us(const QuorumNode *node)
{
	return node->config.lease_us + WINDOW_US;
}

static void
add_progress(QuorumBacklogMeter *meter, const QuorumMeterRules *rules, uint64_t backlog,
			 uint64_t bytes, QuorumTime elapsed_us)
{
	uint64_t	windows = rules->averaged_windows;

	meter->window_bytes += bytes;
	meter->window_us += elapsed_us;
	if (meter->window_us < rules->window_us)
		return;
	meter->recent_speed = meter->window_bytes * SECOND_US / (uint64_t) meter->window_us;
	meter->average_speed = meter->average_speed == 0 ? meter->recent_speed :
		(meter->average_speed * (windows - 1) + meter->recent_speed) / windows;
	meter->shrink_speed = backlog >= meter->window_backlog ? 0 :
		(meter->window_backlog - backlog) * SECOND_US / (uint64_t) meter->window_us;
	meter->measured_us = meter->window_us;
	meter->window_backlog = backlog;
	meter->window_bytes = 0;
	meter->window_us = 0;
}

/*
 * Record that a member has reached a position on its way to "end".  If either is 0, the meter is
 * reset.  "now" is on the monotonic clock.
 */
void
quorum_backlog_measure(QuorumBacklogMeter *meter, const QuorumMeterRules *rules, QuorumTime now,
					   QuorumLsn end, QuorumLsn reached)
{
	uint64_t	backlog = quorum_replay_backlog(end, reached);
	QuorumTime	elapsed_us = now - meter->advanced_at;

	/* The position goes back when the member restarts. */
	if (backlog < rules->min_bytes || reached < meter->reached)
		memset(meter, 0, sizeof(*meter));
	if (backlog < rules->min_bytes)
		return;

	if (meter->backlog == 0)
		meter->window_backlog = backlog;
	if (meter->backlog == 0 || elapsed_us > rules->standstill_us)
		meter->recent_speed = 0;
	else if (reached > meter->reached)
		add_progress(meter, rules, backlog, reached - meter->reached, elapsed_us);
	if (reached > meter->reached)
		meter->advanced_at = now;
	meter->reached = reached;
	meter->backlog = backlog;
}

/*
 * Update the measurements of all members, including this one.  Called after each event.
 */
void
quorum_replay_measure(QuorumNode *node)
{
	QuorumMeterRules rules = {.min_bytes = MEASURED_MIN_BYTES, .window_us = WINDOW_US,
	.averaged_windows = AVERAGED_WINDOWS, .standstill_us = quorum_backlog_standstill_us(node)};

	for (int i = 0; i < node->hard.members.count; i++)
	{
		QuorumPeer *peer = &node->peers[i];

		if (peer->id != node->hard.node_id)
			quorum_backlog_measure(&peer->replay, &rules, node->now.mono, peer->position.lsn,
								   peer->replay_lsn);
		else
			quorum_backlog_measure(&peer->replay, &rules, node->now.mono,
								   node->facts.position.lsn - node->facts.incomplete_bytes,
								   node->facts.phase == QUORUM_PHASE_PRIMARY ? 0 :
								   node->facts.replay_lsn);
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
	const QuorumBacklogMeter *meter = &node->peers[index].replay;
	QuorumReplayEstimate estimate = {.bytes = meter->backlog};

	estimate.time_us = quorum_backlog_time(meter->backlog, meter->average_speed);
	if (meter->recent_speed == 0)
		estimate.must_wait = meter->backlog >= QUORUM_BACKLOG_NEGLIGIBLE;
	else
		estimate.must_wait = estimate.time_us > SHORT_REPLAY_US ||
			quorum_backlog_time(meter->backlog, meter->recent_speed) > SHORT_REPLAY_US;
	return estimate;
}

/* Return true if this node's own replay would delay its promotion (rule E21). */
bool
quorum_has_long_replay(const QuorumNode *node)
{
	int			self = quorum_members_find(&node->hard.members, node->hard.node_id);

	return quorum_replay_estimate(node, self).must_wait;
}
