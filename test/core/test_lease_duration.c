/*
 * test_lease_duration.c
 *	  The duration of leases and promises (L7), and heartbeats in rotation (L9).
 */
#include "harness.h"

#define SHORTEST	(300 * MS)	/* the shortest lease that a leader of release 1.5 requests */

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

/* Run for `length`.  Both followers acknowledge each heartbeat after `delay`. */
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
	for (int i = 0; i < 2; i++)
	{
		ack(2, host.now.boot);	/* opening the gate sends a second heartbeat */
		ack(3, host.now.boot);
	}
}

static void
lengths(void)
{
	const QuorumMessage *beat;

	serve();
	beat_for(100 * LEASE, MS);
	(void) test_tick_at(&host, quorum_next_deadline(&host.node));
	beat = test_sent(&host, QUORUM_MSG_HEARTBEAT);
	test_claim(host.view.lease_us == LEASE && beat->lease_us == LEASE,
			   "the lease keeps its configured duration although the replies are fast");
}

/*
 * Send the next round of heartbeats, and return the number of recipients; *to is the last one.  All
 * recipients except `not` reply at once.
 */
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
			   host.node.leading.lease_until - lease >= host.node.config.heartbeat_us - MS,
			   "each of which renews the lease");

	(void) next_beat(second == 2 ? 3 : 2, &first);
	test_claim(next_beat(QUORUM_NO_NODE, &first) == 2,
			   "who has not answered one makes the next one go to all");
	(void) next_beat(QUORUM_NO_NODE, &first);
	(void) test_peer(&host, QUORUM_EVENT_CONFIRM, QUORUM_NO_NODE);
	test_claim(next_beat(QUORUM_NO_NODE, &first) == 2, "so does a read that waits for an answer");
	(void) test_peer(&host, QUORUM_EVENT_PEER_LOST, 3);
	test_claim(next_beat(QUORUM_NO_NODE, &first) == 2, "and a broken connection");
	host.node.quorum_lsn++;
	test_claim(next_beat(QUORUM_NO_NODE, &first) == 2, "and WAL that a majority holds since");
}

static void
shorter_request(void)
{
	QuorumMessage beat;

	test_host_init(&host, 3);
	beat = test_from(&host, 2, QUORUM_MSG_HEARTBEAT, 2);
	beat.role = QUORUM_ROLE_LEADER;
	beat.sent_at = host.now.boot;
	beat.lease_us = SHORTEST;
	beat.gate_open = true;
	(void) test_message(&host, &beat);
	(void) test_tick_at(&host, host.now.mono + SHORTEST);
	test_claim(host.node.leader == QUORUM_NO_NODE, "a promise lasts as long as it was asked for");
	test_claim(host.disk.promise_us == LEASE, "a boot waits out the longest one that may be asked for");
}

/* A witness follows a leader of release 1.5, which varies its lease. */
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
}

int
main(void)
{
	lengths();
	in_turn();
	shorter_request();
	witness();
	return test_done();
}
