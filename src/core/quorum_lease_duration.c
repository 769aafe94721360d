/*
 * quorum_lease_duration.c
 *	  Adapt the leader lease duration and the heartbeat interval.
 *
 * A short lease lets the cluster replace a failed leader quickly, but expires if a host is briefly
 * overloaded.  The leader therefore measures how late its heartbeats are acknowledged, whether the
 * cause is the network or process scheduling, and uses the shortest lease that tolerates that
 * delay.  Changing the duration is always safe (rule L7).
 *
 * If a leader is replaced although it had only stalled briefly, the cluster uses the maximum
 * duration for a day.  We call that period the backoff; its end is QuorumPace.careful_until.
 *
 * Nothing here is stored on disk.  Members exchange the duration and the end of the backoff, so
 * both survive the restart of any one of them (rule L8).  Every node forwards them regardless of
 * its own setting, including witnesses and deputies, whose duration is fixed.
 */
#include "quorum_internal.h"

/*
 * A lease must cover this multiple of the measured delay, in addition to two heartbeat intervals.
 */
#define LEASE_DELAY_FACTOR			3

/* Minimum number of heartbeats that are sent during one lease. */
#define MIN_HEARTBEATS_PER_LEASE			3

/*
 * Every SHRINK_INTERVAL_LEASES maximum lease durations, the lease may be halved, and the measured
 * delay decays by 1/DELAY_DECAY_DIVISOR.  With a maximum of two seconds, the half-life of the
 * measured delay is about two hours.
 */
#define SHRINK_INTERVAL_LEASES	5
#define DELAY_DECAY_DIVISOR		1024

/*
 * How long to use the maximum lease duration after a failover that it would have avoided.  Members
 * exchange the end of this period as a wall-clock time; clock skew of up to a day is tolerated.
 */
#define LEASE_BACKOFF_US		(INT64_C(86400) * 1000000)

static bool
is_duration_fixed(const QuorumNode *node)
{
	return node->config.lease_min_us == 0;
}

/*
 * Return true if "until" is a plausible end of a backoff, the period in which the maximum lease
 * duration is used.  It must be a wall-clock time in the future, but at most 2 * LEASE_BACKOFF_US
 * away.  Without the upper limit, a timestamp from a wrong clock could make the backoff last
 * indefinitely.
 */
static bool
is_valid_backoff_end(const QuorumNode *node, QuorumTime until)
{
	return until > node->now.wall && until - node->now.wall <= 2 * LEASE_BACKOFF_US;
}

static bool
is_backoff_active(const QuorumNode *node)
{
	return is_valid_backoff_end(node, node->pace.careful_until);
}

/*
 * Return the lease duration that this node requests as leader, in microseconds.
 */
QuorumTime
quorum_lease_duration(const QuorumNode *node)
{
	/*
	 * A new leader uses the maximum lease duration at first.  Its startup work delays the replies
	 * to its heartbeats, so a short lease could expire and cause a second failover, doubling the
	 * outage.
	 */
	if (is_duration_fixed(node) || !node->leading.opened || node->pace.length == 0 ||
		node->now.mono - node->leading.elected_at < node->config.lease_us)
		return node->config.lease_us;
	return node->pace.length;
}

/*
 * Return the time between heartbeats: the configured interval, shortened if necessary so that
 * MIN_HEARTBEATS_PER_LEASE fit into the current lease.
 */
QuorumTime
quorum_heartbeat_interval(const QuorumNode *node)
{
	QuorumTime	longest = quorum_lease_duration(node) / MIN_HEARTBEATS_PER_LEASE;

	return node->config.heartbeat_us < longest ? node->config.heartbeat_us : longest;
}

/*
 * Return true if the peer has acknowledged heartbeats in time for at least one maximum lease
 * duration.  Only such peers are used to measure delays, because a peer that has just recovered
 * from a stall acknowledges a backlog of old heartbeats, whose delays are no longer representative.
 */
bool
quorum_peer_has_acked_for_full_lease(const QuorumNode *node, const QuorumPeer *peer)
{
	return peer->in_touch_since != 0 &&
		node->now.mono - peer->in_touch_since >= node->config.lease_us;
}

/*
 * Return how long the leader has been waiting for the heartbeat acknowledgements that it needs to
 * renew its lease, or 0 if too few voters are responsive to tell.
 *
 * The lease should survive the failure of the fastest voter.  So the measurement includes one more
 * voter than a majority requires, if that many are responsive.
 */
static QuorumTime
pending_ack_delay(const QuorumNode *node)
{
	uint64_t	sent_times[QUORUM_MAX_NODES];
	int			needed = quorum_members_majority(&node->hard.members);
	int			count = 0;

	for (int i = 0; i < node->hard.members.count; i++)
	{
		const QuorumPeer *peer = &node->peers[i];
		QuorumTime	since = peer->asked_at != 0 ? peer->asked_at : node->now.boot;

		if (quorum_peer_has_acked_for_full_lease(node, peer) &&
			quorum_members_votes(&node->hard.members, peer->id) &&
			node->now.boot - since < node->config.lease_us)
			sent_times[count++] = (uint64_t) since;
	}
	if (count < needed - 1 || count == 0)
		return 0;
	return node->now.boot - (QuorumTime) quorum_nth_largest(sent_times, count,
															count < needed ? count : needed);
}

/*
 * Return the lease duration that tolerates the given acknowledgement delay, within the configured
 * limits.
 *
 * A lease must cover two heartbeat intervals plus a margin of LEASE_DELAY_FACTOR times the delay.
 * With a short lease, the heartbeat interval shrinks to a third of the lease, so a lease of three
 * times the margin also meets that condition.  We use the smaller of the two.
 */
static QuorumTime
duration_for_delay(const QuorumNode *node, QuorumTime delay)
{
	QuorumTime	margin = LEASE_DELAY_FACTOR * delay;
	QuorumTime	wanted = MIN_HEARTBEATS_PER_LEASE * margin;

	if (is_backoff_active(node))
		return node->config.lease_us;
	if (wanted > (MIN_HEARTBEATS_PER_LEASE - 1) * node->config.heartbeat_us + margin)
		wanted = (MIN_HEARTBEATS_PER_LEASE - 1) * node->config.heartbeat_us + margin;
	if (wanted < node->config.lease_min_us)
		wanted = node->config.lease_min_us;
	return wanted < node->config.lease_us ? wanted : node->config.lease_us;
}

/*
 * Adjust the lease duration to new measurements.  It grows immediately and shrinks in steps.
 *
 * "delay" is a completed measurement; the largest one is remembered and decays slowly.  "awaited"
 * is the age of acknowledgements that are still outstanding.  It affects the duration now but is
 * not remembered, because those acknowledgements may never arrive.
 */
static void
adapt_duration(QuorumNode *node, QuorumTime delay, QuorumTime awaited)
{
	QuorumPace *pace = &node->pace;
	QuorumTime	wanted;

	if (is_duration_fixed(node) || !node->leading.opened)
		return;
	if (delay > pace->delay)
		pace->delay = delay;
	wanted = duration_for_delay(node, awaited > pace->delay ? awaited : pace->delay);
	if (wanted > quorum_lease_duration(node))
		pace->length = wanted;
	if (node->now.mono < pace->step_at)
		return;
	if (pace->step_at != 0)
	{
		pace->delay -= pace->delay / DELAY_DECAY_DIVISOR;
		pace->length = quorum_lease_duration(node) / 2;
		if (pace->length < wanted)
			pace->length = wanted;
	}
	pace->step_at = node->now.mono + SHRINK_INTERVAL_LEASES * node->config.lease_us;
}

/*
 * Adjust the lease duration before the leader sends a round of heartbeats.  If the round is
 * overdue, the leader's own lateness counts as a measured delay.
 */
void
quorum_lease_adapt_on_heartbeat(QuorumNode *node)
{
	QuorumTime	send_delay = node->now.mono - node->leading.heartbeat_at;

	adapt_duration(node, send_delay, pending_ack_delay(node));
}

/*
 * Record that a heartbeat is being sent to the peer, so that the delay of its acknowledgement can
 * be measured.
 */
void
quorum_lease_record_heartbeat_sent(const QuorumNode *node, QuorumPeer *peer)
{
	peer->beat_at = node->now.boot;
	if (peer->in_touch_since != 0 && peer->asked_at == 0)
		peer->asked_at = node->now.boot;
}

/*
 * Record that the peer acknowledged the heartbeat sent at sent_at (on the leader's boot clock), and
 * adjust the lease duration to the delay.
 */
void
quorum_lease_adapt_to_ack_delay(QuorumNode *node, QuorumPeer *peer, QuorumTime sent_at)
{
	QuorumTime	last = peer->beat_at;
	QuorumTime	delay = node->now.boot - sent_at;
	QuorumTime	awaited;

	if (peer->in_touch_since == 0 || delay >= node->config.lease_us)
		peer->in_touch_since = node->now.mono;

	/*
	 * On a slow link several heartbeats are in flight, so the acknowledged one may be older than
	 * the one we were timing.
	 */
	if (sent_at < peer->asked_at)
		peer->asked_at = sent_at;
	awaited = pending_ack_delay(node);
	adapt_duration(node, delay < awaited ? delay : awaited, awaited);
	peer->asked_at = sent_at < last ? last : 0;
}

/*
 * Remember the lease duration that the leader requested, as the starting value in case this
 * follower is elected.  The value is ignored until the leader accepts commits, because until then a
 * leader always requests the maximum.
 */
void
quorum_lease_remember_leader_duration(QuorumNode *node, QuorumTime lease_us)
{
	if (node->following.gate_open)
		node->pace.length = lease_us < node->config.lease_us ? lease_us : node->config.lease_us;
}

/*
 * Detect that the last failover was unnecessary, and if so use the maximum lease duration for the
 * next LEASE_BACKOFF_US.  That is the case if a message arrives from a former leader that was
 * replaced for being silent, and the maximum lease would have outlasted its silence.
 *
 * Must be called before the peer's heard_at and term are updated from the message.
 */
void
quorum_lease_backoff_if_false_failover(QuorumNode *node, const QuorumPeer *peer)
{
	if (peer->silent && peer->term < node->hard.term &&
		node->now.mono - peer->heard_at < node->config.lease_us)
		node->pace.careful_until = node->now.wall + LEASE_BACKOFF_US;
}

/*
 * Use the maximum lease duration for the next LEASE_BACKOFF_US.  Called on a follower whose leader
 * is alive but has resigned because its lease expired.
 */
void
quorum_lease_backoff_to_max_duration(QuorumNode *node)
{
	node->pace.careful_until = node->now.wall + LEASE_BACKOFF_US;
}

/*
 * Store in an outgoing message until when the maximum lease duration must be used (careful_until)
 * and, for heartbeats and status messages, the current lease duration.  Neither is stored on disk,
 * so this is how a restarted member relearns them.
 */
void
quorum_lease_put_backoff_and_duration(const QuorumNode *node, QuorumMessage *message)
{
	if (message->type == QUORUM_MSG_HEARTBEAT)
		message->lease_us = quorum_lease_duration(node);
	else if (message->type == QUORUM_MSG_STATUS)
		message->lease_us = node->pace.length;
	message->careful_until = is_backoff_active(node) ? node->pace.careful_until : 0;
}

/*
 * Adopt from an incoming message the time until which the maximum lease duration must be used, if
 * it is plausible and later than ours.  Also adopt the lease duration from a status message if we
 * have none yet.
 */
void
quorum_lease_adopt_backoff_and_duration(QuorumNode *node, const QuorumMessage *message)
{
	if (is_valid_backoff_end(node, message->careful_until) &&
		(message->careful_until > node->pace.careful_until || !is_backoff_active(node)))
		node->pace.careful_until = message->careful_until;

	/*
	 * A restarted node may be elected next, and should then start with the duration that the
	 * previous leader used.
	 */
	if (message->type == QUORUM_MSG_STATUS && node->pace.length == 0 &&
		message->lease_us >= node->config.lease_min_us &&
		message->lease_us <= node->config.lease_us)
		node->pace.length = message->lease_us;
}

/*
 * Return why the lease has its current duration, for display to the user.
 */
QuorumLeaseReason
quorum_lease_duration_reason(const QuorumNode *node)
{
	if (is_duration_fixed(node))
		return QUORUM_LEASE_FIXED;
	if (is_backoff_active(node))
		return QUORUM_LEASE_BACKOFF;
	if (duration_for_delay(node, node->pace.delay) > node->config.lease_min_us)
		return QUORUM_LEASE_SLOW_REPLIES;
	return quorum_lease_duration(node) > node->config.lease_min_us ?
		QUORUM_LEASE_MEASURING : QUORUM_LEASE_MINIMUM;
}
