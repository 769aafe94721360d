/*
 * test_lease.c
 *	  How long a leader may serve, and when its gate opens.
 */
#include "harness.h"

static TestHost host;

static void
ack(QuorumNodeId from, QuorumTime sent_at, QuorumTerm stream_term, QuorumLsn flush)
{
	QuorumMessage message = test_ack(&host, from, 2, flush);

	message.position = (QuorumWalPos) {1, 1000};
	message.sent_at = sent_at;
	message.stream_term = stream_term;
	(void) test_message(&host, &message);
}

static void
serving_leader(void)
{
	test_lead(&host, 1090);
	ack(2, host.now.boot, 2, 1090);
}

static void
leases(void)
{
	QuorumTime	sent;

	test_host_init(&host, 3);
	test_become_leader(&host);
	test_claim(host.view.lease_until_boot <= host.now.boot, "an election alone is no lease");
	sent = host.now.boot;
	(void) test_tick_at(&host, host.now.mono + 500 * MS);
	ack(2, sent, 0, 0);
	test_claim(host.view.lease_until_boot > host.now.boot, "a majority of acks is");
	test_claim(host.view.lease_until_boot < sent + LEASE,
			   "counted from the sending, less the drift");
	test_claim(host.view.lease_until_boot <= sent + LEASE * 98 / 100,
			   "by one percent on either side");
	ack(3, host.now.boot + 1000 * MS, 0, 0);
	test_claim(host.view.lease_until_boot < sent + LEASE,
			   "an ack of what was never sent counts nothing");
	host.node.config.lease_us = 10 * LEASE;
	(void) test_tick_at(&host, host.now.mono + 10 * MS);
	test_claim(host.view.lease_until_boot < sent + LEASE,
			   "a longer lease in the settings does not stretch what was promised");
	host.node.config.lease_us = LEASE;
	(void) test_tick_at(&host, host.now.mono + LEASE);
	test_claim(host.node.role == QUORUM_ROLE_FOLLOWER,
			   "without further acks the leader steps down");
	test_claim(test_noted(&host, QUORUM_NOTE_LEASE_LAPSED), "and says that its lease lapsed");

	serving_leader();
	host.now.boot += 2 * LEASE; /* the host was suspended: mono stood still */
	(void) test_tick_at(&host, host.now.mono + 1);
	test_claim(!host.view.gate_open, "a suspended leader finds its lease over");

	serving_leader();
	(void) test_tick_at(&host, host.now.mono + 200 * MS);
	sent = host.now.boot;
	host.now.boot = host.view.lease_until_boot;
	ack(2, sent, 2, 1090);
	test_claim(!host.view.gate_open, "a lease that is over does not come back in its term (L6)");
}

static void
gates(void)
{
	test_host_init(&host, 3);
	test_become_leader(&host);
	ack(2, host.now.boot, 0, 0);
	test_claim(!host.view.gate_open, "no gate before the promotion");
	test_be_primary(&host, 1090);
	test_claim(!host.view.gate_open, "nor before others hold its first record (S6)");
	ack(2, host.now.boot, 1, 5000);
	test_claim(!host.view.gate_open, "what is held of another timeline does not count");
	ack(2, host.now.boot, 2, 1089);
	test_claim(!host.view.gate_open, "part of the record does not count");
	host.facts.sync_ready = false;
	(void) test_facts(&host);
	ack(2, host.now.boot, 2, 1090);
	test_claim(!host.view.gate_open, "nor as long as the rule for commits is not in force");
	host.facts.sync_ready = true;
	(void) test_facts(&host);
	test_claim(host.view.gate_open, "then the gate opens");
	test_claim(host.view.sync.need == 1, "commits need one other of three");

	host.facts.phase = QUORUM_PHASE_STANDBY;
	(void) test_facts(&host);
	test_claim(!host.view.gate_open && host.node.role == QUORUM_ROLE_FOLLOWER,
			   "a leader whose server is no primary any more gives up");

	test_host_init(&host, 3);
	test_become_leader(&host);
	host.facts.phase = QUORUM_PHASE_PRIMARY;
	host.facts.position = (QuorumWalPos) {3, 1090};
	(void) test_facts(&host);
	test_claim(host.node.role == QUORUM_ROLE_FOLLOWER,
			   "a leader whose server writes another timeline gives up (S4)");
}

static void
step_downs(void)
{
	serving_leader();
	test_claim(host.view.gate_open, "a serving leader");
	test_hear(&host, 3, QUORUM_MSG_HEARTBEAT, 3);
	test_claim(!host.view.gate_open && host.node.leader == 3, "follows the leader of a later term");
	test_claim(host.calls[0] == 'F' && !host.fence.gate_may_stay_open,
			   "and shuts its gate before all else");
	test_claim(host.acted_count == 1 && host.acted[0].type == QUORUM_ACTION_DEMOTE,
			   "and restarts as a standby");
}

/* Node 3 was elected in our term. */
static void
hears_winner(void)
{
	QuorumMessage beat = test_from(&host, 3, QUORUM_MSG_HEARTBEAT, host.node.hard.term);

	beat.lease_us = LEASE;
	(void) test_message(&host, &beat);
}

static void
boots(void)
{
	QuorumMessage status;
	QuorumHardState hard;

	test_host_init(&host, 3);
	hard = host.disk;
	hard.promise_us = LEASE;
	test_boot(&host, &hard);
	(void) test_facts(&host);
	(void) test_tick_at(&host, host.now.mono + LEASE);
	test_claim(host.node.role == QUORUM_ROLE_FOLLOWER, "a promise survives the boot");
	(void) test_tick_at(&host, host.now.mono + LEASE / 50);
	(void) test_tick_at(&host, host.now.mono + LEASE / 50);
	test_claim(host.node.role == QUORUM_ROLE_PRE_CANDIDATE, "and ends a lease and the drift later");

	test_host_init(&host, 3);
	test_boot(&host, &hard);
	(void) test_facts(&host);
	for (QuorumNodeId peer = 2; peer <= 3; peer++)
	{
		test_claim(host.node.boot_hold, "one denial is not enough");
		status = test_from(&host, peer, QUORUM_MSG_STATUS, 1);
		(void) test_message(&host, &status);
	}
	test_claim(!host.node.boot_hold, "it ends early when every other voter denies to lead");
}

/* L3, L7: before the boot its leader asked for a long promise, and asks for a short one now. */
static void
boots_under_leader(void)
{
	QuorumMessage beat;
	QuorumHardState hard;

	for (QuorumTerm later = 0; later < 2; later++)
	{
		test_host_init(&host, 3);
		hard = host.disk;
		hard.promise_us = LEASE;
		test_boot(&host, &hard);
		(void) test_facts(&host);
		beat = test_from(&host, 2, QUORUM_MSG_HEARTBEAT, hard.term + later);
		beat.lease_us = LEASE / 4;
		(void) test_message(&host, &beat);
		(void) test_tick_at(&host, host.now.mono + LEASE / 2);
		test_claim((host.now.mono < host.node.promise_until) == (later == 0), later == 0 ?
				   "a leader of the term before the boot may have the longest lease still" :
				   "one that was elected later has what it asked for");
	}
}

/* L3: a leader that restarts has promised nothing since it was elected. */
static void
leader_boots(void)
{
	QuorumHardState hard;

	test_become_leader(&host);
	hard = host.disk;
	test_boot(&host, &hard);
	test_claim(!host.node.boot_hold, "who stood last has no promise to wait out");

	test_host_init(&host, 3);
	hard = host.disk;
	hard.promise_us = LEASE;
	test_boot(&host, &hard);
	test_until_it_asks(&host);
	(void) test_vote(&host, 2, QUORUM_MSG_PRE_VOTE_REPLY, host.node.hard.term + 1);
	test_claim(host.disk.vote == 1 && host.disk.promise_us == 0, "its vote says so");
	hears_winner();
	test_claim(host.disk.promise_us == LEASE, "... until it follows whoever won");
}

/*
 * Alone, a leader has its lease from nobody.  Two learners become voters between two heartbeats:
 * then its lease must not last longer than what the last one made them promise.
 */
static void
lease_of_one(void)
{
	QuorumHardState hard;
	QuorumTime	beat;

	test_host_init(&host, 3);
	hard = host.disk;
	for (int i = 1; i < 3; i++)
	{
		hard.members.members[i].kind = QUORUM_LEARNER;
		hard.members.members[i].becomes = QUORUM_VOTER;
	}
	test_boot(&host, &hard);
	test_until_it_asks(&host);
	test_be_primary(&host, 1090);
	for (int i = 0; i < 3; i++)
		(void) test_tick_at(&host, host.node.leading.heartbeat_at);
	beat = host.now.boot;
	test_claim(host.view.gate_open, "a leader that is the only voter serves");

	(void) test_tick_at(&host, host.now.mono + 100 * MS);
	for (int round = 0; round < 8; round++)
	{
		for (QuorumNodeId id = 2; id <= 3; id++)
			ack(id, beat, 2, 1090);
		(void) test_facts(&host);
	}
	test_claim(quorum_members_vote_count(&host.node.hard.members) < 3 ||
			   host.view.lease_until_boot <= beat + LEASE,
			   "no lease outlives the promises of those who can elect another leader (L1)");
}

/* L3: only a follower or a pre-candidate of our boot term or later denies to lead. */
static void
denials(void)
{
	static const QuorumRole silent[] = {QUORUM_ROLE_CANDIDATE, QUORUM_ROLE_LEADER};
	QuorumHardState hard;
	QuorumMessage status;

	for (int i = 0; i < 3; i++)
	{
		test_host_init(&host, 2);
		hard = host.disk;
		hard.promise_us = LEASE;
		hard.term = 5;
		test_boot(&host, &hard);
		(void) test_facts(&host);
		status = test_from(&host, 2, QUORUM_MSG_STATUS, i < 2 ? 5 : 4);
		status.role = i < 2 ? silent[i] : QUORUM_ROLE_FOLLOWER;
		(void) test_message(&host, &status);
		test_claim(host.node.boot_hold, i == 0 ? "a candidate does not deny: it may yet win" :
				   i == 1 ? "a leader does not deny" : "a follower of an older term does not deny");
	}
}

int
main(void)
{
	leases();
	lease_of_one();
	denials();
	gates();
	step_downs();
	boots();
	boots_under_leader();
	leader_boots();
	return test_done();
}
