/*
 * quorum_lease.c
 *	  Until when a leader may serve, until when a follower keeps its promise.
 *
 * This file only computes instants.  It does not decide roles (quorum_node.c) and
 * stops nobody from writing (the host's fence).
 *
 * Rules (docs/internals/protocol.md):
 *	L1	A lease starts at the send time of the heartbeat that a majority of voters
 *		acknowledged, never at the time the acknowledgement came in, and has the
 *		length that this heartbeat asked for, whatever the setting says by now.
 *	L2	A follower's promise lasts the full lease from the time of receipt; the
 *		leader's lease is shorter by twice the clock drift and a margin.
 *	L3	A promise survives a restart: whoever boots waits out the longest lease it
 *		ever promised, unless every other voter has denied to lead since.
 */
#include "quorum_internal.h"

/* More heartbeats would fill the initial TCP window of ten packets, and delay the answer. */
#define POLLS_PER_ROUND_TRIP		4

/* Reads that want to be confirmed make no more heartbeats than this. */
#define QUORUM_CONFIRM_INTERVAL_US	500

/* Clocks of two nodes may differ in rate by this many parts of a thousand. */
#define QUORUM_DRIFT_PERMILLE	10

/* What a check may lag behind the clock read: scheduling between check and effect. */
#define QUORUM_LEASE_MARGIN_US	1000

/* See quorum_write_allowance().  A disk that has hung once must not delay everything after it. */
#define ALLOWED_WRITES			4
#define WRITE_MAX_LEASES		2

/*
 * Return the time to add to a timeout that spans durable writes and messages (rule D3).  It covers
 * a write on this node, one on another member, a round trip for each, and as much again, because
 * that disk may be slower or a packet lost.  A new leader also knows from its election how long the
 * voters need.
 *
 * No lease or promise is ever extended by this time.
 */
QuorumTime
quorum_write_allowance(const QuorumNode *node)
{
	QuorumTime	limit = WRITE_MAX_LEASES * node->config.lease_us;
	QuorumTime	write_us = node->write_us + node->longest_link.round_trip_us;

	if (!node->leading.opened && node->leading.vote_us > write_us)
		write_us = node->leading.vote_us;
	return ALLOWED_WRITES * (write_us < limit ? write_us : limit);
}

bool
quorum_promise_active(const QuorumNode *node)
{
	if (node->role == QUORUM_ROLE_LEADER)
		return true;

	/* A leader that stops as planned has shut its gate and given up its lease itself. */
	if (node->following.closing)
		return false;
	return node->now.mono < node->promise_until;
}

/*
 * Return true if, as far as this node knows, some leader may still have a lease (F1, F4).  This
 * includes a leader that got no promise because its heartbeat arrived before its member set.
 */
bool
quorum_leader_may_have_lease(const QuorumNode *node)
{
	return quorum_promise_active(node) || node->now.mono < node->unaccepted_until;
}

QuorumTime
quorum_lease_end(QuorumTime sent_at, QuorumTime lease_us)
{
	return sent_at + lease_us - lease_us / 1000 * 2 * QUORUM_DRIFT_PERMILLE -
		QUORUM_LEASE_MARGIN_US;
}

/* Until when a majority of the voters of the set of now keep their promise. */
static QuorumTime
promised_until(const QuorumNode *node)
{
	uint64_t	until[QUORUM_MAX_NODES];
	int			count = 0;

	quorum_assert(node->role == QUORUM_ROLE_LEADER);
	for (int i = 0; i < node->hard.members.count; i++)
	{
		QuorumNodeId id = node->hard.members.members[i].id;

		if (!quorum_members_votes(&node->hard.members, id))
			continue;
		until[count++] = id == node->hard.node_id ?
			(uint64_t) quorum_lease_end(node->now.boot, node->config.lease_us) :
			(uint64_t) node->peers[i].acked_until;
	}
	return (QuorumTime) quorum_nth_largest(until, count,
										   quorum_members_majority(&node->hard.members));
}

void
quorum_lease_renew(QuorumNode *node)
{
	QuorumTime	end = promised_until(node);

	/* Backends may have seen that it was over, and have given up: it does not come back. */
	if (node->leading.lease_until != 0 && node->now.boot >= node->leading.lease_until &&
		quorum_members_majority(&node->hard.members) > 1)
		return;

	/*
	 * No heartbeat is sent or answered during a write.  If the writes that precede the opening of
	 * the gate could outlast the first lease, take it from a heartbeat that is sent after them.
	 */
	if (node->leading.lease_until == 0 && end <= node->now.boot + quorum_write_allowance(node) &&
		quorum_lease_confirmed_at(node) <= node->leading.writing_at)
		return;
	if (end > node->leading.lease_until)
		node->leading.lease_until = end;
}

bool
quorum_lease_is_of_this_set(const QuorumNode *node)
{
	return promised_until(node) >= node->leading.lease_until;
}

QuorumTime
quorum_lease_confirmed_at(const QuorumNode *node)
{
	uint64_t	sent[QUORUM_MAX_NODES];
	int			count = 0;

	if (node->role != QUORUM_ROLE_LEADER)
		return 0;
	for (int i = 0; i < node->hard.members.count; i++)
	{
		QuorumNodeId id = node->hard.members.members[i].id;

		if (quorum_members_votes(&node->hard.members, id))
			sent[count++] = id == node->hard.node_id ? (uint64_t) node->now.boot :
				(uint64_t) node->peers[i].acked_sent;
	}
	return (QuorumTime) quorum_nth_largest(sent, count,
										   quorum_members_majority(&node->hard.members));
}

bool
quorum_lease_valid(const QuorumNode *node)
{
	return node->role == QUORUM_ROLE_LEADER && node->now.boot < node->leading.lease_until;
}

/*
 * Return the time, on the mono clock, at which a leader must resign: when its lease ends or, if it
 * has had none yet, when a majority has not answered for a lease and the time that writes take.
 */
QuorumTime
quorum_lease_lapse_at(const QuorumNode *node)
{
	QuorumTime	boot_to_mono = node->now.mono - node->now.boot;
	QuorumTime	due = node->leading.elected_at + node->config.lease_us;
	QuorumTime	promised;

	quorum_assert(node->role == QUORUM_ROLE_LEADER);
	if (node->leading.lease_until != 0)
		return node->leading.lease_until + boot_to_mono;
	promised = promised_until(node) + boot_to_mono;
	return (promised > due ? promised : due) + quorum_write_allowance(node);
}

void
quorum_boot_hold_start(QuorumNode *node)
{
	/* Alone, there is nobody a promise can have been made to. */
	if (quorum_members_vote_count(&node->hard.members) <= 1 || node->hard.promise_us == 0)
		return;
	node->boot_hold = true;
	node->promise_until = node->now.mono + node->hard.promise_us +
		node->hard.promise_us / 1000 * QUORUM_DRIFT_PERMILLE;
}

void
quorum_boot_hold_check(QuorumNode *node)
{
	if (!node->boot_hold)
		return;
	for (int i = 0; i < node->hard.members.count; i++)
	{
		QuorumNodeId id = node->hard.members.members[i].id;

		if (id != node->hard.node_id && quorum_members_votes(&node->hard.members, id) &&
			!node->peers[i].denies_leading)
			return;
	}
	node->boot_hold = false;
	node->promise_until = 0;
}

/* Send the next heartbeat to all members, and as soon as possible. */
void
quorum_confirm_soon(QuorumNode *node)
{
	QuorumTime	soon = node->leading.heartbeat_sent + QUORUM_CONFIRM_INTERVAL_US;

	node->leading.everybody = true;
	if (soon < node->now.mono)
		soon = node->now.mono;
	if (soon < node->leading.heartbeat_at)
		node->leading.heartbeat_at = soon;
}

/* Send the next heartbeat after this interval at the latest, or as soon as the links allow (D3). */
void
quorum_poll_members(QuorumNode *node, QuorumTime interval_us)
{
	QuorumTime	shortest = node->longest_link.round_trip_us / POLLS_PER_ROUND_TRIP;
	QuorumTime	due = node->now.mono + (interval_us > shortest ? interval_us : shortest);

	if (due < node->leading.heartbeat_at)
		node->leading.heartbeat_at = due;
}
