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
#define PGQ_TASK_ROLLBACK_LISTS	1	/* of rollbacks */
#define PGQ_TASK_PROBE_NEXT	2	/* for somebody who waits */
#define PGQ_TASK_REPORT_TO_LEADER	4	/* to the leader, of what keeps this node from following it */
#define PGQ_TASK_PROBE_REWIND_SOURCE		8	/* whether the leader has a connection for a rewind */
#define PGQ_TASK_SWITCH_SEGMENT	16	/* a new leader leaves one in which many timelines began */
#define PGQ_TASK_PROBE_ALL	32	/* the same, with every other member */
#define PGQ_TASK_PROBE_ROTATING	64	/* that this server makes by itself */
#define PGQ_TASK_PROBE_BEST	128 /* before a planned stop */

/* Send one; false when the server has no place for another background worker. */
extern bool pgq_maintenance_start_worker(int tasks, BackgroundWorkerHandle **handle);

/* From the worker, now and then: send one when it is time. */
extern void pgq_maintenance_tick(void);

extern PGDLLEXPORT void pgq_errand_main(Datum arg);

/* ---- connection_probe.c ----------------------------------------------------------- */

/* Who is tried; in a small cluster it is always everybody. */
typedef enum PgqProbeScope
{
	PGQ_PROBE_SCOPE_NEXT,				/* the members behind this one */
	PGQ_PROBE_SCOPE_ROTATING,				/* others each time */
	PGQ_PROBE_SCOPE_ALL,
	PGQ_PROBE_SCOPE_BEST				/* from the best successor on, until one can be followed */
} PgqProbeScope;

/* In an errand: try, and publish what was refused. */
extern void pgq_connection_probe_run(PgqProbeScope scope);

/* In an errand: can the leader be asked for a rewind? */
extern void pgq_connection_probe_rewind_source(void);

/* In a backend: a new trial, waited for for some seconds.  False when none has ended by then. */
extern bool pgq_connection_probe_request(PgqProbeResult *result);

/* The same with every member that could lead. */
extern bool pgq_connection_probe_request_all(PgqProbeResult *result);

#endif							/* PGQ_MAINTENANCE_H */
