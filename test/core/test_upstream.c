/*
 * test_upstream.c
 *	  Test the choice of the upstream at a remote site: one member streams from the leader, and the
 *	  others cascade from that member.
 */
#include "harness.h"
#include "quorum_upstream.h"

static QuorumView view;
static bool refused[QUORUM_MAX_NODES];

/*
 * Reset the view.  Node 1 (the leader) and node 2 are at site "east".  Nodes 3 to 5 are at site
 * "west" and do not stream yet.
 */
static void
begin(void)
{
	memset(&view, 0, sizeof(view));
	memset(refused, 0, sizeof(refused));
	view.leader = 1;
	view.member_count = 5;
	for (int i = 0; i < view.member_count; i++)
	{
		QuorumMemberView *member = &view.members[i];

		member->member.id = (QuorumNodeId) i + 1;
		member->member.kind = i < 2 ? QUORUM_VOTER : QUORUM_LEARNER;
		memcpy(member->member.site, i < 2 ? "east" : "west", sizeof("west"));
		member->heard = true;
		member->report.passes_on = i > 0;
		member->position = (QuorumWalPos) {2, 1000};
	}
}

static QuorumNodeId
upstream_of(QuorumNodeId id)
{
	view.node_id = id;
	return quorum_upstream_choose(&view, refused);
}

static bool
is(QuorumNodeId third, QuorumNodeId fourth, QuorumNodeId fifth)
{
	return upstream_of(3) == third && upstream_of(4) == fourth && upstream_of(5) == fifth;
}

static void
try_choice(void)
{
	begin();
	test_claim(upstream_of(2) == 1, "a member of the leader's site streams from the leader");
	test_claim(is(1, 3, 3), "I1: one of the other site does, the others stream from that one");
	view.members[4].position.lsn++;
	test_claim(is(5, 5, 1), "it is the one with most WAL");
	view.members[3].report.source = 1;
	test_claim(is(4, 1, 4), "I2: but for one that streams from the leader already");
	view.leader = 2;
	test_claim(is(4, 2, 4), "... or did from the last leader");
	view.leader = 0;
	test_claim(is(0, 0, 0), "without a leader there is no stream");
}

static void
try_unfit(void)
{
	begin();
	view.members[2].report.source = 1;
	view.members[2].heard = false;
	test_claim(upstream_of(4) == 1 && upstream_of(5) == 4, "one that is not heard is replaced");
	view.members[2].heard = true;
	view.members[2].recovering = true;
	test_claim(upstream_of(4) == 1 && upstream_of(5) == 4, "so is one that recovers");
	view.members[2].recovering = false;
	view.members[3].position.lsn += QUORUM_UPSTREAM_MAX_LAG_BYTES;
	test_claim(is(1, 3, 3), "one that is a bit behind is not");
	view.members[3].position.lsn++;
	test_claim(is(4, 1, 4), "... but one that is far behind");
}

static void
try_alone(void)
{
	begin();
	refused[2] = true;
	test_claim(upstream_of(4) == 1 && upstream_of(5) == 4, "one that cannot be reached is left out");
	refused[3] = true;
	test_claim(upstream_of(5) == 1, "who can reach none streams from the leader");
	begin();
	for (int i = 0; i < view.member_count; i++)
		view.members[i].report.passes_on = false;
	test_claim(is(1, 1, 1), "members of earlier releases stream from the leader");
	begin();
	view.members[4].member.becomes = QUORUM_VOTER;
	test_claim(upstream_of(5) == 1, "so does who is to vote");
	for (int i = 0; i < 2; i++)
		memcpy(view.members[i].member.site, "west", sizeof("west"));
	test_claim(is(1, 1, 1), "and everybody in the site of the leader");
}

/* Test that members with the same view of the cluster never form a replication cycle. */
static void
try_circles(void)
{
	QuorumRandom dice;
	bool		circle = false;

	quorum_random_seed(&dice, 7);
	for (int round = 0; round < 200000; round++)
	{
		QuorumNodeId next[6] = {0};

		begin();
		for (int i = 2; i < 5; i++)
		{
			uint64_t	drawn = quorum_random_next(&dice);

			view.members[i].report.source = (QuorumNodeId) (drawn % 6);
			view.members[i].heard = (drawn >> 8) % 4 != 0;
			view.members[i].report.passes_on = (drawn >> 16) % 4 != 0;
			view.members[i].position.lsn += (drawn >> 24) % 3;
		}
		for (QuorumNodeId id = 3; id < 6; id++)
		{
			uint64_t	drawn = quorum_random_next(&dice);

			for (int i = 2; i < 5; i++)
				refused[i] = (drawn >> i) % 2 != 0 && i + 1 != (int) id;
			next[id] = upstream_of(id);
		}
		for (QuorumNodeId id = 3; id < 6; id++)
			circle = circle || next[next[next[id]]] > 2;
	}
	test_claim(!circle, "no members stream in a circle, whomever each of them cannot reach");
}

int
main(void)
{
	try_choice();
	try_unfit();
	try_alone();
	try_circles();
	return test_done();
}
