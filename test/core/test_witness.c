/*
 * test_witness.c
 *	  A witness and members that are left out, as one node sees them: who votes, who stands,
 *	  who wins, and when the leader goes on without somebody.
 */
#include "harness.h"

static TestHost host;

/* Node 1 and 2 have data, 3 is the witness; `out` (0 = nobody) is left out. */
static void
two_and_a_witness(QuorumNodeId out)
{
	test_host_init(&host, 3);
	if (out != QUORUM_NO_NODE)
		host.node.hard.members.members[out - 1].left_out = true;
	host.node.hard.members.members[2].kind = QUORUM_WITNESS;
	host.disk = host.node.hard;
	(void) test_facts(&host);
}

/* With the member set as it was made, up to its first pre-vote. */
static void
until_it_asks(void)
{
	host.disk = host.node.hard;
	test_until_it_asks(&host);
}

/* Long enough for anybody who would stand. */
static void
wait_long(void)
{
	for (int i = 0; i < 100; i++)
		(void) test_tick_at(&host, host.now.mono + LEASE);
}

static QuorumVerdict
answer_to(QuorumNodeId from)
{
	QuorumMessage request = test_from(&host, from, QUORUM_MSG_VOTE_REQUEST, 2);

	return test_answer(&host, &request);
}

/* This node is the witness. */
static void
witness_votes(void)
{
	test_host_init(&host, 3);
	host.node.hard.members.members[0].kind = QUORUM_WITNESS;
	memset(&host.facts, 0, sizeof(host.facts));
	host.facts.phase = QUORUM_PHASE_STANDBY;
	(void) test_facts(&host);
	test_claim(answer_to(2) == QUORUM_GRANTED, "a witness votes; it has no log to compare");
	test_claim(host.disk.vote == 2 && host.disk.term == 2, "and its vote is durable");
	test_claim(answer_to(3) == QUORUM_REFUSED_TERM, "once per term");
	wait_long();
	test_claim(host.node.role == QUORUM_ROLE_FOLLOWER, "it never stands");

	test_host_init(&host, 3);
	host.node.hard.members.members[0].kind = QUORUM_WITNESS;
	host.node.hard.recovering = true;
	memset(&host.facts, 0, sizeof(host.facts));
	host.facts.phase = QUORUM_PHASE_STANDBY;
	(void) test_facts(&host);
	test_claim(answer_to(2) == QUORUM_REFUSED_NOT_READY,
			   "a witness that lost something does not vote (S8)");
}

static void
left_out(void)
{
	two_and_a_witness(2);
	test_claim(answer_to(2) == QUORUM_REFUSED_MEMBERS, "no vote for who is left out (Y1)");
	test_claim(answer_to(3) == QUORUM_REFUSED_MEMBERS, "nor for a witness");

	two_and_a_witness(1);
	test_claim(answer_to(2) == QUORUM_GRANTED, "who is left out votes");
	two_and_a_witness(1);
	wait_long();
	test_claim(host.node.role == QUORUM_ROLE_FOLLOWER, "but does not stand (Y1)");
}

/* Y9: the last leader took it in again, and the witness alone has heard of that. */
static void
left_out_no_more(void)
{
	QuorumMessage newer;
	bool		asked = false;

	two_and_a_witness(1);
	for (int i = 0; i < 3 && !asked; i++)
	{
		(void) test_tick_at(&host, host.now.mono + LEASE);
		for (int j = 0; j < host.sent_count; j++)
			asked = asked || (host.sent[j].type == QUORUM_MSG_STATUS && host.sent[j].to == 3);
	}
	test_claim(asked, "who is left out, and knows no leader, tells the others which set it has (Y9)");
	newer = test_from(&host, 3, QUORUM_MSG_MEMBERS, 1);
	newer.members = host.node.hard.members;
	newer.members.id.version++;
	newer.members.members[0].left_out = false;
	(void) test_message(&host, &newer);
	test_until_it_asks(&host);
	test_claim(host.node.role == QUORUM_ROLE_PRE_CANDIDATE, "... and stands by a newer one");
}

/* Another one asks, with a log shorter than that of this node. */
static QuorumVerdict
answer_to_shorter(QuorumNodeId from, uint64_t set_version)
{
	QuorumMessage request = test_from(&host, from, QUORUM_MSG_VOTE_REQUEST, 2);

	request.position.lsn--;
	request.set_id.version += set_version;
	return test_answer(&host, &request);
}

/* Y8 */
static void
left_out_with_more(void)
{
	two_and_a_witness(1);
	test_claim(answer_to_shorter(2, 0) == QUORUM_GRANTED,
			   "who is left out does not hold up those that are in with a longer log (Y8)");
	test_claim(host.disk.vote == 2, "and that vote is durable, too");
	two_and_a_witness(1);
	test_claim(answer_to_shorter(2, 1) == QUORUM_REFUSED_BEHIND,
			   "but for a newer set, which may count it as in, it compares");
	two_and_a_witness(0);
	test_claim(answer_to_shorter(2, 0) == QUORUM_REFUSED_BEHIND, "as whoever is in does (E3)");
}

/* Y3 */
static void
winning(void)
{
	test_host_init(&host, 7);
	host.node.hard.members.members[4].kind = QUORUM_WITNESS;
	host.node.hard.members.members[5].kind = QUORUM_WITNESS;
	host.node.hard.members.members[6].kind = QUORUM_WITNESS;
	until_it_asks();
	for (QuorumNodeId id = 5; id <= 7; id++)
		(void) test_vote(&host, id, QUORUM_MSG_PRE_VOTE_REPLY, 2);
	test_claim(host.node.role == QUORUM_ROLE_CANDIDATE,
			   "with need 3 of 4, the candidate and three witnesses are enough");

	test_host_init(&host, 5);
	host.node.hard.members.members[3].kind = QUORUM_WITNESS;
	host.node.hard.members.members[4].kind = QUORUM_WITNESS;
	host.node.hard.members.members[1].left_out = true;
	until_it_asks();
	(void) test_vote(&host, 4, QUORUM_MSG_PRE_VOTE_REPLY, 2);
	test_claim(host.node.role == QUORUM_ROLE_PRE_CANDIDATE, "two of five votes are no majority");
	(void) test_vote(&host, 5, QUORUM_MSG_PRE_VOTE_REPLY, 2);
	test_claim(host.node.role == QUORUM_ROLE_CANDIDATE,
			   "of two that are in with need 1, one and a majority are enough");

	/* Four with data, one of them left out, a witness: need is 1 of the other two. */
	test_host_init(&host, 5);
	host.node.hard.members.members[3].left_out = true;
	host.node.hard.members.members[4].kind = QUORUM_WITNESS;
	until_it_asks();
	(void) test_vote(&host, 4, QUORUM_MSG_PRE_VOTE_REPLY, 2);
	(void) test_vote(&host, 5, QUORUM_MSG_PRE_VOTE_REPLY, 2);
	test_claim(host.node.role == QUORUM_ROLE_PRE_CANDIDATE,
			   "a majority of which only one is in does not meet every commit (Y3)");
	(void) test_vote(&host, 2, QUORUM_MSG_PRE_VOTE_REPLY, 2);
	test_claim(host.node.role == QUORUM_ROLE_CANDIDATE, "with another one that is in it does");
}

/* Elected by the witness, the other data node dead. */
static void
lead_without_two(void)
{
	two_and_a_witness(QUORUM_NO_NODE);
	test_elect(&host, 3, 3);
}

static void
going_on(void)
{
	lead_without_two();
	test_claim(host.node.role == QUORUM_ROLE_LEADER, "one of two and the witness make a leader");
	(void) test_peer(&host, QUORUM_EVENT_PEER_DEAD, 2);
	test_claim(quorum_members_left_out(&host.node.hard.members) == 0,
			   "nobody is left out before a majority stores the set of this term (M1)");
	test_claim(host.view.sync.need == 1, "a commit needs the dead one");
	test_hear(&host, 3, QUORUM_MSG_STATUS, 2);
	(void) test_tick_at(&host, quorum_next_deadline(&host.node));
	test_claim(quorum_members_left_out(&host.node.hard.members) == 1,
			   "then who is proved dead is left out at once (Y4)");
	test_claim(quorum_members_left_out(&host.disk.members) == 1, "durably");
	test_claim(host.view.sync.need == 1, "the old rule holds until the set is stored (M4)");
	test_hear(&host, 3, QUORUM_MSG_STATUS, 2);
	test_claim(host.view.sync.need == 0 && test_noted(&host, QUORUM_NOTE_LEFT_OUT),
			   "then commits go on");

	lead_without_two();
	host.node.config.strict = true;
	(void) test_peer(&host, QUORUM_EVENT_PEER_DEAD, 2);
	test_hear(&host, 3, QUORUM_MSG_STATUS, 2);
	(void) test_tick_at(&host, quorum_next_deadline(&host.node));
	test_claim(host.node.role == QUORUM_ROLE_LEADER &&
			   quorum_members_left_out(&host.node.hard.members) == 0,
			   "a strict node leaves nobody out (Y6)");
}

/*
 * Its predecessor, or itself in an earlier term, has left node 2 out and died before anybody
 * else stored that: node 2 and the witness would still elect node 2.
 */
static void
unheard_of_set(void)
{
	QuorumMessage stored;

	two_and_a_witness(2);
	test_elect(&host, 3, 3);
	host.facts.phase = QUORUM_PHASE_PRIMARY;
	host.facts.sync_ready = true;
	host.facts.position = (QuorumWalPos) {2, 1090};
	host.facts.newest_tli = 2;
	host.facts.fence_term = 2;
	stored = test_ack(&host, 3, 2, 0);
	stored.set_id.term = 1;
	(void) test_message(&host, &stored);
	(void) test_facts(&host);
	test_claim(host.node.role == QUORUM_ROLE_LEADER && host.view.sync.need == 0 &&
			   !host.node.leading.gate_open && host.node.quorum_lsn == 0,
			   "a leader alone with its set shuts its gate (M10)");
	test_hear(&host, 3, QUORUM_MSG_STATUS, 2);
	test_claim(host.node.leading.gate_open && host.node.quorum_lsn == 1090,
			   "until a majority stores it");
}

/*
 * Two leases pass, in which node 3, which holds WAL up to `flush`, and the witness answer.  Was a
 * change of the member set under way at any time?
 */
static bool
without_two(QuorumLsn flush)
{
	QuorumTime	end = host.now.mono + 2 * LEASE;
	bool		changing = false;

	while (host.now.mono < end)
	{
		(void) test_tick_at(&host, host.now.mono + LEASE / 10);
		changing = changing || !host.view.set_committed;
		(void) test_facts(&host);
		for (QuorumNodeId id = 3; id <= 4; id++)
		{
			QuorumMessage ack = test_ack(&host, id, 2, id == 3 ? flush : 0);

			(void) test_message(&host, &ack);
		}
	}
	return changing;
}

/* Of three with data and a witness, node 3 is left out and node 2 gone, which commits wait for. */
static void
back_for_the_gone(void)
{
	QuorumMessage ack;

	test_host_init(&host, 4);
	host.node.hard.members.members[2].left_out = true;
	host.node.hard.members.members[3].kind = QUORUM_WITNESS;
	host.disk = host.node.hard;
	test_elect(&host, 2, 4);
	test_be_primary(&host, 2000);
	ack = test_ack(&host, 2, 2, 2000);
	(void) test_message(&host, &ack);
	(void) without_two(0);
	test_claim(host.node.leading.gate_open && host.node.leading.caught_up_lsn == 2000,
			   "what two had is held by the quorum");
	host.facts.position.lsn = 2100;
	test_claim(!without_two(2000) && host.view.members[2].member.left_out,
			   "nobody is taken in by a rule that needs who is gone (M3)");
	test_claim(without_two(2100) && host.view.members[1].member.left_out && !host.view.members[2].member.left_out,
			   "who holds everything takes the place of who is gone (Y7)");
}

/* Two connections break at one instant: both are looked into, one a step. */
static void
doubts(void)
{
	bool		probed[6] = {false};

	test_host_init(&host, 5);
	host.node.hard.members.members[3].kind = QUORUM_WITNESS;
	host.node.hard.members.members[4].kind = QUORUM_WITNESS;
	host.disk = host.node.hard;
	test_elect(&host, 4, 5);
	test_claim(host.node.role == QUORUM_ROLE_LEADER, "of three with data and two witnesses it leads");
	for (QuorumNodeId id = 2; id <= 3; id++)
		(void) test_peer(&host, QUORUM_EVENT_PEER_LOST, id);

	/* Looked into once each; from here on both are due at the same instant. */
	for (int step = 0; step < 8; step++)
	{
		(void) test_tick_at(&host, quorum_next_deadline(&host.node));
		for (int i = 0; i < host.acted_count; i++)
			probed[host.acted[i].peer] = probed[host.acted[i].peer] ||
				host.acted[i].type == QUORUM_ACTION_PROBE;
	}
	test_claim(probed[2] && probed[3], "of two members that are doubted both are looked into");
}

static void
who_was_removed(void)
{
	static QuorumEvent force = {.type = QUORUM_EVENT_ADMIN};
	QuorumMessage news;

	test_host_start(&host, 3);
	news = test_from(&host, 2, QUORUM_MSG_MEMBERS, 1);
	news.members = host.node.hard.members;
	news.members.id.version++;
	news.members.members[0] = news.members.members[2];
	news.members.count = 2;
	(void) test_message(&host, &news);
	test_claim(test_noted(&host, QUORUM_NOTE_MEMBER_REMOVED), "who was removed is told so (M8)");
	wait_long();
	test_claim(host.node.role == QUORUM_ROLE_FOLLOWER && host.node.hard.term == 1,
			   "and does not stand");
	force.u.admin = (QuorumAdmin) {.type = QUORUM_ADMIN_FORCE,.request_id = 1};
	(void) test_drive(&host, &force);
	test_claim(host.node.outcome.failed && host.node.role == QUORUM_ROLE_FOLLOWER,
			   "nor can it be forced to");
}

/* Nobody could tell it while it was away: it hears it when others refuse its connection. */
static void
who_returns_removed(void)
{
	QuorumEvent event = {.type = QUORUM_EVENT_DISOWNED};

	test_host_start(&host, 3);
	event.set_id = host.node.hard.members.id;
	(void) test_drive(&host, &event);
	test_claim(!test_noted(&host, QUORUM_NOTE_MEMBER_REMOVED),
			   "a member whose set is no later may be wrong about this node");
	event.set_id.term += 12;
	(void) test_drive(&host, &event);
	test_claim(test_noted(&host, QUORUM_NOTE_MEMBER_REMOVED),
			   "who returns is told by the id of a later set that it was removed (M8)");
	wait_long();
	test_claim(host.node.role == QUORUM_ROLE_FOLLOWER && host.node.hard.term == 1,
			   "and does not stand, though others that were removed would elect it");

	test_host_init(&host, 3);
	test_become_leader(&host);
	event.set_id.term = host.node.hard.term + 12;
	(void) test_drive(&host, &event);
	test_claim(host.node.role == QUORUM_ROLE_FOLLOWER,
			   "who leads others that were removed gives its term up (F5)");
}

/* A leader of term 12 has removed this node and node 2, which is told nothing. */
static void
helps_nobody_back(void)
{
	QuorumEvent event = {.type = QUORUM_EVENT_DISOWNED,.set_id = {12, 3}};
	QuorumMessage message;
	const QuorumMessage *answer;

	test_host_start(&host, 3);
	(void) test_drive(&host, &event);
	test_claim(host.view.removed, "who was removed says so");
	message = test_from(&host, 2, QUORUM_MSG_PRE_VOTE_REQUEST, 1);
	message.proposed_term = 2;
	test_claim(test_answer(&host, &message) == QUORUM_REFUSED_MEMBERS,
			   "who was removed gives no pre-vote to others that were (M8)");
	message = test_from(&host, 2, QUORUM_MSG_VOTE_REQUEST, 2);
	test_claim(test_answer(&host, &message) == QUORUM_REFUSED_MEMBERS && host.disk.term == 1,
			   "... nor a vote");
	answer = test_sent(&host, QUORUM_MSG_VOTE_REPLY);
	test_claim(answer != NULL && answer->set_id.term == 12, "... and names the later set (F9)");
	test_hear(&host, 2, QUORUM_MSG_STATUS, 1);
	answer = test_sent(&host, QUORUM_MSG_STATUS);
	test_claim(answer != NULL && answer->set_id.term == 12, "... also to who asks for it");
	message = test_from(&host, 2, QUORUM_MSG_HEARTBEAT, 2);
	message.sent_at = host.now.boot;
	message.lease_us = LEASE;
	(void) test_message(&host, &message);
	answer = test_sent(&host, QUORUM_MSG_HEARTBEAT_ACK);
	test_claim(answer != NULL && answer->sent_at == 0 && answer->set_id.term == 12 &&
			   host.node.leader == QUORUM_NO_NODE,
			   "... and promises nothing to one that leads them, who gives up over it (F5)");

	/* That leader may be gone, or was a copy: then nobody has the set that it made. */
	(void) test_tick_at(&host, host.now.mono + 601 * INT64_C(1000000));
	message = test_from(&host, 2, QUORUM_MSG_PRE_VOTE_REQUEST, 1);
	message.proposed_term = 2;
	test_claim(test_answer(&host, &message) == QUORUM_GRANTED,
			   "when nobody says so any more the others go on without that leader (M8)");
	(void) test_drive(&host, &event);
	test_claim(test_answer(&host, &message) == QUORUM_REFUSED_MEMBERS, "... until somebody does");

	/* The leader that made that set may have reached nobody else. */
	message = test_from(&host, 2, QUORUM_MSG_VOTE_REQUEST, 13);
	test_claim(test_answer(&host, &message) == QUORUM_GRANTED,
			   "who goes on behind that leader gets its vote (M10)");

	/* The others go on without it. */
	test_host_start(&host, 3);
	(void) test_drive(&host, &event);
	(void) test_tick_at(&host, host.now.mono + 601 * INT64_C(1000000));
	message = test_from(&host, 2, QUORUM_MSG_HEARTBEAT, 2);
	message.sent_at = host.now.boot;
	message.lease_us = LEASE;
	(void) test_message(&host, &message);
	test_claim(host.node.leader == 2 && !host.view.removed,
			   "who follows a leader again is a member like any other, and may stand");

	test_host_start(&host, 3);
	test_until_it_asks(&host);
	(void) test_vote(&host, 2, QUORUM_MSG_PRE_VOTE_REPLY, 2);
	test_claim(host.node.role == QUORUM_ROLE_CANDIDATE, "one stands");
	(void) test_drive(&host, &event);
	(void) test_vote(&host, 2, QUORUM_MSG_VOTE_REPLY, 2);
	test_claim(host.node.role == QUORUM_ROLE_FOLLOWER, "... and is told before it has the votes: it does not lead");
}

/* A set that a leader cannot take is not answered: the answer would only bring it again. */
static void
no_circles(void)
{
	QuorumMessage news;

	test_host_init(&host, 3);
	test_become_leader(&host);
	news = test_from(&host, 2, QUORUM_MSG_MEMBERS, 3);
	news.members = host.node.hard.members;
	news.members.id.term = 3;
	(void) test_message(&host, &news);
	test_claim(host.sent_count == 0, "a leader answers no newer set");
}

/* For a quarter of a lease, node 2 has received WAL up to 5000 and flushed it up to "flush". */
static void
standby_reports(QuorumLsn flush)
{
	QuorumMessage ack;

	(void) test_tick_at(&host, host.now.mono + LEASE / 4);
	(void) test_facts(&host);
	ack = test_ack(&host, 2, 2, flush);
	ack.position.lsn = 5000;
	(void) test_message(&host, &ack);
	ack = test_ack(&host, 3, 2, 0);
	(void) test_message(&host, &ack);
}

/* Return true if the number of standbys that a commit needs becomes "need" within three leases. */
static bool
commits_come_to_need(int need, QuorumLsn flush)
{
	for (int i = 0; i < 12 && host.view.sync.need != need; i++)
		standby_reports(flush);
	return host.view.sync.need == need;
}

static void
standby_disk_hangs(void)
{
	lead_without_two();
	test_be_primary(&host, 1090);
	standby_reports(1090);
	host.facts.position.lsn = 5000;
	test_claim(!commits_come_to_need(0, 2000), "Y4: a standby that lags stays in the sync set");
	host.facts.wal_unheld = true;
	test_claim(commits_come_to_need(0, 2000),
			   "... but not one that receives WAL and flushes none while commits wait");
	host.facts.wal_unheld = false;
	test_claim(!commits_come_to_need(1, 2000), "... which delays no further commit while it hangs");
	test_claim(commits_come_to_need(1, 5000), "... and returns when it has caught up");
	host.facts.wal_unheld = true;
	test_claim(!commits_come_to_need(0, 5000), "a standby that has flushed everything stays");
}

int
main(void)
{
	witness_votes();
	left_out();
	left_out_no_more();
	left_out_with_more();
	winning();
	going_on();
	standby_disk_hangs();
	unheard_of_set();
	back_for_the_gone();
	doubts();
	who_was_removed();
	who_returns_removed();
	helps_nobody_back();
	no_circles();
	return test_done();
}
