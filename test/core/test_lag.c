/*
 * test_lag.c
 *	  Test how the leader and the standbys compute the replication lag (rule Q10).
 *
 * Node 1 is under test.  As a follower it has leader 2 in term 1, and as the leader it has term 2.
 */
#include "harness.h"

#define SECOND	(1000 * MS)
#define UNKNOWN	(-1)

static TestHost host;
static QuorumLagTracker tracker;
static QuorumLocalWal local;
static QuorumLsn walsender_lsn; /* replay position of the other members, as the leader reads it */

static void
pass_time(QuorumTime duration)
{
	host.now.mono += duration;
	host.now.boot += duration;
}

static void
start_tracking(void)
{
	memset(&tracker, 0, sizeof(tracker));
	host.scratch.lag = &tracker;
	walsender_lsn = 0;
	local = (QuorumLocalWal) {0, 0};
}

static QuorumLag
lag_of(QuorumNodeId id)
{
	QuorumLocalWal known = {local.end, id == 1 ? local.replayed : walsender_lsn};

	return quorum_lag_of_member(&host.view, quorum_view_find(&host.view, id), host.now.boot, known);
}

static bool
reports(QuorumNodeId id, int64_t bytes, QuorumTime time_us)
{
	QuorumLag	lag = lag_of(id);

	return (lag.bytes_known ? lag.bytes : UNKNOWN) == bytes &&
		(lag.time_known ? lag.time_us : UNKNOWN) == time_us;
}

/* ---- On the leader ---- */

static QuorumMessage
reply(QuorumNodeId from, QuorumTerm tli, QuorumLsn replayed)
{
	QuorumMessage ack = test_ack(&host, from, 2, tli == 2 ? replayed : 0);

	ack.position = (QuorumWalPos) {tli, replayed};
	ack.replay_lsn = replayed;
	return ack;
}

static void
replayed(QuorumNodeId from, QuorumTerm tli, QuorumLsn lsn)
{
	QuorumMessage ack = reply(from, tli, lsn);

	(void) test_message(&host, &ack);
}

/* The leader flushes WAL up to "end", and node 2 replays it, which renews the lease. */
static void
flush(QuorumLsn end)
{
	test_be_primary(&host, end);
	replayed(2, 2, end);
}

static void
lead(void)
{
	test_lead(&host, 1100);
	start_tracking();
	flush(1100);
	flush(1100);
}

static void
test_leader(void)
{
	lead();
	test_claim(reports(1, 0, 0) && reports(2, 0, 0), "the leader and a current standby have no lag");
	test_claim(reports(3, UNKNOWN, UNKNOWN), "the lag of a member that was never heard is unknown");
	replayed(3, 2, 1100);
	for (int i = 1; i <= 1000; i++)
	{
		pass_time(100 * MS);
		flush(1100 + (QuorumLsn) i);
	}
	test_claim(reports(3, 1000, 100 * SECOND), "the lag of a silent member grows");
	pass_time(100 * MS);
	local.end = 2200;
	test_claim(reports(2, 100, 100 * MS), "the leader's WAL end is exact, and the other samples stay dense");
	replayed(3, 2, 1050);
	test_claim(reports(3, 1150, UNKNOWN), "a replay position before the first sample has no time");
	pass_time(LEASE);
	test_claim(reports(1, UNKNOWN, LEASE + 100 * MS) && reports(2, UNKNOWN, LEASE + 100 * MS),
			   "a leader without a lease does not know the end of the WAL");
}

static void
test_earlier_timeline(void)
{
	QuorumMessage ack;

	lead();
	replayed(3, 1, 5000);
	test_claim(reports(3, UNKNOWN, UNKNOWN), "a position on an earlier timeline is not compared");
	ack = test_from(&host, 3, QUORUM_MSG_PRE_VOTE_REQUEST, 2);
	ack.position = (QuorumWalPos) {2, 1050};
	(void) test_message(&host, &ack);
	test_claim(reports(3, UNKNOWN, UNKNOWN), "... even if a message without a replay position then has the new timeline");
	ack = reply(3, 1, 900);
	ack.report.source = 1;
	(void) test_message(&host, &ack);
	test_claim(reports(3, 200, UNKNOWN), "... unless the member streams, and so is catching up");
	ack = reply(3, 2, 1100);
	ack.diverged = true;
	(void) test_message(&host, &ack);
	test_claim(reports(3, UNKNOWN, UNKNOWN), "a diverged member has no lag");
}

static void
test_delayed_standby(void)
{
	QuorumMessage ack;

	lead();
	ack = reply(3, 2, 1100);
	ack.report.late = true;
	ack.report.data_age_us = 3600 * SECOND;
	(void) test_message(&host, &ack);
	pass_time(SECOND);
	flush(1200);
	test_claim(reports(3, UNKNOWN, 3601 * SECOND), "the age of a delayed standby grows after its report");
	test_hear(&host, 3, QUORUM_MSG_PRE_VOTE_REQUEST, 2);
	test_claim(reports(3, UNKNOWN, 3601 * SECOND), "... also if it then sends a message without an age");
}

/* ---- On a standby ---- */

/* Return a heartbeat that is sent now, and that passes on node 3's replay position. */
static QuorumMessage
heartbeat(QuorumNodeId from, QuorumTerm term, QuorumLsn end, QuorumLsn third)
{
	QuorumMessage beat = test_from(&host, from, QUORUM_MSG_HEARTBEAT, term);

	beat.role = QUORUM_ROLE_LEADER;
	beat.lease_us = LEASE;
	beat.gate_open = true;
	beat.sent_at = beat.clock = host.now.boot;
	beat.position = (QuorumWalPos) {term, end};
	beat.gossip_count = from == 2;
	beat.gossip[0] = (QuorumGossip) {.id = 3,.position = {1, third},.replay_lsn = third};
	return beat;
}

static void
hear(QuorumNodeId from, QuorumTerm term, QuorumLsn end, QuorumLsn third)
{
	QuorumMessage beat = heartbeat(from, term, end, third);

	(void) test_message(&host, &beat);
}

static void
follow(void)
{
	test_host_init(&host, 3);
	start_tracking();
	host.facts.replay_lsn = 1000;
	(void) test_facts(&host);
	hear(2, 1, 1000, 1000);
}

static void
test_standby(void)
{
	follow();
	pass_time(SECOND);
	test_claim(reports(1, 0, 0) && reports(2, 0, 0) && reports(3, 0, 0), "an idle cluster has no lag");
	hear(2, 1, 1500, 1200);
	test_claim(reports(1, 500, SECOND) && reports(3, 300, SECOND), "a standby measures against the leader");
	local = (QuorumLocalWal) {1600, 1500};
	test_claim(reports(1, 100, 0) && lag_of(1).unreceived_bytes == 0 && lag_of(3).unreceived_bytes == 400,
			   "... and uses its own current positions");
	pass_time(LEASE);
	test_claim(reports(1, UNKNOWN, LEASE) && reports(2, UNKNOWN, LEASE) && reports(3, UNKNOWN, LEASE + SECOND),
			   "without heartbeats the bytes expire and the time grows, even if the worker is stalled");
}

static void
test_rejoined_member(void)
{
	QuorumMessage status;

	follow();
	status = test_from(&host, 3, QUORUM_MSG_STATUS, 1);
	status.diverged = true;
	(void) test_message(&host, &status);
	test_claim(reports(3, UNKNOWN, UNKNOWN), "a standby knows no lag of a diverged member");
	pass_time(SECOND);
	hear(2, 1, 1000, 1000);
	test_claim(reports(3, 0, 0), "... until the leader reports that it has WAL of this term");
}

static void
test_heartbeat_age(void)
{
	QuorumMessage beat;

	follow();
	pass_time(100 * MS);
	beat = heartbeat(2, 1, 1000, 1000);
	beat.gossip[0].report.data_age_us = SECOND;
	host.now.boot += 60 * SECOND;
	(void) test_message(&host, &beat);
	test_claim(reports(1, UNKNOWN, 60 * SECOND), "a heartbeat from before a suspension of the host is old");
	test_claim(!lag_of(3).time_known || lag_of(3).time_us > 60 * SECOND, "... and so is the data age in it");

	follow();
	pass_time(60 * SECOND);
	beat = heartbeat(3, 2, 1200, 0);
	beat.clock = 0;
	(void) test_message(&host, &beat);
	test_claim(!lag_of(3).bytes_known, "a new leader's heartbeat has no known age before our first reply");

	/* The leader's clock is 1 % slow, which makes each heartbeat look older than the last. */
	follow();
	for (QuorumTime slow = 10 * MS; slow < 2 * LEASE; slow += 10 * MS)
	{
		pass_time(SECOND);
		beat = heartbeat(2, 1, 1000, 1000);
		beat.sent_at -= slow;
		(void) test_message(&host, &beat);
	}
	test_claim(reports(1, 0, 0), "drifting clocks do not make the lag unknown");
}

static void
test_new_term(void)
{
	QuorumMessage beat;

	follow();
	pass_time(SECOND);
	hear(3, 2, 800, 0);
	test_claim(reports(2, UNKNOWN, SECOND) && reports(1, UNKNOWN, SECOND),
			   "after a leader change, the time of a member without the new WAL keeps growing");
	local = (QuorumLocalWal) {5000, 5000};
	beat = heartbeat(3, 2, 800, 0);
	beat.gossip_count = 1;
	beat.gossip[0] = (QuorumGossip) {.id = 2,.position = {2, 800},.replay_lsn = 800};
	(void) test_message(&host, &beat);
	test_claim(reports(1, UNKNOWN, SECOND) && reports(2, 0, 0), "... and its own WAL is not taken for the leader's");
	local = (QuorumLocalWal) {0, 0};
	host.facts.replay_lsn = 700;
	(void) test_facts(&host);
	test_claim(reports(1, UNKNOWN, UNKNOWN), "the time is unknown when replay has begun again");
}

/* ---- Between heartbeats ---- */

static void
test_walsender_position(void)
{
	lead();
	pass_time(100 * MS);
	test_be_primary(&host, 1200);
	pass_time(10 * MS);
	local.end = 1300;
	walsender_lsn = 1199;
	test_claim(reports(2, 101, 110 * MS), "the leader uses the position that a walsender knows");
	walsender_lsn = 1200;
	test_claim(reports(2, 100, 10 * MS), "... and the newest sample, once the member has reached it");
}

static void
test_report_date(void)
{
	QuorumMessage ack;
	QuorumMessage report;

	lead();
	ack = reply(2, 2, 1100);
	ack.clock = 50 * SECOND;
	(void) test_message(&host, &ack);
	test_claim(quorum_lag_address_report(&host.node, &host.node.peers[1], host.now.mono + SECOND, &report) &&
			   report.to == 2 && report.clock > 50900 * MS && report.clock <= 50990 * MS,
			   "a progress report is dated by the receiver's clock, which may be slow");
	test_claim(!quorum_lag_address_report(&host.node, &host.node.peers[2], host.now.mono, &report),
			   "a member whose clock is unknown gets no report");
}

/* Receive a progress report that was made "age" ago. */
static void
hear_report(QuorumTerm term, QuorumLsn end, QuorumLsn third, QuorumTime age)
{
	QuorumMessage report = heartbeat(2, term, end, third);

	report.clock -= age;
	quorum_lag_take_report(&tracker, &report, host.now.boot);
	(void) test_facts(&host);
}

static void
test_progress_reports(void)
{
	follow();
	pass_time(100 * MS);
	hear_report(1, 1100, 1050, 10 * MS);
	test_claim(reports(1, 100, 100 * MS) && reports(3, 50, 100 * MS), "a progress report advances both positions");
	pass_time(100 * MS);
	hear_report(1, 1200, 1100, 0);
	test_claim(reports(3, 100, 110 * MS), "... and is a sample of the time at which it was made");
	hear_report(2, 1200, 1200, 0);
	hear_report(1, 1200, 1200, -MS);
	test_claim(reports(3, 100, 110 * MS), "a report of another term or from the future is ignored");
	hear_report(1, 1200, 0, 0);
	test_claim(reports(3, 200, 200 * MS), "the heartbeat's position applies again when a stream has ended");
	hear_report(1, 1200, 1200, 0);
	pass_time(LEASE);
	hear(2, 1, 1200, 1000);
	test_claim(reports(3, 200, LEASE + 200 * MS), "... and when the report has expired");
	hear_report(1, 1300, 1300, 0);
	hear(3, 2, 1250, 0);
	test_claim(host.view.wal_end == 1250, "a report does not outlast its leader");
}

int
main(void)
{
	test_leader();
	test_earlier_timeline();
	test_delayed_standby();
	test_standby();
	test_rejoined_member();
	test_heartbeat_age();
	test_new_term();
	test_walsender_position();
	test_report_date();
	test_progress_reports();
	return test_done();
}
