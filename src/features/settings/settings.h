/*
 * settings.h
 *	  Settings, access rules and secrets that members have in common.
 */
#ifndef PGQ_SETTINGS_H
#define PGQ_SETTINGS_H

#include "postgres.h"

#include "nodes/pg_list.h"

#include "broadcast/broadcast.h"
#include "check/check.h"

/*
 * As which members log in with the session of a client (relay/).  No name is longer: that of any
 * client fits into its place.
 */
#define PGQ_PROXY_ROLE	"quorum_members_log_in_by_this_name_with_the_session_of_a_client"

/* ---- proxy_password.c ----------------------------------------------- */

/* Makes that of this role from the one of the members' own role, in place: PGQ_PASSWORD_SIZE. */
extern void pgq_proxy_derive_password(char *password);

/* ---- apply.c ----------------------------------------------------------- */

/* Those that hold for a member, each name once; no access rules, turns or plans. */
extern List *pgq_settings_for_member(const List *all, const char *member);

/*
 * text: all common settings (payload.c); NULL when there is new shared memory: only a trial that was
 * under way ends.  before: what they were on the member source, for a server that was copied from
 * there and has written none by itself; NULL when there were none.
 *
 * From the postmaster while it boots, the startup process, or a backend behind its commit.  Never
 * throws; what this server cannot use is logged and left out.
 */
extern void pgq_settings_apply(const char *payload, const char *prev_payload, const char *source);

/*
 * What that would change in postgresql.auto.conf, without what this server could not take before;
 * written: what was written here last.
 */
extern List *pgq_settings_compute_changes(const List *all, List **written);

/* An error when that fails.  The caller has the lock, if there are others. */
extern void pgq_settings_write_auto_conf(const List *changes);

/* As they are in the file with what was written: the access rules among them, or the others. */
extern void pgq_settings_serialize(StringInfo buf, const List *items, bool rules);

/* ---- restored_settings.c --------------------------------------------------------- */

/* In the transaction in which a restored copy has founded a cluster. */
extern void pgq_settings_override_after_restore(void);

/* ---- check_common.c ---------------------------------------------------- */

/* Topics settings and access. */
extern void pgq_settings_check_drift(PgqReportFinding found, const QuorumView *view);

/* ---- canary.c ----------------------------------------------------------- */

/*
 * Before the WAL tells all members this text: an error when clients of one member could not connect
 * with it, or a server could not start.
 */
extern void pgq_canary_test_change(const char *payload);

/* In a transaction: does a client get into that member?  reason: why not. */
extern bool pgq_canary_member_accepts_clients(const QuorumMember *member, char *reason);

/* What a restart of that member would break off, which may have taken hours; NULL = nothing. */
extern const char *pgq_member_restart_blocker(const QuorumMember *member, bool delayed);

/* Does it have settings, or files of a package, that wait for a restart? */
extern bool pgq_member_has_pending_restart(const QuorumMember *member);

/* ---- hba_file.c -------------------------------------------------------- */

/* An error when this server could not use the line, or others could read a password in it. */
extern void pgq_hba_validate_rule(const char *rule);

/* The same for all rules among the settings, which take the place of those that are there. */
extern void pgq_hba_validate_rules(const List *settings);

/*
 * Writes the rules among the settings, unless written has the same: what was written here last.
 * True when a file has changed.  An error when no server could read it.  The caller has the lock.
 */
extern bool pgq_hba_file_write_rules(const List *settings, const List *written);

/* Have both lists the same rules, added at the same time? */
extern bool pgq_hba_rules_equal(const List *one, const List *other);

/* The common rules that the file has: people may have taken some out. */
extern void pgq_hba_file_serialize_rules(StringInfo text);

/* Does the file have this rule? */
extern bool pgq_hba_file_has_rule(const char *rule);

/* One of the two lines around the rules, where the other one is there; NULL = none. */
extern const char *pgq_hba_file_missing_marker(void);

/* ---- rotation_apply.c -------------------------------------------------------- */

typedef enum PgqRotationStep
{
	PGQ_ROTATION_NONE,
	PGQ_ROTATION_NEW_ACCEPTED,			/* the new ones are accepted, the old ones in use */
	PGQ_ROTATION_NEW_IN_USE,			/* the other way round */
	PGQ_ROTATION_OLD_REVOKED			/* the old ones are refused */
} PgqRotationStep;

/*
 * value: the step, a blank, and the sealed new ones: secret, line break, password.  True when files
 * have changed, which the server has to read.  An error when that is not possible.
 */
extern bool pgq_rotation_write_files(const char *value);

/* The same with what the WAL says. */
extern bool pgq_rotation_apply(const List *all);

/* Can this member read them?  Those of another cluster, or from before a new secret, nobody can. */
extern bool pgq_rotation_can_decrypt(const char *value);

/* Which step this server has taken. */
extern PgqRotationStep pgq_rotation_local_step(const char *value);

/* Both files as they are, sealed; and the way back to them, which may be an error. */
extern char *pgq_rotation_backup_files(void);
extern void pgq_rotation_restore_files(const char *backup);

/*
 * Has the server taken the step that was written, and can it live with it?  problem:
 * QUORUM_REASON_SIZE.
 */
extern bool pgq_rotation_verify_step(const char *value, char *problem);

/* ---- encrypt.c ---------------------------------------------------------- */

/* In hexadecimal digits; with the secret that is in use. */
extern char *pgq_encrypt_string(const char *text);

/* With any secret that this member accepts; NULL = with none of them. */
extern char *pgq_decrypt_string(const char *encrypted);

/* ---- settings_validate.c ----------------------------------------------------------- */

/* Nothing is changed.  An error says what is wrong.  A value of NULL removes the line. */
extern void pgq_settings_validate(const List *changes);

/* An error for a role that may not learn what is on this host. */
extern void pgq_settings_require_test_privilege(void);

/* ---- canary_apply.c ---------------------------------------------------------- */

/* The settings, rules and secrets that were tried last have gone.  The caller has the lock. */
extern void pgq_canary_revert(void);

/* ---- restart_step.c ------------------------------------------------------------ */

/* In the postmaster, when there is new shared memory: what the WAL has said last. */
extern void pgq_restart_plan_init_shared(const List *all);

/* After the settings have been written: all of what the WAL says.  May restart this server. */
extern void pgq_restart_step_apply(const List *all, const char *member);

#endif							/* PGQ_SETTINGS_H */
