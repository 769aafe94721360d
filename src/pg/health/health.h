/*
 * health.h
 *	  Self-checks that determine whether clients could work with this server.
 */
#ifndef PGQ_HEALTH_H
#define PGQ_HEALTH_H

#include "access/htup.h"
#include "storage/block.h"

#include "base/shmem.h"
#include "state/damage_marker_files.h"

/* Limits of PostgreSQL that we learn of from the errors of sessions (see session_errors.c). */
typedef enum PgqLimit
{
	PGQ_LIMIT_MULTIXACTS,
	PGQ_LIMIT_LOCKS,
	PGQ_LIMIT_CONNECTIONS,
	PGQ_LIMIT_COUNT
} PgqLimit;

/*
 * Results of the self-checks, in shared memory.  The quorum worker reads them in health_report.c.
 */
typedef struct PgqHealthShared
{
	pg_atomic_uint64 last_session_at;	/* monotonic time at which a client last got a session; 0 if
										 * none since boot */
	pg_atomic_uint64 dropped_messages;	/* not written to a full server log, nor reported yet */
	pg_atomic_uint32 file_error;	/* errno of the last attempt to write the probe file; 0 on
									 * success */

	pg_atomic_uint32 probe_wanted;	/* 1 if a session has failed in a way that the probe should
									 * verify */
	pg_atomic_uint32 probe_count;	/* selects the databases that the next probe looks at */
	pg_atomic_uint64 limit_reached_at[PGQ_LIMIT_COUNT];	/* monotonic time at which a session last
														 * hit the limit; 0 if never */

	pg_atomic_uint32 read_only;	/* 1 if default_transaction_read_only is on for the whole server */
	pg_atomic_uint32 wal_level_too_low;	/* 1 if this standby's wal_level is lower than its
										 * leader's */

	pg_atomic_uint64 checksums_dismissed_at;	/* earlier checksum failures are no evidence
												 * (TimestampTz) */
	pg_atomic_uint32 startup_file_failed;	/* 1 if the last probe could not use a startup file */
	pg_atomic_uint32 collation_mismatch_seen;	/* 1 if found since a full inspection began */

	/* The following fields are protected by pgq_shared->lock. */
	char		outdated_index[QUORUM_REASON_SIZE];	/* collation mismatch of an index that no
													 * superuser owns; empty if none */
	char		unusable_database[NAMEDATALEN];	/* database that cannot be opened on this host;
												 * empty if none */
	char		missing_locale[NAMEDATALEN];	/* the locale that it needs and this host lacks */
} PgqHealthShared;

extern PgqHealthShared *pgq_health_shared;

extern const PgqBlock pgq_health_block;

/* ---- log_pipe_stall.c ------------------------------------------------------ */

extern void pgq_health_make_worker_stderr_nonblocking(void);

extern bool pgq_health_suppress_log(const ErrorData *edata);

extern uint64 pgq_health_log_blocked_us(void);

/* ---- health_probe_backend.c ----------------------------------------------------------- */

extern bool pgq_health_is_probe_session(void) pg_attribute_hot;

extern void pgq_health_run_tests_and_exit_if_probe(void) pg_attribute_hot;

extern void pgq_health_record_session_start(void) pg_attribute_hot;

/* ---- locale_and_wal_level.c ------------------------------------------------------ */

extern void pgq_health_check_wal_level_and_locales(void);

extern QuorumDegradation pgq_health_wal_level_and_locale_problems(void);

extern bool pgq_health_locale_is_missing(int category, const char *name);

/* ---- session_errors.c --------------------------------------------------- */

extern bool pgq_health_is_storage_error(const ErrorData *edata);

extern void pgq_health_note_limit_or_fault_from_error(const ErrorData *edata);

extern const char *pgq_health_describe_reached_limit(void);

/* ---- damage_detection.c -------------------------------------------------- */

extern void pgq_damage_record_page(const char *path, BlockNumber block);

extern void pgq_damage_record_from_log_message(const ErrorData *edata);

extern void pgq_damage_ignore_past_checksum_failures(void);

extern void pgq_damage_record_from_checksum_stats(Oid database);

extern void pgq_damage_record_if_page_bad_here_too(const char *detail);

extern void pgq_damage_update_from_startup_files(void);

extern void pgq_damage_request_inspection_if_needed(bool can_read_catalogs);

extern bool pgq_damage_names_database(const char *name);
extern void pgq_damage_update_after_inspection(bool had_damage, bool covers_evidence);

extern QuorumDegradation pgq_damage_get_degraded_flags(void);

extern const char *pgq_damage_repair_hint(PgqDamageKind kind);

/* ---- collation_version.c ------------------------------------------------ */

extern void pgq_collation_reset_mismatches(void);

extern void pgq_collation_check_database(HeapTuple row);

extern void pgq_collation_check_index(HeapTuple row);

/* ---- inspection_scheduler.c ------------------------------------------------------- */

#define PGQ_INSPECTION_PROBLEMS_MAX	8
#define PGQ_LIBRARY_HASHES		64

/* Which of the libraries that the extensions of a database need are not installed. */
typedef struct PgqMissingLibraries
{
	uint64		hashes;			/* a bit for the name hash of each missing library */
	Oid			functions[PGQ_LIBRARY_HASHES];	/* by hash: a function of a needed library, if
												 * possible of a missing one; or InvalidOid */
} PgqMissingLibraries;

/* The first problem that an inspection found in one database. */
typedef struct PgqDatabaseProblem
{
	Oid			database;		/* InvalidOid if all databases are affected */
	bool		is_damage;		/* logins or tables fail, not just a dictionary or a function */
	PgqMissingLibraries libraries;
	char		text[QUORUM_REASON_SIZE];	/* printable ASCII; empty if there is no problem */
} PgqDatabaseProblem;

typedef struct PgqInspectionResult
{
	uint64		completed_at;	/* monotonic time at which the last full inspection ended; 0 if none
								 * has */
	uint64		duration_us;	/* how long it took */
	int			skipped;		/* number of databases that it could not inspect */
	int			count;
	PgqDatabaseProblem problems[PGQ_INSPECTION_PROBLEMS_MAX];
} PgqInspectionResult;

extern const PgqBlock pgq_inspection_block;

extern void pgq_inspection_request_for_database(Oid database);

extern void pgq_inspection_request_if_db_dir_missing(uint32 round);

extern uint32 pgq_inspection_request_full(void);

extern bool pgq_inspection_is_complete(uint32 ticket);

extern bool pgq_inspection_makes_progress(void);

extern void pgq_inspection_launch_coordinator_if_due(void);

extern bool pgq_inspection_found_damage(void);

extern QuorumDegradation pgq_inspection_get_library_flags(void);

extern void pgq_inspection_get_result(PgqInspectionResult *result);

extern const PgqMissingLibraries *pgq_inspection_get_libraries_to_recheck(void);

extern void pgq_inspection_store_db_verdict(bool is_damage, const PgqMissingLibraries *libraries,
											const char *problem);

extern void pgq_health_replace_unprintable(char *text);

extern void pgq_health_describe_worst_fault_cause(QuorumDegradation faults, char *cause);

extern void pgq_health_describe_faults(QuorumDegradation faults, QuorumReason *reason);

extern PGDLLEXPORT void pgq_inspection_main(Datum arg);

/* ---- inspect_database_files.c ---------------------------------------------- */

extern bool pgq_inspection_store_error_as_verdict(const ErrorData *edata);

extern PGDLLEXPORT void pgq_inspection_database_main(Datum arg);

#endif							/* PGQ_HEALTH_H */
