/*
 * test_transfer.c
 *	  A hand-over: when the leader that gives its term up stops, when its successor stands.
 */
#include "harness.h"

static TestHost host;

static bool
stops(void)
{
	return test_acted(&host, QUORUM_ACTION_HAND_OVER);
}

static void
acknowledge(QuorumNodeId id)
{
	QuorumMessage ack = test_ack(&host, id, host.node.hard.term, 2000);

	(void) test_message(&host, &ack);
}

/* Node 1 is elected; node 2 follows it, and so does node 3. */
static void
lead_with(bool also)
{
	test_become_leader(&host);
	test_be_primary(&host, 2000);
	acknowledge(2);
	if (also)
		acknowledge(3);
	(void) test_tick_at(&host, host.now.mono);
}

/* To node 2. */
static void
pass_on(void)
{
	QuorumAdmin admin = {.type = QUORUM_ADMIN_SWITCHOVER, .request_id = 1, .limit_us = 10 * LEASE};

	test_admin(&host, admin, host.node.hard.members.members[1].name);
	host.facts.wal_held = true;
	(void) test_facts(&host);
	acknowledge(2);
}

static void
lead_and_hand_over(bool also)
{
	lead_with(also);
	pass_on();
}

/* ... in term 2, the first after the one that it boots in. */
static void
hand_over(int voters, bool also)
{
	test_host_init(&host, 3);
	if (voters == 2)
	{
		host.node.hard.members.count = 2;
		host.disk = host.node.hard;
	}
	lead_and_hand_over(also);
}

/* The successor asks for its vote. */
static void
vote(void)
{
	QuorumTerm	next = host.node.handed_over + 1;
	QuorumMessage ask = test_from(&host, 2, QUORUM_MSG_VOTE_REQUEST, next);

	ask.proposed_term = next;
	ask.position = (QuorumWalPos) {next - 1, 2000};
	(void) test_message(&host, &ask);
	(void) test_tick_at(&host, host.now.mono + 3 * MS);
}

static void
lead(bool gate_open)
{
	QuorumMessage beat = test_from(&host, 2, QUORUM_MSG_HEARTBEAT, host.node.hard.term);

	beat.gate_open = gate_open;
	beat.lease_us = LEASE;
	(void) test_message(&host, &beat);
	(void) test_tick_at(&host, host.now.mono + 3 * MS);
}

static void
stopping(void)
{
	hand_over(3, true);
	test_claim(host.node.role == QUORUM_ROLE_FOLLOWER && host.node.handed_over == 2,
			   "who has confirmed the last byte gets the term");
	test_claim(!stops(), "the old leader waits to be asked for its vote (T4)");
	vote();
	test_claim(host.disk.vote == 2 && host.disk.term == 3 && !stops(),
			   "it has voted, and others follow the successor: it stays until that one serves");
	lead(false);
	test_claim(!stops(), "... not only leads");
	lead(true);
	test_claim(!stops(), "... not only begins to serve");
	(void) test_tick_at(&host, host.now.mono + 100 * MS);
	test_claim(stops(), "then it stops");

	hand_over(3, true);
	vote();
	(void) test_tick_at(&host, host.now.mono + 250 * MS);
	test_claim(stops(), "it does not stay for ever");

	hand_over(3, false);
	vote();
	test_claim(stops(), "when nobody else follows it stops at once: the gate waits for it");

	test_host_init(&host, 3);
	lead_with(true);
	for (int i = 0; i < 6; i++)
	{
		(void) test_tick_at(&host, host.now.mono + LEASE / 4);
		acknowledge(2);
	}
	pass_on();
	vote();
	test_claim(stops(), "... also when somebody did, and is gone");

	hand_over(2, false);
	vote();
	test_claim(stops(), "so it does of two voters");
}

/* Node 3 ends its stream for the election, and reports that during the promotion of node 2. */
static void
standby_between_leaders(void)
{
	QuorumMessage status;

	hand_over(3, true);
	vote();
	lead(false);
	status = test_from(&host, 3, QUORUM_MSG_STATUS, host.node.hard.term);
	status.stream_term = 0;
	(void) test_message(&host, &status);
	(void) test_tick_at(&host, host.now.mono + 3 * MS);
	test_claim(!stops(), "a standby that has ended its stream for the election still counts (T4)");
}

/* Node 3 leads, serves and stops as planned; its stream has not ended when node 2 stands. */
static void
follow_until_another_stands(void)
{
	QuorumMessage message;

	test_host_init(&host, 3);
	host.facts.streaming = true;
	(void) test_facts(&host);
	message = test_from(&host, 3, QUORUM_MSG_HEARTBEAT, 1);
	message.gate_open = true;
	(void) test_message(&host, &message);
	message = test_from(&host, 3, QUORUM_MSG_RESIGN, 1);
	message.resign = QUORUM_RESIGN_SHUTDOWN;
	(void) test_message(&host, &message);
	test_hear(&host, 2, QUORUM_MSG_VOTE_REQUEST, 2);
	host.facts.streaming = false;
}

static void
after_another_leader(void)
{
	follow_until_another_stands();
	test_claim(host.disk.term == 2 && host.disk.vote == 2 && host.node.leader == QUORUM_NO_NODE,
			   "a leader that stops as planned is followed no longer than until another one stands (L5)");
	lead_and_hand_over(true);
	vote();
	test_claim(host.disk.vote == 2 && host.disk.term == 4 && !stops(),
			   "that an earlier leader served does not tell that the successor does (T4)");
	lead(true);
	(void) test_tick_at(&host, host.now.mono + 100 * MS);
	test_claim(stops(), "... its own word does");
}

/* Node 1 stood in this term, boots, and its log is read. */
static void
boot_after_a_candidacy(void)
{
	QuorumHardState hard;

	test_host_init(&host, 3);
	hard = host.disk;
	hard.vote = 1;
	test_boot(&host, &hard);
	(void) test_facts(&host);
}

static bool
stands(void)
{
	(void) test_tick_at(&host, host.now.mono);
	return host.node.role == QUORUM_ROLE_PRE_CANDIDATE;
}

static void
standing(void)
{
	QuorumMessage message;

	boot_after_a_candidacy();
	test_claim(!stands(), "who stood last and comes back from a boot lets the others go first");
	(void) test_tick_at(&host, host.now.mono + LEASE / 2);
	test_claim(stands(), "... for a moment");

	boot_after_a_candidacy();
	test_hear(&host, 2, QUORUM_MSG_HEARTBEAT, 1);
	message = test_from(&host, 2, QUORUM_MSG_RESIGN, 1);
	message.resign = QUORUM_RESIGN_HANDED_OVER;
	message.node_id = 1;
	(void) test_message(&host, &message);
	test_claim(stands(), "when it has followed whoever won, and is the successor, it stands at once (T3)");
}

/* Node 1 follows node 3, which hands over to node 2.  Returns the time of the handover. */
static QuorumTime
see_handover_to_another_member(void)
{
	QuorumMessage message;

	test_host_start(&host, 3);
	test_hear(&host, 3, QUORUM_MSG_HEARTBEAT, 1);
	message = test_from(&host, 3, QUORUM_MSG_RESIGN, 1);
	message.resign = QUORUM_RESIGN_HANDED_OVER;
	message.node_id = 2;
	(void) test_message(&host, &message);
	return host.now.mono;
}

static bool
stands_at(QuorumTime mono)
{
	(void) test_tick_at(&host, mono);
	return stands();
}

static void
head_start_of_successor(void)
{
	QuorumTime	handover = see_handover_to_another_member();
	QuorumMessage request;

	test_claim(!stands_at(handover + LEASE / 2 - MS), "a stalled successor has half a lease to run for election (T3)");
	test_claim(stands_at(handover + LEASE * 3 / 4), "... and then another member runs");

	handover = see_handover_to_another_member();
	request = test_from(&host, 2, QUORUM_MSG_VOTE_REQUEST, 2);
	request.proposed_term = 2;
	test_claim(test_answer(&host, &request) == QUORUM_GRANTED && !stands_at(handover + LEASE / 2 - MS),
			   "a vote for the successor does not shorten that time");
	test_claim(stands_at(handover + LEASE * 3 / 4), "... nor extend it");
}

static bool
rests(void)
{
	return test_acted(&host, QUORUM_ACTION_REST);
}

/* Send node 1 an operator's request about the member with this index. */
static void
request(QuorumAdminType type, int index)
{
	QuorumAdmin admin = {.type = type, .request_id = 1, .limit_us = 10 * LEASE};

	test_admin(&host, admin, host.node.hard.members.members[index].name);
}

/* Node 1 is asked to hand over while transactions run. */
static void
be_asked_while_busy(void)
{
	test_host_init(&host, 3);
	lead_with(true);
	host.facts.busy = true;
	(void) test_facts(&host);
	request(QUORUM_ADMIN_SWITCHOVER, 1);
}

/* Does the leader's heartbeat let new sessions wait here? */
static bool
leads_next(QuorumNodeId named)
{
	QuorumMessage beat;

	test_host_init(&host, 3);
	beat = test_from(&host, 2, QUORUM_MSG_HEARTBEAT, 1);
	beat.gate_open = true;
	beat.node_id = named;
	(void) test_message(&host, &beat);
	return host.view.leads_next;
}

static void
resting(void)
{
	test_claim(leads_next(1), "who leads next knows it while its leader comes to rest (T6)");
	test_claim(!leads_next(3) && !leads_next(QUORUM_NO_NODE), "... and nobody else does");
	be_asked_while_busy();
	test_claim(rests() && host.view.gate_open && !host.view.hold_wal,
			   "while transactions run a leader that is to hand over comes to rest, and serves (T6)");
	test_claim(quorum_next_deadline(&host.node) <= host.now.mono + MS, "... and looks again soon");
	host.facts.busy = false;
	(void) test_facts(&host);
	test_claim(!host.view.gate_open && host.view.hold_wal, "when none runs any more its gate shuts");
	host.facts.wal_held = true;
	(void) test_facts(&host);
	acknowledge(2);
	test_claim(host.node.handed_over == 2 && rests(), "... and the term is handed over");

	be_asked_while_busy();
	(void) test_tick_at(&host, host.now.mono + 899 * MS);
	test_claim(host.view.gate_open, "transactions have 0.9 s to end");
	(void) test_tick_at(&host, host.now.mono + MS);
	test_claim(!host.view.gate_open, "... and no more");

	be_asked_while_busy();
	host.node.peers[1].stream_term = 0;
	host.facts.busy = false;
	(void) test_facts(&host);
	test_claim(host.view.gate_open && host.view.outcome.failed,
			   "if the target is lost meanwhile, the leader serves on");
	test_claim(!rests() && quorum_next_deadline(&host.node) > host.now.mono + MS,
			   "... and its sessions stay");
}

/* The target has been silent for most of a lease when the gate closes. */
static void
target_is_frozen(void)
{
	test_host_init(&host, 3);
	lead_with(true);
	(void) test_tick_at(&host, host.now.mono + LEASE * 3 / 4);
	acknowledge(3);
	request(QUORUM_ADMIN_SWITCHOVER, 1);
	(void) test_tick_at(&host, host.now.mono + LEASE / 4);
	test_claim(!host.view.gate_open, "T2: the leader waits for a target that was heard within a lease");
	(void) test_tick_at(&host, host.now.mono + MS);
	test_claim(host.view.gate_open && !host.view.hold_wal && host.view.outcome.failed,
			   "T2: it resumes service when the target has been silent for a lease");
}

/* Report a new port for node 3, and return true if the leader updates the member set. */
static bool
adopts_new_port(void)
{
	host.node.peers[2].pg_port = 5433;
	(void) test_tick_at(&host, host.now.mono + MS);
	return host.node.hard.members.members[2].pg_port == 5433;
}

/* Ask to remove node 3 from a leader that drains its sessions for a shutdown. */
static QuorumRefusal
refusal_of_removal_during_shutdown(void)
{
	test_host_init(&host, 3);
	lead_with(true);
	host.facts.busy = true;
	host.facts.stopping = true;
	(void) test_facts(&host);
	(void) test_tick_at(&host, host.now.mono + MS);
	request(QUORUM_ADMIN_REMOVE_MEMBER, 2);
	return host.node.outcome.refusal;
}

static void
membership_during_handover(void)
{
	test_host_init(&host, 3);
	lead_with(true);
	test_claim(adopts_new_port(), "a leader updates the port of a member automatically");
	be_asked_while_busy();
	test_claim(!adopts_new_port() && host.view.gate_open,
			   "a leader that is draining its sessions starts no membership change (T6, M1)");
	test_claim(refusal_of_removal_during_shutdown() == QUORUM_REFUSAL_HANDS_OVER && host.view.gate_open,
			   "... not even at an operator's request");
}

/* Node 3 is recovering.  While it is being rewound, its deputy answers without a WAL position. */
static void
report_repair(bool by_deputy)
{
	QuorumMessage ack = test_ack(&host, 3, host.node.hard.term, 0);

	ack.recovering = true;
	ack.deputy = true;
	ack.diverged = !by_deputy;
	if (by_deputy)
		ack.position = (QuorumWalPos) {0, 0};
	(void) test_message(&host, &ack);
}

static void
lead_during_repair(bool by_deputy)
{
	test_host_init(&host, 3);
	lead_with(true);
	report_repair(by_deputy);
}

/* Request a switchover to node 2, and return true if it begins. */
static bool
begins_switchover(QuorumHandoverCause cause, bool checked)
{
	QuorumAdmin admin = {.type = QUORUM_ADMIN_SWITCHOVER, .request_id = 1,
	.limit_us = 10 * LEASE, .cause = cause, .keeps_slots = checked};

	test_admin(&host, admin, host.node.hard.members.members[1].name);
	return test_noted(&host, QUORUM_NOTE_HAND_OVER);
}

static bool
is_refused_for_repair(void)
{
	return host.node.outcome.refusal == QUORUM_REFUSAL_REPAIR_RUNNING &&
		host.node.outcome.in_the_way == 3 && host.node.role == QUORUM_ROLE_LEADER;
}

/* Return true if the next heartbeat permits node 3 to rewind itself. */
static bool
permits_rewind(void)
{
	bool		permitted = false;

	(void) test_tick_at(&host, host.now.mono + LEASE / 4);
	for (int i = 0; i < host.sent_count; i++)
		permitted |= host.sent[i].to == 3 && host.sent[i].rewind_granted;
	return permitted;
}

static void
switchover_during_repair(void)
{
	lead_during_repair(true);
	test_claim(!begins_switchover(QUORUM_HANDOVER_REQUESTED, true) && is_refused_for_repair(),
			   "T13: a switchover is refused while a member is being rewound");
	for (int i = 0; i < 5; i++)
	{
		(void) test_tick_at(&host, host.now.mono + LEASE / 2);
		acknowledge(2);
	}
	test_claim(begins_switchover(QUORUM_HANDOVER_REQUESTED, true),
			   "a member that falls silent during its rewind does not block a switchover");

	lead_during_repair(true);
	test_claim(begins_switchover(QUORUM_HANDOVER_REQUESTED, false), "an operator can skip the check");
	lead_during_repair(true);
	test_claim(begins_switchover(QUORUM_HANDOVER_HEALTH, true),
			   "a handover for a fault does not wait for a rewind");
	lead_during_repair(true);
	test_claim(begins_switchover(QUORUM_HANDOVER_PLANNED_STOP, true), "... nor does a shutdown");
	lead_during_repair(true);
	host.node.facts.lacks = host.facts.lacks = QUORUM_DEGRADED_DAMAGE;
	test_claim(begins_switchover(QUORUM_HANDOVER_REQUESTED, true),
			   "... nor does the switchover of a damaged leader");

	lead_during_repair(false);
	test_claim(permits_rewind(), "a leader permits a rewind");
	test_claim(begins_switchover(QUORUM_HANDOVER_REQUESTED, true),
			   "a member that waits for another attempt does not block a switchover");
	test_claim(!permits_rewind(), "no rewind is permitted during a switchover");
	report_repair(true);
	host.facts.wal_held = true;
	(void) test_facts(&host);
	acknowledge(2);
	test_claim(is_refused_for_repair(), "a rewind that begins nevertheless cancels the switchover");
}

int
main(void)
{
	resting();
	target_is_frozen();
	switchover_during_repair();
	membership_during_handover();
	stopping();
	standby_between_leaders();
	after_another_leader();
	standing();
	head_start_of_successor();
	return test_done();
}
