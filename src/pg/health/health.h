/*
 * health.h
 *	  Whether clients could work with this server, as it tries itself.
 */
#ifndef PGQ_HEALTH_H
#define PGQ_HEALTH_H

#include "base/shmem.h"

typedef struct PgqHealthShared
{
	pg_atomic_uint64 last_session_at; /* mono: a client got a session then; 0 = none since boot */
	pg_atomic_uint64 log_lines; /* moves while processes get their lines into the server log */
	pg_atomic_uint32 file_error;	/* errno of the last file made here; 0 = it went well */

	pg_atomic_uint32 wal_level_too_low;	/* a standby that logs less than its leader (wal_level) */

	/* guarded by pgq_shared->lock */
	char		unusable_database[NAMEDATALEN];	/* a database that cannot be opened on this host ... */
	char		missing_locale[NAMEDATALEN];	/* ... as this locale is missing; empty = none */
} PgqHealthShared;

extern PgqHealthShared *pgq_health_shared;

/* From _PG_init in the postmaster. */
extern void pgq_health_init(void);

/* ---- log_pipe.c ------------------------------------------------------ */

/*
 * In whoever logs: true when the line has to be left out.  The worker answers for the lease, and
 * the postmaster for everybody: they do not wait for somebody who reads the log.
 */
extern bool pgq_health_suppress_log(const ErrorData *edata);

/* In the worker, now and then: for how long nobody has read the server log, in microseconds. */
extern uint64 pgq_health_log_blocked_us(void);

/* ---- health_session.c ----------------------------------------------------------- */

/* Has the worker of this server opened this session, to see whether it lets anybody in? */
extern bool pgq_health_is_probe_session(void);

/* In a session that has said who it is, whether it may come in or not. */
extern void pgq_health_on_client_auth(void);

/* In a session that is about to be ready for its first query. */
extern void pgq_health_record_session_start(void);

/* ---- host_compat.c ------------------------------------------------------ */

/* In a transaction: what do this host and its settings lack that the leader has? */
extern void pgq_health_check_host_compat(void);

/* What that has found. */
extern QuorumDegradation pgq_health_host_problems(void);

#endif							/* PGQ_HEALTH_H */
