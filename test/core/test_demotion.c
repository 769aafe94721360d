/*
 * test_demotion.c
 *	  Test the demotion of a cluster for a major upgrade, and its promotion.
 */
#include "harness.h"
#include "quorum_words.h"

static uint64_t last_request;

/* Let all followers acknowledge the current member set and all WAL of the leader, node 1. */
static void
acknowledge(TestHost *host)
{
	for (int i = 1; i < host->node.hard.members.count; i++)
	{
		QuorumMessage ack = test_ack(host, (QuorumNodeId) i + 1, host->node.hard.term, 2000);

		ack.pg_port = 5432;
		(void) test_message(host, &ack);
	}
	(void) test_tick_at(host, host->now.mono + 1);
}

static void
lead(TestHost *host, int voters)
{
	test_host_init(host, voters);
	if (voters == 1)
		test_until_it_asks(host);
	else
		test_become_leader(host);
	test_be_primary(host, 2000);
	acknowledge(host);
}

static QuorumRefusal
ask(TestHost *host, QuorumAdminType type, uint32_t turn)
{
	test_admin(host, (QuorumAdmin) {.type = type,.request_id = ++last_request,.turn = turn}, NULL);
	return host->node.outcome.failed ? host->node.outcome.refusal : QUORUM_REFUSAL_NONE;
}

static bool
done(const TestHost *host)
{
	return host->node.outcome.request_id == last_request && host->node.outcome.done &&
		!host->node.outcome.failed;
}

int
main(void)
{
	static TestHost host;

	lead(&host, 3);
	test_claim(host.view.clients_commit && !host.view.standby_cluster, "clients commit");
	test_claim(ask(&host, QUORUM_ADMIN_PROMOTE_CLUSTER, 1) == QUORUM_REFUSAL_NO_STANDBY_CLUSTER,
			   "a cluster that clients write to is not promoted");

	(void) ask(&host, QUORUM_ADMIN_DEMOTE_CLUSTER, 3);
	test_claim(!host.fence.clients_may_commit && host.fence.gate_may_stay_open &&
			   host.view.gate_open && !done(&host), "no client commits, and the gate stays open");
	test_claim(host.calls[0] == 'F' && strchr(host.calls, 'P') > host.calls,
			   "no client commits before that is written down");
	acknowledge(&host);
	test_claim(done(&host), "it is done when a majority has stored it");
	test_claim(host.disk.members.standby_cluster && host.disk.members.turn == 3, "with its turn");
	test_claim(ask(&host, QUORUM_ADMIN_DEMOTE_CLUSTER, 3) == QUORUM_REFUSAL_NONE && done(&host),
			   "whoever lost the answer may ask again");
	test_claim(ask(&host, QUORUM_ADMIN_PROMOTE_CLUSTER, 3) == QUORUM_REFUSAL_STALE_TURN,
			   "a turn that was given away does not come back");

	(void) ask(&host, QUORUM_ADMIN_PROMOTE_CLUSTER, 4);
	test_claim(!host.view.clients_commit && !done(&host), "clients wait for a majority to store that");
	acknowledge(&host);
	test_claim(done(&host) && host.view.clients_commit, "then they commit again");
	test_claim(ask(&host, QUORUM_ADMIN_DEMOTE_CLUSTER, 3) == QUORUM_REFUSAL_STALE_TURN &&
			   host.view.clients_commit, "a demotion that arrives late has no effect");
	return test_done();
}
