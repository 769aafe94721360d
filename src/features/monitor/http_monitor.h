/*
 * http_monitor.h
 *	  HTTP monitoring endpoint of a member.
 */
#ifndef PGQ_HTTP_MONITOR_H
#define PGQ_HTTP_MONITOR_H

#include "base/compat.h"
#include "base/shmem.h"
#include "http/http.h"

/* The latest results of quorum.check(), for the HTTP status page. */
typedef struct PgqCheckResults
{
	uint64		checked_at;		/* wall clock time of the check; 0 if none yet */
	uint32		state_hash;		/* pgq_check_worker_hash_state() when the check began */
	int			database;		/* OID of the database that has the extension, or that will be tried
								 * next; 0 if unknown */
	bool		extension_not_found;	/* all databases were tried, and none has the extension */
	int			count;
	HttpFinding findings[HTTP_FINDINGS_MAX];
} PgqCheckResults;

/* Shared state of the monitoring workers.  The HTTP process unmaps it and must not use it. */
typedef struct PgqMonitorShared
{
	pg_atomic_uint32 worker_pid;	/* PID of the monitor worker; 0 if none */
	LWLock	   *lock;			/* protects check_results */
	PgqCheckResults check_results;
} PgqMonitorShared;

extern PgqMonitorShared *pgq_monitor;

/* ---- check_worker.c --------------------------------------------------------- */

extern uint32 pgq_check_worker_hash_state(const QuorumView *view);

extern void pgq_check_worker_launch_if_due(bool outdated);

extern void pgq_check_worker_remember_format(const char *message, const char *format);

pg_noreturn extern PGDLLEXPORT void pgq_check_worker_main(Datum arg);

/* ---- monitor_worker.c ------------------------------------------------------ */

extern const PgqBlock pgq_monitor_block;

extern void pgq_monitor_launch_if_needed(void);

pg_noreturn extern PGDLLEXPORT void pgq_monitor_main(Datum arg);

/* ---- http_process.c ------------------------------------------------------------ */

/*
 * Types of the messages that the HTTP process sends to its parent, the monitor worker.  A snapshot
 * request is a single byte that asks for fresh status data in the shared HttpSnapshot; the parent
 * echoes that byte when it has filled the data in.  The snapshot needs no lock, because the parent
 * writes it only while a request is outstanding.
 */
#define PGQ_HTTP_MSG_LOG		'!'	/* followed by a line for the server log */
#define PGQ_HTTP_MSG_SNAPSHOT	'a'	/* plus an HttpSnapshotLevel: refresh the shared snapshot */
#define PGQ_HTTP_MSG_MAX		512

extern pid_t pgq_http_process_start(const char *addresses, const HttpSnapshot *shared, int *sock);

/* ---- status_snapshot.c ---------------------------------------------------------- */

extern void pgq_monitor_take_snapshot(HttpSnapshot *snapshot, HttpSnapshotLevel level);

#endif							/* PGQ_HTTP_MONITOR_H */
