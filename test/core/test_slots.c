/*
 * test_slots.c
 *	  Test that a member that has all logical replication slots of the leader is preferred as its
 *	  successor (T8, E14).
 */
#include "harness.h"

#include <stdio.h>

#define SLOTS	UINT64_C(0x5107)

static TestHost host;

/* Let nodes 2 and 3 acknowledge all WAL and report the given sets of logical slots. */
static void
acknowledge(uint64_t second, uint64_t third)
{
	for (QuorumNodeId id = 2; id <= 3; id++)
	{
		QuorumMessage ack = test_ack(&host, id, host.node.hard.term, host.facts.position.lsn);

		ack.pg_port = 5432;
		ack.trial = true;
		ack.report.slots = id == 2 ? second : third;
		(void) test_message(&host, &ack);
	}
}

static void
lead(uint64_t second, uint64_t third)
{
	test_host_init(&host, 3);
	host.node.config.take_back_us = 0;
	test_become_leader(&host);
	host.facts.report.slots = SLOTS;
	test_be_primary(&host, 2000);
	acknowledge(second, third);
	(void) test_tick_at(&host, host.now.mono);
}

/* Request a switchover.  Returns the chosen target, or 0 if the request is refused. */
static QuorumNodeId
hand_over(const char *name, bool keeps_slots)
{
	QuorumAdmin admin = {.type = QUORUM_ADMIN_SWITCHOVER, .request_id = 1, .limit_us = 10 * LEASE,
	.keeps_slots = keeps_slots};

	test_admin(&host, admin, name);
	return host.node.transfer.target;
}

/*
 * Let time pass while the standbys report these slots.  Returns the target as soon as a new handover
 * begins, or 0 if none does.
 */
static QuorumNodeId
run_for(QuorumTime time, uint64_t second, uint64_t third)
{
	QuorumNodeId before = host.node.transfer.target;

	for (QuorumTime passed = 0; passed < time && host.node.transfer.target == before; passed += 100 * MS)
	{
		(void) test_tick_at(&host, host.now.mono + 100 * MS);
		acknowledge(second, third);
		(void) test_facts(&host);
	}
	return host.node.transfer.target;
}

static void
planned(void)
{
	const char *second;

	lead(0, SLOTS);
	second = host.node.hard.members.members[1].name;
	host.node.peers[1].priority = 200;
	test_claim(hand_over("", true) == 3, "a member with every slot leads next, whatever the priorities");
	lead(0, SLOTS);
	test_claim(hand_over(second, true) == 0 &&
			   host.node.outcome.refusal == QUORUM_REFUSAL_TARGET_SLOTS &&
			   host.node.outcome.in_the_way == 2, "one that lacks a slot is refused, by its name");
	lead(0, SLOTS);
	test_claim(hand_over(second, false) == 2, "... unless the operator gives the slot up");
	lead(0, 0);
	test_claim(hand_over("", true) == 0, "so it is when every member lacks one");

	lead(SLOTS, SLOTS);
	(void) hand_over(second, true);
	host.facts.report.slots = SLOTS + 1;
	host.facts.wal_held = true;
	(void) test_facts(&host);
	(void) run_for(LEASE, SLOTS, SLOTS);
	test_claim(host.node.role == QUORUM_ROLE_LEADER, "a handover waits for a slot that was created after it began");
	acknowledge(SLOTS + 1, SLOTS);
	(void) test_tick_at(&host, host.now.mono);
	test_claim(host.node.role != QUORUM_ROLE_LEADER, "... until the target has it");
}

/* Give the leader a fault, while no standby has its slots. */
static void
lead_with_fault(QuorumDegradation fault, bool space_low)
{
	lead(0, 0);
	host.facts.lacks = fault;
	host.facts.report.space_low = space_low;
	(void) test_facts(&host);
}

static void
automatic(void)
{
	lead_with_fault(QUORUM_DEGRADED_DAMAGE, false);
	test_claim(run_for(60000 * MS, 0, 0) == 0, "a damaged leader does not hand over at the cost of a slot");
	test_claim(run_for(3 * LEASE, 0, SLOTS) == 3, "... but to a member that has it");
	lead_with_fault(QUORUM_DEGRADED_SESSIONS, false);
	test_claim(run_for(4000 * MS, 0, 0) == 0, "a leader that refuses sessions waits for a member with its slots");
	test_claim(run_for(3 * LEASE, 0, SLOTS) == 3, "... and prefers that member");
	lead_with_fault(QUORUM_DEGRADED_SESSIONS, false);
	test_claim(run_for(6000 * MS + LEASE, 0, 0) != 0, "... but ends the outage if there is none");
	lead_with_fault(0, true);
	test_claim(run_for(4000 * MS, 0, 0) == 0, "a leader with a full disk waits for a member with its slots");
	test_claim(run_for(2000 * MS, 0, 0) != 0, "... for a limited time");

	lead_with_fault(QUORUM_DEGRADED_TABLESPACE, false);
	host.node.hard.members.members[1].preferred = true;
	(void) run_for(60000 * MS, 0, 0);
	test_claim(host.node.transfer.target == 0 && host.node.leading.preferred == 0,
			   "a preferred member that lacks a slot does not take over from a degraded leader");
}

/*
 * Request a shutdown of the leader, and run for the given time while no standby has its slots.
 * Returns the handover target, or 0.
 */
static QuorumNodeId
stop_for(QuorumTime time)
{
	host.facts.stopping = true;
	(void) test_facts(&host);
	return run_for(time, 0, 0);
}

static void
stopped(void)
{
	lead(0, 0);
	test_claim(stop_for(2000 * MS) == 0, "a leader that is to stop waits for a member with its slots");
	acknowledge(0, SLOTS);
	(void) test_facts(&host);
	test_claim(host.node.transfer.target == 3, "... which leads next");
	lead(0, 0);
	test_claim(stop_for(4000 * MS) != 0, "... but not for long");
}

/*
 * Simulate the death of the leader, node 3.  Returns how long node 1, which has the most WAL, waits
 * before it starts an election.  The arguments select whether nodes 1 and 2 lack a slot.
 */
static QuorumTime
stands_after(bool own_lacks, bool other_lacks)
{
	QuorumMessage message;

	test_host_start(&host, 3);
	message = test_from(&host, 3, QUORUM_MSG_HEARTBEAT, 1);
	message.gate_open = true;
	message.report.slots = SLOTS;
	message.gossip_count = 2;
	for (int i = 0; i < 2; i++)
	{
		message.gossip[i].id = (QuorumNodeId) i + 1;
		message.gossip[i].position = (QuorumWalPos) {1, i == 0 ? 1000 : 900};
		message.gossip[i].lacks = (i == 0 ? own_lacks : other_lacks) ? QUORUM_DEGRADED_SLOTS : 0;
	}
	(void) test_message(&host, &message);
	message = test_from(&host, 3, QUORUM_MSG_RESIGN, 1);
	message.resign = QUORUM_RESIGN_POSTMASTER_DIED;
	(void) test_message(&host, &message);
	(void) test_tick_at(&host, host.now.mono);
	return host.node.role == QUORUM_ROLE_PRE_CANDIDATE ? 0 :
		host.node.standing.election_at - host.now.mono;
}

int
main(void)
{
	QuorumTime	first = stands_after(false, false);

	planned();
	automatic();
	stopped();
	test_claim(stands_after(true, false) > first, "after a failure a member with every slot stands first");
	test_claim(stands_after(true, true) == first && stands_after(false, true) == first,
			   "... if there is one, and else who has the most WAL");
	return test_done();
}
