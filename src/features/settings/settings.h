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

#include "auth/auth.h"
#include "base/shmem.h"
#include "broadcast/broadcast.h"
#include "check/check.h"
#include "net/transport.h"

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

extern void pgq_settings_adopt_inherited(void);

/* ---- check_settings_drift.c ---------------------------------------------------- */

extern const char *pgq_settings_find_override(const char *name, const char *wanted,
											  const char **remedy);
extern void pgq_settings_check_drift(PgqReportFinding found, const QuorumView *view);

/* ---- canary.c ----------------------------------------------------------- */

extern void pgq_canary_test_change(const char *payload);

extern struct pg_conn *pgq_canary_connect(const char *conninfo, uint64 deadline);

extern bool pgq_canary_member_accepts_clients(const QuorumMember *member, char *reason);

extern const char *pgq_member_describe_running_backup_or_undo(const QuorumMember *member,
															  bool delayed);

extern bool pgq_member_has_pending_restart(const QuorumMember *member);

/* ---- hba_file.c -------------------------------------------------------- */

extern bool pgq_hba_has_file_reference(const char *rule);

extern void pgq_hba_locate_managed_block(char *text, char **begin, char **end);

extern void pgq_hba_validate_rule(const char *rule);

extern void pgq_hba_validate_file_with_rules(const List *settings);

extern void pgq_hba_remember_added_rule(const char *rule);

extern void pgq_hba_validate_added_rules(const char *payload);

extern bool pgq_hba_file_write_rules(const List *settings, const List *written);

extern bool pgq_hba_rules_equal(const List *one, const List *other);

extern void pgq_hba_file_serialize_rules(StringInfo text);

extern bool pgq_hba_file_has_rule(const char *rule);

extern const char *pgq_hba_file_missing_marker(void);

/* ---- hba_hidden_rules.c ------------------------------------------------ */

extern List *pgq_hba_parse_file(const char *path);

extern void pgq_hba_require_reject_rules_in_force(const List *lines, const char *rules,
												  const List *added);

/* ---- secret_delivery.c -------------------------------------------------------------- */

/* Outcome of pgq_delivery_run().  The lists of names are comma-separated. */
typedef struct PgqDeliveryResult
{
	StringInfoData missing;		/* nodes that have not confirmed the secret and the step */
	StringInfoData missing_reachable;	/* those of them that the leader can reach */
	bool		needs_broadcast;	/* one of them has the secret, but has applied no step */
} PgqDeliveryResult;

extern const PgqBlock pgq_delivery_block;

extern bool pgq_delivery_find_secret(uint64 fingerprint, char *line);
extern bool pgq_delivery_store_secret(const char *line);
extern void pgq_delivery_forget_secret(const char *line);

extern void pgq_delivery_send_if_requested(const QuorumView *view);
extern void pgq_delivery_on_receipt(QuorumNodeId from, const PgqReceipt *receipt);

extern void pgq_delivery_run(uint64 fingerprint, PgqRotationStep step, uint64 timeout_us,
							 PgqDeliveryResult *result);

/* ---- secret_rotation_apply.c -------------------------------------------------------- */

/* Words in the value of a rotation whose secret is delivered over the quorum port. */
#define PGQ_ROTATION_KEY		" key="		/* followed by the secret's fingerprint in hex */
#define PGQ_ROTATION_PASSWORD	" password"	/* the password changes too */
#define PGQ_ROTATION_ENCRYPT	" encrypt"	/* see encryption_migration.c */
#define PGQ_ROTATION_BINDING	" binding"	/* quorum.conninfo is to require channel binding */

extern uint64 pgq_rotation_get_fingerprint(const char *value);

extern char *pgq_rotation_get_password(const char *value);
extern bool pgq_rotation_write_secret_and_passfile(const char *value);

extern bool pgq_rotation_apply_step_from_broadcast(const List *all);

extern bool pgq_rotation_is_readable(const char *value);

extern PgqRotationStep pgq_rotation_get_step_in_effect(const char *value);

extern char *pgq_rotation_save_credential_files(const char *value);
extern void pgq_rotation_restore_credential_files(const char *backup);

extern bool pgq_rotation_wait_and_verify_step(const char *value, char *problem);

/* ---- encryption_migration.c --------------------------------------------------------- */

extern bool pgq_migration_is_requested(const char *value);

extern const char *pgq_migration_secret_file(const char *value);

extern void pgq_migration_prepare_files(void);

extern bool pgq_conninfo_requires_encryption(void);

extern List *pgq_migration_setting_changes(const char *value, PgqRotationStep step);

extern bool pgq_migration_apply_step(const char *value);

extern bool pgq_migration_test_members(const QuorumView *view);

/* ---- encrypt.c ---------------------------------------------------------- */

/* Purpose for a string that must be encrypted.  A format 2 secret has no such key. */
#define PGQ_SEAL_ENCRYPTED	PGQ_KEY_MIGRATION

extern void pgq_secrets_load_or_error(const char *path, PgqSecrets *secrets);

extern char *pgq_seal_string(PgqKeyPurpose purpose, const char *text);

extern char *pgq_unseal_string(PgqKeyPurpose purpose, const char *sealed);

/* ---- settings_validate.c ----------------------------------------------------------- */

extern void pgq_settings_require_startable_with_changes(const List *changes);

extern void pgq_settings_require_known(const char *name);

extern void pgq_settings_exit_if_declaration_trial(void);

/*
 * The SQL functions that do this are granted to pg_monitor, so that the replication role can call
 * them.  Their errors may quote files on this host, which other members of pg_monitor must not see.
 */
#define PGQ_TEST_CONFIGURATION	"test settings and access rules"

/* ---- tablespace_check.c ------------------------------------------------------ */

extern void pgq_tablespace_check_on_members(const struct Node *statement) pg_attribute_hot;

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

extern const PgqBlock pgq_rolling_restart_block;

extern void pgq_rolling_restart_load_initial_status(const List *all);

extern void pgq_rolling_restart_copy_status(PgqRestartPlanStatus *plan);
extern uint64 pgq_rolling_restart_status_generation(void);
extern void pgq_rolling_restart_clear_status(uint64 generation);

extern void pgq_restart_step_publish_and_restart_if_ours(const List *all, const char *member);

#endif							/* PGQ_SETTINGS_H */
