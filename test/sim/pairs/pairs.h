/*
 * pairs.h
 *	  Declarations for quorum_pairs, which simulates all pairs of permanent faults.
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
	FAULT_DOWN,					/* the member's host is down */
	FAULT_NOSTREAM,				/* the member cannot stream, as with a wrong password */
	FAULT_NOSERVE,				/* the member accepts no replication connections */
	FAULT_SESSIONS,				/* the member rejects clients, and reports that (G7) */
	FAULT_HUNG,					/* the postmaster hangs; existing connections work */
	FAULT_DISK,					/* WAL flushes hang; the state file can be written */
	FAULT_COPY,					/* slow rewind of a crashed leader, or clone of a standby */
	FAULT_SLOW,					/* first replay fault: a backlog that takes minutes */
	FAULT_QUERY,				/* a query blocks the replay of a backlog */
	FAULT_SLOWSTART,			/* FAULT_SLOW, and a restart */
	FAULT_QUERYSTART,			/* FAULT_QUERY, and a restart */
	FAULT_CRASH,				/* the server crashes, and starts again within seconds */
	FAULT_TORN,					/* likewise, while the leader has sent a part of a record */
	FAULT_QUORUM,				/* first link fault: the quorum port is blocked */
	FAULT_WAL,					/* link fault: the PostgreSQL port is blocked */
	FAULT_ALL,					/* link fault: both ports are blocked */
	FAULT_KINDS
} FaultKind;

typedef struct Fault
{
	FaultKind	kind;
	int			a;				/* the affected member; 0 = A */
	int			b;				/* for a link fault, the member that "a" cannot reach */
	bool		both;			/* the link is blocked in both directions */
	char		name[16];		/* such as "hung:A", "wal:C>A" or "all:A-B" */
} Fault;

typedef struct Pair
{
	const Fault *first;
	int			gap;			/* seconds between the faults */
	const Fault *second;		/* the same as first for a single fault */
	bool		manual;			/* automatic failover is off */
	bool		absent;			/* the last member is down before the first fault */
} Pair;

typedef struct Cluster
{
	Sim		   *sim;
	SimOptions	options;
	SimTime		copy_time;		/* duration of FAULT_COPY, if it is not interrupted */
	bool		probed;			/* members know at once from which members they cannot stream */
	SimTime		slow_vote;		/* longest time that storing a vote takes after the first fault */
	bool		manual;			/* as in the current pair */
	SimNode    *members[SIM_NODES]; /* indexed by letter; 0 = A */
} Cluster;

typedef enum Result
{
	RESULT_SERVES,				/* commits resumed in time */
	RESULT_NONE_CAN,			/* no member could lead and commit */
	RESULT_OUTVOTED,			/* a voter's unacknowledged WAL prevents the election (E3) */
	RESULT_STALL,				/* first failure: no commits, although a member could lead */
	RESULT_MISELECTED,			/* a member that is known to serve no streams was elected */
	RESULT_CHURN,				/* no member can serve, but the leader keeps changing */
	RESULT_BROKEN,				/* a check of the simulator has failed */
	RESULT_KINDS
} Result;

typedef struct Outcome
{
	Result		result;
	SimTime		pause;			/* time from the second fault until commits resumed */
	bool		needed_copy;	/* commits had to wait for a rewind, a clone or a replay */
	char		detail[512];
} Outcome;

/* Flags for the "assumptions" argument of oracle_who_could_serve() */
#define ORACLE_COMPARE_WAL	0x1 /* voters reject a candidate with less WAL (E3) */
#define ORACLE_NO_COPY		0x2 /* a member that is being copied does not count for commits */
#define ORACLE_NO_REPLAY	0x4 /* a member with a slow backlog cannot lead */

/* faults.c */
extern int	faults_list(const SimOptions *options, Fault *faults);
extern bool faults_are_canonical(const SimOptions *options, const Fault *first, const Fault *second);
extern bool fault_concerns_replay(const Fault *fault);
extern void fault_inject(Cluster *cluster, const Fault *fault);

/* oracle.c */
extern bool oracle_accepts_clients(const SimNode *node);
extern char oracle_who_could_serve(const Cluster *cluster, int assumptions);

/* run.c */
extern void pair_run(Cluster *cluster, const Pair *pair, Outcome *outcome);

#endif							/* PAIRS_H */
