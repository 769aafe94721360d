/*
 * test_catch_up.c
 *	  Test when a member counts as caught up while the leader writes continuously (M5).
 */
#include "harness.h"

#define STEP_US			(LEASE / 100)
#define STEPS			1000
#define BYTES_PER_STEP	100
#define START_LSN		1000000

static TestHost host;

/* Node 1 leads, 2 is a nearby voter, 4 is a witness, and 3 waits to enter the sync set. */
static void
start_leader(bool learner)
{
	QuorumMember *members = host.node.hard.members.members;

	test_host_init(&host, 4);
	members[2].kind = learner ? QUORUM_LEARNER : QUORUM_VOTER;
	members[2].becomes = learner ? QUORUM_VOTER : 0;
	members[2].left_out = !learner;
	members[3].kind = QUORUM_WITNESS;
	host.disk = host.node.hard;
	test_elect(&host, 2, 4);
	test_be_primary(&host, START_LSN);
}

static void
acknowledge(QuorumNodeId id, QuorumLsn flush, QuorumTime sent_at)
{
	QuorumMessage ack = test_ack(&host, id, 2, flush);

	ack.sent_at = sent_at;
	(void) test_message(&host, &ack);
}

/*
 * Write WAL and send a heartbeat in every step.  Node 3 acknowledges each heartbeat after
 * round_trip steps, and reports the WAL position of wal_lag steps ago.  Returns true if it enters
 * the sync set.
 */
static bool
enters_sync_set(int round_trip, int wal_lag)
{
	static QuorumEvent confirm = {.type = QUORUM_EVENT_CONFIRM};

	for (int step = 0; step < STEPS; step++)
	{
		QuorumLsn	end = host.facts.position.lsn += BYTES_PER_STEP;

		(void) test_facts(&host);
		(void) test_drive(&host, &confirm);
		(void) test_tick_at(&host, host.now.mono + STEP_US);
		acknowledge(2, end, host.now.boot);
		acknowledge(4, 0, host.now.boot);
		acknowledge(3, end - (QuorumLsn) wal_lag * BYTES_PER_STEP,
					step < round_trip ? 0 : host.now.boot - round_trip * STEP_US);
		if (quorum_members_is_in(&host.node.hard.members, 3))
			return true;
	}
	return false;
}

/* Return true if the leader sends a heartbeat together with the set that makes node 3 a voter. */
static bool
renews_lease_for_new_set(void)
{
	for (int beat = 0; beat < 4; beat++)
	{
		(void) test_tick_at(&host, host.now.mono + LEASE / 4);
		acknowledge(2, START_LSN, host.now.boot);
		if (beat == 0)
			acknowledge(4, 0, host.now.boot);
	}
	acknowledge(3, START_LSN, 0);
	acknowledge(2, START_LSN, host.now.boot);
	acknowledge(3, START_LSN, host.now.boot);

	/* Only node 2 renews the lease after the change has begun. */
	(void) test_tick_at(&host, host.now.mono + LEASE / 4);
	acknowledge(2, START_LSN, host.now.boot);
	(void) test_tick_at(&host, host.now.mono + MS);
	(void) test_facts(&host);
	return quorum_members_is_in(&host.node.hard.members, 3) && test_sent(&host, QUORUM_MSG_HEARTBEAT) != NULL;
}

/* Return true if a learner reports more flushed WAL without waiting for a heartbeat. */
static bool
reports_flush_at_once(bool becomes_voter)
{
	QuorumMessage beat;

	test_host_init(&host, 3);
	host.node.hard.members.members[0].kind = QUORUM_LEARNER;
	host.node.hard.members.members[0].becomes = becomes_voter ? QUORUM_VOTER : 0;
	beat = test_from(&host, 2, QUORUM_MSG_HEARTBEAT, 1);
	beat.gate_open = true;
	(void) test_message(&host, &beat);
	host.facts.stream_term = 1;
	for (int i = 0; i < 2; i++)
	{
		host.facts.stream_flush = host.facts.position.lsn += BYTES_PER_STEP;
		(void) test_facts(&host);
	}
	return test_sent(&host, QUORUM_MSG_HEARTBEAT_ACK) != NULL;
}

int
main(void)
{
	start_leader(true);
	test_claim(enters_sync_set(10, 10), "a learner ten heartbeats away becomes a voter");
	start_leader(false);
	test_claim(enters_sync_set(10, 10), "a voter ten heartbeats away returns to the sync set");
	start_leader(true);
	test_claim(!enters_sync_set(0, 10), "a nearby learner with the same lag has not caught up");
	start_leader(true);
	test_claim(!enters_sync_set(10, 40), "a distant learner that lags by four round trips has not caught up");
	start_leader(true);
	test_claim(!enters_sync_set(STEPS, 300) && host.node.leading.caught_up_lsn > START_LSN + STEPS / 2 * BYTES_PER_STEP,
			   "rounds end although the learner acknowledges no heartbeat");
	start_leader(true);
	test_claim(renews_lease_for_new_set(), "a change that needs a new lease does not wait for the next heartbeat");
	test_claim(reports_flush_at_once(true), "a learner that is to become a voter reports its progress at once");
	test_claim(!reports_flush_at_once(false), "a read replica does not");
	return test_done();
}
