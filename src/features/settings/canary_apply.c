/*
 * canary_apply.c
 *	  Apply a configuration change temporarily on the canary member.
 *
 * The leader tests changed settings, pg_hba.conf rules and secrets on one member before it commits
 * them (canary.c).  It calls quorum.settings_trial() there, which saves the previous state in
 * ROLLBACK_FILE and then writes the change to the real configuration files.
 *
 * The change is reverted when the leader requests it or its session ends.  As a safety net, it is
 * also reverted before the next broadcast payload is applied and when the server starts.
 *
 * The caller needs both the members' role and a payload sealed with the cluster secret, so neither
 * alone is enough to change the configuration.  The code runs in the backend that serves the
 * leader's connection, and holds AutoFileLock while it writes.
 */
#include "postgres.h"

#include <signal.h>

#include "common/username.h"
#include "datatype/timestamp.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "storage/fd.h"
#include "storage/ipc.h"
#include "storage/lwlock.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/timestamp.h"

#include "base/config_file.h"
#include "base/conninfo.h"
#include "base/files.h"
#include "base/guc.h"
#include "preflight/preflight.h"
#include "settings.h"
#include "sql/sql.h"

PG_FUNCTION_INFO_V1(pgq_settings_trial);

#define ROLLBACK_FILE		"pg_quorum/trying"	/* state before the test, in the format of
												 * broadcast/payload.c */
#define ROTATION_WAIT_US	UINT64CONST(3000000)
#define ROTATION_POLL_MS	20
#define VERSION_ABSENT		"gone"	/* version field of a setting that was not in
									 * postgresql.auto.conf */
#define ITEM_RULES_CHANGED	"(rules)"	/* item present if the test also changes pg_hba.conf
										 * rules */

static bool canary_active = false;	/* this session has applied a change and not yet reverted it */
static char *canary_rotation = NULL;	/* secret rotation step being tested (see
										 * secret_rotation_apply.c), or NULL */

/*
 * For each setting that is about to change, append its current value in postgresql.auto.conf to the
 * rollback data.
 */
static void
append_previous_values(StringInfo buf, const List *changes)
{
	const ConfigVariable *file = pgq_config_read_auto_file();

	foreach_ptr(const PgqBroadcastItem, change, changes)
	{
		const char *file_value = pgq_config_find_value(file, change->name);
		PgqBroadcastItem before = {"", change->name, file_value != NULL ? "" : VERSION_ABSENT,
								   file_value != NULL ? file_value : ""};

		pgq_broadcast_append_item(buf, &before);
	}
}

/*
 * Undo a configuration change that the leader has applied here as a test.  Restores the settings,
 * pg_hba.conf rules and secrets saved in ROLLBACK_FILE, removes that file and requests a
 * configuration reload.  Does nothing if no test is in effect.  The caller must hold AutoFileLock,
 * unless it is the postmaster at startup.
 */
void
pgq_canary_revert_tested_config(void)
{
	char	   *text = pgq_text_file_read(ROLLBACK_FILE);
	List	   *before = text != NULL ? pgq_broadcast_parse_items(text) : NIL;
	List	   *changes = NIL;
	const char *old_secrets = NULL;

	Assert(!IsUnderPostmaster || LWLockHeldByMeInMode(AutoFileLock, LW_EXCLUSIVE));
	if (text == NULL)
		return;
	foreach_ptr(PgqBroadcastItem, setting, before)
	{
		if (strcmp(setting->version, VERSION_ABSENT) == 0)
			setting->value = NULL;
		if (strcmp(setting->name, PGQ_ITEM_SECRETS) == 0)
			old_secrets = setting->value;
		else if (strcmp(setting->name, PGQ_ITEM_HBA_RULE) != 0 &&
				 strcmp(setting->name, ITEM_RULES_CHANGED) != 0)
			changes = lappend(changes, setting);
	}
	if (changes != NIL)
		pgq_settings_write_auto_conf(changes);
	if (pgq_broadcast_find_item(before, ITEM_RULES_CHANGED) != NULL)
		(void) pgq_hba_file_write_rules(before, NIL);
	if (old_secrets != NULL)
		pgq_rotation_restore_credential_files(old_secrets);
	(void) kill(PostmasterPid, SIGHUP);
	(void) durable_unlink(ROLLBACK_FILE, ERROR);
}

static void
retry_revert(int code, Datum arg)
{
	pgq_broadcast_request_retry();
}

/*
 * Revert the change that this session applied, if any.  Also used as a before_shmem_exit callback.
 */
static void
revert_session_change(int code, Datum arg)
{
	if (!canary_active)
		return;
	canary_active = false;
	canary_rotation = NULL;
	LWLockAcquire(AutoFileLock, LW_EXCLUSIVE);
	pgq_broadcast_set_canary_active(false);
	PG_ENSURE_ERROR_CLEANUP(retry_revert, (Datum) 0);
	pgq_canary_revert_tested_config();
	PG_END_ENSURE_ERROR_CLEANUP(retry_revert, (Datum) 0);
	LWLockRelease(AutoFileLock);
}

/*
 * If the configuration change in "payload" contains a step of a secret rotation, wait until the
 * preceding step is in effect on this server; it may have arrived only just now.  Raises an error
 * after ROTATION_WAIT_US.
 *
 * We are about to save our current files for rollback, encrypted with the secret in use.  If we
 * were two steps behind, the tested step could revoke that secret, and we could not decrypt the
 * saved files.
 */
static void
wait_for_previous_rotation_step(const char *payload)
{
	const PgqBroadcastItem *rotation =
		pgq_broadcast_find_item(pgq_broadcast_parse_items(pstrdup(payload)), PGQ_ITEM_SECRETS);
	uint64		deadline = pgq_now_mono() + ROTATION_WAIT_US;

	while (rotation != NULL &&
		   (int) pgq_rotation_get_step_in_effect(rotation->value) + 1 < atoi(rotation->value))
	{
		if (pgq_now_mono() > deadline)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("this server has not completed the previous step of the secret rotation"),
					 errhint("A rotation has several steps, and each member must apply them in "
							 "order. Check the log of this server for the cause. Then run "
							 "\"pg_quorum rotate\" again, or \"pg_quorum encrypt\" if you were "
							 "enabling encryption.")));
		pgq_latch_sleep(ROTATION_POLL_MS);
	}
}

/*
 * Return the item with a step of a secret rotation that is new to this server, or NULL.  The first
 * step of "pg_quorum encrypt" is not tested: it takes nothing away, and it moves files.
 */
static const PgqBroadcastItem *
find_rotation_step_to_test(const List *all)
{
	const PgqBroadcastItem *item = pgq_broadcast_find_item(all, PGQ_ITEM_SECRETS);

	if (item == NULL || (int) pgq_rotation_get_step_in_effect(item->value) >= atoi(item->value) ||
		(pgq_migration_is_requested(item->value) && atoi(item->value) == PGQ_ROTATION_NEW_ACCEPTED))
		return NULL;
	return item;
}

/*
 * Apply a configuration change temporarily, so that the leader can test it on this server.  We
 * validate the change (serialized in "payload"), save the current state in ROLLBACK_FILE, write the
 * change and request a reload.
 *
 * Returns false if the change makes no difference on this server, and raises an error if the server
 * cannot use it.  The caller must hold AutoFileLock.
 */
static bool
apply_canary_change(const char *payload)
{
	List	   *all = pgq_broadcast_parse_items(pstrdup(payload));
	List	   *written;
	List	   *changes;
	const PgqBroadcastItem *rotation;
	bool		rules;
	StringInfoData rollback;
	char		problem[QUORUM_REASON_SIZE];

	pgq_canary_revert_tested_config();

	/*
	 * If our configuration is already broken, use an SQLSTATE that makes the leader try another
	 * member instead of blaming the change.
	 */
	if (!pgq_preflight_check_config(NULL, problem))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this server would fail to start with its current configuration files"),
				 errdetail("%s.", problem)));
	changes = pgq_settings_compute_auto_conf_changes(all, &written);
	pgq_settings_require_startable_with_changes(changes);
	rules = !pgq_hba_rules_equal(all, written) &&
		!pgq_hba_rules_equal(all, pgq_broadcast_last_items());
	if (rules)
		pgq_hba_validate_file_with_rules(all);
	rotation = find_rotation_step_to_test(all);
	if (rotation != NULL)
		changes = list_concat(changes, pgq_migration_setting_changes(rotation->value,
																	 atoi(rotation->value)));
	if (changes == NIL && rotation == NULL && !rules)
		return false;
	initStringInfo(&rollback);
	append_previous_values(&rollback, changes);
	if (rules)
	{
		pgq_broadcast_append_item(&rollback, &(PgqBroadcastItem) {"", ITEM_RULES_CHANGED, "", ""});
		pgq_hba_file_serialize_rules(&rollback);
	}
	if (rotation != NULL)
		pgq_broadcast_append_item(&rollback, &(PgqBroadcastItem) {"", PGQ_ITEM_SECRETS, "",
								  pgq_rotation_save_credential_files(rotation->value)});
	if (!pgq_file_replace(ROLLBACK_FILE, rollback.data, rollback.len))
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not write file \"%s\"", ROLLBACK_FILE)));
	canary_active = true;
	pgq_broadcast_set_canary_active(true);
	if (changes != NIL)
		pgq_settings_write_auto_conf(changes);
	if (rules)
		(void) pgq_hba_file_write_rules(all, written);
	if (rotation != NULL && pgq_rotation_write_secret_and_passfile(rotation->value))
		canary_rotation = MemoryContextStrdup(TopMemoryContext, rotation->value);
	(void) kill(PostmasterPid, SIGHUP);
	return true;
}

/*
 * End the test of a configuration change on this server: verify any new secrets, then revert the
 * whole change.  If the new secrets did not work, an error is raised after reverting.
 */
static void
verify_secrets_and_revert(void)
{
	char		problem[QUORUM_REASON_SIZE] = "";
	bool		works = canary_rotation == NULL ||
		pgq_rotation_wait_and_verify_step(canary_rotation, problem);

	revert_session_change(0, (Datum) 0);
	if (!works)
		ereport(ERROR,
				(errcode(ERRCODE_CONFIG_FILE_ERROR),
				 errmsg("this server cannot use the new cluster secret or replication password"),
				 errdetail("%s", problem)));
}

/*
 * Return true if the current user is a superuser or the role with which members connect to each
 * other.  We check this here because release 1.3 granted quorum.settings_trial() to PUBLIC, and a
 * database may still have that version of the extension.
 */
static bool
is_superuser_or_members_role(void)
{
	char		role[NAMEDATALEN];
	char	   *error;
	const char *name;

	pgq_conninfo_get_value(pgq_conninfo ? pgq_conninfo : "", "user", role, sizeof(role));
	name = role[0] != '\0' ? role : get_user_name(&error);
	return superuser() ||
		(name != NULL && strcmp(name, GetUserNameFromId(GetUserId(), false)) == 0);
}

/*
 * SQL function quorum.settings_trial(sealed text), with which the leader tests a configuration
 * change on this server.
 *
 * The change stays in effect until the function is called with NULL or the session ends.  The
 * argument is sealed with the cluster secret; its plaintext is the PID of this backend, a
 * newline and the serialized configuration.  Returns the time of the last configuration load before
 * the change, in microseconds since the Unix epoch, or NULL if nothing changes here.
 */
Datum
pgq_settings_trial(PG_FUNCTION_ARGS)
{
	static bool registered = false;
	char	   *plaintext = PG_ARGISNULL(0) || !is_superuser_or_members_role() ? NULL :
		pgq_unseal_string(PGQ_KEY_TRIAL, text_to_cstring(PG_GETARG_TEXT_PP(0)));
	int64		loaded = PgReloadTime + (POSTGRES_EPOCH_JDATE - UNIX_EPOCH_JDATE) * USECS_PER_DAY;
	bool		differs;

	if (PG_ARGISNULL(0))
	{
		verify_secrets_and_revert();
		PG_RETURN_NULL();
	}
	if (plaintext == NULL || atoi(plaintext) != MyProcPid || strchr(plaintext, '\n') == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("only the leader of this cluster may test cluster-wide settings on this server"),
				 errdetail("The leader calls this internal function to try out a change on a "
						   "member before applying it to the cluster. This call could not be "
						   "verified as coming from the leader.")));
	if (!registered)
		before_shmem_exit(revert_session_change, (Datum) 0);
	registered = true;
	wait_for_previous_rotation_step(strchr(plaintext, '\n') + 1);
	LWLockAcquire(AutoFileLock, LW_EXCLUSIVE);
	differs = apply_canary_change(strchr(plaintext, '\n') + 1);
	LWLockRelease(AutoFileLock);
	if (!differs)
		PG_RETURN_NULL();
	PG_RETURN_INT64(loaded);
}
