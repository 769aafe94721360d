/*
 * test_slots.c
 *	  Logical slots of the leader: who leads next has them, if any member does (T8, E14).
 */
#include "harness.h"

#include <stdio.h>

#define SLOTS	UINT64_C(0x5107)

static TestHost host;

/* What these members can serve, node 2 first; the others hold everything. */
static void
acknowledge(uint64_t second, uint64_t third)
{
	for (QuorumNodeId id = 2; id <= 3; id++)
	{
		QuorumMessage ack = test_ack(&host, id, host.node.hard.term, host.facts.position.lsn);

		ack.pg_port = 5432;
		ack.minor = QUORUM_FORMAT_MINOR;
		ack.slots = id == 2 ? second : third;
		(void) test_message(&host, &ack);
	}
}

static void
lead(uint64_t second, uint64_t third)
{
	test_host_init(&host, 3);
	host.node.config.take_back_us = 0;
	test_become_leader(&host);
	host.facts.slots = SLOTS;
	test_be_primary(&host, 2000);
	acknowledge(second, third);
	(void) test_tick_at(&host, host.now.mono);
}

/* To whom, or 0. */
static QuorumNodeId
hand_over(const char *name, bool keeps_slots)
{
	static QuorumEvent event;

	memset(&event, 0, sizeof(event));
	event.type = QUORUM_EVENT_ADMIN;
	event.u.admin.type = QUORUM_ADMIN_SWITCHOVER;
	event.u.admin.request_id = 1;
	event.u.admin.limit_us = 10 * LEASE;
	event.u.admin.keeps_slots = keeps_slots;
	snprintf(event.u.admin.name, sizeof(event.u.admin.name), "%s", name);
	(void) test_drive(&host, &event);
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
	lead(0, 0);
	host.node.peers[1].minor = 2;
	test_claim(hand_over(second, true) == 2, "an older release does not say, and is not refused");
}

/* The leader is told to stop; the others acknowledge for so long. */
static QuorumNodeId
stop_for(QuorumTime time)
{
	host.facts.stopping = true;
	(void) test_facts(&host);
	for (QuorumTime passed = 0; passed < time && host.node.transfer.target == 0; passed += 100 * MS)
	{
		(void) test_tick_at(&host, host.now.mono + 100 * MS);
		acknowledge(0, 0);
		(void) test_facts(&host);
	}
	return host.node.transfer.target;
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

/* Node 3 led and is lost: how long until node 1 stands?  Its log is the longest. */
static QuorumTime
stands_after(bool own_lacks, bool other_lacks)
{
	QuorumMessage message;

	test_host_init(&host, 3);
	(void) test_facts(&host);
	message = test_from(&host, 3, QUORUM_MSG_HEARTBEAT, 1);
	message.gate_open = true;
	message.slots = SLOTS;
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
	stopped();
	test_claim(stands_after(true, false) > first, "after a failure a member with every slot stands first");
	test_claim(stands_after(true, true) == first && stands_after(false, true) == first,
			   "... if there is one, and else who has the most WAL");
	return test_done();
}
