/*
 * test_backlog.c
 *	  Test that elections and switchovers prefer the member with the smaller replay backlog, and
 *	  that a switchover waits for replay (rules E15 and T11).
 */
#include "harness.h"

#include <string.h>

#define MB		(UINT64_C(1024) * 1024)
#define WAL_END	(1000 * MB)

static TestHost host;

/* Let nodes 2 and 3 acknowledge all WAL and report the given replay backlogs. */
static void
acknowledge(uint64_t second_backlog, uint64_t third_backlog)
{
	for (QuorumNodeId id = 2; id <= 3; id++)
	{
		QuorumMessage ack = test_ack(&host, id, host.node.hard.term, WAL_END);

		ack.pg_port = 5432;
		ack.minor = QUORUM_FORMAT_MINOR;
		ack.position = (QuorumWalPos) {host.node.hard.term, WAL_END};
		ack.replay_lsn = WAL_END - (id == 2 ? second_backlog : third_backlog);
		ack.priority = id == 2 ? 200 : 100;
		(void) test_message(&host, &ack);
	}
	(void) test_tick_at(&host, host.now.mono);
}

/* Become the leader, and request a switchover to the member at this index, or to any if it is 0. */
static void
switch_over(uint64_t second_backlog, uint64_t third_backlog, int index, QuorumHandoverCause cause)
{
	static QuorumEvent event;

	test_host_init(&host, 3);
	test_become_leader(&host);
	test_be_primary(&host, WAL_END);
	acknowledge(second_backlog, third_backlog);
	memset(&event, 0, sizeof(event));
	event.type = QUORUM_EVENT_ADMIN;
	event.u.admin.type = QUORUM_ADMIN_SWITCHOVER;
	event.u.admin.request_id = 1;
	event.u.admin.cause = cause;
	event.u.admin.limit_us = 10 * LEASE;
	if (index > 0)
		memcpy(event.u.admin.name, host.node.hard.members.members[index].name, QUORUM_NAME_SIZE);
	(void) test_drive(&host, &event);
}

/* Let time pass while node 2 keeps its backlog.  Returns true if the leader still serves. */
static bool
serves_after(QuorumTime time)
{
	for (QuorumTime passed = 0; passed < time; passed += 100 * MS)
	{
		(void) test_tick_at(&host, host.now.mono + 100 * MS);
		acknowledge(100 * MB, 0);
	}
	return host.node.leading.gate_open;
}

static void
test_switchover(void)
{
	switch_over(100 * MB, 0, 0, 0);
	test_claim(host.node.transfer.target == 3, "a switchover prefers the member without a backlog");
	switch_over(3 * MB, 0, 0, 0);
	test_claim(host.node.transfer.target == 2, "a small backlog leaves the choice to priority");
	switch_over(110 * MB, 100 * MB, 0, 0);
	test_claim(host.node.transfer.target == 2, "similar backlogs leave the choice to priority");

	switch_over(100 * MB, 0, 1, 0);
	test_claim(serves_after(2 * LEASE) && host.node.transfer.target == 2,
			   "the leader serves while the target replays");
	acknowledge(0, 0);
	test_claim(!host.node.leading.gate_open, "the handover begins when the target has caught up");
	switch_over(100 * MB, 0, 1, 0);
	test_claim(!serves_after(6 * LEASE), "the leader waits for half of the time limit at most");
	switch_over(100 * MB, 0, 1, QUORUM_HANDOVER_HEALTH);
	test_claim(!host.node.leading.gate_open, "a leader that fails its clients does not wait");
}

/*
 * Simulate the death of the leader, node 3.  Returns how long node 1, which has the most WAL, waits
 * before it starts an election.
 */
static QuorumTime
time_until_standing(uint64_t own_backlog, uint64_t other_backlog)
{
	QuorumMessage message;

	test_host_init(&host, 3);
	(void) test_facts(&host);
	message = test_from(&host, 3, QUORUM_MSG_HEARTBEAT, 1);
	message.gate_open = true;
	message.gossip_count = 2;
	for (int i = 0; i < 2; i++)
	{
		message.gossip[i].id = (QuorumNodeId) i + 1;
		message.gossip[i].position = (QuorumWalPos) {1, WAL_END - (uint64_t) i};
		message.gossip[i].replay_lsn = WAL_END - (i == 0 ? own_backlog : other_backlog);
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
	test_switchover();
	test_claim(time_until_standing(100 * MB, 0) >= 50 * MS,
			   "a member with a backlog leaves the first round to one without");
	test_claim(time_until_standing(MB, 0) == 0 && time_until_standing(0, 100 * MB) == 0,
			   "otherwise the member with the most WAL stands at once");
	return test_done();
}
