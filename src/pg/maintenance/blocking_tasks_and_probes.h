/*
 * blocking_tasks_and_probes.h
 *	  The maintenance worker and its connection probes, which detect problems before a failover.
 */
#ifndef PGQ_BLOCKING_TASKS_AND_PROBES_H
#define PGQ_BLOCKING_TASKS_AND_PROBES_H

#include "postmaster/bgworker.h"

#include "base/shmem.h"

/* ---- blocking_tasks_worker.c ---------------------------------------------------------- */

/*
 * Task flags for the maintenance worker.  Routine tasks, such as saving the database list, run
 * regardless of the flags.
 */
#define PGQ_TASK_ROLLBACK_LISTS			1	/* list the transactions that rewinds have removed */
#define PGQ_TASK_REPORT_TO_LEADER		4	/* tell the leader why this standby cannot follow it */
#define PGQ_TASK_PROBE_REWIND_SOURCE	8	/* check that the leader has a connection free for a
											 * rewind */
#define PGQ_TASK_SWITCH_SEGMENT			16	/* switch the WAL segment if many timelines start in
											 * it */
#define PGQ_TASK_PROBE_ALL				32	/* probe all members */
#define PGQ_TASK_PROBE_ROTATING			64	/* periodic probe of a few members */
#define PGQ_TASK_PROBE_BEST				128	/* find a usable successor before a planned stop */
#define PGQ_TASK_REQUEST_PROBES			256	/* have the other members probe too */

/* Further flags in pgq_shared->probe_soon. */
#define PGQ_PROBE_AWAITED				512 /* a new or moved voter was not probed yet */
#define PGQ_PROBE_INCONCLUSIVE			1024	/* a member was starting, or had no walsender */

extern bool pgq_maintenance_worker_start(int tasks, BackgroundWorkerHandle **handle);

extern void pgq_maintenance_worker_start_if_due(void);

extern void pgq_maintenance_watch_voters(const QuorumView *view);

extern bool pgq_maintenance_awaits_probe(void);

extern void pgq_maintenance_probe_soon(void);

extern void pgq_maintenance_probe_everywhere_soon(void);

extern void pgq_maintenance_ignore_next_reload(void);

extern void pgq_maintenance_on_reload(void);

extern PGDLLEXPORT void pgq_maintenance_main(Datum arg);

/* ---- local_probe.c --------------------------------------------------------------------- */

pg_nodiscard extern bool pgq_local_probe_can_restart(char *problem);

pg_nodiscard extern bool pgq_local_probe_test_data_directory(char *problem);

extern void pgq_local_probe_run_basic_tests(PgqProbeResult *result);

extern void pgq_local_probe_run_all_tests(PgqProbeResult *result);

/* ---- peer_connection_probe.c ----------------------------------------------------------- */

/* Which members a probe tests.  In a cluster of three voters, ROTATING is the same as ALL. */
typedef enum PgqProbeScope
{
	PGQ_PROBE_SCOPE_ROTATING,	/* different members on each run */
	PGQ_PROBE_SCOPE_ALL
} PgqProbeScope;

extern bool pgq_connection_probe_applies_to(const QuorumMemberView *member);

extern void pgq_connection_probe_members_and_publish(PgqProbeScope scope);

extern void pgq_connection_probe_log_in_to_others(const char *application_name);

extern void pgq_connection_probe_request_from_others(void);

extern void pgq_connection_probe_on_login(const char *application_name);

extern void pgq_connection_probe_rewind_source(void);

extern bool pgq_connection_probe_cannot_follow(const QuorumMember *member, char *reason);

extern bool pgq_connection_probe_has_failed(const PgqProbeResult *result);

extern bool pgq_connection_probe_request_all_and_wait(PgqProbeResult *result, int timeout_ms);

/* ---- successor_probe.c ---- */

extern const QuorumMemberView *pgq_successor_find_best(const QuorumView *view, const char *name,
													   uint32 excluded);

extern const QuorumMemberView *pgq_successor_find_connectable(const QuorumView *view,
															  const char *name,
															  const QuorumMemberView **refused,
															  char *reason);

extern void pgq_successor_probe_and_publish(void);

#endif							/* PGQ_BLOCKING_TASKS_AND_PROBES_H */
