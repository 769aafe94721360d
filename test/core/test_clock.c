/*
 * test_clock.c
 *	  Test the cluster time, which is the median of the members' wall clocks (Q7), and how a
 *	  follower determines the age of its data (Q6).
 */
#include "harness.h"

#define NOON	(INT64_C(1700000000) * 1000 * MS)
#define HOUR	(INT64_C(3600) * 1000 * MS)

static TestHost host;

/* Deliver an immediate heartbeat reply from a node whose wall clock is off by "wrong". */
static void
answer(QuorumNodeId from, QuorumTime clock, QuorumTime wrong)
{
	QuorumMessage ack = test_ack(&host, from, 2, 1090);

	ack.position = (QuorumWalPos) {1, 1000};
	ack.clock = clock;
	ack.wall = host.now.wall + wrong;
	(void) test_message(&host, &ack);
}

static const QuorumMessage *
beat_for(QuorumNodeId to)
{
	host.now.wall += quorum_next_deadline(&host.node) - host.now.mono;
	(void) test_tick_at(&host, quorum_next_deadline(&host.node));
	for (int i = 0; i < host.sent_count; i++)
	{
		if (host.sent[i].type == QUORUM_MSG_HEARTBEAT && host.sent[i].to == to)
			return &host.sent[i];
	}
	return NULL;
}

/* Return the cluster time minus the wall clock time of this node. */
static QuorumTime
error_now(void)
{
	return host.now.boot + host.view.clock_offset - host.now.wall;
}

static void
lead(QuorumTime second, QuorumTime third)
{
	test_lead(&host, 1090);
	host.now.wall = NOON;
	for (int i = 0; i < 3; i++)
	{
		answer(2, 77, second);
		answer(3, 0, third);
		(void) beat_for(2);
	}
}

static void
time_of_a_leader(void)
{
	const QuorumMessage *beat;

	test_lead(&host, 1090);
	host.now.wall = NOON;
	(void) beat_for(2);
	test_claim(host.view.clock_offset == 0, "one clock is no majority, also if nobody knows the time");
	lead(0, HOUR);
	test_claim(error_now() == 0, "one clock that is an hour ahead moves nothing");
	lead(2 * HOUR, HOUR);
	test_claim(error_now() == HOUR, "of three that differ the middle one counts");
	lead(-HOUR, 0);
	host.now.wall += 5 * HOUR;
	answer(2, 78, -6 * HOUR);
	answer(3, 0, -5 * HOUR);
	beat = beat_for(2);
	test_claim(error_now() == -5 * HOUR, "a step of the leader's own clock moves nothing");
	test_claim(beat != NULL && beat->clock == 78, "who answered gets its clock back");
	(void) test_peer(&host, QUORUM_EVENT_PEER_RESTARTED, 2);
	beat = beat_for(2);
	test_claim(beat != NULL && beat->clock == 0, "... unless its host has started anew");
}

static QuorumMessage
heartbeat(QuorumTime clock, QuorumLsn end)
{
	QuorumMessage beat = test_from(&host, 2, QUORUM_MSG_HEARTBEAT, 2);

	beat.sent_at = host.now.boot;
	beat.gate_open = true;
	beat.position = (QuorumWalPos) {2, end};
	beat.clock = clock;
	return beat;
}

static void
data_of_a_follower(void)
{
	QuorumMessage beat;

	test_host_start(&host, 3);
	beat = heartbeat(host.now.boot - 5, 2000);
	(void) test_message(&host, &beat);
	test_claim(host.view.shown_at == host.now.boot - 5 && host.view.shown_lsn == 2000,
			   "the leader's log up to there has all that was acknowledged before the question");
	test_claim(test_sent(&host, QUORUM_MSG_HEARTBEAT_ACK)->clock == host.now.boot,
			   "the next question has a later time");
	beat = heartbeat(host.now.boot - 4, 3000);
	beat.gate_open = false;
	(void) test_message(&host, &beat);
	test_claim(host.view.shown_lsn == 2000, "a leader without a lease does not know it");
	beat = heartbeat(host.now.boot + 1, 3000);
	(void) test_message(&host, &beat);
	test_claim(host.view.shown_lsn == 2000, "a clock of before a reboot says nothing");
}

static void
change_of_the_leader(void)
{
	QuorumMessage beat;

	test_host_init(&host, 3);
	host.now.wall = NOON + HOUR;
	(void) test_facts(&host);
	beat = heartbeat(0, 2000);
	beat.wall = NOON;
	(void) test_message(&host, &beat);
	test_claim(error_now() == -HOUR, "a follower whose clock is wrong is told the time");
	host.facts.position = (QuorumWalPos) {2, 2000};
	(void) test_tick_at(&host, host.now.mono + 3 * LEASE);
	test_elect(&host, 3, 3);
	test_claim(host.node.role == QUORUM_ROLE_LEADER && error_now() != 0 &&
			   host.now.boot + host.view.clock_offset < NOON + HOUR / 2,
			   "it goes on from there when it leads next");
}

int
main(void)
{
	time_of_a_leader();
	data_of_a_follower();
	change_of_the_leader();
	return test_done();
}
