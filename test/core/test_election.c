/*
 * test_election.c
 *	  Who may be elected: one truth table, and the story from silence to leadership.
 */
#include "harness.h"
#include "quorum_message.h"

static TestHost host;

/* Of this node to a fresh, willing voter of that term. */
static QuorumMessage
request_of(QuorumNodeId from, QuorumTerm term)
{
	test_host_start(&host, 3);
	return test_from(&host, from, QUORUM_MSG_VOTE_REQUEST, term);
}

static void
voting(void)
{
	QuorumMessage request = request_of(2, 2);

	test_claim(test_answer(&host, &request) == QUORUM_GRANTED, "a vote is granted for an equal log");
	test_claim(host.disk.term == 2 && host.disk.vote == 2, "and is durable");
	test_claim(test_answer(&host, &request) == QUORUM_GRANTED, "asked again, the same answer");
	request.from = 3;
	test_claim(test_answer(&host, &request) == QUORUM_REFUSED_TERM, "one vote per term");
	test_claim(host.disk.vote == 2, "and it does not change");

	request = request_of(2, 2);
	request.position.lsn--;
	test_claim(test_answer(&host, &request) == QUORUM_REFUSED_BEHIND, "no vote for a shorter log");
	test_claim(host.disk.term == 2, "but the term is taken over");
	request = request_of(2, 2);
	host.facts.position = (QuorumWalPos) {3, 10};
	test_claim(test_answer(&host, &request) == QUORUM_REFUSED_BEHIND,
			   "no vote for a longer log of an older timeline");
	request = request_of(2, 2);
	host.facts.position.lsn++;
	test_claim(test_answer(&host, &request) == QUORUM_REFUSED_BEHIND,
			   "its own log is read behind the fence, not as it was known before (S2)");
	request = request_of(2, 1);
	host.node.hard.term = 4;
	test_claim(test_answer(&host, &request) == QUORUM_REFUSED_TERM, "no vote in an older term");
	request = request_of(9, 2);
	test_claim(test_answer(&host, &request) != QUORUM_GRANTED, "no vote for a stranger");
	request = request_of(2, 2);
	request.set_id.term = 0;
	test_claim(test_answer(&host, &request) == QUORUM_REFUSED_MEMBERS, "no vote for an older member set");
	request = request_of(2, 2);
	host.node.hard.recovering = true;
	test_claim(test_answer(&host, &request) == QUORUM_REFUSED_NOT_READY, "whoever recovers does not vote (S8)");
	request = request_of(2, 2);
	host.facts.phase = QUORUM_PHASE_STARTING;
	test_claim(test_answer(&host, &request) == QUORUM_REFUSED_NOT_READY, "no vote before the log is read (R5)");
	request = request_of(2, 2);
	host.node.hard.members.members[0].kind = QUORUM_LEARNER;
	test_claim(test_answer(&host, &request) == QUORUM_REFUSED_NOT_READY, "a learner does not vote");
}

static void
promises(void)
{
	QuorumMessage request = request_of(3, 2);

	test_hear(&host, 2, QUORUM_MSG_HEARTBEAT, 1);
	test_claim(host.node.leader == 2, "a heartbeat is followed");
	test_claim(test_answer(&host, &request) == QUORUM_REFUSED_PROMISE,
			   "no vote while a leader may have its lease");
	test_claim(host.node.hard.term == 1, "not even the term is taken over (Raft 4.2.3)");
	request.type = QUORUM_MSG_PRE_VOTE_REQUEST;
	request.proposed_term = 2;
	request.term = 1;
	request.priority = UINT8_MAX;	/* otherwise the voter insists on its own turn (E8) */
	test_claim(test_answer(&host, &request) == QUORUM_REFUSED_PROMISE, "nor a pre-vote");
	(void) test_tick_at(&host, host.now.mono + LEASE - 1);
	test_claim(host.node.leader == 2, "the promise lasts a full lease from receipt");
	(void) test_tick_at(&host, host.now.mono + 1);
	test_claim(host.node.leader == QUORUM_NO_NODE, "then the leader is lost");
	test_claim(test_answer(&host, &request) == QUORUM_GRANTED, "and a pre-vote is granted");
	test_claim(host.disk.term == 1, "which changes no term");
}

/* Given time enough: does it ask for pre-votes? */
static bool
would_stand(void)
{
	(void) test_facts(&host);
	for (int i = 0; i < 100 && host.node.role == QUORUM_ROLE_FOLLOWER; i++)
		(void) test_tick_at(&host, host.now.mono + LEASE);
	return host.node.role != QUORUM_ROLE_FOLLOWER;
}

/* How long after its start it asks for pre-votes, when so many terms have had no leader. */
static QuorumTime
asks_after(QuorumTerm wasted)
{
	QuorumTime	begun;

	test_host_init(&host, 3);
	host.node.hard.term = host.facts.position.tli + wasted;
	host.disk = host.node.hard;
	begun = host.now.mono;
	(void) test_facts(&host);
	for (int i = 0; i < 100 && host.node.role == QUORUM_ROLE_FOLLOWER &&
		 quorum_next_deadline(&host.node) != QUORUM_NEVER; i++)
		(void) test_tick_at(&host, quorum_next_deadline(&host.node));
	return host.node.role == QUORUM_ROLE_FOLLOWER ? QUORUM_NEVER : host.now.mono - begun;
}

static void
winning(void)
{
	test_host_init(&host, 3);
	test_until_it_asks(&host);
	test_claim(host.node.role == QUORUM_ROLE_PRE_CANDIDATE, "without a leader a node asks");
	test_claim(host.node.hard.term == 1, "its term is unchanged");
	test_claim(test_sent(&host, QUORUM_MSG_PRE_VOTE_REQUEST) != NULL, "it asks for pre-votes");

	test_host_init(&host, 3);
	test_become_leader(&host);
	test_claim(host.node.role == QUORUM_ROLE_LEADER, "two of three votes make a leader");
	test_claim(host.disk.term == 2 && host.disk.vote == 1, "its own vote is durable");
	test_claim(host.acted_count == 1 && host.acted[0].type == QUORUM_ACTION_PROMOTE &&
			   host.acted[0].term == 2, "it promotes to the timeline of its term");
	test_claim(!host.view.gate_open, "its gate is shut");

	test_host_start(&host, 1);
	(void) test_tick_at(&host, host.now.mono + 1);
	test_claim(host.node.role == QUORUM_ROLE_LEADER, "alone, a node elects itself at once");

	test_host_init(&host, 3);
	host.facts.promotable = false;
	test_claim(!would_stand(), "a log that does not fit its history does not stand (R17)");
	test_claim(asks_after(20) < asks_after(0) + 50000, "some terms without a leader delay nobody");
	test_claim(asks_after(200) > asks_after(0) + 7000000, "after hundreds each attempt waits for seconds");
	test_claim(asks_after(QUORUM_TERM_GAP_MAX) < INT64_C(1200) * 1000000,
			   "many terms may pass without a promotion");
	test_claim(asks_after(QUORUM_TERM_GAP_MAX + 1) == QUORUM_NEVER,
			   "but no candidacy skips more than a thousand (E6)");
}

static void
losses(void)
{
	QuorumMessage beat = request_of(2, 1);

	beat = test_from(&host, 2, QUORUM_MSG_HEARTBEAT, 1);
	(void) test_message(&host, &beat);
	(void) test_peer(&host, QUORUM_EVENT_PEER_LOST, 2);
	test_claim(host.acted_count == 0, "by default, the leader's ports are not probed");
	(void) test_peer(&host, QUORUM_EVENT_PEER_DEAD, 2);
	test_claim(host.node.leader == 2 && host.view.promise_until_mono > host.now.mono,
			   "by default, refused connections end no promise (L4)");
	host.node.config.death_proof = true;
	(void) test_peer(&host, QUORUM_EVENT_PEER_LOST, 2);
	test_claim(host.node.leader == 2 && host.acted_count == 1 &&
			   host.acted[0].type == QUORUM_ACTION_PROBE,
			   "a broken connection is no proof: it is probed");
	(void) test_peer(&host, QUORUM_EVENT_PEER_DEAD, 3);
	test_claim(host.node.leader == 2, "the death of another changes nothing");
	(void) test_peer(&host, QUORUM_EVENT_PEER_DEAD, 2);
	test_claim(host.node.leader == QUORUM_NO_NODE, "proof of its death ends the promise");
	(void) test_message(&host, &beat);
	(void) test_peer(&host, QUORUM_EVENT_PEER_RESTARTED, 2);
	test_claim(host.node.leader == QUORUM_NO_NODE, "so does a new boot nonce");
	(void) test_message(&host, &beat);
	beat.type = QUORUM_MSG_RESIGN;
	beat.resign = QUORUM_RESIGN_POSTMASTER_DIED;
	(void) test_message(&host, &beat);
	test_claim(host.node.leader == QUORUM_NO_NODE, "so does its resignation");
	beat.type = QUORUM_MSG_HEARTBEAT;
	(void) test_message(&host, &beat);
	test_claim(host.node.leader == QUORUM_NO_NODE && host.view.promise_until_mono == 0,
			   "what it sent before and comes after is no heartbeat of a leader (L4)");
}

static void
become_candidate(int voters)
{
	test_host_init(&host, voters);
	test_until_it_asks(&host);
	for (QuorumNodeId id = 2; host.node.role == QUORUM_ROLE_PRE_CANDIDATE; id++)
		(void) test_vote(&host, id, QUORUM_MSG_PRE_VOTE_REPLY, host.node.hard.term + 1);
}

/* Let the current round end, and return how long that took. */
static QuorumTime
end_round(void)
{
	QuorumTime	start = host.now.mono;

	(void) test_tick_at(&host, quorum_next_deadline(&host.node));
	return host.now.mono - start;
}

static void
refuse_vote(QuorumNodeId voter, QuorumVerdict verdict)
{
	QuorumMessage reply = test_from(&host, voter, QUORUM_MSG_VOTE_REPLY, host.node.hard.term);

	reply.proposed_term = host.node.hard.term;
	reply.verdict = verdict;
	(void) test_message(&host, &reply);
}

/* Votes are on disks that take their time. */
static void
slow_votes(void)
{
	QuorumTime	rounds[6];
	QuorumTime	start;
	QuorumMessage beat;

	become_candidate(3);
	start = host.now.mono;
	for (int i = 0; i < 6; i++)
		rounds[i] = end_round();
	test_claim(rounds[0] > 0 && rounds[1] == 2 * rounds[0] && rounds[2] == 4 * rounds[0],
			   "a round that was lost makes the next one twice as long (E11)");
	test_claim(rounds[5] == LEASE / 2, "up to half a lease");
	test_claim(host.node.hard.term == 2 && test_sent(&host, QUORUM_MSG_VOTE_REQUEST) != NULL,
			   "the candidate repeats its request in the same term");
	while (host.node.role == QUORUM_ROLE_CANDIDATE && host.now.mono < start + 20 * LEASE)
		(void) end_round();
	test_claim(host.now.mono <= start + 11 * LEASE, "... for ten leases");
	beat = test_from(&host, 2, QUORUM_MSG_HEARTBEAT, host.node.hard.term + 1);
	beat.lease_us = LEASE;
	(void) test_message(&host, &beat);
	(void) test_peer(&host, QUORUM_EVENT_PEER_RESTARTED, 2);
	test_until_it_asks(&host);
	(void) test_vote(&host, 3, QUORUM_MSG_PRE_VOTE_REPLY, host.node.hard.term + 1);
	test_claim(end_round() == rounds[0], "rounds are short again when a member has led");

	become_candidate(3);
	refuse_vote(2, QUORUM_REFUSED_NOT_READY);
	(void) end_round();
	test_claim(host.sent_count == 2, "a voter that was not ready is asked again");
	refuse_vote(2, QUORUM_REFUSED_BEHIND);
	(void) end_round();
	test_claim(host.sent_count == 1 && host.sent[0].to == 3, "one that has more WAL is not");

	become_candidate(3);
	host.node.write_us = LEASE / 2;
	refuse_vote(2, QUORUM_REFUSED_TERM);
	test_claim(end_round() == 2 * LEASE, "a round allows for four writes (D3)");
	test_claim(host.node.role == QUORUM_ROLE_FOLLOWER, "split votes end the candidacy");

	become_candidate(3);
	host.node.write_us = 1000 * LEASE;
	test_claim(end_round() == 8 * LEASE, "a write counts as two leases at most");
}

/* D3: a voter whose disk needs half a lease for a write. */
static void
slow_voter(void)
{
	QuorumMessage request;
	QuorumTime	start;

	test_host_start(&host, 3);
	host.node.write_us = LEASE / 2;
	request = test_from(&host, 2, QUORUM_MSG_VOTE_REQUEST, 2);
	request.proposed_term = 2;
	(void) test_answer(&host, &request);
	start = host.now.mono;
	test_claim(test_answer(&host, &request) == QUORUM_GRANTED && strchr(host.calls, 'P') == NULL,
			   "a repeated request for a vote needs no write");
	test_until_it_asks(&host);
	test_claim(host.now.mono > start + 2 * LEASE, "a voter allows its candidate the time for writes");

	test_boot(&host, &host.disk);
	(void) test_facts(&host);
	test_claim(test_answer(&host, &request) == QUORUM_GRANTED && strchr(host.calls, 'P') != NULL,
			   "a vote that was read at startup is written again, because it may not be durable");
}

/* D3: a new leader whose disk needs half a lease for a write. */
static void
slow_first_lease(void)
{
	QuorumMessage ack;
	QuorumTime	start;

	test_host_init(&host, 3);
	host.node.write_us = LEASE / 2;
	test_become_leader(&host);
	start = host.now.mono;
	while (host.node.role == QUORUM_ROLE_LEADER)
		(void) end_round();
	test_claim(host.now.mono == start + 3 * LEASE,
			   "a new leader waits for its first reply for a lease and the time for writes");

	test_host_init(&host, 3);
	host.node.write_us = LEASE / 2;
	test_become_leader(&host);
	ack = test_ack(&host, 2, 2, 0);
	(void) test_message(&host, &ack);
	test_claim(host.view.lease_until_boot == 0, "it takes no lease that its next writes could outlast");
	test_be_primary(&host, 2000);
	(void) end_round();
	start = host.now.boot;
	ack = test_ack(&host, 2, 2, 2000);
	(void) test_message(&host, &ack);
	test_claim(host.view.gate_open && host.view.lease_until_boot < start + LEASE,
			   "after them, it takes a lease of the usual length (L1)");
	(void) test_tick_at(&host, host.now.mono + LEASE);
	test_claim(host.node.role != QUORUM_ROLE_LEADER, "... which a slow disk does not extend");
}

static void
rewinding(void)
{
	QuorumMessage beat;
	const QuorumMessage *ack;

	test_host_init(&host, 3);
	host.node.config.auto_rewind = true;
	(void) test_facts(&host);
	beat = test_from(&host, 2, QUORUM_MSG_HEARTBEAT, 1);
	(void) test_message(&host, &beat);
	host.facts.diverged = true;
	(void) test_facts(&host);
	test_claim(!host.disk.recovering, "who has diverged waits until its leader lets it go (W1)");
	beat.rewind_granted = true;
	(void) test_message(&host, &beat);
	ack = NULL;
	for (int i = 0; i < host.sent_count; i++)
	{
		if (host.sent[i].type == QUORUM_MSG_HEARTBEAT_ACK)
			ack = &host.sent[i];
	}
	test_claim(host.disk.recovering && host.acted_count == 1 &&
			   host.acted[0].type == QUORUM_ACTION_REWIND, "then it recovers, and rewinds itself (W2)");
	test_claim(ack != NULL && ack->recovering, "its last word tells the leader so");
}

/* E11: a link on which an answer takes longer than a round of pre-votes. */
static void
slow_links(void)
{
	QuorumTime	length;

	test_host_init(&host, 3);
	test_until_it_asks(&host);
	length = host.node.standing.round_ends_at - host.now.mono;
	(void) test_tick_at(&host, host.node.standing.round_ends_at);
	(void) test_vote(&host, 2, QUORUM_MSG_PRE_VOTE_REPLY, host.node.hard.term + 1);
	test_until_it_asks(&host);
	test_claim(host.node.standing.round_ends_at - host.now.mono == 2 * length,
			   "an answer that comes too late makes the next round longer (E11)");
	for (int i = 0; i < 5; i++)
	{
		(void) test_tick_at(&host, host.node.standing.round_ends_at);
		(void) test_vote(&host, 2, QUORUM_MSG_PRE_VOTE_REPLY, host.node.hard.term + 1);
		test_until_it_asks(&host);
	}
	test_claim(host.node.standing.round_ends_at - host.now.mono == LEASE / 2,
			   "late answers extend a pre-vote round to half a lease");
}

/*
 * Follow node 3, whose longest link has this round trip.  It tells the members that node 2 has this
 * priority, and that this node has these flags.
 */
static void
follow_over_link(int voters, QuorumTime round_trip, uint8_t priority, QuorumDegradation own)
{
	QuorumMessage beat;

	test_host_init(&host, voters);
	host.node.config.priority = 100;
	(void) test_facts(&host);
	beat = test_from(&host, 3, QUORUM_MSG_HEARTBEAT, 1);
	beat.longest_link = (QuorumLink) {2, round_trip};
	beat.quorum_lsn = beat.position.lsn;
	beat.gossip_count = 2;
	beat.gossip[0] = (QuorumGossip) {.id = 1,.position = beat.position,.lacks = own};
	beat.gossip[1] = (QuorumGossip) {.id = 2,.position = beat.position,.priority = priority};
	(void) test_message(&host, &beat);
}

static void
leader_resigns(QuorumResignReason reason, QuorumNodeId successor)
{
	QuorumMessage resign = test_from(&host, 3, QUORUM_MSG_RESIGN, 1);

	resign.resign = reason;
	resign.node_id = successor;
	(void) test_message(&host, &resign);
}

static QuorumMessage
pre_vote_request(QuorumNodeId from, uint8_t priority)
{
	QuorumMessage request = test_from(&host, from, QUORUM_MSG_PRE_VOTE_REQUEST, 1);

	request.proposed_term = 2;
	request.priority = priority;
	return request;
}

/* Return true if this node, with these flags, asks for pre-votes and then yields to the request. */
static bool
yields_to(QuorumMessage request, QuorumDegradation own)
{
	follow_over_link(3, 0, request.priority, own);
	leader_resigns(QUORUM_RESIGN_POSTMASTER_DIED, QUORUM_NO_NODE);
	test_until_it_asks(&host);
	return test_answer(&host, &request) == QUORUM_GRANTED && host.node.role == QUORUM_ROLE_FOLLOWER;
}

/* E8: this node has the lowest ID, and priority 100. */
static void
rival_requests(void)
{
	QuorumMessage request;

	test_host_init(&host, 3);
	test_claim(yields_to(pre_vote_request(2, 200), 0), "a pre-candidate yields to a higher priority (E8)");
	test_claim(yields_to(pre_vote_request(2, 50), QUORUM_DEGRADED_SLOTS),
			   "... and to a member with the slots that the lost leader has found it to lack");
	request = pre_vote_request(2, 200);
	request.backlog = 1;
	test_claim(!yields_to(request, 0), "... but not to one with a replay backlog");

	follow_over_link(3, 0, 200, 0);
	leader_resigns(QUORUM_RESIGN_POSTMASTER_DIED, QUORUM_NO_NODE);
	request = pre_vote_request(2, 50);
	test_claim(test_answer(&host, &request) == QUORUM_REFUSED_NOT_READY,
			   "a voter whose vote is needed refuses a worse candidate with equal WAL");
	(void) test_tick_at(&host, host.now.mono);
	test_claim(host.node.role == QUORUM_ROLE_PRE_CANDIDATE, "... and asks for pre-votes at once");
	request.position.lsn++;
	test_claim(test_answer(&host, &request) == QUORUM_GRANTED, "... but grants one to more WAL");
	request.position.lsn--;
	(void) test_tick_at(&host, host.now.mono + LEASE / 2);
	test_claim(test_answer(&host, &request) == QUORUM_GRANTED, "... and to any after half a lease");

	follow_over_link(3, 0, 50, 0);
	host.node.peers[1].verdict = QUORUM_REFUSED_NOT_READY;
	test_hear(&host, 3, QUORUM_MSG_HEARTBEAT, 1);
	leader_resigns(QUORUM_RESIGN_POSTMASTER_DIED, QUORUM_NO_NODE);
	request = pre_vote_request(2, 50);
	test_claim(test_answer(&host, &request) == QUORUM_REFUSED_NOT_READY,
			   "a refusal in an earlier election does not count");
}

/* Return how long after the leader's last heartbeat this node asks for pre-votes. */
static QuorumTime
asks_after_silence(int voters, uint8_t other_priority)
{
	QuorumTime	start;

	follow_over_link(voters, 300 * MS, other_priority, 0);
	start = host.now.mono;
	while (host.node.role == QUORUM_ROLE_FOLLOWER)
		(void) end_round();
	return host.now.mono - start;
}

static void
long_links(void)
{
	QuorumMessage message;
	QuorumTime	asked_at;

	test_claim(asks_after_silence(5, 200) >= LEASE + LEASE / 10 + 300 * MS,
			   "a better candidate has a head start of a heartbeat and a round trip (E5)");
	test_claim(asks_after_silence(5, 50) < LEASE + 50 * MS, "... but the silent leader has none");
	test_claim(asks_after_silence(3, 200) < LEASE + 50 * MS, "... nor a candidate whose vote is needed");

	asked_at = host.now.mono;
	(void) test_tick_at(&host, asked_at + 80 * MS);
	message = test_from(&host, 2, QUORUM_MSG_PRE_VOTE_REPLY, 1);
	message.proposed_term = 2;
	message.verdict = QUORUM_REFUSED_PROMISE;
	message.retry_after_us = 100 * MS;
	(void) test_message(&host, &message);
	(void) end_round();
	(void) end_round();
	test_claim(host.node.role == QUORUM_ROLE_PRE_CANDIDATE && host.now.mono <= asked_at + 105 * MS,
			   "a refused request is repeated so that it arrives when the promise ends");

	follow_over_link(3, 300 * MS, 100, 0);
	leader_resigns(QUORUM_RESIGN_HANDED_OVER, 2);
	(void) test_tick_at(&host, host.now.mono + LEASE / 2 + 600 * MS);
	message = pre_vote_request(3, 200);
	test_claim(test_answer(&host, &message) == QUORUM_REFUSED_NOT_READY,
			   "a restarted leader gets no pre-vote while its distant successor is elected (T3)");
	message.position.lsn--;
	(void) test_answer(&host, &message);
	(void) test_tick_at(&host, host.now.mono);
	test_claim(host.node.role == QUORUM_ROLE_FOLLOWER, "... nor makes a voter with more WAL stand");
	message.position.lsn++;
	(void) test_tick_at(&host, host.now.mono + 600 * MS);
	test_claim(test_answer(&host, &message) == QUORUM_GRANTED, "... but does if the successor fails");

	follow_over_link(3, 0, 100, 0);
	leader_resigns(QUORUM_RESIGN_HANDED_OVER, 2);
	(void) test_tick_at(&host, host.now.mono + LEASE * 2 / 5);
	message = test_from(&host, 2, QUORUM_MSG_VOTE_REQUEST, 2);
	(void) test_answer(&host, &message);
	(void) test_tick_at(&host, host.now.mono + LEASE * 2 / 5);
	message = pre_vote_request(3, 200);
	message.term = 2;
	message.proposed_term = 3;
	test_claim(test_answer(&host, &message) == QUORUM_REFUSED_NOT_READY,
			   "a vote for the successor gives it time for another slow write");

	follow_over_link(3, 0, 100, 0);
	leader_resigns(QUORUM_RESIGN_HANDED_OVER, 2);
	asked_at = host.now.mono;
	while (host.now.mono < asked_at + 30 * LEASE || host.node.role != QUORUM_ROLE_FOLLOWER)
		(void) end_round();
	message = test_from(&host, 2, QUORUM_MSG_VOTE_REQUEST, 2);
	test_claim(test_answer(&host, &message) == QUORUM_GRANTED, "a successor gets a late vote too");
	asked_at = host.now.mono;
	while (host.node.role == QUORUM_ROLE_FOLLOWER)
		(void) end_round();
	test_claim(host.now.mono < asked_at + 2 * LEASE,
			   "... and if it then fails, the voter does not wait as long again");
}

/* Let node 2 acknowledge so many heartbeats after this time, and return the announced round trip. */
static QuorumTime
measures(QuorumTime round_trip, int count)
{
	for (int i = 0; i < count; i++)
	{
		QuorumMessage ack = test_ack(&host, 2, 2, 2000);

		ack.sent_at -= round_trip;
		(void) test_message(&host, &ack);
		(void) test_tick_at(&host, host.now.mono + LEASE / 10);
	}
	return host.view.longest_link.round_trip_us;
}

static QuorumTime
polling_interval(void)
{
	return host.node.leading.heartbeat_at - host.node.leading.heartbeat_sent;
}

static void
measured_link(void)
{
	test_host_init(&host, 3);
	test_lead(&host, 3000);		/* more than node 2 acknowledges, so the gate stays shut */
	test_claim(measures(300 * MS, 15) == 300 * MS && host.view.longest_link.member == 2,
			   "a leader measures its longest link (D3)");
	test_claim(!host.view.gate_open && polling_interval() == 75 * MS,
			   "... polls it only four times in a round trip");
	test_claim(measures(MS, 1) == MS, "... notices a shorter one at once");
	test_claim(polling_interval() == 5 * MS, "... and then polls more often");
	test_claim(measures(MS, 10) == MS && measures(800 * MS, 4) == MS,
			   "... and does not take a stall for a long link");
}

/* E13 */
static void
timeline_that_nobody_leads(void)
{
	test_host_init(&host, 3);
	host.facts.promotable = false;
	(void) test_facts(&host);
	(void) test_tick_at(&host, host.now.mono + LEASE / 4);
	test_claim(host.acted_count == 0, "a history that does not fit: somebody else may lead soon");
	(void) test_tick_at(&host, host.now.mono + LEASE / 3);
	test_claim(host.acted_count == 1 && host.acted[0].type == QUORUM_ACTION_FORGET,
			   "nobody does: it restarts without that timeline (E13)");
}

int
main(void)
{
	voting();
	promises();
	winning();
	losses();
	slow_votes();
	slow_voter();
	slow_first_lease();
	rewinding();
	slow_links();
	rival_requests();
	long_links();
	measured_link();
	timeline_that_nobody_leads();
	return test_done();
}
