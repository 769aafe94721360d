/*
 * test_takeover.c
 *	  Test a takeover by the second site: the check for a surviving leader, the estimate of lost
 *	  WAL, and the resulting set of voters.
 */
#include "harness.h"

static TestHost host;
static uint64_t last_request;

static QuorumMember *
member(QuorumNodeId id)
{
	return &host.node.hard.members.members[id - 1];
}

/* Set up learners 1 and 5 at site "west", voters 2 and 3 at site "east", and witness 4. */
static void
be_at_west(void)
{
	test_host_init(&host, 5);
	for (QuorumNodeId id = 1; id <= 5; id++)
	{
		member(id)->kind = id == 4 ? QUORUM_WITNESS : id == 1 || id == 5 ? QUORUM_LEARNER : QUORUM_VOTER;
		quorum_text_copy(member(id)->site, id == 4 ? "" : id == 1 || id == 5 ? "west" : "east",
						 QUORUM_ZONE_SIZE);
	}
	(void) test_facts(&host);
}

/* Deliver a heartbeat that the leader, node 2, sent "delay" microseconds ago. */
static void
late_beat(QuorumLsn end, QuorumTime delay)
{
	QuorumMessage message = test_from(&host, 2, QUORUM_MSG_HEARTBEAT, 1);

	message.sent_at = host.now.boot - delay;
	message.lease_us = LEASE;
	message.position = (QuorumWalPos) {1, end};
	(void) test_message(&host, &message);
}

static void
beat(QuorumLsn end)
{
	late_beat(end, 0);
}

static void
wait_us(QuorumTime time)
{
	(void) test_tick_at(&host, host.now.mono + time);
}

static void
take_over(bool on)
{
	test_admin(&host, (QuorumAdmin) {.type = QUORUM_ADMIN_TAKE_OVER,.request_id = ++last_request,.on = on}, NULL);
}

static void
answer(QuorumNodeId from, QuorumVerdict verdict)
{
	QuorumMessage message = test_from(&host, from, QUORUM_MSG_PRE_VOTE_REPLY, 1);

	message.verdict = verdict;
	(void) test_message(&host, &message);
}

static bool
refused(QuorumRefusal why)
{
	return host.node.outcome.done && host.node.outcome.failed && host.node.outcome.refusal == why;
}

static void
asks(void)
{
	QuorumMessage ack;

	be_at_west();
	beat(1000);
	take_over(true);
	test_claim(refused(QUORUM_REFUSAL_LEADER_ALIVE), "a site does not take over from a leader that it hears (F4)");
	wait_us(2 * LEASE);
	take_over(true);
	test_claim(test_sent(&host, QUORUM_MSG_PRE_VOTE_REQUEST) != NULL && !host.node.outcome.done,
			   "without one it asks the voters");
	answer(4, QUORUM_REFUSED_PROMISE);
	test_claim(refused(QUORUM_REFUSAL_LEADER_ALIVE) && host.node.outcome.in_the_way == 4 &&
			   host.node.role == QUORUM_ROLE_FOLLOWER, "a witness that hears a leader is enough to refuse");
	take_over(true);
	answer(4, QUORUM_GRANTED);
	answer(3, QUORUM_GRANTED);
	wait_us(LEASE);
	test_claim(refused(QUORUM_REFUSAL_CAN_ELECT), "so are voters that can elect");
	take_over(false);
	answer(4, QUORUM_GRANTED);
	wait_us(LEASE);
	test_claim(host.node.outcome.done && !host.node.outcome.failed && host.node.role == QUORUM_ROLE_FOLLOWER &&
			   host.view.members[3].answered && !host.view.members[1].answered,
			   "a mere question changes nothing, and tells who has answered");
	take_over(true);
	answer(4, QUORUM_GRANTED);
	wait_us(LEASE);
	test_claim(host.node.role == QUORUM_ROLE_LEADER && host.disk.term > QUORUM_FORCE_TERM_GAP,
			   "when nobody knows a leader it leads, in a term ahead");
	test_claim(member(1)->kind == QUORUM_VOTER && member(5)->becomes == QUORUM_VOTER &&
			   member(4)->becomes == QUORUM_WITNESS && member(2)->kind == QUORUM_LEARNER &&
			   member(2)->becomes == 0 && member(3)->becomes == 0,
			   "its site votes, the other one does not any more (F7)");
	test_be_primary(&host, 2000);
	ack = test_ack(&host, 5, host.node.hard.term, 2000);
	ack.report.late = true;
	(void) test_message(&host, &ack);
	wait_us(LEASE / 4);
	wait_us(LEASE / 4);
	test_claim(member(5)->kind == QUORUM_LEARNER && member(5)->becomes == 0,
			   "... but for a late member, which returns and says so");
}

static void
answers(void)
{
	QuorumMessage question;

	test_lead(&host, 2000);
	question = test_from(&host, 3, QUORUM_MSG_PRE_VOTE_REQUEST, 1);
	test_claim(test_answer(&host, &question) == QUORUM_REFUSED_PROMISE, "a leader that is asked says that it lives");
	test_host_init(&host, 3);
	wait_us(3 * LEASE);
	question = test_from(&host, 3, QUORUM_MSG_PRE_VOTE_REQUEST, 1);
	test_claim(test_answer(&host, &question) == QUORUM_GRANTED, "a voter without one says that, too");
	beat(1000);
	question = test_from(&host, 3, QUORUM_MSG_PRE_VOTE_REQUEST, 1);
	test_claim(test_answer(&host, &question) == QUORUM_REFUSED_PROMISE, "... and with one that it has promised");
}

/* Test that a leader with a majority still resigns if a voter reports a later leader. */
static void
is_deposed(void)
{
	QuorumMessage ack;

	test_become_leader(&host);
	test_be_primary(&host, 2000);
	ack = test_ack(&host, 2, host.node.hard.term, 2000);
	(void) test_message(&host, &ack);
	test_claim(host.node.role == QUORUM_ROLE_LEADER, "a leader serves");
	ack = test_ack(&host, 3, host.node.hard.term + 12, 0);
	ack.set_id = (QuorumSetId) {ack.term, 7};
	(void) test_message(&host, &ack);
	test_claim(host.node.role != QUORUM_ROLE_LEADER && !host.node.leading.gate_open,
			   "until a voter has the set of a later leader: it resigns at once (F5)");
	test_claim(host.node.hard.term < ack.term && test_sent(&host, QUORUM_MSG_RESIGN) == NULL,
			   "... takes no term without its set, and lets nobody elect by the old one (F9)");
}

static void
hear(void *message)
{
	(void) test_message(&host, message);
}

/* Test two leaders with the same term, which a forced takeover during a partition can cause. */
static void
shares_its_term(void)
{
	QuorumMessage message;
	QuorumTerm	term;

	test_lead(&host, 2000);
	term = host.node.hard.term;
	message = test_from(&host, 3, QUORUM_MSG_HEARTBEAT, term);
	message.lease_us = LEASE;
	(void) test_message(&host, &message);
	test_claim(host.node.role == QUORUM_ROLE_FOLLOWER && host.node.leader == QUORUM_NO_NODE &&
			   test_sent(&host, QUORUM_MSG_RESIGN) != NULL,
			   "a leader that hears another one of its own term resigns, and lets its voters elect (F10)");

	test_host_start(&host, 3);
	message = test_from(&host, 2, QUORUM_MSG_HEARTBEAT, 2);
	message.lease_us = LEASE;
	(void) test_message(&host, &message);
	message = test_from(&host, 3, QUORUM_MSG_HEARTBEAT, 2);
	message.lease_us = LEASE;
	test_claim(!test_asserts(hear, &message) && host.node.leader == 2,
			   "who follows one of them does not follow the other one in that term (F10)");

	host.facts.stream_term = 2;
	host.facts.stream_flush = 1000;
	(void) test_facts(&host);
	test_hear(&host, 3, QUORUM_MSG_HEARTBEAT, 2);
	test_claim(test_sent(&host, QUORUM_MSG_HEARTBEAT_ACK)->stream_term == 0,
			   "... nor tells it how much it has of that one's WAL");
	message = test_from(&host, 3, QUORUM_MSG_MEMBERS, 2);
	message.members = host.node.hard.members;
	message.members.id = (QuorumSetId) {2, 100};
	message.members.members[1].kind = QUORUM_LEARNER;
	message.set_id = message.members.id;
	(void) test_message(&host, &message);
	test_claim(host.disk.members.id.version < 100, "... nor takes its member set");
}

static bool
sends_within(QuorumMessageType type, QuorumTime time)
{
	for (QuorumTime end = host.now.mono + time; host.now.mono < end;)
	{
		wait_us(10 * MS);
		/* A request for term 0 only asks whether the member is running. */
		if (test_sent(&host, type) != NULL &&
			(type != QUORUM_MSG_PRE_VOTE_REQUEST || test_sent(&host, type)->proposed_term != 0))
			return true;
	}
	return false;
}

/* Make node 1 the leader and only voter.  Node 2 is a learner. */
static void
lead_as_sole_voter(void)
{
	test_host_init(&host, 2);
	member(2)->kind = QUORUM_LEARNER;
	(void) test_facts(&host);
	wait_us(3 * LEASE);
	test_claim(host.node.role == QUORUM_ROLE_LEADER, "a sole voter elects itself");
}

static bool
leads_after_restart(void)
{
	QuorumHardState stored = host.disk;

	test_boot(&host, &stored);
	(void) test_facts(&host);
	return host.node.role == QUORUM_ROLE_LEADER || sends_within(QUORUM_MSG_HEARTBEAT, 5 * LEASE);
}

static void
sole_voter_is_deposed(void)
{
	static QuorumEvent removal = {.type = QUORUM_EVENT_DISOWNED,.set_id = {19, 7}};
	QuorumMessage status;

	lead_as_sole_voter();
	test_claim(leads_after_restart(), "it is elected again after a restart");
	status = test_from(&host, 2, QUORUM_MSG_STATUS, 19);
	status.set_id = (QuorumSetId) {19, 7};
	(void) test_message(&host, &status);
	test_claim(!leads_after_restart(), "a deposed sole voter is not elected after a restart (F11)");

	lead_as_sole_voter();
	(void) test_drive(&host, &removal);
	test_claim(!leads_after_restart(), "a removed sole voter is not elected after a restart (F11)");
}

/*
 * Test that a voter without a leader starts no election while a peer reports the member set of a
 * later leader.
 */
static void
hears_of_later_set(void)
{
	QuorumMessage status;

	test_host_start(&host, 3);
	wait_us(3 * LEASE);
	status = test_from(&host, 3, QUORUM_MSG_STATUS, 19);
	status.set_id = (QuorumSetId) {19, 7};
	(void) test_message(&host, &status);
	test_claim(host.node.hard.term == 1, "a term is not taken without the set of its leader (F9)");
	wait_us(LEASE / 10);		/* let the current pre-vote round end */
	test_claim(!sends_within(QUORUM_MSG_PRE_VOTE_REQUEST, LEASE / 2), "nobody stands by an older one");
	test_claim(sends_within(QUORUM_MSG_STATUS, LEASE / 4), "... but asks for it");
	test_claim(sends_within(QUORUM_MSG_PRE_VOTE_REQUEST, 2 * LEASE), "... until who has it is silent for a lease");
}

static void
loses(void)
{
	be_at_west();
	test_claim(!host.view.loss.known, "who has heard nothing cannot know what is lost");
	beat(1000);
	for (int i = 1; i <= 200; i++)
	{
		wait_us(LEASE / 10);
		beat(1000 + 10 * (QuorumLsn) i);
	}
	test_claim(host.view.loss.known && host.view.loss.time_us >= 20 * LEASE &&
			   host.view.loss.time_us <= 21 * LEASE && host.view.loss.bytes >= 2000,
			   "what is missing counts from the last heartbeat that told no more than what is here (F8)");
	host.facts.position.lsn = 2000;
	(void) test_facts(&host);
	wait_us(10 * MS);
	test_claim(host.view.loss.time_us >= 10 * LEASE + LEASE && host.view.loss.time_us <= 14 * LEASE,
			   "it gets less as WAL comes, and never too little");
}

/*
 * Test the loss estimate of a node that was frozen.  The leader wrote for 20 more leases and then
 * died, and the node reads all queued heartbeats at once.
 */
static void
loses_while_frozen(void)
{
	be_at_west();
	beat(1000);
	wait_us(40 * LEASE);
	for (int i = 1; i <= 200; i++)
		late_beat(1000 + 10 * (QuorumLsn) i, 40 * LEASE - i * (LEASE / 10));
	wait_us(MS);
	test_claim(host.view.loss.time_us >= 20 * LEASE && host.view.loss.time_us <= 22 * LEASE,
			   "heartbeats that were read all at once count from when they left (F8)");
	test_claim(host.view.loss.heard_ago_us >= 19 * LEASE, "... as does the last one");
}

/*
 * Test that the loss estimate becomes unknown when a node learns of a forced leader, which may have
 * accepted writes at the same time as the previous leader.
 */
static void
follows_forced(void)
{
	QuorumMessage members;
	QuorumMessage message;

	be_at_west();
	beat(1000);
	wait_us(LEASE);
	test_claim(host.view.loss.known, "who has all that its leader said knows what is lost");
	message = test_from(&host, 3, QUORUM_MSG_HEARTBEAT, 1 + QUORUM_FORCE_TERM_GAP);
	message.sent_at = host.now.boot;
	message.lease_us = LEASE;
	message.position = (QuorumWalPos) {message.term, 1500};
	message.set_id = (QuorumSetId) {message.term, 1};
	(void) test_message(&host, &message);
	wait_us(MS);
	test_claim(!host.view.loss.known, "... until it hears a leader that may have led at the same time (F8)");
	test_claim(host.disk.term == 1 && host.node.leader != 3,
			   "the term of a heartbeat is not adopted without the leader's member set (F9)");
	beat(1000);
	wait_us(MS);
	test_claim(!host.view.loss.known, "another heartbeat of the previous leader does not restore the estimate (F8)");
	members = test_from(&host, 3, QUORUM_MSG_MEMBERS, message.term);
	members.members = host.node.hard.members;
	members.members.id = members.set_id = message.set_id;
	(void) test_message(&host, &members);
	(void) test_message(&host, &message);
	wait_us(MS);
	test_claim(host.node.leader == 3, "the next heartbeat after the member set is accepted");
	test_claim(!host.view.loss.known, "the previous leader's heartbeats give no estimate (F8)");

	be_at_west();
	beat(1000);
	wait_us(2 * LEASE);
	message = test_from(&host, 3, QUORUM_MSG_MEMBERS, 1 + QUORUM_FORCE_TERM_GAP);
	message.members = host.node.hard.members;
	message.members.id = message.set_id = (QuorumSetId) {message.term, 1};
	(void) test_message(&host, &message);
	wait_us(MS);
	test_claim(!host.view.loss.known && host.view.loss.heard_ago_us == QUORUM_NEVER,
			   "... or somebody else has the set of such a leader, which may be lost already");
}

static void
hears_next_leader_without_set(void)
{
	QuorumMessage message;

	be_at_west();
	beat(1000);
	wait_us(3 * LEASE);
	message = test_from(&host, 3, QUORUM_MSG_HEARTBEAT, 2);
	message.sent_at = host.now.boot;
	message.position = (QuorumWalPos) {2, 1500};
	message.set_id = (QuorumSetId) {2, 1};
	(void) test_message(&host, &message);
	wait_us(MS);
	test_claim(host.node.leader == 3, "an elected leader is accepted before its member set arrives (F4)");
	test_claim(host.view.loss.known && host.view.loss.time_us >= 3 * LEASE,
			   "a heartbeat that precedes its member set counts for the loss estimate (F8)");
}

/*
 * Test that a heartbeat blocks a takeover even if the sender cannot be accepted as the leader yet,
 * because its member set has not arrived.
 */
static void
hears_unaccepted_leader(QuorumNodeId leader, QuorumTerm term)
{
	QuorumMessage message;

	be_at_west();
	wait_us(3 * LEASE);
	take_over(true);
	message = test_from(&host, leader, QUORUM_MSG_HEARTBEAT, term);
	message.sent_at = host.now.boot;
	message.lease_us = LEASE;
	message.set_id = (QuorumSetId) {term, 1};
	(void) test_message(&host, &message);
	wait_us(LEASE / 2);
	test_claim(refused(QUORUM_REFUSAL_OLD_LEASE), "a takeover in progress fails on a heartbeat that precedes its member set (F4)");
	message = test_from(&host, 2, QUORUM_MSG_PRE_VOTE_REQUEST, 1);
	test_claim(test_answer(&host, &message) == QUORUM_REFUSED_PROMISE, "other members are told that a leader may be alive");
	wait_us(LEASE);
	take_over(true);
	test_claim(!host.node.outcome.done, "a takeover can start once that leader's lease has expired");
}

int
main(void)
{
	asks();
	answers();
	is_deposed();
	sole_voter_is_deposed();
	shares_its_term();
	hears_of_later_set();
	loses();
	loses_while_frozen();
	follows_forced();
	hears_next_leader_without_set();
	hears_unaccepted_leader(3, 1 + QUORUM_FORCE_TERM_GAP);
	hears_unaccepted_leader(5, 2);
	return test_done();
}
