/*
 * test_lease_duration.c
 *	  How long a lease the leader asks for (L7).
 */
#include "harness.h"

#define SHORTEST	(300 * MS)

static TestHost host;

/* Node `from` acknowledges the heartbeat that left at `sent_at`. */
static void
ack(QuorumNodeId from, QuorumTime sent_at)
{
	QuorumMessage message = test_ack(&host, from, 2, 1090);

	message.position = (QuorumWalPos) {1, 1000};
	message.sent_at = sent_at;
	message.lease_us = host.view.lease_us;
	message.stream_term = 2;
	(void) test_message(&host, &message);
}

/* Whenever a heartbeat is due both others answer it, `delay` later. */
static void
beat_for(QuorumTime length, QuorumTime delay)
{
	QuorumTime	end = host.now.mono + length;

	while (host.now.mono < end)
	{
		QuorumTime	sent;

		(void) test_tick_at(&host, quorum_next_deadline(&host.node));
		sent = host.now.boot;
		host.now.mono += delay;
		host.now.boot += delay + 1; /* the two clocks are read one after the other */
		ack(2, sent);
		ack(3, sent);
	}
}

static void
serve(void)
{
	test_lead(&host, 1090);
	host.node.config.lease_min_us = SHORTEST;
	for (int i = 0; i < 2; i++)
	{
		ack(2, host.now.boot);	/* its gate opens, which it says in another heartbeat */
		ack(3, host.now.boot);
	}
}

static void
lengths(void)
{
	QuorumTime	before;

	serve();
	test_claim(host.view.gate_open && host.view.lease_us == LEASE,
			   "a leader of which nothing is known begins with the longest lease");
	beat_for(4 * LEASE, MS);
	test_claim(host.view.lease_us == LEASE, "it gets shorter only after a while");
	beat_for(100 * LEASE, MS);
	test_claim(host.view.lease_us == SHORTEST && host.view.lease_reason == QUORUM_LEASE_MINIMUM,
			   "where answers are fast it ends at the shortest");
	before = host.now.mono;
	(void) test_tick_at(&host, quorum_next_deadline(&host.node));
	test_claim(host.now.mono - before <= SHORTEST / 3, "three heartbeats leave within it");
	beat_for(MS, 80 * MS);
	test_claim(host.view.lease_us >= 400 * MS && host.view.lease_reason == QUORUM_LEASE_SLOW_REPLIES,
			   "one late answer makes it longer at once");
	beat_for(100 * LEASE, MS);
	test_claim(host.view.lease_us >= 400 * MS, "and is remembered for hours");

	for (int i = 0; i < 2; i++)
	{
		serve();
		beat_for(100 * LEASE, i == 0 ? 10 * MS : 50 * MS);
		test_claim(host.view.lease_us / MS == (i == 0 ? SHORTEST / MS : 450), i == 0 ?
				   "a round trip of 10 ms asks for no more than the shortest" :
				   "one of 50 ms for 450 ms (docs/production.md)");
	}

	host.node.config.lease_min_us = 0;
	(void) test_tick_at(&host, quorum_next_deadline(&host.node));
	test_claim(host.view.lease_us == LEASE && host.view.lease_reason == QUORUM_LEASE_FIXED,
			   "a fixed length stays what the setting says");
}

/* To how many members does the next heartbeat go?  Those that get it answer at once, but for `not`. */
static int
next_beat(QuorumNodeId not, QuorumNodeId *to)
{
	QuorumNodeId asked[QUORUM_MAX_NODES];
	int			count = 0;

	(void) test_tick_at(&host, quorum_next_deadline(&host.node));
	for (int i = 0; i < host.sent_count; i++)
	{
		if (host.sent[i].type == QUORUM_MSG_HEARTBEAT)
			asked[count++] = *to = host.sent[i].to;
	}
	for (int i = 0; i < count; i++)
	{
		if (asked[i] != not)
			ack(asked[i], host.now.boot);
	}
	return count;
}

static void
in_turn(void)
{
	QuorumNodeId first = QUORUM_NO_NODE;
	QuorumNodeId second = QUORUM_NO_NODE;
	QuorumTime	lease;

	serve();
	beat_for(100 * LEASE, MS);
	(void) next_beat(QUORUM_NO_NODE, &first);
	test_claim(next_beat(QUORUM_NO_NODE, &first) == 1 && next_beat(QUORUM_NO_NODE, &second) == 1 &&
			   first != second, "with nothing new to tell two members get the heartbeats in turn");
	lease = host.node.leading.lease_until;
	test_claim(next_beat(QUORUM_NO_NODE, &second) == 1 && second == first &&
			   host.node.leading.lease_until - lease >= SHORTEST / 3 - MS,
			   "each of which renews the lease");

	(void) next_beat(second == 2 ? 3 : 2, &first);
	test_claim(next_beat(QUORUM_NO_NODE, &first) == 2,
			   "who has not answered one makes the next one go to all");
	(void) next_beat(QUORUM_NO_NODE, &first);
	(void) test_peer(&host, QUORUM_EVENT_CONFIRM, QUORUM_NO_NODE);
	test_claim(next_beat(QUORUM_NO_NODE, &first) == 2, "so does a read that waits for an answer");
	host.node.quorum_lsn++;
	test_claim(next_beat(QUORUM_NO_NODE, &first) == 2, "and WAL that a majority holds since");
}

static void
one_member_away(void)
{
	serve();
	beat_for(100 * LEASE, MS);
	(void) test_peer(&host, QUORUM_EVENT_PEER_LOST, 3);
	for (int i = 0; i < 20; i++)
	{
		(void) test_tick_at(&host, quorum_next_deadline(&host.node));
		ack(2, host.now.boot);
	}
	ack(3, host.now.boot);
	test_claim(host.view.lease_us == SHORTEST, "a member that restarts is not one that is late");
}

static void
one_member_frozen(void)
{
	QuorumTime	sent[32];
	int			count = 0;

	serve();
	beat_for(100 * LEASE, MS);
	for (QuorumTime end = host.now.mono + 3 * LEASE / 2; host.now.mono < end && count < 32;)
	{
		(void) test_tick_at(&host, quorum_next_deadline(&host.node));
		sent[count++] = host.now.boot;
		ack(2, host.now.boot);
	}
	for (int i = 0; i < count; i++)
		ack(3, sent[i]);
	test_claim(host.view.lease_us == LEASE, "for whom the leader waits, the lease is longer meanwhile");
	beat_for(20 * LEASE, MS);
	test_claim(host.view.lease_us == SHORTEST,
			   "nor is one that was frozen, and answers all that had waited for it");
}

static void
needless(void)
{
	QuorumMessage old;

	/* Node 2 leads term 2, pauses, and node 1 replaces it. */
	for (int late = 0; late < 2; late++)
	{
		test_host_init(&host, 3);
		host.node.config.lease_min_us = SHORTEST;
		old = test_from(&host, 2, QUORUM_MSG_HEARTBEAT, 2);
		old.role = QUORUM_ROLE_LEADER;
		old.sent_at = host.now.boot;
		old.lease_us = SHORTEST;
		old.gate_open = true;
		(void) test_message(&host, &old);
		(void) test_tick_at(&host, host.now.mono + SHORTEST);
		test_claim(host.node.leader == QUORUM_NO_NODE, "a promise lasts as long as it was asked for");
		test_claim(host.disk.promise_us == LEASE, "a boot waits out the longest one that may be asked for");
		test_elect(&host, 3, 3);
		(void) test_tick_at(&host, host.now.mono + (late ? 2 * LEASE : 200 * MS));
		old.type = QUORUM_MSG_STATUS;
		(void) test_message(&host, &old);
		test_claim((host.node.pace.careful_until > host.now.wall) == !late, late ?
				   "who was away for longer than the longest lease had to be replaced" :
				   "who comes back sooner did not: no short lease for a day");
	}
}

/* A witness has no length of its own that adapts.  The leader's does. */
static void
witness(void)
{
	const QuorumConfig config = quorum_config_without_data(LEASE);
	QuorumMessage message;

	test_host_init(&host, 3);
	host.node.config = config;
	message = test_from(&host, 2, QUORUM_MSG_HEARTBEAT, 2);
	message.role = QUORUM_ROLE_LEADER;
	message.gate_open = true;
	message.lease_us = SHORTEST;
	(void) test_message(&host, &message);
	test_claim(host.disk.promise_us == LEASE, "also a witness notes the longest one");
	for (int i = 1; i <= 2; i++)
	{
		host.now.mono += 2 * LEASE;
		message.lease_us = i * SHORTEST;
		(void) test_message(&host, &message);
		test_claim(memchr(host.calls, 'P', (size_t) host.call_count) == NULL, i == 1 ?
				   "it writes nothing when the lease is short" : "... nor when it has to grow");
	}
	(void) test_peer(&host, QUORUM_EVENT_PEER_CONNECTED, 3);
	test_claim(test_sent(&host, QUORUM_MSG_STATUS)->lease_us == 2 * SHORTEST,
			   "it tells the length to a member that has restarted");
	message.type = QUORUM_MSG_RESIGN;
	message.resign = QUORUM_RESIGN_LAPSED;
	(void) test_message(&host, &message);
	(void) test_peer(&host, QUORUM_EVENT_PEER_CONNECTED, 3);
	test_claim(test_sent(&host, QUORUM_MSG_STATUS)->careful_until > host.now.wall,
			   "... and for how long there is no short lease");
}

/* Node 1 has just started and knows nothing; node 2 has seen a needless failover. */
static void
restarted(void)
{
	QuorumTime	until = INT64_C(20) * 3600 * 1000 * MS;
	QuorumMessage status;
	const QuorumMessage *said;

	for (int late = 0; late < 2; late++)
	{
		test_host_init(&host, 3);
		host.node.config.lease_min_us = SHORTEST;
		status = test_from(&host, 2, QUORUM_MSG_STATUS, 1);
		status.careful_until = late ? 100 * until : until;
		(void) test_message(&host, &status);
		(void) test_peer(&host, QUORUM_EVENT_PEER_CONNECTED, 3);
		said = test_sent(&host, QUORUM_MSG_STATUS);
		test_claim(said != NULL && said->careful_until == (late ? 0 : until), late ?
				   "a clock that is months ahead makes nobody careful" :
				   "who restarts learns how long there is no short lease, and passes it on");
	}

	test_host_init(&host, 3);
	host.node.config.lease_min_us = SHORTEST;
	status.careful_until = 0;
	status.lease_us = 2 * SHORTEST;
	(void) test_message(&host, &status);
	status.lease_us = SHORTEST;
	(void) test_message(&host, &status);
	test_claim(host.node.pace.length == 2 * SHORTEST, "and the length, once");
}

/* The others stood still, and the leader could not keep its lease. */
static void
lapsed(void)
{
	for (int handed_over = 0; handed_over < 2; handed_over++)
	{
		QuorumMessage message;

		test_host_init(&host, 3);
		host.node.config.lease_min_us = SHORTEST;
		message = test_from(&host, 2, QUORUM_MSG_HEARTBEAT, 2);
		message.lease_us = SHORTEST;
		(void) test_message(&host, &message);
		message = test_from(&host, 2, QUORUM_MSG_RESIGN, 2);
		message.resign = handed_over ? QUORUM_RESIGN_HANDED_OVER : QUORUM_RESIGN_LAPSED;
		(void) test_message(&host, &message);
		test_claim((host.node.pace.careful_until > 0) == !handed_over, handed_over ?
				   "a switchover says nothing of the length" :
				   "a leader that lives and has lost its lease had too short a one");
	}
}

int
main(void)
{
	restarted();
	lapsed();
	lengths();
	in_turn();
	one_member_away();
	one_member_frozen();
	needless();
	witness();
	return test_done();
}
