/*
 * test_rewind.c
 *	  W1: whom a leader lets rewind itself, and when.
 */
#include "harness.h"

static TestHost host;

static void
ack_from(QuorumNodeId from, bool diverged)
{
	QuorumMessage message = test_ack(&host, from, 2, 0);

	message.diverged = diverged;
	(void) test_message(&host, &message);
}

/* May this one go, by the next heartbeat that it gets? */
static bool
lets_go(QuorumNodeId id)
{
	(void) test_tick_at(&host, host.now.mono + LEASE / 4);
	for (int i = 0; i < host.sent_count; i++)
	{
		if (host.sent[i].type == QUORUM_MSG_HEARTBEAT && host.sent[i].to == id)
			return host.sent[i].rewind_granted;
	}
	return false;
}

static void
both_diverged(void)
{
	bool		second = false;

	test_lead(&host, 1090);
	ack_from(3, true);
	ack_from(2, true);
	test_claim(!host.view.gate_open && lets_go(2), "a shut gate lets one of two diverged nodes go");
	ack_from(3, true);
	for (int i = 0; i < 6; i++)
	{
		ack_from(3, true);
		second = second || lets_go(3);
	}
	test_claim(!second, "and not the other one meanwhile");
}

static void
one_is_away(void)
{
	bool		gone = false;

	test_lead(&host, 1090);
	for (int i = 0; i < 100; i++)
	{
		ack_from(2, true);
		gone = gone || lets_go(2);
	}
	test_claim(host.view.role == QUORUM_ROLE_LEADER && !gone,
			   "who holds up the lease alone is not let go: nobody would lead then");
	ack_from(3, true);
	ack_from(2, true);
	test_claim(lets_go(2), "... before the third one is heard again");
}

/* Two of five have diverged; how many answers does the second one wait after the first is back? */
static int
waits_after(bool answers_permission)
{
	QuorumMessage back;
	int			waited = 0;

	test_host_init(&host, 5);
	test_elect(&host, 4, 5);
	test_be_primary(&host, 1090);
	for (int i = 2; i <= 5; i++)
		ack_from((QuorumNodeId) i, i <= 3);
	while (!lets_go(2))
		ack_from(2, true);
	back = test_ack(&host, 2, 2, 0);
	back.recovering = true;
	(void) test_message(&host, &back);
	(void) test_tick_at(&host, host.now.mono + LEASE / 4);
	back = test_ack(&host, 2, 2, 0);
	if (answers_permission)
		back.sent_at = host.node.leading.rewind_sent;
	(void) test_message(&host, &back);
	for (; waited < 20; waited++)
	{
		for (int i = 3; i <= 5; i++)
			ack_from((QuorumNodeId) i, i == 3);
		if (lets_go(3))
			break;
	}
	return waited;
}

static void
first_is_back(void)
{
	test_claim(waits_after(false) == 0, "the next one goes as soon as the first follows again");
	test_claim(waits_after(true) > 4, "... and not when it has not read its permission yet");
}

/* One has diverged, and is lost before its turn. */
static void
lost_before_its_turn(void)
{
	bool		gone = false;

	test_host_init(&host, 5);
	test_elect(&host, 4, 5);
	test_be_primary(&host, 1090);
	ack_from(2, true);
	for (int i = 0; i < 20; i++)
	{
		ack_from(3, true);
		gone = gone || lets_go(3);
		ack_from(4, false);
		ack_from(5, false);
	}
	test_claim(gone, "the turn of one that is gone goes to the next");
}

/* W8: the deputy of the one that goes answers heartbeats meanwhile. */
static void
deputy_speaks(void)
{
	QuorumMessage message;
	bool		gone = false;

	test_lead(&host, 1090);
	for (int i = 0; i < 4 && !gone; i++)
	{
		message = test_ack(&host, 2, 2, 0);
		message.diverged = message.deputy = true;
		(void) test_message(&host, &message);
		gone = lets_go(2);
	}
	test_claim(gone, "who has a deputy goes, though the lease stands on its word alone (W8)");
	for (int i = 0; i < 12; i++)
	{
		message = test_ack(&host, 2, 2, 0);
		message.recovering = message.votes = message.deputy = true;
		(void) test_message(&host, &message);
		(void) test_tick_at(&host, host.now.mono + LEASE / 4);
	}
	test_claim(host.view.role == QUORUM_ROLE_LEADER, "... and its leader leads on");
}

/* An answer that says how its sender is; the first record of the term it holds anyway. */
static void
answer_from(QuorumNodeId from, QuorumSetId stored, bool recovering, bool diverged)
{
	QuorumMessage message = test_ack(&host, from, 2, recovering || diverged ? 0 : 1090);

	message.set_id = stored;
	message.recovering = recovering;
	message.diverged = diverged;
	(void) test_message(&host, &message);
}

/* One of five recovers, one has diverged. */
static void
all_answer(QuorumSetId stored)
{
	answer_from(2, stored, true, false);
	answer_from(3, stored, false, true);
	answer_from(4, stored, false, false);
	answer_from(5, stored, false, false);
}

static void
leader_of_five(void)
{
	test_host_init(&host, 5);
	test_elect(&host, 4, 5);
	test_be_primary(&host, 1090);
}

static void
set_changes(void)
{
	static QuorumEvent event;
	QuorumSetId before;

	leader_of_five();
	all_answer(host.node.hard.members.id);
	all_answer(host.node.hard.members.id);
	test_claim(host.view.gate_open && lets_go(3), "two of five may recover at once");

	leader_of_five();
	all_answer(host.node.hard.members.id);
	before = host.node.hard.members.id;
	event.type = QUORUM_EVENT_ADMIN;
	event.u.admin.type = QUORUM_ADMIN_CHANGE_ADDRESS;
	event.u.admin.request_id = 1;
	event.u.admin.quorum_port = 7001;
	snprintf(event.u.admin.name, sizeof(event.u.admin.name), "n5");
	snprintf(event.u.admin.host, sizeof(event.u.admin.host), "h5");
	(void) test_drive(&host, &event);
	all_answer(before);
	test_claim(host.view.gate_open && !lets_go(3),
			   "... but no second one while it is open which set is in force");
	all_answer(host.node.hard.members.id);
	test_claim(lets_go(3), "... and again when the set is stored");
}

/* A rewind of the third one has failed, and the second one has diverged meanwhile. */
static void
one_waits_recovering(void)
{
	bool		second = false;
	bool		third = false;

	test_lead(&host, 1090);
	for (int i = 0; i < 4 && !third; i++)
	{
		answer_from(3, host.node.hard.members.id, true, true);
		answer_from(2, host.node.hard.members.id, false, true);
		third = lets_go(3);
		second = second || host.node.leading.rewinding == 2;
	}
	test_claim(third && !second, "of two that wait the one that recovers goes first");
	for (int i = 0; i < 20; i++)
	{
		answer_from(3, host.node.hard.members.id, false, false);
		answer_from(2, host.node.hard.members.id, false, true);
		second = second || lets_go(2);
	}
	test_claim(second, "... and then the other one");
}

/* Two members have diverged again before they finished recovering from a rewind. */
static void
both_wait_recovering(void)
{
	bool		second = false;
	bool		third = false;

	test_lead(&host, 1090);
	for (int i = 0; i < 4; i++)
	{
		answer_from(2, host.node.hard.members.id, true, true);
		answer_from(3, host.node.hard.members.id, true, true);
		second = lets_go(2) || second;
		third = third || host.node.leading.rewinding == 3;
	}
	test_claim(second && !third, "of two recovering members that wait, exactly one may rewind");
}

/* The first one has its permission, and waits for an operator. */
static void
turn_passes(void)
{
	int			first = 0;
	int			second = 0;

	test_lead(&host, 1090);
	for (int i = 0; i < 80; i++)
	{
		ack_from(3, true);
		ack_from(2, true);
		first += lets_go(2);
		ack_from(3, true);
		ack_from(2, true);
		second += lets_go(3);
	}
	test_claim(first > 0 && second > 0, "who does not use its permission lets the other one go");
}

/* The second one copies all data, which takes long; the third one has diverged. */
static void
gate_shut_for_long(void)
{
	QuorumTime	begun;
	QuorumTime	half;

	test_lead(&host, 1090);
	begun = host.node.leading.elected_at;
	half = host.node.config.promotion_limit_us / 2;
	for (int i = 0; i < 2000 && host.node.leading.rewinding != 3; i++)
	{
		answer_from(2, host.node.hard.members.id, true, false);
		answer_from(3, host.node.hard.members.id, false, true);
		(void) test_tick_at(&host, host.now.mono + LEASE / 4);
	}
	test_claim(host.node.leading.rewinding == 3 && host.now.mono - begun > half &&
			   host.now.mono - begun < 2 * half,
			   "a gate that waits for a long copy lets one more go, before the limit ends the term");
}

int
main(void)
{
	turn_passes();
	gate_shut_for_long();
	one_waits_recovering();
	both_wait_recovering();
	set_changes();
	both_diverged();
	one_is_away();
	deputy_speaks();
	lost_before_its_turn();
	first_is_back();
	return test_done();
}
