/*
 * up_decision.h
 *	  The decision table of "pg_quorum up".
 */
#ifndef PGQ_UP_DECISION_H
#define PGQ_UP_DECISION_H

#include <stdbool.h>
#include <stdint.h>

#include "core/quorum_types.h"

/* What the directory of this node contains. */
typedef enum DirectoryState
{
	DIRECTORY_EMPTY,
	DIRECTORY_COPY_BEGUN,		/* nothing usable, but this node has tried to join a cluster */
	DIRECTORY_COPIED,			/* ready to be added to a cluster */
	DIRECTORY_INVITED,			/* a member whose join has not finished */
	DIRECTORY_MEMBER,
	DIRECTORY_FOREIGN			/* anything else */
} DirectoryState;

/* What was found on the quorum port of a declared node. */
typedef enum AnswerKind
{
	ANSWER_NONE,				/* no connection, or no proof of the secret */
	ANSWER_EMPTY,
	ANSWER_HAS_DATA,			/* a server or witness runs there, or a copy was begun */
	ANSWER_MISMATCH				/* it has another member list, or another address */
} AnswerKind;

typedef struct Answer
{
	AnswerKind	kind;
	uint64_t	incarnation;	/* changes whenever the node may have had data in between */
} Answer;

/* What the leader knows of the member that has this node's name. */
typedef enum Namesake
{
	NAMESAKE_NONE,
	NAMESAKE_LOST,
	NAMESAKE_RUNNING
} Namesake;

typedef struct UpFacts
{
	DirectoryState directory;
	bool		address_is_own; /* this node's address leads to this process */
	bool		is_first;		/* this node is the first of the list */
	bool		may_create;		/* --create-before is in the future */
	bool		has_leader;
	Namesake	namesake;		/* valid if has_leader */
	int			count;			/* number of declared nodes, which may include this one */
	Answer		answers[QUORUM_MAX_NODES];
	Answer		previous[QUORUM_MAX_NODES]; /* the answers of the round before */
} UpFacts;

typedef enum UpAction
{
	UP_START,
	UP_JOIN,
	UP_REPLACE,
	UP_CREATE,
	UP_REFUSE_FOREIGN,
	UP_REFUSE_REMOVED,
	UP_ASK_AGAIN,				/* all are empty, which a second round must confirm */
	UP_WAIT_FOR_ADDRESS,
	UP_WAIT_FOR_NAMESAKE,
	UP_WAIT_FOR_LEADER,
	UP_WAIT_FOR_ANSWERS,
	UP_WAIT_FOR_FIRST,
	UP_WAIT_FOR_PERMISSION
} UpAction;

extern UpAction up_decide(const UpFacts *facts);

#endif							/* PGQ_UP_DECISION_H */
