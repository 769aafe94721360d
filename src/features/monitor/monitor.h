/*
 * monitor.h
 *	  The HTTP port, and what it shows.
 */
#ifndef PGQ_MONITOR_H
#define PGQ_MONITOR_H

#include "base/compat.h"
#include "base/shmem.h"
#include "http/http.h"

/* ---- check_worker.c --------------------------------------------------------- */

/* From the process that keeps the port, when somebody looks at the page. */
extern void pgq_check_worker_launch_if_due(void);

pg_noreturn extern PGDLLEXPORT void pgq_checkup_main(Datum arg);

/* ---- monitor.c ------------------------------------------------------ */

/* From the worker, once a second: the setting may have changed, or its process have ended. */
extern void pgq_monitor_launch_if_needed(void);

/* ---- monitor.c --------------------------------------------------------- */

pg_noreturn extern PGDLLEXPORT void pgq_monitor_main(Datum arg);

/* ---- http_process.c ------------------------------------------------------------ */

/* What the child says to its parent: one message each; the answer to a look is one byte. */
#define PGQ_HTTP_MSG_LOG	'!'		/* followed by a line for the log */
#define PGQ_HTTP_MSG_SNAPSHOT	'a'		/* + HttpSnapshotLevel: fill the board */
#define PGQ_HTTP_MSG_MAX	512

/* Shared by the two, and written by the parent only while the child waits for it. */
typedef struct PgqHttpShared
{
	HttpSnapshot snapshot;
} PgqHttpShared;

/*
 * Start the process that answers on the port: its process id, and `line` to talk with it, which
 * also ends it when it is closed.  -1: it could not be started.
 */
extern pid_t pgq_http_process_start(const char *addresses, const PgqHttpShared *board, int *sock);

/* ---- status_snapshot.c ---------------------------------------------------------- */

/* From the process that keeps the port.  What `need` does not ask for stays as it was. */
extern void pgq_monitor_take_snapshot(HttpSnapshot *snapshot, HttpSnapshotLevel level);

/* Of its view: what this server sends to whom, and how far that is. */
extern void pgq_monitor_collect_member_stats(HttpSnapshot *snapshot);

/* ---- health_log.c ------------------------------------------------------------ */

/* In the worker, once a second. */
extern void pgq_health_log_tick(const QuorumView *view);

#endif							/* PGQ_MONITOR_H */
