/*
 * background_worker.h
 *	  Starts background workers of PostgreSQL, and sees whether they run.
 */
#ifndef PGQ_BACKGROUND_WORKER_H
#define PGQ_BACKGROUND_WORKER_H

#include "postgres.h"

#include "postmaster/bgworker.h"

typedef struct PgqBgworkerSpec
{
	const char *name;			/* in pg_stat_activity */
	const char *function;		/* its main function, PGDLLEXPORT */
	BgWorkerStartTime start_time;
	bool		needs_database;			/* connects to a database */
	Datum		arg;
} PgqBgworkerSpec;

/* From _PG_init: runs for ever, and starts again a second after it has ended. */
extern void pgq_bgworker_register(const PgqBgworkerSpec *spec);

/* From a process with shared memory: once.  False when max_worker_processes leaves no room. */
extern bool pgq_bgworker_start(const PgqBgworkerSpec *spec, BackgroundWorkerHandle **handle);

/* Does the one that was started last still run?  *process is NULL from then on when it does not. */
extern bool pgq_bgworker_is_running(BackgroundWorkerHandle **handle);

/*
 * By name or, where that is NULL, by number; with neither there are the shared catalogs alone.
 * Ends the process when that cannot be.
 */
extern void pgq_bgworker_connect(const char *database, Oid database_oid);

#endif							/* PGQ_BACKGROUND_WORKER_H */
