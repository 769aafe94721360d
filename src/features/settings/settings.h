/*
 * settings.h
 *	  Cluster-wide settings, pg_hba.conf rules and secret rotation.
 *
 * All three are stored in tables on the leader and reach the other members as items
 * (PgqBroadcastItem) of the broadcast record, a WAL record that carries the contents of those
 * tables (see broadcast/broadcast_record.c).
 */
#ifndef PGQ_SETTINGS_H
#define PGQ_SETTINGS_H

#include "postgres.h"

#include "nodes/pg_list.h"

#include "broadcast/broadcast.h"
#include "check/check.h"
#include "net/secret_keys.h"

/*
 * Role that a member logs in as when it forwards a client session to the leader (see
 * src/features/proxy).  The name has the maximum length, NAMEDATALEN - 1, so that the leader can
 * overwrite it in place with the name of any client role.
 */
#define PGQ_PROXY_ROLE	"quorum_members_log_in_by_this_name_with_the_session_of_a_client"

/* ---- proxy_password.c ----------------------------------------------- */

extern void pgq_proxy_derive_password(char *password);

/* ---- settings_apply.c ----------------------------------------------------------- */

extern List *pgq_settings_for_member(const List *all, const char *member);

extern void pgq_settings_apply_broadcast_to_files(const char *payload, const char *prev_payload,
												  const char *source);

extern List *pgq_settings_compute_auto_conf_changes(const List *all, List **written);

extern void pgq_settings_write_auto_conf(const List *changes);

extern void pgq_settings_serialize(StringInfo buf, const List *items, bool rules);

/* ---- override_after_restore.c --------------------------------------------------------- */

extern void pgq_settings_keep_local_archive_and_pooler(void);

/* ---- check_settings_drift.c ---------------------------------------------------- */

extern void pgq_settings_check_drift(PgqReportFinding found, const QuorumView *view);

/* ---- canary.c ----------------------------------------------------------- */

extern void pgq_canary_test_change(const char *payload);

extern bool pgq_canary_member_accepts_clients(const QuorumMember *member, char *reason);

extern const char *pgq_member_describe_running_backup_or_undo(const QuorumMember *member,
															  bool delayed);

extern bool pgq_member_has_pending_restart(const QuorumMember *member);

/* ---- hba_file.c -------------------------------------------------------- */

extern void pgq_hba_validate_rule(const char *rule);

extern void pgq_hba_validate_file_with_rules(const List *settings);

extern bool pgq_hba_file_write_rules(const List *settings, const List *written);

extern bool pgq_hba_rules_equal(const List *one, const List *other);

extern void pgq_hba_file_serialize_rules(StringInfo text);

extern bool pgq_hba_file_has_rule(const char *rule);

extern const char *pgq_hba_file_missing_marker(void);

/* ---- secret_rotation_apply.c -------------------------------------------------------- */

/* Steps in the rotation of the cluster secret and the replication role's password, in order. */
typedef enum PgqRotationStep
{
	PGQ_ROTATION_NONE,
	PGQ_ROTATION_NEW_ACCEPTED,	/* old credentials in use, new ones also accepted */
	PGQ_ROTATION_NEW_IN_USE,	/* new credentials in use, old ones still accepted */
	PGQ_ROTATION_OLD_REVOKED	/* only the new credentials are accepted */
} PgqRotationStep;

extern bool pgq_rotation_write_secret_and_passfile(const char *value);

extern bool pgq_rotation_apply_step_from_broadcast(const List *all);

extern bool pgq_rotation_can_decrypt(const char *value);

extern PgqRotationStep pgq_rotation_get_step_in_effect(const char *value);

extern char *pgq_rotation_encrypted_credentials_backup(void);
extern void pgq_rotation_restore_credential_files(const char *backup);

extern bool pgq_rotation_wait_and_verify_step(const char *value, char *problem);

/* ---- encrypt.c ---------------------------------------------------------- */

/* Purpose for a string that must be encrypted.  A format 2 secret has no such key. */
#define PGQ_SEAL_ENCRYPTED	PGQ_KEY_MIGRATION

extern char *pgq_seal_string(PgqKeyPurpose purpose, const char *text);

extern char *pgq_unseal_string(PgqKeyPurpose purpose, const char *sealed);

/* ---- settings_validate.c ----------------------------------------------------------- */

extern void pgq_settings_require_startable_with_changes(const List *changes);

extern void pgq_require_superuser_or_replication(void);

/* ---- canary_apply.c ---------------------------------------------------------- */

extern void pgq_canary_revert_tested_config(void);

/* ---- rolling_restart_step.c ------------------------------------------------------------ */

/* Status of the rolling restart in progress (see rolling_restart/restart_plan_funcs.c). */
typedef struct PgqRestartPlanStatus
{
	uint32		database;		/* OID of the database that stores the plan; 0 if no restart is in
								 * progress */
	char		progress[QUORUM_REASON_SIZE];	/* human-readable progress */
	char		member[QUORUM_NAME_SIZE];	/* member that is restarting now; empty if none */
} PgqRestartPlanStatus;

extern void pgq_rolling_restart_register_shmem(void);

extern void pgq_rolling_restart_load_initial_status(const List *all);

extern void pgq_rolling_restart_copy_status(PgqRestartPlanStatus *plan);
extern void pgq_rolling_restart_publish_status(const PgqRestartPlanStatus *plan);

extern void pgq_restart_step_publish_and_restart_if_ours(const List *all, const char *member);

#endif							/* PGQ_SETTINGS_H */
