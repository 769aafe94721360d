/*
 * up_decision.c
 *	  The decision table of "pg_quorum up".
 *
 * This file performs no I/O, so that the whole table can be tested without servers.
 * docs/internals/bootstrap.md explains why it never yields a second cluster.
 */
#include "up_decision.h"

static int
count_answers(const UpFacts *facts, AnswerKind kind)
{
	int			count = 0;

	for (int i = 0; i < facts->count; i++)
		count += facts->answers[i].kind == kind;
	return count;
}

/*
 * Return true if the same processes were empty in the round before.  The nodes are asked one after
 * the other, so a single round does not prove that all were empty at the same time.
 */
static bool
is_confirmed(const UpFacts *facts)
{
	for (int i = 0; i < facts->count; i++)
	{
		if (facts->previous[i].kind != ANSWER_EMPTY ||
			facts->previous[i].incarnation != facts->answers[i].incarnation)
			return false;
	}
	return true;
}

static UpAction
decide_with_leader(const UpFacts *facts)
{
	if (facts->namesake == NAMESAKE_NONE)
		return UP_JOIN;
	return facts->namesake == NAMESAKE_LOST ? UP_REPLACE : UP_WAIT_FOR_NAMESAKE;
}

static UpAction
decide_without_leader(const UpFacts *facts)
{
	if (facts->directory != DIRECTORY_EMPTY || count_answers(facts, ANSWER_HAS_DATA) > 0)
		return UP_WAIT_FOR_LEADER;
	if (count_answers(facts, ANSWER_EMPTY) < facts->count)
		return UP_WAIT_FOR_ANSWERS;
	if (!facts->may_create)
		return UP_WAIT_FOR_PERMISSION;
	if (!facts->is_first)
		return UP_WAIT_FOR_FIRST;
	return is_confirmed(facts) ? UP_CREATE : UP_ASK_AGAIN;
}

/*
 * Return what this node does next.
 */
UpAction
up_decide(const UpFacts *facts)
{
	if (facts->directory == DIRECTORY_FOREIGN)
		return UP_REFUSE_FOREIGN;
	if (facts->directory == DIRECTORY_MEMBER)
		return facts->has_leader && facts->namesake == NAMESAKE_NONE ? UP_REFUSE_REMOVED : UP_START;

	/* The cluster may need this node's vote, so its server has been started in any case. */
	if (facts->directory == DIRECTORY_INVITED)
		return facts->has_leader ? UP_JOIN : UP_WAIT_FOR_LEADER;
	if (!facts->address_is_own)
		return UP_WAIT_FOR_ADDRESS;
	return facts->has_leader ? decide_with_leader(facts) : decide_without_leader(facts);
}
