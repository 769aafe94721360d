/*
 * cluster_pair.h
 *	  Two clusters of different releases that have the same databases, and sessions in both.
 */
#ifndef PGQ_CLUSTER_PAIR_H
#define PGQ_CLUSTER_PAIR_H

#include "prepare.h"

typedef struct Side
{
	char	   *conninfo;		/* leads to its leader */
	PGconn	   *leader;			/* in the database of the extension */
	Survey	   *survey;
	int			release;
	bool		standby;		/* clients write to the other one */
	int64		turn;			/* the latest that it knows */
} Side;

typedef struct Sides
{
	const Prepare *prepare;
	Side		old;
	Side		new;
} Sides;

/* False with a message when one of them has no leader. */
extern bool sides_open(const Prepare *prepare, Sides *sides);

/* A session in a database that may write, also where clients may not. */
extern PGconn *side_session(const Side *side, const char *database);

/*
 * A cluster that was asked to give the turn away accepts writes again.  Without an answer it may
 * still be about to: so it is asked once more, and then takes the next turn.
 */
extern bool side_take_back(PGconn *leader, int64 turn);

/* Which connection string leads clients to whichever of the two accepts writes. */
extern void sides_show_clients(const Sides *sides);

/* settings_diff.c: what clients would miss in `to`, where they are to go. */
extern void sides_show_settings(const Side *from, const Side *to);

/* For a subscription of the other cluster; it holds the password. */
extern char *side_conninfo(const Sides *sides, const Side *side, const char *database);

/*
 * sequences.c: in the databases of these sessions.  certain: clients wrote to `from` when this run
 * began, so no number of `to` counts.
 */
extern bool sequences_take(PGconn *from, PGconn *to, bool certain);

/* Behind the rows that have come from a cluster that is lost; prints statements for the rest. */
extern bool sequences_pass_rows(PGconn *conn);

/*
 * parallel.c: each process has the databases first, first + step, …  False when one has failed.
 * Sessions of this process are not for `run`.
 */
typedef bool (*Share) (int first, int step, const void *job);
extern bool shares_run(int databases, Share run, const void *job);

/* slot_consumers.c: false with a message when users' own slots are left in the old cluster. */
extern bool readers_are_gone(const Side *old, int release);

#endif							/* PGQ_CLUSTER_PAIR_H */
