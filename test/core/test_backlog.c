/*
 * test_backlog.c
 *	  Test that elections and switchovers prefer the member with the smaller replay backlog, and
 *	  that a switchover waits for replay (rules E9, E15, E19, E21, T11, T14 and Y12).
 */
#include "harness.h"

#include <string.h>

#define MB		(UINT64_C(1024) * 1024)
#define WAL_END	(1000 * MB)

static TestHost host;
static QuorumNodeId ordered;	/* the successor that the standbys ask for */

/* Let nodes 2 and 3 acknowledge all WAL and report the given replay backlogs. */
static void
acknowledge(uint64_t second_backlog, uint64_t third_backlog)
{
	for (QuorumNodeId id = 2; id <= 3; id++)
	{
		QuorumMessage ack = test_ack(&host, id, host.node.hard.term, WAL_END);

		ack.pg_port = 5432;
		ack.ordered = ordered;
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

	test_lead(&host, WAL_END);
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

/* ---- the duration of a replay (T14) ---- */

static uint64_t backlog;		/* of both standbys */

static void
lead_with_backlog(uint64_t bytes)
{
	test_lead(&host, WAL_END);
	backlog = bytes;
	acknowledge(backlog, backlog);
}

/* Let both standbys replay at this speed.  Returns true if the leader has served all the time. */
static bool
replay_for(int seconds, uint64_t bytes_per_s)
{
	bool		served = true;

	for (int i = 0; i < 10 * seconds; i++)
	{
		(void) test_tick_at(&host, host.now.mono + 100 * MS);
		backlog -= backlog < bytes_per_s / 10 ? backlog : bytes_per_s / 10;
		acknowledge(backlog, backlog);
		served &= host.node.leading.gate_open;
	}
	return served;
}

/* Request a handover with all checks, which waits for 4 seconds at most. */
static void
request_handover(QuorumHandoverCause cause)
{
	test_admin(&host, (QuorumAdmin) {.type = QUORUM_ADMIN_SWITCHOVER, .request_id = 1, .cause = cause,
	.keeps_slots = true, .limit_us = 8000 * MS}, NULL);
}

static bool
is_refused(uint64_t bytes_per_s)
{
	request_handover(QUORUM_HANDOVER_REQUESTED);
	return replay_for(5, bytes_per_s) && host.node.outcome.refusal == QUORUM_REFUSAL_TARGET_REPLAYS;
}

static void
test_optional_handover(void)
{
	lead_with_backlog(40 * MB);
	test_claim(is_refused(MB), "a switchover into a long replay is refused");
	lead_with_backlog(40 * MB);
	test_claim(is_refused(0), "... and so is one into a replay that stands still");
	lead_with_backlog(MB / 2);
	(void) replay_for(1, MB / 100);
	test_claim(is_refused(MB / 100), "... or into a small backlog that is replayed slowly");
	lead_with_backlog(840 * MB);
	(void) replay_for(2, 400 * MB);
	test_claim(is_refused(MB), "... or into a replay that was fast before");
	lead_with_backlog(550 * MB);
	request_handover(QUORUM_HANDOVER_REQUESTED);
	test_claim(!replay_for(5, 100 * MB), "a large backlog that is replayed quickly is accepted");

	lead_with_backlog(40 * MB);
	request_handover(QUORUM_HANDOVER_PLANNED_STOP);
	test_claim(!replay_for(5, MB), "a shutdown hands over in spite of a long replay");
	lead_with_backlog(40 * MB);
	host.facts.lacks = QUORUM_DEGRADED_FILES;
	(void) test_facts(&host);
	test_claim(!is_refused(MB), "so does a leader with a fault");

	lead_with_backlog(0);
	host.facts.busy = true;
	(void) test_facts(&host);
	request_handover(QUORUM_HANDOVER_REQUESTED);
	backlog = 40 * MB;
	(void) replay_for(1, MB);
	host.facts.wal_held = true;
	(void) test_facts(&host);
	(void) replay_for(3, MB);
	test_claim(host.node.role == QUORUM_ROLE_LEADER && host.node.transfer.target == QUORUM_NO_NODE,
			   "a backlog that arises during the drain cancels the switchover");
}

static void
test_handover_without_session(void)
{
	lead_with_backlog(20 * MB);
	host.now.wall = 1000 * MS;
	host.node.config.take_back_us = LEASE;
	host.node.hard.members.members[1].preferred = true;
	test_claim(replay_for(15, MB) && !replay_for(6, MB), "a failback waits for the replay, and then follows");

	lead_with_backlog(20 * MB);
	ordered = 2;
	test_claim(replay_for(15, MB) && !replay_for(6, MB), "so does a switchover that a standby has requested");
	ordered = QUORUM_NO_NODE;
}

static QuorumReplayEstimate
estimate(void)
{
	static QuorumView view;

	quorum_view(&host.node, &view);
	return view.members[1].replay;
}

static void
test_estimate(void)
{
	lead_with_backlog(100 * MB);
	(void) replay_for(5, MB);
	test_claim(estimate().time_us / (1000 * MS) == 95, "the estimate is the backlog at the measured speed");
	(void) replay_for(70, MB);
	(void) replay_for(60, 0);
	(void) replay_for(1, MB);
	test_claim(estimate().time_us / (1000 * MS) == 24, "a pause does not lower the measured speed");
	acknowledge(500 * MB, 0);
	test_claim(estimate().time_us == 0 && estimate().must_wait, "a restarted member is measured again");
}

/*
 * Simulate the death of the leader, node 3.  Returns how long node 1, which has the most WAL, waits
 * before it starts an election.
 */
static QuorumTime
time_until_standing(uint64_t own_backlog, uint64_t other_backlog)
{
	QuorumMessage message;

	test_host_start(&host, 3);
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

/* ---- elections beside an incomplete record or a long replay ---- */

/* Start node 1 of three, with WAL up to WAL_END and this backlog.  Node 3 may be a witness. */
static void
start_with_backlog(uint64_t bytes, QuorumMemberKind third)
{
	test_host_init(&host, 3);
	host.node.hard.members.members[2].kind = third;
	host.disk = host.node.hard;
	host.facts.position.lsn = WAL_END;
	host.facts.replay_lsn = WAL_END - bytes;
	(void) test_facts(&host);
}

static QuorumVerdict
answer_to_candidate_at(QuorumLsn lsn)
{
	QuorumMessage request;

	start_with_backlog(100 * MB, QUORUM_VOTER);
	host.facts.incomplete_bytes = 500;
	(void) test_facts(&host);
	request = test_from(&host, 2, QUORUM_MSG_VOTE_REQUEST, 2);
	request.position.lsn = lsn;
	return test_answer(&host, &request);
}

static void
test_incomplete_record(void)
{
	test_claim(answer_to_candidate_at(WAL_END - 500) == QUORUM_GRANTED,
			   "E19: a voter does not count an incomplete record");
	test_claim(answer_to_candidate_at(WAL_END - 501) == QUORUM_REFUSED_BEHIND,
			   "E19: it counts all complete ones, replayed or not");
	test_claim(test_sent(&host, QUORUM_MSG_VOTE_REPLY)->position.lsn == WAL_END - 500,
			   "E19: it reports the end of the last one");
	test_until_it_asks(&host);
	test_claim(test_sent(&host, QUORUM_MSG_PRE_VOTE_REQUEST)->position.lsn == WAL_END,
			   "E19: a request includes the incomplete record, which older voters count");
}

/*
 * Node 1 replays 100 MB at this speed when its leader, node 3, falls silent.  Node 2 has reported
 * "other_backlog", and then a later WAL position in a vote message.  Returns how long node 1 waits
 * before it starts an election.
 */
static QuorumTime
time_yielded(uint64_t bytes_per_s, uint64_t other_backlog)
{
	QuorumMessage message;

	start_with_backlog(100 * MB, QUORUM_VOTER);
	host.node.peers[0].replay.average_speed = bytes_per_s;
	message = test_from(&host, 3, QUORUM_MSG_HEARTBEAT, 1);
	message.gossip_count = 1;
	message.gossip[0].id = 2;
	message.gossip[0].position = (QuorumWalPos) {1, WAL_END - 100 * MB};
	message.gossip[0].replay_lsn = WAL_END - 100 * MB - other_backlog;
	(void) test_message(&host, &message);
	message = test_from(&host, 2, QUORUM_MSG_PRE_VOTE_REPLY, 1);
	message.position.lsn = WAL_END;
	(void) test_message(&host, &message);
	(void) test_tick_at(&host, host.node.promise_until);
	return host.node.standing.election_at - host.now.mono;
}

static void
test_yielding(void)
{
	test_claim(time_yielded(MB, 0) / (100 * MS) == LEASE / 2 / (100 * MS),
			   "E15: a member with a long replay yields for half a lease");
	test_claim(time_yielded(200 * MB, 0) / (100 * MS) == 5, "E15: ... but no longer than its replay takes");
	test_claim(time_yielded(0, 0) < LEASE / 5, "E15: ... and for one round if its speed is not known");
	test_claim(time_yielded(MB, 100 * MB) < LEASE / 5, "E15: ... or if only the lost leader had less to replay");
}

/* Return a reply of node 2, which has the same WAL and no backlog, and has won a trial vote. */
static QuorumMessage
ready_to_serve(void)
{
	QuorumMessage ack = test_ack(&host, 2, 0, 0);

	ack.replay_lsn = WAL_END;
	ack.trial = true;
	return ack;
}

/* Elect node 1, and repeat this reply for five seconds.  Returns true if it resigns for node 2. */
static bool
gives_way(QuorumMessage ack)
{
	test_become_leader(&host);
	for (int i = 0; i < 50 && host.node.role == QUORUM_ROLE_LEADER; i++)
	{
		host.now.mono += 100 * MS;
		host.now.boot += 100 * MS;
		ack.term = host.node.hard.term;
		ack.set_id = host.node.hard.members.id;
		ack.sent_at = host.now.boot;
		(void) test_message(&host, &ack);
	}
	return host.node.role != QUORUM_ROLE_LEADER && test_sent(&host, QUORUM_MSG_RESIGN) != NULL &&
		test_sent(&host, QUORUM_MSG_RESIGN)->node_id == 2;
}

static void
test_giving_way(void)
{
	static const char *const obstacles[] = {
		"E21: not for a member that lacks a record", "E21: not for one that has a backlog too",
		"E21: not for one that has a fault", "E21: not for one that could not be elected"
	};
	QuorumMessage ack;

	start_with_backlog(100 * MB, QUORUM_VOTER);
	test_claim(gives_way(ready_to_serve()), "E21: an elected member with a long replay gives way");
	test_claim(host.node.standing.election_at > host.now.mono + LEASE,
			   "E21: it waits out the promise of a successor that has missed the resignation");
	test_claim(!gives_way(ready_to_serve()), "E21: it stays if it is then elected again");
	start_with_backlog(100 * MB, QUORUM_WITNESS);
	test_claim(gives_way(ready_to_serve()), "E21: it also gives way beside a witness");
	start_with_backlog(100 * MB, QUORUM_WITNESS);
	ack = ready_to_serve();
	ack.position.lsn--;
	test_claim(!gives_way(ack), "E21: a witness does not replace a missing record");
	start_with_backlog(100 * MB, QUORUM_WITNESS);
	ack = ready_to_serve();
	ack.trial = false;
	test_claim(!gives_way(ack) && quorum_members_left_out(&host.node.hard.members) == 0,
			   "E21: it leaves no member out during that replay");
	for (int i = 0; i < 4; i++)
	{
		start_with_backlog(100 * MB, QUORUM_VOTER);
		ack = ready_to_serve();
		ack.position.lsn -= i == 0;
		ack.replay_lsn -= i == 1 ? 50 * MB : 0;
		ack.lacks = i == 2 ? QUORUM_DEGRADED_SESSIONS : 0;
		ack.trial = i != 3;
		test_claim(!gives_way(ack) && host.node.role == QUORUM_ROLE_LEADER, obstacles[i]);
	}
	start_with_backlog(100 * MB, QUORUM_VOTER);
	host.facts.incomplete_bytes = 100 * MB;
	(void) test_facts(&host);
	test_claim(!gives_way(ready_to_serve()), "E21: a large incomplete record is no backlog");
}

/*
 * Node 1 replays after a restart, and its leader dies.  Node 2, whose WAL ends at "lsn", answers a
 * query after "delay".  Returns true if queries that block the replay would be canceled.
 */
static bool
unblocks_replay(QuorumLsn lsn, QuorumVerdict verdict, QuorumTime delay, bool manual)
{
	QuorumMessage message;

	start_with_backlog(100 * MB, QUORUM_VOTER);
	host.node.config.manual_failover = manual;
	host.facts.lacks = QUORUM_DEGRADED_STARTING;
	(void) test_facts(&host);
	test_hear(&host, 3, QUORUM_MSG_HEARTBEAT, 1);
	(void) test_peer(&host, QUORUM_EVENT_PEER_RESTARTED, 3);
	(void) test_tick_at(&host, host.now.mono + delay);
	message = test_from(&host, 2, QUORUM_MSG_PRE_VOTE_REPLY, 1);
	message.position.lsn = lsn;
	message.verdict = verdict;
	if (lsn != 0)
		(void) test_message(&host, &message);
	return quorum_election_awaits_replay(&host.node);
}

static void
test_unblocking(void)
{
	test_claim(unblocks_replay(WAL_END, QUORUM_GRANTED, LEASE / 2, false),
			   "E9: no query blocks a restarted member that could be elected");
	test_claim(!unblocks_replay(WAL_END, QUORUM_GRANTED, LEASE / 4, false),
			   "E9: the other members get the first try");
	test_claim(!unblocks_replay(WAL_END + 1, QUORUM_GRANTED, LEASE / 2, false),
			   "E9: queries continue if the voter has more WAL");
	test_claim(!unblocks_replay(WAL_END, QUORUM_REFUSED_PROMISE, LEASE / 2, false),
			   "E9: ... or still follows a leader");
	test_claim(!unblocks_replay(0, QUORUM_GRANTED, LEASE / 2, false), "E9: ... or is down");
	test_claim(!unblocks_replay(WAL_END, QUORUM_GRANTED, LEASE / 2, true),
			   "E9: ... or if failover is manual");
}

/* Return true if node 2, which has flushed all WAL, ends up in the sync set beside a witness. */
static bool
is_in_sync_set(bool was_left_out, bool remote_apply, QuorumDegradation lacks, uint64_t bytes)
{
	start_with_backlog(0, QUORUM_WITNESS);
	host.node.hard.members.members[1].left_out = was_left_out;
	test_elect(&host, 3, 3);
	host.facts.remote_apply = remote_apply;
	test_be_primary(&host, WAL_END);
	for (int i = 0; i < 100; i++)
	{
		QuorumMessage ack = test_ack(&host, 2 + i % 2, host.node.hard.term, i % 2 ? 0 : WAL_END);

		ack.replay_lsn = WAL_END - bytes;
		ack.lacks = i % 2 ? 0 : lacks;
		ack.pg_port = 5432;
		(void) test_message(&host, &ack);
		(void) test_tick_at(&host, host.now.mono + 100 * MS);
		(void) test_facts(&host);
	}
	return !host.node.hard.members.members[1].left_out;
}

static void
test_remote_apply(void)
{
	test_claim(is_in_sync_set(true, false, QUORUM_DEGRADED_STARTING, 100 * MB),
			   "Y12: a returning member counts before it has replayed its WAL");
	test_claim(!is_in_sync_set(true, true, 0, 100 * MB), "Y12: ... unless commits use remote_apply");
	test_claim(is_in_sync_set(true, true, 0, 0), "Y12: it counts when its replay has caught up");
	test_claim(!is_in_sync_set(false, true, QUORUM_DEGRADED_STARTING, 100 * MB),
			   "Y12: a member that has just restarted is left out for them");
}

int
main(void)
{
	test_switchover();
	test_optional_handover();
	test_handover_without_session();
	test_estimate();
	test_incomplete_record();
	test_yielding();
	test_giving_way();
	test_unblocking();
	test_remote_apply();
	test_claim(time_until_standing(100 * MB, 0) >= 50 * MS,
			   "a member with a backlog leaves the first round to one without");
	test_claim(time_until_standing(MB, 0) == 0 && time_until_standing(0, 100 * MB) == 0,
			   "otherwise the member with the most WAL stands at once");
	return test_done();
}
