/*
 * test_failback.c
 *	  Test failback: a preferred member becomes the leader again after it has been healthy for the
 *	  configured time, and failbacks are rate-limited (G6).
 */
#include "harness.h"

#define WALL		(INT64_C(1700000000) * 1000000)
#define MINUTE		(INT64_C(60) * 1000000)

static TestHost host;
static bool third_is_rewinding = false;

/*
 * Advance the time, or stop early if a handover begins.  All followers acknowledge all WAL, except
 * those in the bitmask "away".
 */
static void
pass(QuorumTime time, unsigned away)
{
	for (QuorumTime passed = 0; passed < time && host.node.transfer.target == QUORUM_NO_NODE;
		 passed += LEASE / 4)
	{
		host.now.wall += LEASE / 4;
		(void) test_tick_at(&host, host.now.mono + LEASE / 4);
		for (QuorumNodeId id = 2; id <= 3; id++)
		{
			QuorumMessage ack = test_ack(&host, id, host.node.hard.term, host.facts.position.lsn);

			ack.pg_port = 5432;
			ack.recovering = id == 3 && third_is_rewinding;
			if (ack.recovering)
				ack.position = (QuorumWalPos) {0, 0};
			if ((away >> id & 1) == 0)
				(void) test_message(&host, &ack);
		}
	}
}

/* Make node 1 the leader of three nodes, with node 2 as the preferred leader. */
static void
lead(void)
{
	QuorumHardState hard;
	QuorumTime	wall = host.now.wall;

	test_host_init(&host, 3);
	host.now.wall = wall;
	host.node.config.take_back_us = MINUTE;
	hard = host.node.hard;
	hard.members.members[1].preferred = true;
	test_boot(&host, &hard);
	test_until_it_asks(&host);
	(void) test_vote(&host, 2, QUORUM_MSG_PRE_VOTE_REPLY, 2);
	(void) test_vote(&host, 2, QUORUM_MSG_VOTE_REPLY, 2);
	test_be_primary(&host, 2000);
	pass(LEASE, 0);
}

static bool
hands_over(void)
{
	return host.node.transfer.target == 2;
}

static void
lead_again(QuorumTime took_back_at)
{
	lead();
	host.node.hard.members.took_back_at = took_back_at;
}

int
main(void)
{
	QuorumTime	took_back_at;

	host.now.wall = WALL;
	lead();
	pass(MINUTE / 2, 0);
	test_claim(!hands_over(), "a preferred member leads not at once");
	pass(LEASE * 2, 1 << 2);
	pass(MINUTE - 3 * LEASE, 0);
	test_claim(!hands_over(), "... and its minute begins anew when it was away");
	pass(4 * LEASE, 0);
	test_claim(hands_over(), "after a minute its leader hands over");
	test_claim(host.handover_cause == QUORUM_HANDOVER_PREFERRED, "... and records the cause");
	took_back_at = host.disk.members.took_back_at;
	test_claim(took_back_at > WALL, "that was written down before");

	lead_again(took_back_at);
	pass(8 * MINUTE, 0);
	test_claim(!hands_over(), "no later leader does so within ten minutes");
	pass(3 * MINUTE, 0);
	test_claim(hands_over(), "... but then");
	lead_again(host.now.wall + 100 * MINUTE);
	pass(2 * MINUTE, 0);
	test_claim(hands_over(), "a clock that was wrong does not forbid it for ever");

	lead();
	third_is_rewinding = true;
	pass(2 * MINUTE, 0);
	test_claim(!hands_over(), "T13: a failback waits for a rewind");
	third_is_rewinding = false;
	pass(LEASE, 0);
	test_claim(hands_over(), "... and follows as soon as the rewind has ended");

	lead();
	pass(2 * MINUTE, 1 << 3);
	test_claim(!hands_over(), "T15: a failback waits while commits would depend on the old leader");
	pass(LEASE, 0);
	test_claim(hands_over(), "... and follows when the other standby is back");

	lead();
	host.facts.occupied = true;
	(void) test_facts(&host);
	pass(2 * MINUTE, 0);
	test_claim(!hands_over(), "a base backup is not cut off");
	host.facts.occupied = false;
	host.node.hard.members.paused_until = host.now.wall + 2 * MINUTE;
	(void) test_facts(&host);
	pass(MINUTE, 0);
	test_claim(!hands_over(), "nor does the leader change during a pause");
	pass(2 * MINUTE, 0);
	test_claim(hands_over(), "afterwards it does");

	lead();
	for (int i = 0; i < 3; i++)
		quorum_text_copy(host.node.hard.members.members[i].site, i == 0 ? "west" : "east",
						 QUORUM_ZONE_SIZE);
	pass(2 * MINUTE, 0);
	test_claim(!hands_over(), "a site that is taking over does not give the leadership back (F6)");

	lead();
	host.node.hard.members.members[0].preferred = true;
	pass(2 * MINUTE, 0);
	test_claim(!hands_over(), "of two preferred members the one that leads stays the leader");
	return test_done();
}
