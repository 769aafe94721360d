/*
 * pairs.h
 *	  Pairs of lasting faults in the simulator: the faults, the oracle, and the run of one pair.
 *
 * Members are named by letters.  A is the leader when the first fault begins, and a witness has
 * the last letter.  See docs/internals/simulator.md.
 */
#ifndef PAIRS_H
#define PAIRS_H

#include "sim.h"

#define PAIRS_STEP			(250 * SIM_MS)	/* interval of the client's commits */
#define PAIRS_FAULTS_MAX	256

typedef enum FaultKind
{
	FAULT_DOWN,					/* its host is lost */
	FAULT_NOSTREAM,				/* it can connect to no PostgreSQL, as with a wrong password */
	FAULT_NOSERVE,				/* no member can connect to its PostgreSQL */
	FAULT_SESSIONS,				/* it refuses clients, and reports that (G7) */
	FAULT_HUNG,					/* its postmaster hangs; existing connections work */
	FAULT_DISK,					/* no flush of its WAL ends; the state file can be written */
	FAULT_COPY,					/* a leader crashes and is rewound, a standby is cloned; slowly */
	FAULT_QUORUM,				/* from here on, faults of a link: the quorum port */
	FAULT_WAL,					/* PostgreSQL's port */
	FAULT_ALL,					/* both ports */
	FAULT_KINDS
} FaultKind;

typedef struct Fault
{
	FaultKind	kind;
	int			a;				/* the member's letter, counted from 0 */
	int			b;				/* for a link: a cannot connect to b ... */
	bool		both;			/* ... nor b to a */
	char		name[16];		/* such as "hung:A", "wal:C>A" or "all:A-B" */
} Fault;

typedef struct Pair
{
	const Fault *first;
	int			gap;			/* seconds between the faults */
	const Fault *second;		/* the same as first for a single fault */
} Pair;

typedef struct Cluster
{
	Sim		   *sim;
	SimOptions	options;
	SimTime		copy_time;		/* duration of FAULT_COPY, if its source stays */
	bool		probed;			/* members know at once from which members they cannot stream */
	SimTime		slow_vote;		/* longest time that storing a vote takes after the first fault */
	SimNode    *members[SIM_NODES]; /* by letter */
} Cluster;

typedef enum Result
{
	RESULT_SERVES,				/* commits resumed in time */
	RESULT_NONE_CAN,			/* no member could lead and commit */
	RESULT_OUTVOTED,			/* one could, except for a voter's unacknowledged WAL (E3) */
	RESULT_STALL,				/* from here on, failures: one could be elected and commit */
	RESULT_MISELECTED,			/* one could, until a member known to serve no stream was elected */
	RESULT_CHURN,				/* none could, and the term keeps rising */
	RESULT_BROKEN,				/* a check of the simulator has failed */
	RESULT_KINDS
} Result;

typedef struct Outcome
{
	Result		result;
	SimTime		pause;			/* RESULT_SERVES: from the second fault until commits resumed */
	bool		needed_copy;	/* ... and no member could commit before a copy had ended */
	char		detail[512];
} Outcome;

/* What the oracle assumes. */
#define ORACLE_COMPARE_WAL	0x1 /* voters reject a candidate with less WAL (E3) */
#define ORACLE_NO_COPY		0x2 /* a member that is being copied does not count for commits */

/* faults.c */
extern int	faults_list(const SimOptions *options, Fault *faults);
extern bool faults_are_canonical(const SimOptions *options, const Fault *first, const Fault *second);
extern void fault_inject(Cluster *cluster, const Fault *fault);

/* oracle.c */
extern bool oracle_accepts_clients(const SimNode *node);
extern char oracle_who_could_serve(const Cluster *cluster, int assumptions);

/* run.c */
extern void pair_run(Cluster *cluster, const Pair *pair, Outcome *outcome);

#endif							/* PAIRS_H */
