/*
 * test_leader_report.c
 *	  Test that the leader sends its problem report to the followers, and withdraws it.
 */
#include "harness.h"

#define PROBLEM "n1: the WAL archive fails"

static TestHost host;

/* Return a report with this text and, unless that is empty, a kind and a member. */
static QuorumReason
report(const char *text)
{
	QuorumReason reason = {text[0] != '\0' ? 7 : 0, text[0] != '\0' ? 3 : 0, ""};

	quorum_text_copy(reason.text, text, QUORUM_REASON_SIZE);
	return reason;
}

static bool
is_report(const QuorumReason *reason, const char *text)
{
	return strcmp(reason->text, text) == 0 && reason->kind == report(text).kind &&
		reason->member == report(text).member;
}

/* Let the leader serve for the given time, and count its status messages with this text. */
static int
count_reports(QuorumTime time, const char *text)
{
	int			count = 0;

	for (QuorumTime passed = 0; passed < time; passed += 50 * MS)
	{
		const QuorumMessage *status;

		(void) test_tick_at(&host, host.now.mono + 50 * MS);
		status = test_sent(&host, QUORUM_MSG_STATUS);
		count += status != NULL && is_report(&status->reason, text);
		for (QuorumNodeId id = 2; id <= 3; id++)
		{
			QuorumMessage ack = test_ack(&host, id, host.node.hard.term, host.facts.position.lsn);

			ack.pg_port = 5432;
			(void) test_message(&host, &ack);
		}
	}
	return count;
}

static void
test_leader(void)
{
	static QuorumView view;
	int			count;

	test_lead(&host, 2000);
	test_claim(count_reports(5000 * MS, "") == 0 && host.view.gate_open, "a healthy leader sends no report");
	host.facts.reason = report(PROBLEM);
	(void) test_facts(&host);
	count = count_reports(10000 * MS, PROBLEM);
	test_claim(count >= 5 && count <= 10, "a problem is repeated, at most once a second");
	quorum_view(&host.node, &view);
	test_claim(is_report(&view.members[0].reason, ""), "the leader does not take its report for its own problem");
	test_claim(view.reported == 3, "its server learns whose problem was sent");
	host.facts.reason = report("");
	(void) test_facts(&host);
	test_claim(count_reports(5000 * MS, "") == 1, "its end is sent once");
}

/* Deliver a heartbeat or a status message from a node that claims to lead term 2. */
static void
receive(QuorumMessageType type, QuorumNodeId from, bool gate_open, const char *text)
{
	QuorumMessage message = test_from(&host, from, type, 2);

	message.role = QUORUM_ROLE_LEADER;
	message.lease_us = LEASE;
	message.gate_open = gate_open;
	message.reason = report(text);
	(void) test_message(&host, &message);
}

static bool
shows(const char *text)
{
	static QuorumView view;

	quorum_view(&host.node, &view);
	return view.leader == 2 && is_report(&view.members[2].leader_report, text);
}

static void
test_follower(void)
{
	test_host_init(&host, 3);
	receive(QUORUM_MSG_HEARTBEAT, 2, false, "");
	receive(QUORUM_MSG_STATUS, 2, false, "cannot follow n3");
	test_claim(shows(""), "the text of a leader that does not serve yet is ignored");
	receive(QUORUM_MSG_HEARTBEAT, 2, true, "");
	receive(QUORUM_MSG_STATUS, 3, false, "cannot follow n2");
	test_claim(shows(""), "... and so is that of another member");
	receive(QUORUM_MSG_STATUS, 2, false, PROBLEM);
	test_claim(shows(PROBLEM), "the report of the leader is shown");
	receive(QUORUM_MSG_STATUS, 2, false, "");
	test_claim(shows(""), "... until it is withdrawn");
	receive(QUORUM_MSG_STATUS, 2, false, PROBLEM);
	for (int i = 0; i < 10; i++)
	{
		(void) test_tick_at(&host, host.now.mono + LEASE / 4);
		receive(QUORUM_MSG_HEARTBEAT, 2, true, "");
	}
	test_claim(shows(""), "... or no longer repeated");
}

/* Deliver a report about a member.  Returns the IDs of all members with a problem, as digits. */
static int
problems_after_report(QuorumNodeId member)
{
	static QuorumView view;
	QuorumMessage message = test_from(&host, 2, QUORUM_MSG_STATUS, 2);
	int			digits = 0;

	message.role = QUORUM_ROLE_LEADER;
	message.reason = report(member != QUORUM_NO_NODE ? PROBLEM : "");
	message.reason.member = member;
	(void) test_message(&host, &message);
	quorum_view(&host.node, &view);
	for (int i = 0; i < view.member_count; i++)
		if (view.members[i].leader_report.text[0] != '\0')
			digits = 10 * digits + (int) view.members[i].member.id;
	return digits;
}

static void
test_several_problems(void)
{
	test_claim(problems_after_report(1) == 1, "an expired report does not return with a new one");
	test_claim(problems_after_report(2) == 12 && problems_after_report(3) == 123 && problems_after_report(1) == 123,
			   "a follower keeps the problem of each member");
	test_claim(problems_after_report(3) == 13, "... until the leader skips that member");
	test_claim(problems_after_report(2) == 23, "... also when it begins the next round");
	test_claim(problems_after_report(2) == 2, "... or repeats the only problem");
	test_claim(problems_after_report(3) == 23 && problems_after_report(QUORUM_NO_NODE) == 0, "... or has none");
}

int
main(void)
{
	test_leader();
	test_follower();
	test_several_problems();
	return test_done();
}
