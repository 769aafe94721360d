/*
 * preflight.h
 *	  Declarations for checking that the next start of this server will succeed.
 *
 * A running server tolerates many problems that would stop it from starting, and restarts are often
 * unattended.  preflight.c checks what can be checked before a restart.  For everything else,
 * fallback_settings.c reverts the settings if the restart fails.
 *
 * A host that is about to join and a new major version have no running server that could do these
 * checks.  See bin/member/join_pre_and_post_checks.c and bin/upgrade/precheck_trial_start.c for
 * them.
 */
#ifndef PGQ_PREFLIGHT_H
#define PGQ_PREFLIGHT_H

#include "postgres.h"

#include "utils/guc.h"

#include "base/program.h"
#include "base/shmem.h"

/* ---- preflight.c -------------------------------------------------- */

extern PgqProgramOutcome pgq_preflight_try_start(char *problem);
extern bool pgq_preflight_can_start(char *problem);
extern void pgq_preflight_prepare_switchover(void);

extern bool pgq_preflight_check_config(const ConfigVariable *changes, char *problem);

extern bool pgq_preflight_check_hba(const char *path, char *problem);
extern bool pgq_preflight_describe_program(const char *name, PgqProgramOutcome outcome,
										   const char *line, char *problem);
extern bool pgq_preflight_try_value(const char *name, const char *value, GucSource source,
									int elevel);

/* ---- in_place_restart_request.c ------------------------------------------------- */

extern void pgq_request_restart(PgqRestartMode mode, const char *reason);

extern void pgq_wait_until_restart_possible(const char *reason);

extern bool pgq_worker_must_force_crash_restart(void);

extern void pgq_request_restart_discard_timelines(TimeLineID last_kept_tli, const char *reason);

/* ---- fallback_settings.c ------------------------------------------------------ */

/* One step of a rolling restart: the order for one member to restart. */
typedef struct PgqRestartStep
{
	uint64		step_id;		/* identifies the step, so that it is executed only once */
	int			timeout_s;		/* time within which the server must be healthy again */
	bool		lowers_limits;	/* the restart lowers settings such as max_connections, which a hot
								 * standby checks against the WAL */
} PgqRestartStep;

extern uint64 pgq_fallback_last_step_id(void);

extern bool pgq_fallback_save_settings_for_restart_step(const PgqRestartStep *step);

extern bool pgq_fallback_record_step_done(const PgqRestartStep *step);

extern void pgq_fallback_save_settings_for_next_start(void);

extern bool pgq_fallback_record_step_skipped(const PgqRestartStep *step);

extern void pgq_fallback_begin_settings_trial_if_armed(void);

extern bool pgq_fallback_is_testing_listen_addresses(void);

extern bool pgq_fallback_is_lowering_limits(void);

/*
 * Test whether a server has just reverted its settings after a failed restart, given its boot nonce
 * (the value that identifies one run of the server).  Such a server sets the low 16 bits of the
 * nonce to 0xBACC, which is how the leader learns of the failure.
 */
#define PGQ_NONCE_SHOWS_FALLBACK(nonce)		(((nonce) & UINT64CONST(0xFFFF)) == UINT64CONST(0xBACC))
extern uint64 pgq_fallback_boot_nonce_with_revert_tag(uint64 nonce);

extern bool pgq_fallback_revert_on_startup_failure(void);

extern void pgq_fallback_disarm_or_revert_and_restart(bool healthy, bool has_leader);

/* ---- individual checks used by preflight.c ----------------------------------------------- */

extern bool pgq_preflight_check_binary(char *problem);

extern bool pgq_preflight_check_setting_values(const ConfigVariable *settings,
											   const ConfigVariable *changes, char *problem);
extern bool pgq_preflight_check_libs_and_ssl(const ConfigVariable *settings,
											 const ConfigVariable *changes, char *problem);
extern bool pgq_library_exists(const char *name, const char *search_path);
extern bool pgq_ssl_key_needs_passphrase(const char *path);

extern char *pgq_find_missing_listen_address(const char *listen_addresses, const char *own_address,
											 bool resolve_names);

#endif							/* PGQ_PREFLIGHT_H */
