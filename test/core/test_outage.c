/*
 * test_outage.c
 *	  Test how nodes measure the time in which no leader accepts writes.
 */
#include "harness.h"

#define WAITED	(10 * LEASE)

static TestHost host;

/* Deliver a heartbeat of node 2 for term 2.  Its clock is 7 s ahead of ours. */
static void
hear_leader(QuorumTime sent_at)
{
	QuorumMessage beat = test_from(&host, 2, QUORUM_MSG_HEARTBEAT, 2);

	beat.role = QUORUM_ROLE_LEADER;
	beat.position = (QuorumWalPos) {2, 100};
	beat.lease_us = LEASE;
	beat.gate_open = true;
	beat.sent_at = sent_at + 7000 * MS;
	beat.served_at = beat.sent_at;
	(void) test_message(&host, &beat);
}

static void
test_follower(void)
{
	QuorumTime	heard_at;

	test_host_start(&host, 3);
	heard_at = host.now.mono;
	hear_leader(heard_at);
	(void) test_tick_at(&host, heard_at + WAITED);
	test_claim(host.node.outage.length_us == WAITED && host.node.outage.why == QUORUM_LOSS_SILENT &&
			   strcmp(host.node.outage.leader, "n2") == 0, "an outage begins with the last heartbeat");
	hear_leader(heard_at + MS);
	test_claim(host.node.outage.length_us > WAITED - LEASE / 10 && host.node.outage.length_us < WAITED,
			   "... also if that was read late");
}

/* Win an election with this knowledge of a voter, and return the result. */
static QuorumOutage
win_with(QuorumOutage own, QuorumOutage voters)
{
	QuorumMessage message;

	test_host_init(&host, 3);
	test_become_leader(&host);
	host.node.outage = own;
	message = test_from(&host, 3, QUORUM_MSG_VOTE_REPLY, host.node.hard.term);
	message.outage = voters;
	(void) test_message(&host, &message);
	test_be_primary(&host, 2000);
	message = test_ack(&host, 2, host.node.hard.term, 2000);
	message.set_id = host.node.hard.members.id;
	(void) test_message(&host, &message);
	return host.node.last_outage;
}

static void
test_winner(void)
{
	const QuorumOutage unknown = {1, "n2", 0, QUORUM_NEVER, 0};
	const QuorumOutage recent = {1, "n2", QUORUM_LOSS_SILENT, LEASE, 0};
	QuorumOutage result = win_with(unknown, recent);

	test_claim(result.length_us == LEASE && result.why == QUORUM_LOSS_SILENT && result.term == host.node.hard.term,
			   "a restarted winner learns the outage from a voter");
	test_claim(win_with(recent, (QuorumOutage) {1, "n2", 0, WAITED, 0}).length_us == LEASE,
			   "a voter that lost contact earlier does not lengthen it");
	test_claim(win_with(unknown, unknown).length_us == QUORUM_NEVER, "an unknown length stays unknown");
	test_claim(win_with((QuorumOutage) {0}, (QuorumOutage) {0}).term == 0, "a first leader ends no outage");
}

int
main(void)
{
	test_follower();
	test_winner();
	return test_done();
}
