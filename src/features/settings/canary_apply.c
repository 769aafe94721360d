/*
 * canary_apply.c
 *	  Common settings, access rules and secrets that are in force on this member for a trial.
 *
 * The leader has them tried here before it tells all members (canary.c).  They are written as those
 * that the WAL brings, and the way back is in a file before.  The session that the leader has here
 * goes back when it ends, whatever common settings come next does so first, and so does a server
 * that starts.
 *
 * The text is sealed with the secret of the cluster: whoever may call the function can try nothing
 * of his own.
 */
#include "postgres.h"

#include <signal.h>

#include "datatype/timestamp.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "storage/lwlock.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/timestamp.h"

#include "base/config_file.h"
#include "base/files.h"
#include "preflight/preflight.h"
#include "settings.h"
#include "sql/sql.h"

PG_FUNCTION_INFO_V1(pgq_settings_trial);

#define BEFORE_FILE		"pg_quorum/trying"	/* settings and rules from before, as in payload.c */
#define STEP_US			UINT64CONST(3000000)
#define STEP_MS			20
#define GONE			"gone"				/* version of a setting that had no line */
#define RULES			"(rules)"			/* an item: access rules were tried, too */

static bool tries = false;		/* this session */
static char *secrets = NULL;	/* among them: as in rotation_apply.c */

static void
append_before(StringInfo text, const List *changes)
{
	const ConfigVariable *file = pgq_config_read_auto_file();
	ListCell   *cell;

	foreach(cell, changes)
	{
		const PgqItem *change = lfirst(cell);
		const char *there = pgq_config_find_value(file, change->name);
		PgqItem	before = {"", change->name, there != NULL ? "" : GONE, there != NULL ? there : ""};

		pgq_items_append(text, &before);
	}
}

/* The caller has the lock, if there are others. */
void
pgq_trying_end(void)
{
	char	   *text = pgq_text_file_read(BEFORE_FILE);
	List	   *before = text != NULL ? pgq_items_parse(text) : NIL;
	List	   *changes = NIL;
	const char *old_secrets = NULL;
	ListCell   *cell;

	if (text == NULL)
		return;
	foreach(cell, before)
	{
		PgqItem *setting = lfirst(cell);

		if (strcmp(setting->version, GONE) == 0)
			setting->value = NULL;
		if (strcmp(setting->name, PGQ_ITEM_SECRETS) == 0)
			old_secrets = setting->value;
		else if (strcmp(setting->name, PGQ_ITEM_RULE) != 0 && strcmp(setting->name, RULES) != 0)
			changes = lappend(changes, setting);
	}
	if (changes != NIL)
		pgq_settings_write(changes);
	if (pgq_items_find(before, RULES) != NULL)
		(void) pgq_hba_file_keep(before, NIL);
	if (old_secrets != NULL)
		pgq_rotation_go_back(old_secrets);
	(void) pgq_file_remove(BEFORE_FILE);
	(void) kill(PostmasterPid, SIGHUP);
}

static void
end_with_session(int code, Datum arg)
{
	(void) code;
	(void) arg;
	if (!tries)
		return;
	tries = false;
	secrets = NULL;
	LWLockAcquire(AutoFileLock, LW_EXCLUSIVE);
	pgq_trying_end();
	LWLockRelease(AutoFileLock);
}

/*
 * The way back is sealed with the secret that is in use, so no step of new secrets is tried before
 * the last one is in force.  That one may have come a moment ago.
 */
static void
require_step_before(const char *text)
{
	const PgqItem *fresh = pgq_items_find(pgq_items_parse(pstrdup(text)), PGQ_ITEM_SECRETS);
	uint64		until = pgq_now_mono() + STEP_US;

	while (fresh != NULL && (int) pgq_rotation_here(fresh->value) + 1 < atoi(fresh->value))
	{
		if (pgq_now_mono() > until)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("this server has not taken the step before")));
		pgq_latch_sleep(STEP_MS);
	}
}

/* False when the change makes no difference here.  An error when this server cannot use it. */
static bool
begin(const char *text)
{
	List	   *all = pgq_items_parse(pstrdup(text));
	List	   *written;
	List	   *changes;
	const PgqItem *fresh = pgq_items_find(all, PGQ_ITEM_SECRETS);
	bool		rules;
	StringInfoData before;
	char		problem[QUORUM_REASON_SIZE];

	pgq_trying_end();

	/* what somebody has spoiled here is no fault of the change: another member is asked */
	if (!pgq_start_possible_with(NULL, problem))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this server could not start with its files as they are"),
				 errdetail("%s.", problem)));
	changes = pgq_settings_changes(all, &written);
	pgq_settings_try(changes);
	rules = !pgq_hba_same(all, written) && !pgq_hba_same(all, pgq_broadcast_said());
	if (rules)
		pgq_hba_file_try_all(all);
	if (fresh != NULL && (int) pgq_rotation_here(fresh->value) >= atoi(fresh->value))
		fresh = NULL;
	if (changes == NIL && fresh == NULL && !rules)
		return false;
	initStringInfo(&before);
	append_before(&before, changes);
	if (rules)
	{
		pgq_items_append(&before, &(PgqItem) {"", RULES, "", ""});
		pgq_hba_file_list(&before);
	}
	if (fresh != NULL)
		pgq_items_append(&before, &(PgqItem) {"", PGQ_ITEM_SECRETS, "", pgq_rotation_before()});
	if (!pgq_file_replace(BEFORE_FILE, before.data, before.len))
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not write file \"%s\"", BEFORE_FILE)));
	tries = true;
	if (changes != NIL)
		pgq_settings_write(changes);
	if (rules)
		(void) pgq_hba_file_keep(all, written);
	if (fresh != NULL && pgq_rotation_write(fresh->value))
		secrets = MemoryContextStrdup(TopMemoryContext, fresh->value);
	(void) kill(PostmasterPid, SIGHUP);
	return true;
}

/* An error when new secrets did not work here; all that was tried has gone then, too. */
static void
end_trial(void)
{
	char		problem[QUORUM_REASON_SIZE] = "";
	bool		works = secrets == NULL || pgq_rotation_works(secrets, problem);

	end_with_session(0, (Datum) 0);
	if (!works)
		ereport(ERROR,
				(errcode(ERRCODE_CONFIG_FILE_ERROR),
				 errmsg("this server cannot use the new secrets"),
				 errdetail("%s", problem)));
}

/*
 * quorum.settings_trial(sealed text): in force until it is called with NULL, or the session ends.
 * Returns when this server had read its files last, in microseconds; null: nothing is different.
 */
Datum
pgq_settings_trial(PG_FUNCTION_ARGS)
{
	static bool registered = false;
	char	   *told = PG_ARGISNULL(0) ? NULL : pgq_unseal(text_to_cstring(PG_GETARG_TEXT_PP(0)));
	int64		loaded = PgReloadTime + (POSTGRES_EPOCH_JDATE - UNIX_EPOCH_JDATE) * USECS_PER_DAY;
	bool		differs;

	if (PG_ARGISNULL(0))
	{
		end_trial();
		PG_RETURN_NULL();
	}
	if (told == NULL || atoi(told) != MyProcPid || strchr(told, '\n') == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("only the leader of this cluster may try common settings here")));
	if (!registered)
		before_shmem_exit(end_with_session, (Datum) 0);
	registered = true;
	require_step_before(strchr(told, '\n') + 1);
	LWLockAcquire(AutoFileLock, LW_EXCLUSIVE);
	differs = begin(strchr(told, '\n') + 1);
	LWLockRelease(AutoFileLock);
	if (!differs)
		PG_RETURN_NULL();
	PG_RETURN_INT64(loaded);
}
