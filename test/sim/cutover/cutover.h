/*
 * cutover.h
 *	  Two simulated clusters that follow each other, and the command that leads clients from one
 *	  to the other.
 *
 * Each of them is a whole world of test/sim, with dice and faults of its own.  Both have one time.
 */
#ifndef CUTOVER_H
#define CUTOVER_H

#include "sim.h"

#define CUTOVER_ROWS		20000
#define CUTOVER_CLIENTS	8
#define CUTOVER_LINES		90		/* of the trace of both, shown when a seed fails */

/* Protections of the server's side, and of the command, that can be taken out. */
typedef enum CutoverBreak
{
	CUTOVER_BREAK_NONE,
	CUTOVER_BREAK_HELD,			/* the other cluster receives what no quorum holds (Z5) */
	CUTOVER_BREAK_DRAIN,			/* nobody waits for commits that were under way (Z4) */
	CUTOVER_BREAK_POSITION,		/* the way back begins at a position that no quorum holds */
	CUTOVER_BREAK_JOIN,			/* who asks for a turn is told of another one */
	CUTOVER_BREAK_LOCK,			/* the command overlooks what a killed one is about to commit */
	CUTOVER_BREAK_KINDS
} CutoverBreak;

/* The subscription that a cluster has to the other one. */
typedef struct Subscription
{
	bool		exists;
	bool		enabled;
	QuorumLsn	origin;			/* it has everything of the other log up to here */
} Subscription;

/* What a record in the log of a cluster means. */
typedef struct Entry
{
	SimCommit	at;
	int			row;			/* that it inserts; 0 = none */
	bool		alters;			/* the subscription, by hand */
	Subscription after;			/* what that one is then */
	enum
	{
		ENTRY_WAITS,
		ENTRY_TOLD,				/* whoever wrote it knows that a quorum holds it */
		ENTRY_UNKNOWN
	}			state;
	int			node;			/* index of the leader that waits, ... */
	uint32_t	life;
	int			waiting;		/* ... and where it does */
} Entry;

/* The worker of a subscription, and the process that sends to it. */
typedef struct Worker
{
	bool		runs;
	int			node;
	uint32_t	life;
	int			source;
	uint32_t	source_life;
	QuorumLsn	read;			/* of the log of its source */
	int			applies;		/* entry here that waits for its quorum; -1 = none */
	QuorumLsn	applies_end;	/* where it ends there */
	SimTime		at;				/* does something next */
} Worker;

/* With the leader that it has found. */
typedef struct Session
{
	int			node;
	uint32_t	life;
} Session;

typedef struct Side
{
	Sim		   *sim;
	Subscription begins;		/* what its subscription is before any of its entries */
	Entry	   *entries;		/* in the order in which they were written */
	int			count;
	int			capacity;
	int			first_waits;	/* none before does */
	SimTime		next_at;		/* its next event */
	Worker		worker;
	bool		slot;			/* for the other one's subscription, on whoever leads */
	QuorumLsn	slot_at;		/* the other one has confirmed so much */
	bool		older[SIM_NODES];	/* it has a release that knows no turns (Z3) */
	uint64_t	request;		/* of the command; 0 = none is under way */
	int			asked;			/* index of who was */
	uint32_t	asked_life;
	QuorumAdmin late;			/* of a command that was killed; turn 0 = nothing is on its way */
	Session		late_for;
	SimTime		late_at;
	int			accepts;		/* index of who does, at the last look; -1 = nobody */
	uint32_t	accepts_life;
	FILE	   *log;
} Side;

/* A client: its commit was let through, or is in the log, or it thinks. */
typedef struct Client
{
	bool		commits;
	int			side;
	int			node;
	uint32_t	life;
	int			row;
	int			entry;			/* -1 = not written yet */
	SimTime		at;
} Client;

/* One run of the command: from whom to whom clients go. */
typedef struct Command
{
	bool		runs;
	int			from;
	int			to;
	bool		standby[2];		/* what both said at the beginning */
	uint32_t	known[2];
	uint32_t	turn;
	Session		sessions[2];
	bool		goes_back;
	int			step;
	SimTime		since;			/* of its step */
	SimTime		at;				/* looks again */
	int			entry;			/* statement under way: its commit; -1 = none */
	int			entry_side;
	uint64_t	request;		/* ... or what it has asked for */
	QuorumLsn	end;			/* ... and where that was written */
	QuorumLsn	position;		/* where the way back begins */
	int			dies_in;		/* that step; -1 = it lives */
	int			strikes_in;		/* a leader is lost then; -1 = none */
	SimTime		fate_at;		/* so long after the step has begun */
} Command;

typedef struct Cutover
{
	Side		sides[2];
	QuorumRandom random;
	uint64_t	seed;
	CutoverBreak	broken;
	SimTime		now;
	SimTime		heal_at;
	SimTime		tick_at;		/* clients, workers and the command are looked at */
	SimTime		last_since;		/* the last command is repeated until it succeeds; 0 = not yet */
	int			last_to;		/* where clients shall write in the end */
	SimTime		quiet_since;	/* they do, and have stopped; 0 = not yet */
	SimTime		command_at;		/* the next one begins */
	SimTime		older_until;
	Client		clients[CUTOVER_CLIENTS];
	int			rows;
	bool		told[CUTOVER_ROWS];
	uint8_t		seen[CUTOVER_ROWS];
	Command		command;
	int			commands;		/* begun, ... */
	int			finished;
	int			changes;		/* how often clients could write in the other cluster */
	int			serves;			/* which one that is */
	int			told_count;
	/* the trace of both sides */
	FILE	   *log_to;
	int			line_count;
	char		lines[CUTOVER_LINES][SIM_TRACE_WIDTH + 4];
} Cutover;

/* world.c */
extern Cutover *cutover_create(void);
extern SimVerdict cutover_run(Cutover *cutover, uint64_t seed, CutoverBreak broken);
extern const char *cutover_why(const Cutover *cutover);
extern int64_t cutover_draw(Cutover *cutover, int64_t low, int64_t high);
extern bool cutover_chance(Cutover *cutover, int percent);

/* entries.c: what the logs mean */
extern int	cutover_write(Side *side, SimNode *node, int row, const Subscription *alter);
extern int	cutover_apply(Side *side, SimNode *node, int row, QuorumLsn origin);
extern bool cutover_holds(const SimNode *node, const Entry *entry);
extern Subscription cutover_subscription(const Side *side, const SimNode *node);
extern bool cutover_is_altered(const Side *side, const SimNode *node);
extern void cutover_settle(Side *side);
extern void cutover_check(Cutover *cutover, int side, const SimNode *node);
extern bool cutover_is_level(Cutover *cutover, int side);

/* clients.c */
extern SimNode *cutover_accepting(const Side *side);
extern void cutover_client(Cutover *cutover, Client *client);
extern int	cutover_drain(Cutover *cutover, int side, const SimNode *node, SimTime since);

/* follow.c: the subscriptions */
extern void cutover_follow(Cutover *cutover, int side);
extern QuorumLsn cutover_confirmed(const Cutover *cutover, int source, const SimNode *node);
extern void cutover_make_slot(Side *side, const SimNode *node);

/* command.c */
extern void cutover_command_begin(Cutover *cutover, int to, bool fated);
extern void cutover_command(Cutover *cutover);

/* ask.c: what the command asks of a cluster */
typedef enum Result
{
	RESULT_WAITS,
	RESULT_DONE,
	RESULT_FAILED
} Result;

extern Result cutover_ask(Cutover *cutover, int side, QuorumAdminType type, uint32_t turn);
extern void cutover_ask_late(Cutover *cutover, int side, QuorumAdminType type, uint32_t turn);
extern void cutover_arrive(Cutover *cutover, Side *side);
extern bool cutover_is_asked_to_demote(const Side *side);
extern void cutover_forget_request(Side *side);

/* strike.c: a leader is lost in the middle of a change */
extern void cutover_strike(Cutover *cutover);

/* older.c: members of a release that knows no turns */
extern void cutover_older_draw(Cutover *cutover);
extern void cutover_listen(const Side *side);

#endif							/* CUTOVER_H */
