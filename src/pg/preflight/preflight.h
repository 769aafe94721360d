/*
 * preflight.h
 *	  The next start of this server: would it succeed?
 *
 * A server that runs does not miss what one that starts ends over, and nobody may be there to see
 * it.  What can be looked at is looked at before (preflight.c).  The rest is tried, with a way
 * back (restart_fallback.c).
 *
 * Not here, as no server of this installation runs that could be asked: a host that is to join
 * (bin/member/join_check.c), and the next major release (bin/upgrade/test_start.c).
 */
#ifndef PGQ_PREFLIGHT_H
#define PGQ_PREFLIGHT_H

#include "postgres.h"

#include "utils/guc.h"

#include "base/shmem.h"

/* ---- preflight.c -------------------------------------------------- */

/*
 * Could this server start again, with what is installed and the files as they are?  False, with the
 * first problem (QUORUM_REASON_SIZE).  In any process but the postmaster.
 */
extern bool pgq_preflight_can_start(char *problem);

/*
 * The same whatever is installed, with these changes of postgresql.auto.conf; NULL = none.  A value
 * of NULL removes a line.  Also in a postmaster that boots.
 */
extern bool pgq_preflight_check_config(const ConfigVariable *changes, char *problem);

/* Could a server read this file as its pg_hba.conf?  problem may be NULL. */
extern bool pgq_preflight_check_hba(const char *path, char *problem);

/* ---- restart_request.c ------------------------------------------------- */

/* Ask the postmaster for a restart in place; `why` goes to the log. */
extern void pgq_request_restart(PgqRestartMode mode, const char *reason);

/* In a startup process that is to end the server: returns when it could start again. */
extern void pgq_wait_until_restart_possible(const char *reason);

/* The server begins anew as soon as this process, its worker, ends with _exit(2). */
extern bool pgq_crash_restart_is_pending(void);

/* R16: at once, and before it boots histories and WAL of timelines above `keep` are removed. */
extern void pgq_request_restart_discard_timelines(TimeLineID last_kept_tli, const char *reason);

/* ---- restart_fallback.c ------------------------------------------------------ */

typedef struct PgqRestartStep
{
	uint64		step_id;			/* of the step of a plan; each is obeyed once */
	int			timeout_s;		/* until the server has to be healthy again */
	bool		lowers_limits;		/* takes smaller values of what a standby must not have less of */
} PgqRestartStep;

/* The step that this server has obeyed last; 0 = none. */
extern uint64 pgq_fallback_last_step_id(void);

/* Notes the settings in force; the next boot is the trial.  False, and a warning: it cannot. */
extern bool pgq_fallback_arm_for_step(const PgqRestartStep *step);

/* The server had that turn, but was not told before it ended: there is nothing to go back to. */
extern bool pgq_fallback_record_step_done(const PgqRestartStep *step);

/* Settings were written that wait for a start: one that fails has those that are in force now. */
extern void pgq_fallback_arm_for_next_start(void);

/* The server had that turn, and does not restart: settings that wait for a start still do. */
extern bool pgq_fallback_record_step_skipped(const PgqRestartStep *step);

/* From _PG_init of the postmaster. */
extern void pgq_fallback_init(void);

/* Does this life try new listen_addresses?  If it fails there is a way back. */
extern bool pgq_fallback_covers_listen_addresses(void);

/* Is this the life of a standby that has taken smaller values? */
extern bool pgq_fallback_is_lowering_limits(void);

/*
 * Others know a life of this server by a random number.  That of the first one after a failed trial
 * ends with this, so that the leader knows it, too.
 */
#define PGQ_NONCE_SHOWS_FALLBACK(life)		(((life) & UINT64CONST(0xFFFF)) == UINT64CONST(0xBACC))
extern uint64 pgq_fallback_tag_boot_nonce(uint64 nonce);

/* In a postmaster that ends by itself: true when it has its old settings, and may try them. */
extern bool pgq_fallback_on_startup_failure(void);

/* From the worker, once a second.  Where there is no leader, the time stands still. */
extern void pgq_fallback_tick(bool healthy, bool has_leader);

/* ---- the parts of preflight.c: false, with the first problem ------- */

/* preflight_binary.c: the PostgreSQL that a restart would load. */
extern bool pgq_preflight_check_binary(char *problem);

/* preflight_settings.c, preflight_libraries.c.  settings: all that the files say. */
extern bool pgq_preflight_check_requirements(const ConfigVariable *settings, char *problem);
extern bool pgq_preflight_check_libs_and_ssl(const ConfigVariable *settings, char *problem);

/*
 * The address of listen_addresses that this host has not got, but needs to be reached as a member;
 * NULL when nothing is missing.  own_address: host:port, as in quorum.address.  names: also a name
 * that nobody knows is missing, and may take long.
 */
extern char *pgq_find_missing_listen_address(const char *listen_addresses, const char *own_address, bool resolve_names);

#endif							/* PGQ_PREFLIGHT_H */
