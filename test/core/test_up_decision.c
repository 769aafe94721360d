/*
 * test_up_decision.c
 *	  Test each row of the decision table of "pg_quorum up", and check that its decisions are safe
 *	  for all combinations of inputs.
 */
#include "harness.h"

#include "bin/up/up_decision.h"

#define NODES	3

/* Return the inputs with which the first node creates the cluster: all nodes are empty. */
static UpFacts
all_empty(void)
{
	UpFacts		facts = {.address_is_own = true, .is_first = true, .may_create = true, .count = NODES};

	for (int i = 0; i < NODES; i++)
		facts.answers[i] = facts.previous[i] = (Answer) {ANSWER_EMPTY, 100 + i};
	return facts;
}

/* Check the action for all_empty() with some changes to the variable "f". */
#define CHECK_ROW(changes, action, name) \
	do { \
		UpFacts		f = all_empty(); \
		changes; \
		test_claim(up_decide(&f) == (action), name); \
	} while (0)

static void
test_without_leader(void)
{
	CHECK_ROW((void) f, UP_CREATE, "all are empty: the first creates");
	CHECK_ROW(f.is_first = false, UP_WAIT_FOR_FIRST, "only the first creates");
	CHECK_ROW(f.may_create = false, UP_WAIT_FOR_PERMISSION, "no creation without permission");
	CHECK_ROW(f.answers[2].kind = ANSWER_NONE, UP_WAIT_FOR_ANSWERS, "a majority is not enough");
	CHECK_ROW(f.answers[2].kind = ANSWER_MISMATCH, UP_WAIT_FOR_ANSWERS, "another list is no consent");
	CHECK_ROW(f.answers[1].kind = ANSWER_HAS_DATA, UP_WAIT_FOR_LEADER, "data without a leader: wait");
	CHECK_ROW(f.previous[1].kind = ANSWER_NONE, UP_ASK_AGAIN, "one round is not enough");
	CHECK_ROW(f.previous[1].incarnation++, UP_ASK_AGAIN, "a restarted node is asked again");
	CHECK_ROW(f.directory = DIRECTORY_COPY_BEGUN, UP_WAIT_FOR_LEADER, "a begun copy is not empty");
	CHECK_ROW(f.address_is_own = false, UP_WAIT_FOR_ADDRESS, "the address must lead to this process");
	CHECK_ROW(f.directory = DIRECTORY_MEMBER, UP_START, "a member starts without a leader");
	CHECK_ROW(f.directory = DIRECTORY_FOREIGN, UP_REFUSE_FOREIGN, "other data is an error");
}

static void
test_with_leader(void)
{
	CHECK_ROW(f.has_leader = true, UP_JOIN, "a new name joins");
	CHECK_ROW((f.has_leader = true, f.namesake = NAMESAKE_LOST), UP_REPLACE, "a lost member is replaced");
	CHECK_ROW((f.has_leader = true, f.namesake = NAMESAKE_RUNNING), UP_WAIT_FOR_NAMESAKE,
			  "a running member is not replaced");
	CHECK_ROW((f.has_leader = true, f.namesake = NAMESAKE_LOST, f.address_is_own = false),
			  UP_WAIT_FOR_ADDRESS, "nor is one whose address leads elsewhere");
	CHECK_ROW((f.has_leader = true, f.namesake = NAMESAKE_RUNNING, f.directory = DIRECTORY_INVITED),
			  UP_JOIN, "an interrupted join continues");
	CHECK_ROW((f.has_leader = true, f.namesake = NAMESAKE_LOST, f.directory = DIRECTORY_MEMBER),
			  UP_START, "a member starts");
	CHECK_ROW((f.has_leader = true, f.directory = DIRECTORY_MEMBER), UP_REFUSE_REMOVED,
			  "a removed member is an error");
}

/* Take the next digit of a number in a mixed radix. */
static int
next_digit(long *number, int radix)
{
	int			digit = (int) (*number % radix);

	*number /= radix;
	return digit;
}

/* Fill in the combination of facts with this number.  Returns false after the last one. */
static bool
enumerate_facts(long number, UpFacts *facts)
{
	*facts = all_empty();
	facts->directory = (DirectoryState) next_digit(&number, DIRECTORY_FOREIGN + 1);
	facts->namesake = (Namesake) next_digit(&number, NAMESAKE_RUNNING + 1);
	facts->address_is_own = next_digit(&number, 2);
	facts->is_first = next_digit(&number, 2);
	facts->may_create = next_digit(&number, 2);
	facts->has_leader = next_digit(&number, 2);
	for (int i = 0; i < NODES; i++)
	{
		facts->answers[i].kind = (AnswerKind) next_digit(&number, ANSWER_MISMATCH + 1);
		facts->previous[i].kind = (AnswerKind) next_digit(&number, ANSWER_MISMATCH + 1);
		facts->previous[i].incarnation += next_digit(&number, 2);
	}
	return number == 0;
}

static void
test_all_combinations(void)
{
	UpFacts		facts;
	int			creations = 0;
	int			overwrites = 0;
	int			unled_changes = 0;

	for (long number = 0; enumerate_facts(number, &facts); number++)
	{
		UpAction	action = up_decide(&facts);
		bool		joins = action == UP_JOIN || action == UP_REPLACE;

		creations += action == UP_CREATE && facts.namesake == NAMESAKE_NONE;
		overwrites += (joins || action == UP_CREATE) &&
			(facts.directory == DIRECTORY_MEMBER || facts.directory == DIRECTORY_FOREIGN);
		unled_changes += joins && !facts.has_leader;
	}
	test_claim(creations == 1, "exactly one combination creates a cluster");
	test_claim(overwrites == 0, "no combination overwrites data");
	test_claim(unled_changes == 0, "no combination changes the members without a leader");
}

int
main(void)
{
	test_without_leader();
	test_with_leader();
	test_all_combinations();
	return test_done();
}
