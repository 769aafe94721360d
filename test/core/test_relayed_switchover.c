/*
 * test_relayed_switchover.c
 *	  Test a switchover that is requested on a follower and forwarded to the leader (T9).
 */
#include "harness.h"
#include "quorum_words.h"

static TestHost host;

/* Request a switchover to the named member on node 1, and return the outcome. */
static const QuorumOutcome *
order(const char *name)
{
	QuorumAdmin admin = {.type = QUORUM_ADMIN_ORDER, .request_id = 7, .limit_us = 2 * LEASE};

	test_admin(&host, admin, name);
	return &host.node.outcome;
}

/* Deliver a heartbeat from the given leader to node 1, and return the reply. */
static const QuorumMessage *
beat_from(QuorumNodeId id, QuorumTerm term)
{
	QuorumMessage beat = test_from(&host, id, QUORUM_MSG_HEARTBEAT, term);

	beat.sent_at = host.now.boot;
	beat.lease_us = LEASE;
	beat.gate_open = true;
	beat.gossip_count = 1;
	beat.gossip[0] = (QuorumGossip) {.id = id == 2 ? 3 : 2,.priority = 100,.position = {1, 1000}};
	(void) test_message(&host, &beat);
	return test_sent(&host, QUORUM_MSG_HEARTBEAT_ACK);
}

static void
follow(void)
{
	test_host_start(&host, 3);
	(void) beat_from(2, 1);
}

static void
where_it_is_given(void)
{
	const char *third;

	follow();
	third = host.node.hard.members.members[2].name;
	test_claim(!order(third)->done && test_sent(&host, QUORUM_MSG_HEARTBEAT_ACK) != NULL &&
			   test_sent(&host, QUORUM_MSG_HEARTBEAT_ACK)->ordered == 3,
			   "T9: an order goes to the leader at once");
	test_claim(beat_from(2, 1)->ordered == 3, "... and again with each answer");
	test_claim(beat_from(3, 2)->ordered == QUORUM_NO_NODE, "the next leader hears nothing of it");
	test_claim(host.node.outcome.done && !host.node.outcome.failed && host.node.outcome.node_id == 3,
			   "... and is what was ordered");

	follow();
	(void) order(third);
	(void) test_tick_at(&host, host.now.mono + LEASE);
	(void) beat_from(2, 1);
	(void) test_tick_at(&host, host.now.mono + LEASE);
	test_claim(host.node.outcome.refusal == QUORUM_REFUSAL_LEADER_TIMEOUT, "a leader that stays is a failure");
	test_claim(beat_from(2, 1)->ordered == QUORUM_NO_NODE, "... after which the order is over");

	follow();
	test_claim(order(host.node.hard.members.members[1].name)->refusal == QUORUM_REFUSAL_TARGET_LEADS,
			   "who leads cannot be ordered to");
	test_host_start(&host, 3);
	test_claim(order(third)->refusal == QUORUM_REFUSAL_NOT_LEADER, "without a leader there is nobody to go");
}

static QuorumMessage resigned;	/* the leader's last resignation message */
static bool disk_is_full = false;	/* both followers report low disk space */
static bool third_is_rewinding = false;

/* Deliver heartbeat replies from both followers.  Node 3 requests a switchover to "successor". */
static void
answers(QuorumLsn flush, QuorumNodeId successor)
{
	for (QuorumNodeId id = 2; id <= 3; id++)
	{
		QuorumMessage ack = test_ack(&host, id, host.node.hard.term, flush);

		ack.ordered = id == 3 ? successor : QUORUM_NO_NODE;
		ack.report.space_low = disk_is_full;
		ack.recovering = id == 3 && third_is_rewinding;
		if (ack.recovering)
			ack.position = (QuorumWalPos) {0, 0};
		(void) test_message(&host, &ack);
		if (test_sent(&host, QUORUM_MSG_RESIGN) != NULL)
			resigned = *test_sent(&host, QUORUM_MSG_RESIGN);
	}
}

/* Run for the given number of leases, or until the leader resigns. */
static void
time_passes(int leases, QuorumNodeId successor)
{
	for (int i = 0; i < 2 * leases && host.node.role == QUORUM_ROLE_LEADER; i++)
	{
		(void) test_tick_at(&host, host.now.mono + LEASE / 2);
		if (test_sent(&host, QUORUM_MSG_RESIGN) != NULL)
			resigned = *test_sent(&host, QUORUM_MSG_RESIGN);
		answers(1090, successor);
	}
}

static void
serving_leader(void)
{
	memset(&resigned, 0, sizeof(resigned));
	test_lead(&host, 1090);
	answers(1090, QUORUM_NO_NODE);
	test_claim(host.view.gate_open, "a leader serves");
}

static void
on_the_leader(void)
{
	serving_leader();
	answers(1090, 2);
	test_claim(host.node.transfer.target == 2, "T9: the leader hands over to whom another node names");
	host.facts.wal_held = true;
	(void) test_facts(&host);
	if (test_sent(&host, QUORUM_MSG_RESIGN) != NULL)
		resigned = *test_sent(&host, QUORUM_MSG_RESIGN);
	answers(1090, 2);
	test_claim(resigned.resign == QUORUM_RESIGN_HANDED_OVER, "... as in any switchover");

	serving_leader();
	third_is_rewinding = true;
	time_passes(1, 2);
	test_claim(host.node.transfer.target == QUORUM_NO_NODE, "T13: an order waits for a rewind");
	third_is_rewinding = false;
	answers(1090, 2);
	test_claim(host.node.transfer.target == 2, "... and is carried out when the rewind has ended");

	serving_leader();
	answers(1090, 2);
	time_passes(5, 2);
	test_claim(host.node.role == QUORUM_ROLE_FOLLOWER, "its WAL cannot be held: it gives its term up");
	test_claim(resigned.node_id == 2 && resigned.failed_leaders == 0,
			   "... and names the successor all the same");

	/* The switchover target never acknowledges the last 10 bytes of WAL. */
	serving_leader();
	answers(1080, 2);
	host.facts.wal_held = true;
	(void) test_facts(&host);
	for (int i = 0; i < 10; i++)
	{
		(void) test_tick_at(&host, host.now.mono + LEASE / 2);
		answers(1080, 2);
	}
	test_claim(host.node.role == QUORUM_ROLE_LEADER, "a leader that works stays when its successor is late");

	serving_leader();
	disk_is_full = true;
	time_passes(5, 2);
	test_claim(host.node.role == QUORUM_ROLE_LEADER && host.view.gate_open,
			   "... and when its successor is not ready");
	host.facts.postmaster_hangs = true;
	(void) test_facts(&host);
	time_passes(5, 2);
	test_claim(host.node.role == QUORUM_ROLE_FOLLOWER, "one whose server hangs gives its term up");
	disk_is_full = false;

	serving_leader();
	host.node.hard.members.paused_until = host.now.wall + INT64_C(3600) * 1000000;
	answers(1090, 2);
	time_passes(5, 2);
	test_claim(host.node.role == QUORUM_ROLE_LEADER, "in a pause nobody would be elected: it stays");
	time_passes(5, QUORUM_NO_NODE);
	test_claim(host.view.gate_open, "... and serves");
}

int
main(void)
{
	where_it_is_given();
	on_the_leader();
	return test_done();
}
