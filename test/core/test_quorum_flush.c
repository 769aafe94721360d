/*
 * test_quorum_flush.c
 *	  Test the LSN that the leader reports as flushed by a quorum.
 */
#include "harness.h"

static TestHost host;

int
main(void)
{
	QuorumMessage ack;

	test_lead(&host, 1090);
	ack = test_ack(&host, 2, host.node.hard.term, 2000);
	(void) test_message(&host, &ack);
	(void) test_facts(&host);
	test_claim(host.node.quorum_lsn == 1090,
			   "what a leader has not flushed itself is not held, whoever has it (U4)");
	test_be_primary(&host, 1500);
	test_claim(host.node.quorum_lsn == 1500, "... until it has");
	test_be_primary(&host, 3000);
	test_claim(host.node.quorum_lsn == 2000, "nor is what it has flushed alone");
	return test_done();
}
