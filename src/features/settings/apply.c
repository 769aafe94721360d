/*
 * apply.c
 *	  Writes what has changed of the common settings into postgresql.auto.conf of this server.
 *
 * pg_quorum/settings has what was written before.  Only a difference to that is written: what
 * somebody has changed here by hand since stays until the common value changes, too.
 *
 * Not here: how a member hears of them (record.c), who may set them (settings.c).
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
#define LOCK_ATTEMPTS		100		/* of 10 ms: replay must not wait for a session that is frozen */

/* What the members have in common, and what this one had of it before. */
typedef struct ApplyState
{
	const List *all;
	const List *wanted;			/* settings for this member */
	const List *written;
	const List *changes;		/* of settings, that are taken together */
	bool		retry_singly;			/* when that fails, each is tried by itself */
} ApplyState;

static bool run_task_or_warn(void (*task) (ApplyState *), ApplyState *work);
static void revert_canary_change(ApplyState *work);
static void apply_payload(const char *payload, const char *prev_payload, const char *source);
static List *diff_settings(const List *wanted, const List *written, const ConfigVariable *file);
static bool try_lock_auto_conf(void);

void
pgq_settings_apply(const char *payload, const char *prev_payload, const char *source)
{
	MemoryContext caller = CurrentMemoryContext;
	MemoryContext scratch = AllocSetContextCreate(TopMemoryContext, "common settings",
												  ALLOCSET_DEFAULT_SIZES);
	bool		in_postmaster = MyProcPid == PostmasterPid;

	MemoryContextSwitchTo(scratch);
	if (payload == NULL)
		(void) run_task_or_warn(revert_canary_change, NULL);
	else if (in_postmaster || try_lock_auto_conf())
	{
		apply_payload(payload, prev_payload, source);
		if (!in_postmaster)
			LWLockRelease(AutoFileLock);
	}
	else
		ereport(WARNING,
				(errmsg("quorum: common settings are not written: an ALTER SYSTEM is under way"),
				 errhint("They are written with the next change, or when this server starts again.")));
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(scratch);
}

typedef struct TaskCall
{
	void		(*run) (ApplyState *work);
	ApplyState	   *work;
} TaskCall;

static void
invoke_task(void *argument)
{
	const TaskCall *call = argument;

	call->run(call->work);
}

/* False, and a warning, when it has failed: the other parts do not depend on it. */
static bool
run_task_or_warn(void (*task) (ApplyState *), ApplyState *work)
{
	const ErrorData *error = pgq_try_catch(invoke_task, &(TaskCall) {task, work});

	if (error != NULL)
		ereport(work != NULL && work->retry_singly ? DEBUG1 : WARNING,
				(errcode(error->sqlerrcode),
				 errmsg("quorum: this server keeps its settings instead of the common ones"),
				 errdetail("%s%s%s", error->message, error->detail ? ": " : ".",
						   error->detail ? error->detail : ""),
				 errhint("quorum.settings has the common ones.")));
	return error == NULL;
}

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

static bool
is_setting(const char *name)
{
	return name[0] != '(' && strcmp(name, PGQ_ITEM_HBA_RULE) != 0;
}

/* A value of the member's own beats the common one. */
List *
pgq_settings_for_member(const List *all, const char *member)
{
	const char *const scopes[] = {member, ""};
	List	   *found = NIL;

	for (int i = 0; i < (int) lengthof(scopes); i++)
	{
		ListCell   *cell;

		foreach(cell, all)
		{
			PgqBroadcastItem *setting = lfirst(cell);

			if (strcmp(setting->member, scopes[i]) == 0 &&
				is_setting(setting->name) &&
				pgq_broadcast_find_item(found, setting->name) == NULL)
				found = lappend(found, setting);
		}
	}
	return found;
}

/*
 * A copy has what its source had written, unless it has kept a file of its own: a host that began
 * with an old backup may have to be cloned before it has heard of anything.
 */
static List *
read_applied_items(const char *prev_payload, const char *source)
{
	char	   *text = pgq_text_file_read(APPLIED_SETTINGS_FILE);
	const ConfigVariable *file;
	List	   *written = NIL;
	ListCell   *cell;

	if (text != NULL)
		return pgq_broadcast_parse_items(text);
	if (prev_payload == NULL)
		return NIL;
	file = pgq_config_read_auto_file();
	foreach(cell, pgq_settings_for_member(pgq_broadcast_parse_items(pstrdup(prev_payload)), source))
	{
		PgqBroadcastItem    *setting = lfirst(cell);
		const char *file_value = pgq_config_find_value(file, setting->name);

		if (file_value != NULL && strcmp(file_value, setting->value) == 0)
			written = lappend(written, setting);
	}
	return written;
}

static void
request_config_reload(const char *what)
{
	ereport(LOG, (errmsg("quorum: common %s have changed", what)));
	(void) kill(PostmasterPid, SIGHUP);
}

/* ---- the parts ------------------------------------------------------------------------------- */

static void
revert_canary_change(ApplyState *work)
{
	(void) work;
	pgq_canary_revert();
}

static void
apply_secrets(ApplyState *work)
{
	if (pgq_rotation_apply(work->all))
		request_config_reload("secrets");
}

static void
apply_hba_rules(ApplyState *work)
{
	if (pgq_hba_file_write_rules(work->all, work->written))
		request_config_reload("access rules");
}

static void
apply_setting_changes(ApplyState *work)
{
	/* in the postmaster, too: it has read its files before, and the next start would fail */
	pgq_settings_validate(work->changes);
	pgq_settings_write_auto_conf(work->changes);
	pgq_fallback_arm_for_next_start();
	request_config_reload("settings");
}

static void
validate_current_config(ApplyState *work)
{
	(void) work;
	pgq_settings_validate(NIL);
}

/* Also an error when somebody has spoiled the file. */
static void
compute_setting_changes(ApplyState *work)
{
	work->changes = diff_settings(work->wanted, work->written, pgq_config_read_auto_file());
}

/*
 * All at once, as one may need another.  When this host cannot use one of them it takes those that
 * it can.  Returns what has been written here then.
 */
static const List *
apply_valid_settings(ApplyState work)
{
	const List *changes;
	List	   *refused = NIL;
	List	   *written = NIL;
	ListCell   *cell;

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
	foreach(cell, changes)
	{
		work.changes = list_make1(lfirst(cell));
		if (!run_task_or_warn(apply_setting_changes, &work))
			refused = lappend(refused, lfirst(cell));
	}
	foreach(cell, work.wanted)
	{
		PgqBroadcastItem    *setting = lfirst(cell);

		if (pgq_broadcast_find_item(refused, setting->name) == NULL)
			written = lappend(written, setting);
	}
	foreach(cell, work.written)
	{
		PgqBroadcastItem    *setting = lfirst(cell);

		if (pgq_broadcast_find_item(refused, setting->name) != NULL)
			written = lappend(written, setting);
	}
	return written;
}

/* ---------------------------------------------------------------------------------------------- */

void
pgq_settings_serialize(StringInfo buf, const List *items, bool rules)
{
	ListCell   *cell;

	foreach(cell, items)
	{
		PgqBroadcastItem		setting = *(const PgqBroadcastItem *) lfirst(cell);

		if ((strcmp(setting.name, PGQ_ITEM_HBA_RULE) == 0) != rules)
			continue;
		setting.member = "";
		pgq_broadcast_append_item(buf, &setting);
	}
}

static void
apply_payload(const char *payload, const char *prev_payload, const char *source)
{
	const char *member = GetConfigOption("quorum.node_name", false, false);
	List	   *all = pgq_broadcast_parse_items(pstrdup(payload));
	ApplyState		work = {.all = all, .wanted = pgq_settings_for_member(all, member),
	.written = read_applied_items(prev_payload, source)};
	StringInfoData written;

	(void) run_task_or_warn(revert_canary_change, &work);
	initStringInfo(&written);
	(void) run_task_or_warn(apply_secrets, &work);
	pgq_settings_serialize(&written, run_task_or_warn(apply_hba_rules, &work) ? work.all : work.written, true);
	pgq_settings_serialize(&written, apply_valid_settings(work), false);
	(void) pgq_file_replace(APPLIED_SETTINGS_FILE, written.data, written.len);
	pgq_restart_step_apply(all, member);
}

List *
pgq_settings_compute_changes(const List *all, List **written)
{
	const char *member = GetConfigOption("quorum.node_name", false, false);
	const ConfigVariable *file = pgq_config_read_auto_file();
	List	   *changes;
	ListCell   *cell;

	*written = read_applied_items(NULL, NULL);
	changes = diff_settings(pgq_settings_for_member(all, member), *written, file);
	foreach(cell, diff_settings(pgq_settings_for_member(pgq_broadcast_last_items(), member), *written, file))
	{
		const PgqBroadcastItem *refused = lfirst(cell);
		const PgqBroadcastItem *change = pgq_broadcast_find_item(changes, refused->name);

		if (change != NULL && strcmp(change->version, refused->version) == 0 &&
			strcmp(change->value != NULL ? change->value : "",
				   refused->value != NULL ? refused->value : "") == 0)
			changes = list_delete_ptr(changes, (void *) change);
	}
	return changes;
}

/*
 * What stands here in the place of a common value that has ended; NULL = no line.  Without the
 * library, which "pg_quorum init" had written into the same line, the server would be no member.
 */
static const char *
value_after_reset(const char *name)
{
	ConfigVariable *first = NULL;
	ConfigVariable *last = NULL;
	const char *libraries;

	if (pg_strcasecmp(name, "shared_preload_libraries") != 0)
		return NULL;
	(void) ParseConfigFile(ConfigFileName, true, NULL, 0, 0, DEBUG1, &first, &last);
	libraries = pgq_config_find_value(first, name);
	if (libraries == NULL || libraries[0] == '\0')
		return "pg_quorum";
	return strstr(libraries, "pg_quorum") != NULL ? NULL : psprintf("%s, pg_quorum", libraries);
}

/* What has ended goes, unless somebody has written another value there. */
static List *
diff_settings(const List *wanted, const List *written, const ConfigVariable *file)
{
	List	   *changes = NIL;
	ListCell   *cell;

	foreach(cell, wanted)
	{
		PgqBroadcastItem *setting = lfirst(cell);
		const PgqBroadcastItem *before = pgq_broadcast_find_item(written, setting->name);

		if (before == NULL || strcmp(before->value, setting->value) != 0 ||
			strcmp(before->version, setting->version) != 0)
			changes = lappend(changes, setting);
	}
	foreach(cell, written)
	{
		const PgqBroadcastItem *before = lfirst(cell);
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

void
pgq_settings_write_auto_conf(const List *changes)
{
	ConfigVariable *first = NULL;
	ListCell   *cell;

	foreach(cell, changes)
	{
		const PgqBroadcastItem *setting = lfirst(cell);

		first = pgq_config_prepend(setting->name, setting->value, first);
	}
	pgq_config_update_auto_file(first);
}
