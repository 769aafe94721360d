/*
 * settings_apply.c
 *	  Apply the cluster-wide configuration to this server's files.
 *
 * The broadcast record (broadcast/broadcast_record.c) carries all cluster-wide settings,
 * pg_hba.conf rules and rotated secrets.  This module writes the settings to postgresql.auto.conf,
 * and calls hba_file.c, secret_rotation_apply.c and rolling_restart_step.c for the other items.
 * The SQL functions that change the settings are in settings_funcs.c.
 *
 * The file pg_quorum/settings records what was applied last, and only differences from it are
 * written.  A value that an operator changed locally is therefore preserved until the cluster-wide
 * value changes too.
 *
 * The code runs in the postmaster at startup, in the process that replays or receives the record on
 * a standby, and in the committing backend on the leader.  All but the postmaster hold AutoFileLock
 * while writing.
 */
#include "postgres.h"

#include <signal.h>
#include <unistd.h>

#include "lib/stringinfo.h"
#include "miscadmin.h"
#include "storage/lwlock.h"
#include "utils/guc.h"
#include "utils/memutils.h"

#include "base/config_file.h"
#include "base/files.h"
#include "base/try_catch.h"
#include "preflight/preflight.h"
#include "settings.h"

#define APPLIED_SETTINGS_FILE	"pg_quorum/settings"
#define LOCK_ATTEMPTS			100	/* 10 ms apart; WAL replay must not block on a hung ALTER
									 * SYSTEM */

/*
 * State shared by the tasks that write one version of the cluster-wide configuration to the local
 * files.
 */
typedef struct ApplyState
{
	const List *all;			/* all settings, rules and other items received */
	const List *wanted;			/* the settings that apply to this member */
	const List *written;
	const List *changes;		/* setting changes to validate and write as one batch */
	bool		retry_singly;	/* if the batch fails, each change will be retried separately */
} ApplyState;

static bool run_task_or_warn(void (*task) (void *), ApplyState *work);
static void revert_canary_change(void *arg);
static void apply_payload(const char *payload, const char *prev_payload, const char *source);
static List *diff_settings(const List *wanted, const List *written, const ConfigVariable *file);
static bool try_lock_auto_conf(void);

/*
 * Write the cluster-wide configuration to the local configuration files.  "payload" is that
 * configuration as the leader serialized it into the WAL (see broadcast/payload.c).
 *
 * If payload is NULL, we only revert a change that was left over from a test on this server; the
 * postmaster does this after it creates shared memory.
 *
 * prev_payload is the previous configuration, or NULL, and "source" is the member that had it.
 * Both are used only if this server was copied from that member and has not applied any
 * configuration itself yet.
 *
 * Called in the postmaster at startup, in the process that replays or receives the WAL record, or
 * in a backend after its commit.  Anything that this server cannot use is skipped with a WARNING
 * instead of an error.  If AutoFileLock is not free within about a second, nothing is applied.
 * In both cases a retry is requested.
 */
void
pgq_settings_apply_broadcast_to_files(const char *payload, const char *prev_payload,
									  const char *source)
{
	MemoryContext caller = CurrentMemoryContext;
	MemoryContext scratch = AllocSetContextCreate(TopMemoryContext, "common settings",
												  ALLOCSET_DEFAULT_SIZES);
	bool		in_postmaster = MyProcPid == PostmasterPid;

	MemoryContextSwitchTo(scratch);
	if (in_postmaster || try_lock_auto_conf())
	{
		if (pgq_broadcast_retry_must_wait())
			pgq_broadcast_request_retry();
		else if (payload == NULL)
			(void) run_task_or_warn(revert_canary_change, NULL);
		else
			apply_payload(payload, prev_payload, source);
		if (!in_postmaster)
			LWLockRelease(AutoFileLock);
	}
	else
	{
		pgq_broadcast_request_retry();
		ereport(WARNING,
				(errmsg("quorum: could not write cluster-wide settings because an ALTER SYSTEM is in progress"),
				 errhint("The server will try again automatically.")));
	}
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(scratch);
}

/*
 * Run a task and catch any error, so that the remaining tasks can still run.  Returns false on
 * error, after logging it as a WARNING (DEBUG1 if the caller is going to retry).
 */
static bool
run_task_or_warn(void (*task) (void *), ApplyState *work)
{
	const ErrorData *error = pgq_try_catch(task, work);

	if (error != NULL)
		ereport(work != NULL && work->retry_singly ? DEBUG1 : WARNING,
				(errcode(error->sqlerrcode),
				 errmsg("quorum: could not apply the cluster-wide settings, so this server keeps "
						"its current settings"),
				 errdetail("%s%s%s", error->message, error->detail ? ": " : ".",
						   error->detail ? error->detail : ""),
				 errhint("The view quorum.settings shows the cluster-wide settings.")));
	if (error != NULL)
		pgq_broadcast_request_retry();
	return error == NULL;
}

/* Acquire AutoFileLock exclusively, giving up after about a second.  Returns true if acquired. */
static bool
try_lock_auto_conf(void)
{
	for (int i = 0; i < LOCK_ATTEMPTS; i++)
	{
		if (LWLockConditionalAcquire(AutoFileLock, LW_EXCLUSIVE))
			return true;
		pg_usleep(10000);
	}
	return false;
}

/*
 * Return true if a PgqBroadcastItem with this name is a configuration parameter.  The other kinds
 * are pg_hba.conf rules, named PGQ_ITEM_HBA_RULE, and internal items such as restart requests,
 * whose names are in parentheses.
 */
static bool
is_setting(const char *name)
{
	return name[0] != '(' && strcmp(name, PGQ_ITEM_HBA_RULE) != 0;
}

/*
 * Return the configuration parameters in "all", a list of PgqBroadcastItem, that apply to the named
 * member, one per parameter.  A member-specific value takes precedence over the value for all
 * members.  pg_hba.conf rules and internal items are left out.
 */
List *
pgq_settings_for_member(const List *all, const char *member)
{
	const char *const scopes[] = {member, ""};
	List	   *found = NIL;

	for (int i = 0; i < (int) lengthof(scopes); i++)
	{
		foreach_ptr(PgqBroadcastItem, setting, all)
		{
			if (strcmp(setting->member, scopes[i]) == 0 &&
				is_setting(setting->name) &&
				pgq_broadcast_find_item(found, setting->name) == NULL)
				found = lappend(found, setting);
		}
	}
	return found;
}

/*
 * Return the cluster-wide settings and rules that were last applied on this server, from
 * APPLIED_SETTINGS_FILE.
 *
 * That file may be missing on a server that was copied from another member, for example if a host
 * set up from an old backup is cloned before it has applied anything.  Its postgresql.auto.conf
 * then comes from the member named "source".  In that case we take the settings that prev_payload,
 * the previous cluster-wide configuration, has for that member, and return those whose values are
 * present in postgresql.auto.conf.
 */
static List *
read_applied_items(const char *prev_payload, const char *source)
{
	char	   *text = pgq_text_file_read(APPLIED_SETTINGS_FILE);
	const ConfigVariable *file;
	List	   *written = NIL;

	if (text != NULL)
		return pgq_broadcast_parse_items(text);
	if (prev_payload == NULL)
		return NIL;
	file = pgq_config_read_auto_file();
	foreach_ptr(PgqBroadcastItem, setting,
				pgq_settings_for_member(pgq_broadcast_parse_items(pstrdup(prev_payload)), source))
	{
		const char *file_value = pgq_config_find_value(file, setting->name);

		if (file_value != NULL && strcmp(file_value, setting->value) == 0)
			written = lappend(written, setting);
	}
	return written;
}

/* Log which part of the configuration has changed, and send SIGHUP to the postmaster. */
static void
request_config_reload(const char *what)
{
	ereport(LOG, (errmsg("quorum: cluster-wide %s have changed", what)));
	(void) kill(PostmasterPid, SIGHUP);
}

/* ---- tasks for run_task_or_warn() ---- */

static void
revert_canary_change(void *arg)
{
	pgq_canary_revert_tested_config();
}

static void
apply_secrets(void *arg)
{
	const ApplyState *work = arg;

	if (pgq_rotation_apply_step_from_broadcast(work->all))
		request_config_reload("secrets");
}

static void
apply_hba_rules(void *arg)
{
	const ApplyState *work = arg;

	if (!pgq_hba_rules_equal(work->all, work->written) && access(HbaFileName, R_OK) != 0)
		pgq_file_fail("open file", HbaFileName);
	if (pgq_hba_file_write_rules(work->all, work->written))
		request_config_reload("access rules");
}

/*
 * Validate a batch of setting changes, write it to postgresql.auto.conf and request a reload.  Also
 * saves the running values of changed parameters that need a restart, as a fallback in case the
 * next start fails.
 */
static void
apply_setting_changes(void *arg)
{
	const ApplyState *work = arg;

	/*
	 * Validate even when running in the postmaster at startup.  It has already read its
	 * configuration, so a bad value written now would go unnoticed until it prevents the next
	 * start.
	 */
	pgq_settings_require_startable_with_changes(work->changes);
	pgq_settings_write_auto_conf(work->changes);
	pgq_fallback_save_settings_for_next_start();
	request_config_reload("settings");
}

/* Raise an error if the server could not start with its configuration files as they are. */
static void
validate_current_config(void *arg)
{
	pgq_settings_require_startable_with_changes(NIL);
}

/* Compute the changes needed in postgresql.auto.conf.  Raises an error if that file is corrupt. */
static void
compute_setting_changes(void *arg)
{
	ApplyState *work = arg;

	work->changes = diff_settings(work->wanted, work->written, pgq_config_read_auto_file());
}

/*
 * Apply as many of the changed settings as this server can use, and return the list of settings
 * that are applied afterwards.
 *
 * All changes are first tried as one batch, because one may depend on another.  If that fails, and
 * the existing configuration is not the cause, each change is tried separately.  A rejected setting
 * keeps its previous entry in the result.
 */
static const List *
apply_valid_settings(ApplyState work)
{
	const List *changes;
	List	   *refused = NIL;
	List	   *written = NIL;

	if (!run_task_or_warn(compute_setting_changes, &work))
		return work.written;
	changes = work.changes;
	work.retry_singly = list_length(changes) > 1;
	if (changes == NIL || run_task_or_warn(apply_setting_changes, &work))
		return work.wanted;
	if (!work.retry_singly)
		return work.written;
	work.retry_singly = false;
	if (!run_task_or_warn(validate_current_config, &work))
		return work.written;
	foreach_ptr(PgqBroadcastItem, change, changes)
	{
		work.changes = list_make1(change);
		if (!run_task_or_warn(apply_setting_changes, &work))
			refused = lappend(refused, change);
	}
	foreach_ptr(PgqBroadcastItem, setting, work.wanted)
	{
		if (pgq_broadcast_find_item(refused, setting->name) == NULL)
			written = lappend(written, setting);
	}
	foreach_ptr(PgqBroadcastItem, setting, work.written)
	{
		if (pgq_broadcast_find_item(refused, setting->name) != NULL)
			written = lappend(written, setting);
	}
	return written;
}

/* ---- serializing, comparing and writing ---- */

/*
 * Append items to buf in the format of APPLIED_SETTINGS_FILE, which omits the member name.  Appends
 * only the pg_hba.conf rules if "rules" is true, and only the other items otherwise.
 */
void
pgq_settings_serialize(StringInfo buf, const List *items, bool rules)
{
	ListCell   *cell;

	foreach(cell, items)
	{
		PgqBroadcastItem setting = *(const PgqBroadcastItem *) lfirst(cell);

		if ((strcmp(setting.name, PGQ_ITEM_HBA_RULE) == 0) != rules)
			continue;
		setting.member = "";
		pgq_broadcast_append_item(buf, &setting);
	}
}

/*
 * Write the secrets, pg_hba.conf rules and settings in "payload", the serialized cluster-wide
 * configuration, to the local files, and record what was applied.  Then restart if a rolling
 * restart asks this member to.  Any change left over from a test is reverted first.  A failure in
 * any later part does not prevent the others.
 */
static void
apply_payload(const char *payload, const char *prev_payload, const char *source)
{
	const char *member = GetConfigOption("quorum.node_name", false, false);
	List	   *all = pgq_broadcast_parse_items(pstrdup(payload));
	ApplyState	work = {.all = all, .wanted = pgq_settings_for_member(all, member),
	.written = read_applied_items(prev_payload, source)};
	StringInfoData written;

	/* A later revert would undo what we write now. */
	if (!run_task_or_warn(revert_canary_change, &work))
		return;
	initStringInfo(&written);
	(void) run_task_or_warn(apply_secrets, &work);
	pgq_settings_serialize(&written, run_task_or_warn(apply_hba_rules, &work) ? work.all :
						   work.written, true);
	pgq_settings_serialize(&written, apply_valid_settings(work), false);
	if (!pgq_file_replace(APPLIED_SETTINGS_FILE, written.data, written.len))
		pgq_broadcast_request_retry();
	pgq_restart_step_publish_and_restart_if_ours(all, member);
}

/*
 * Return the changes that applying "all", a proposed cluster-wide configuration, would make to
 * postgresql.auto.conf.  *written is set to the items that were last applied on this server.
 *
 * We leave out changes that are already part of the current configuration but that this server has
 * failed to apply.  Otherwise one such setting would make the validation of every later, unrelated
 * change fail.
 */
List *
pgq_settings_compute_auto_conf_changes(const List *all, List **written)
{
	const char *member = GetConfigOption("quorum.node_name", false, false);
	const ConfigVariable *file = pgq_config_read_auto_file();
	List	   *changes;

	*written = read_applied_items(NULL, NULL);
	changes = diff_settings(pgq_settings_for_member(all, member), *written, file);
	foreach_ptr(const PgqBroadcastItem, refused,
				diff_settings(pgq_settings_for_member(pgq_broadcast_last_items(), member),
							  *written, file))
	{
		const PgqBroadcastItem *change = pgq_broadcast_find_item(changes, refused->name);

		if (change != NULL && strcmp(change->version, refused->version) == 0 &&
			strcmp(change->value != NULL ? change->value : "",
				   refused->value != NULL ? refused->value : "") == 0)
			changes = list_delete_ptr(changes, (void *) change);
	}
	return changes;
}

/*
 * Return the value to leave in postgresql.auto.conf when a cluster-wide setting is reset, or NULL
 * to remove the line.
 *
 * The result is NULL except for shared_preload_libraries.  "pg_quorum init" added pg_quorum to that
 * parameter in postgresql.auto.conf, so removing the line could keep the library from being loaded.
 * Unless postgresql.conf lists pg_quorum too, we return its value with pg_quorum appended.
 */
static const char *
value_after_reset(const char *name)
{
	ConfigVariable *first = NULL;
	ConfigVariable *last = NULL;
	const char *libraries;

	if (pg_strcasecmp(name, "shared_preload_libraries") != 0)
		return NULL;
	if (!ParseConfigFile(ConfigFileName, true, NULL, 0, 0, LOG, &first, &last))
		ereport(ERROR,
				(errcode(ERRCODE_CONFIG_FILE_ERROR),
				 errmsg("could not parse contents of file \"%s\"", ConfigFileName)));
	libraries = pgq_config_find_value(first, name);
	if (libraries == NULL || libraries[0] == '\0')
		return "pg_quorum";
	return strstr(libraries, "pg_quorum") != NULL ? NULL : psprintf("%s, pg_quorum", libraries);
}

/*
 * Return the changes that turn the "written" settings into the "wanted" ones.
 *
 * A setting is included if it is new or its value or version differs.  A setting that is no longer
 * wanted is reset, unless "file" (the parsed postgresql.auto.conf) shows that an operator has
 * changed or removed it since.
 */
static List *
diff_settings(const List *wanted, const List *written, const ConfigVariable *file)
{
	List	   *changes = NIL;

	foreach_ptr(PgqBroadcastItem, setting, wanted)
	{
		const PgqBroadcastItem *before = pgq_broadcast_find_item(written, setting->name);

		if (before == NULL || strcmp(before->value, setting->value) != 0 ||
			strcmp(before->version, setting->version) != 0)
			changes = lappend(changes, setting);
	}
	foreach_ptr(const PgqBroadcastItem, before, written)
	{
		const char *file_value = pgq_config_find_value(file, before->name);
		PgqBroadcastItem *removal;

		if (pgq_broadcast_find_item(wanted, before->name) != NULL || file_value == NULL ||
			strcmp(file_value, before->value) != 0)
			continue;
		removal = palloc(sizeof(PgqBroadcastItem));
		*removal = (PgqBroadcastItem) {"", before->name, "", value_after_reset(before->name)};
		changes = lappend(changes, removal);
	}
	return changes;
}

/*
 * Write a list of setting changes to postgresql.auto.conf; a NULL value removes the line.  Raises
 * an error on failure.  The caller must hold AutoFileLock, unless it is the postmaster at startup.
 */
void
pgq_settings_write_auto_conf(const List *changes)
{
	ConfigVariable *first = NULL;

	foreach_ptr(const PgqBroadcastItem, setting, changes)
		first = pgq_config_prepend(setting->name, setting->value, first);
	pgq_config_update_auto_file(first);
}
