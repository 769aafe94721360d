/*
 * maintenance.h
 *	  What a healthy member finds out before it is needed.
 */
#ifndef PGQ_MAINTENANCE_H
#define PGQ_MAINTENANCE_H

#include "postmaster/bgworker.h"

#include "base/shmem.h"

/* ---- maintenance_worker.c ---------------------------------------------------------- */

/* What it does, beside noting the databases. */
#define PGQ_ERRAND_LISTS	1	/* of rollbacks */
#define PGQ_ERRAND_TRIAL	2	/* for somebody who waits */
#define PGQ_ERRAND_COMPLAIN	4	/* to the leader, of what keeps this node from following it */
#define PGQ_ERRAND_LOOK		8	/* whether the leader has a connection for a rewind */
#define PGQ_ERRAND_SEGMENT	16	/* a new leader leaves one in which many timelines began */
#define PGQ_ERRAND_TRIAL_ALL	32	/* the same, with every other member */
#define PGQ_ERRAND_TRIAL_TURN	64	/* that this server makes by itself */
#define PGQ_ERRAND_TRIAL_BEST	128 /* before a planned stop */

/* Send one; false when the server has no place for another background worker. */
extern bool pgq_errand_send(int what, BackgroundWorkerHandle **errand);

/* From the worker, now and then: send one when it is time. */
extern void pgq_errand_step(void);

extern PGDLLEXPORT void pgq_errand_main(Datum arg);

/* ---- connection_probe.c ----------------------------------------------------------- */

/* Who is tried; in a small cluster it is always everybody. */
typedef enum PgqTrialScope
{
	PGQ_TRIAL_NEXT,				/* the members behind this one */
	PGQ_TRIAL_TURN,				/* others each time */
	PGQ_TRIAL_ALL,
	PGQ_TRIAL_BEST				/* from the best successor on, until one can be followed */
} PgqTrialScope;

/* In an errand: try, and publish what was refused. */
extern void pgq_trial_run(PgqTrialScope scope);

/* In an errand: can the leader be asked for a rewind? */
extern void pgq_trial_look(void);

/* In a backend: a new trial, waited for for some seconds.  False when none has ended by then. */
extern bool pgq_trial_ask(PgqProbeResult *trial);

/* The same with every member that could lead. */
extern bool pgq_trial_ask_all(PgqProbeResult *trial);

#endif							/* PGQ_MAINTENANCE_H */
