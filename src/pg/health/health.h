/*
 * health.h
 *	  Self-checks that determine whether clients could work with this server.
 */
#ifndef PGQ_HEALTH_H
#define PGQ_HEALTH_H

#include "base/shmem.h"

/* Results of the self-checks, in shared memory.  The quorum worker reads them in degradation.c. */
typedef struct PgqHealthShared
{
	pg_atomic_uint64 last_session_at;	/* monotonic time at which a client last got a session; 0 if
										 * none since boot */
	pg_atomic_uint64 dropped_messages;	/* not written to a full server log, nor reported yet */
	pg_atomic_uint32 file_error;	/* errno of the last attempt to write the probe file; 0 on
									 * success */

	pg_atomic_uint32 wal_level_too_low;	/* 1 if this standby's wal_level is lower than its
										 * leader's */

	/* The following fields are protected by pgq_shared->lock. */
	char		unusable_database[NAMEDATALEN];	/* database that cannot be opened on this host;
												 * empty if none */
	char		missing_locale[NAMEDATALEN];	/* the locale that it needs and this host lacks */
} PgqHealthShared;

extern PgqHealthShared *pgq_health_shared;

extern void pgq_health_init(void);

/* ---- log_pipe.c ------------------------------------------------------ */

extern void pgq_health_log_attach_worker(void);

extern bool pgq_health_suppress_log(const ErrorData *edata);

extern uint64 pgq_health_log_blocked_us(void);

/* ---- health_session.c ----------------------------------------------------------- */

extern bool pgq_health_is_probe_session(void);

extern void pgq_health_on_client_auth(void);

extern void pgq_health_record_session_start(void);

/* ---- host_compat.c ------------------------------------------------------ */

extern void pgq_health_check_host_compat(void);

extern QuorumDegradation pgq_health_host_problems(void);

#endif							/* PGQ_HEALTH_H */
