/*
 * test_site.c
 *	  Test that all voters with data belong to one site, and that a member at another site cannot
 *	  become a voter.
 */
#include "harness.h"

static TestHost host;
static uint64_t last_request;

/* Let all followers acknowledge the current member set and all WAL. */
static void
acknowledge(void)
{
	for (int i = 1; i < host.node.hard.members.count; i++)
	{
		const QuorumMember *member = &host.node.hard.members.members[i];
		QuorumMessage ack = test_ack(&host, member->id, host.node.hard.term,
									 member->kind == QUORUM_WITNESS ? 0 : 2000);

		ack.pg_port = 5432;
		(void) test_message(&host, &ack);
	}
	(void) test_facts(&host);
	(void) test_tick_at(&host, host.now.mono + 1);
}

static void
pass(QuorumTime time)
{
	for (QuorumTime passed = 0; passed < time; passed += LEASE / 10)
	{
		(void) test_tick_at(&host, host.now.mono + LEASE / 10);
		acknowledge();
	}
}

/* Make node 1 the leader.  Nodes 1 to 3 are voters, 4 is a witness, and 5 and 6 are learners. */
static void
lead(void)
{
	test_host_init(&host, 6);
	host.node.hard.members.members[3].kind = QUORUM_WITNESS;
	host.node.hard.members.members[4].kind = QUORUM_LEARNER;
	host.node.hard.members.members[5].kind = QUORUM_LEARNER;
	test_elect(&host, 2, 4);
	test_be_primary(&host, 2000);
	acknowledge();
	pass(LEASE / 2);
}

static QuorumRefusal
ask(QuorumAdmin admin)
{
	admin.request_id = ++last_request;
	test_admin(&host, admin, NULL);
	if (!host.node.outcome.failed)
		pass(LEASE);
	return host.node.outcome.failed ? host.node.outcome.refusal : QUORUM_REFUSAL_NONE;
}

static QuorumRefusal
site(const char *name, const char *value)
{
	QuorumAdmin admin = {.type = QUORUM_ADMIN_SET_SITE};

	quorum_text_copy(admin.name, name, sizeof(admin.name));
	quorum_text_copy(admin.zone, value, sizeof(admin.zone));
	return ask(admin);
}

static QuorumRefusal
kind(const char *name, QuorumMemberKind value)
{
	QuorumAdmin admin = {.type = QUORUM_ADMIN_CHANGE_KIND,.kind = value};

	quorum_text_copy(admin.name, name, sizeof(admin.name));
	return ask(admin);
}

static bool
sites_are(const char *wanted)
{
	char		first[QUORUM_MAX_NODES + 1] = "";

	for (int i = 0; i < host.disk.members.count; i++)
		first[i] = host.disk.members.members[i].site[0] == '\0' ? '-' : host.disk.members.members[i].site[0];
	return strcmp(first, wanted) == 0;
}

int
main(void)
{
	lead();
	test_claim(site("n5", "west") == QUORUM_REFUSAL_SITE_UNNAMED && host.node.outcome.in_the_way == 1,
			   "no second site before the first one has a name (M13)");
	test_claim(site("n2", "east") == QUORUM_REFUSAL_NONE && sites_are("eee-ee"),
			   "the name of one voter's site is that of all members with data there (M13)");
	test_claim(site("n5", "west") == QUORUM_REFUSAL_NONE && sites_are("eee-we"), "a learner is at another site");
	test_claim(site("n4", "north") == QUORUM_REFUSAL_NONE && sites_are("eeenwe"), "a witness may be anywhere");
	test_claim(kind("n5", QUORUM_VOTER) == QUORUM_REFUSAL_OTHER_SITE && host.node.outcome.in_the_way == 5,
			   "a learner of another site cannot become a voter (M12)");
	test_claim(kind("n6", QUORUM_VOTER) == QUORUM_REFUSAL_NONE &&
			   host.disk.members.members[5].kind == QUORUM_VOTER, "one of the same site can");
	test_claim(site("n3", "west") == QUORUM_REFUSAL_SITE_TAKEN && sites_are("eeenwe"),
			   "the site of the voters does not get the name of another one (M12)");
	test_claim(site("n3", "") == QUORUM_REFUSAL_SITE_NEEDED && sites_are("eeenwe"),
			   "... nor does it lose its own while there is another one (M13)");
	test_claim(site("n3", "old") == QUORUM_REFUSAL_NONE && sites_are("ooonwo"), "it may get a new one");
	test_claim(site("n5", "") == QUORUM_REFUSAL_NONE && sites_are("ooonoo"), "a learner comes back to the voters");
	test_claim(site("n1", "") == QUORUM_REFUSAL_NONE && sites_are("---n--"), "then no site needs a name any more");
	return test_done();
}
