/*
 * quorum_lease_duration.c
 *	  How long a lease the leader asks for: as short as the cluster can hold.
 *
 * A short lease replaces a silent leader soon, and is lost when a host is busy for a moment.  So
 * the leader measures how late the answers to its heartbeats are, whatever made them late: the
 * network, a worker that was scheduled late, here or there.  L7 says why any length is safe.
 * What was learnt outlives a restart of the one who learnt it, as the others know it, too (L8).
 * They remember it and pass it on whatever their own setting is: a witness and a deputy have no
 * length that adapts.
 */
#include "quorum_internal.h"

/* A lease has room for three times the delay that was measured, beside two heartbeats. */
#define LEASE_DELAY_FACTOR			3

/* So many heartbeats leave within a lease, at least. */
#define MIN_HEARTBEATS_PER_LEASE			3

/*
 * After so many of the longest leases it gets shorter by a half, and what was measured counts
 * 1/1024 less: half after two hours, when a lease is two seconds.
 */
#define SHRINK_INTERVAL_LEASES		5
#define DELAY_DECAY_DIVISOR			1024

/*
 * A failover that the longest lease would have avoided is not risked again for a day.  Members
 * tell each other when that ends, so clocks that are a day apart do no harm.
 */
#define LEASE_BACKOFF_US		(INT64_C(86400) * 1000000)

static bool
is_duration_fixed(const QuorumNode *node)
{
	return node->config.lease_min_us == 0;
}

/* What a clock that is wrong has said would never end. */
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

QuorumTime
quorum_lease_duration(const QuorumNode *node)
{
	/* At first it has work that delays answers, and another failover would cost twice. */
	if (is_duration_fixed(node) || !node->leading.opened || node->pace.length == 0 ||
		node->now.mono - node->leading.elected_at < node->config.lease_us)
		return node->config.lease_us;
	return node->pace.length;
}

QuorumTime
quorum_heartbeat_interval(const QuorumNode *node)
{
	QuorumTime	longest = quorum_lease_duration(node) / MIN_HEARTBEATS_PER_LEASE;

	return node->config.heartbeat_us < longest ? node->config.heartbeat_us : longest;
}

/*
 * Who was away answers all heartbeats that have waited for it, one after the other: what these say
 * about delays is not true any more.  So it counts when it has answered in time for a lease.
 */
bool
quorum_peer_is_responsive(const QuorumNode *node, const QuorumPeer *peer)
{
	return peer->in_touch_since != 0 &&
		node->now.mono - peer->in_touch_since >= node->config.lease_us;
}

/*
 * For how long have answers been awaited?  The fastest member may be lost next: so one more than a
 * majority needs counts, while that many are in touch.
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

		if (quorum_peer_is_responsive(node, peer) &&
			quorum_members_votes(&node->hard.members, peer->id) &&
			node->now.boot - since < node->config.lease_us)
			sent_times[count++] = (uint64_t) since;
	}
	if (count < needed - 1 || count == 0)
		return 0;
	return node->now.boot - (QuorumTime) quorum_nth_largest(sent_times, count,
															count < needed ? count : needed);
}

/* The length with room for such delays: below three of the usual intervals these shrink, too. */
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
 * A delay counts at once when it is more than was known, and fades when it is less.  For how long
 * an answer is awaited already says something of this moment only: it may never come.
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

void
quorum_lease_adapt_on_heartbeat(QuorumNode *node)
{
	QuorumTime	send_delay = node->now.mono - node->leading.heartbeat_at;

	adapt_duration(node, send_delay, pending_ack_delay(node));
}

void
quorum_lease_record_heartbeat_sent(const QuorumNode *node, QuorumPeer *peer)
{
	peer->beat_at = node->now.boot;
	if (peer->in_touch_since != 0 && peer->asked_at == 0)
		peer->asked_at = node->now.boot;
}

void
quorum_lease_record_ack(QuorumNode *node, QuorumPeer *peer, QuorumTime sent_at)
{
	QuorumTime	last = peer->beat_at;
	QuorumTime	delay = node->now.boot - sent_at;
	QuorumTime	awaited;

	if (peer->in_touch_since == 0 || delay >= node->config.lease_us)
		peer->in_touch_since = node->now.mono;

	/* On a slow path several heartbeats are under way. */
	if (sent_at < peer->asked_at)
		peer->asked_at = sent_at;
	awaited = pending_ack_delay(node);
	adapt_duration(node, delay < awaited ? delay : awaited, awaited);
	peer->asked_at = sent_at < last ? last : 0;
}

void
quorum_lease_adopt_duration(QuorumNode *node, QuorumTime lease_us)
{
	if (node->following.gate_open)
		node->pace.length = lease_us < node->config.lease_us ? lease_us : node->config.lease_us;
}

void
quorum_lease_detect_false_failover(QuorumNode *node, const QuorumPeer *peer)
{
	if (peer->silent && peer->term < node->hard.term &&
		node->now.mono - peer->heard_at < node->config.lease_us)
		node->pace.careful_until = node->now.wall + LEASE_BACKOFF_US;
}

void
quorum_lease_start_backoff(QuorumNode *node)
{
	node->pace.careful_until = node->now.wall + LEASE_BACKOFF_US;
}

void
quorum_lease_fill_message(const QuorumNode *node, QuorumMessage *message)
{
	if (message->type == QUORUM_MSG_HEARTBEAT)
		message->lease_us = quorum_lease_duration(node);
	else if (message->type == QUORUM_MSG_STATUS)
		message->lease_us = node->pace.length;
	message->careful_until = is_backoff_active(node) ? node->pace.careful_until : 0;
}

void
quorum_lease_learn_from_message(QuorumNode *node, const QuorumMessage *message)
{
	if (is_valid_backoff_end(node, message->careful_until) &&
		(message->careful_until > node->pace.careful_until || !is_backoff_active(node)))
		node->pace.careful_until = message->careful_until;

	/* Whoever has restarted may lead next, and begins with what the others were asked for. */
	if (message->type == QUORUM_MSG_STATUS && node->pace.length == 0 &&
		message->lease_us >= node->config.lease_min_us &&
		message->lease_us <= node->config.lease_us)
		node->pace.length = message->lease_us;
}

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
