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

#define WRITTEN_FILE	"pg_quorum/settings"
#define LOCK_TRIES		100		/* of 10 ms: replay must not wait for a session that is frozen */

/* What the members have in common, and what this one had of it before. */
typedef struct Work
{
	const List *all;
	const List *wanted;			/* settings for this member */
	const List *written;
	const List *changes;		/* of settings, that are taken together */
	bool		again;			/* when that fails, each is tried by itself */
} Work;

static bool succeeds(void (*part) (Work *), Work *work);
static void end_trial(Work *work);
static void apply(const char *text, const char *before, const char *source);
static List *differences(const List *wanted, const List *written, const ConfigVariable *file);
static bool lock_file(void);

void
pgq_settings_apply(const char *text, const char *before, const char *source)
{
	MemoryContext caller = CurrentMemoryContext;
	MemoryContext scratch = AllocSetContextCreate(TopMemoryContext, "common settings",
												  ALLOCSET_DEFAULT_SIZES);
	bool		boots = MyProcPid == PostmasterPid;

	MemoryContextSwitchTo(scratch);
	if (text == NULL)
		(void) succeeds(end_trial, NULL);
	else if (boots || lock_file())
	{
		apply(text, before, source);
		if (!boots)
			LWLockRelease(AutoFileLock);
	}
	else
		ereport(WARNING,
				(errmsg("quorum: common settings are not written: an ALTER SYSTEM is under way"),
				 errhint("They are written with the next change, or when this server starts again.")));
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(scratch);
}

typedef struct Part
{
	void		(*run) (Work *work);
	Work	   *work;
} Part;

static void
run(void *argument)
{
	const Part *part = argument;

	part->run(part->work);
}

/* False, and a warning, when it has failed: the other parts do not depend on it. */
static bool
succeeds(void (*part) (Work *), Work *work)
{
	const ErrorData *error = pgq_try_catch(run, &(Part) {part, work});

	if (error != NULL)
		ereport(work != NULL && work->again ? DEBUG1 : WARNING,
				(errcode(error->sqlerrcode),
				 errmsg("quorum: this server keeps its settings instead of the common ones"),
				 errdetail("%s%s%s", error->message, error->detail ? ": " : ".",
						   error->detail ? error->detail : ""),
				 errhint("quorum.settings has the common ones.")));
	return error == NULL;
}

static bool
lock_file(void)
{
	for (int i = 0; i < LOCK_TRIES; i++)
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
	return name[0] != '(' && strcmp(name, PGQ_ITEM_RULE) != 0;
}

/* A value of the member's own beats the common one. */
List *
pgq_settings_for(const List *all, const char *member)
{
	const char *const whose[] = {member, ""};
	List	   *found = NIL;

	for (int i = 0; i < (int) lengthof(whose); i++)
	{
		ListCell   *cell;

		foreach(cell, all)
		{
			PgqItem *setting = lfirst(cell);

			if (strcmp(setting->member, whose[i]) == 0 &&
				is_setting(setting->name) &&
				pgq_items_find(found, setting->name) == NULL)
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
read_written(const char *before, const char *source)
{
	char	   *text = pgq_text_file_read(WRITTEN_FILE);
	const ConfigVariable *file;
	List	   *written = NIL;
	ListCell   *cell;

	if (text != NULL)
		return pgq_items_parse(text);
	if (before == NULL)
		return NIL;
	file = pgq_config_read_auto_file();
	foreach(cell, pgq_settings_for(pgq_items_parse(pstrdup(before)), source))
	{
		PgqItem    *setting = lfirst(cell);
		const char *there = pgq_config_find_value(file, setting->name);

		if (there != NULL && strcmp(there, setting->value) == 0)
			written = lappend(written, setting);
	}
	return written;
}

static void
reload(const char *what)
{
	ereport(LOG, (errmsg("quorum: common %s have changed", what)));
	(void) kill(PostmasterPid, SIGHUP);
}

/* ---- the parts ------------------------------------------------------------------------------- */

static void
end_trial(Work *work)
{
	(void) work;
	pgq_trying_end();
}

static void
take_secrets(Work *work)
{
	if (pgq_rotation_take(work->all))
		reload("secrets");
}

static void
take_rules(Work *work)
{
	if (pgq_hba_file_keep(work->all, work->written))
		reload("access rules");
}

static void
take_settings(Work *work)
{
	/* in the postmaster, too: it has read its files before, and the next start would fail */
	pgq_settings_try(work->changes);
	pgq_settings_write(work->changes);
	pgq_trial_boot_expect();
	reload("settings");
}

static void
require_own_files(Work *work)
{
	(void) work;
	pgq_settings_try(NIL);
}

/* Also an error when somebody has spoiled the file. */
static void
find_changes(Work *work)
{
	work->changes = differences(work->wanted, work->written, pgq_config_read_auto_file());
}

/*
 * All at once, as one may need another.  When this host cannot use one of them it takes those that
 * it can.  Returns what has been written here then.
 */
static const List *
take_possible(Work work)
{
	const List *changes;
	List	   *refused = NIL;
	List	   *written = NIL;
	ListCell   *cell;

	if (!succeeds(find_changes, &work))
		return work.written;
	changes = work.changes;
	work.again = list_length(changes) > 1;
	if (changes == NIL || succeeds(take_settings, &work))
		return work.wanted;
	if (!work.again)
		return work.written;
	work.again = false;
	if (!succeeds(require_own_files, &work))
		return work.written;
	foreach(cell, changes)
	{
		work.changes = list_make1(lfirst(cell));
		if (!succeeds(take_settings, &work))
			refused = lappend(refused, lfirst(cell));
	}
	foreach(cell, work.wanted)
	{
		PgqItem    *setting = lfirst(cell);

		if (pgq_items_find(refused, setting->name) == NULL)
			written = lappend(written, setting);
	}
	foreach(cell, work.written)
	{
		PgqItem    *setting = lfirst(cell);

		if (pgq_items_find(refused, setting->name) != NULL)
			written = lappend(written, setting);
	}
	return written;
}

/* ---------------------------------------------------------------------------------------------- */

void
pgq_settings_list(StringInfo text, const List *settings, bool rules)
{
	ListCell   *cell;

	foreach(cell, settings)
	{
		PgqItem		setting = *(const PgqItem *) lfirst(cell);

		if ((strcmp(setting.name, PGQ_ITEM_RULE) == 0) != rules)
			continue;
		setting.member = "";
		pgq_items_append(text, &setting);
	}
}

static void
apply(const char *text, const char *before, const char *source)
{
	const char *member = GetConfigOption("quorum.node_name", false, false);
	List	   *all = pgq_items_parse(pstrdup(text));
	Work		work = {.all = all, .wanted = pgq_settings_for(all, member),
	.written = read_written(before, source)};
	StringInfoData written;

	(void) succeeds(end_trial, &work);
	initStringInfo(&written);
	(void) succeeds(take_secrets, &work);
	pgq_settings_list(&written, succeeds(take_rules, &work) ? work.all : work.written, true);
	pgq_settings_list(&written, take_possible(work), false);
	(void) pgq_file_replace(WRITTEN_FILE, written.data, written.len);
	pgq_turn_take(all, member);
}

List *
pgq_settings_changes(const List *all, List **written)
{
	const char *member = GetConfigOption("quorum.node_name", false, false);
	const ConfigVariable *file = pgq_config_read_auto_file();
	List	   *changes;
	ListCell   *cell;

	*written = read_written(NULL, NULL);
	changes = differences(pgq_settings_for(all, member), *written, file);
	foreach(cell, differences(pgq_settings_for(pgq_broadcast_said(), member), *written, file))
	{
		const PgqItem *refused = lfirst(cell);
		const PgqItem *change = pgq_items_find(changes, refused->name);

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
value_behind(const char *name)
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
differences(const List *wanted, const List *written, const ConfigVariable *file)
{
	List	   *changes = NIL;
	ListCell   *cell;

	foreach(cell, wanted)
	{
		PgqItem *setting = lfirst(cell);
		const PgqItem *before = pgq_items_find(written, setting->name);

		if (before == NULL || strcmp(before->value, setting->value) != 0 ||
			strcmp(before->version, setting->version) != 0)
			changes = lappend(changes, setting);
	}
	foreach(cell, written)
	{
		const PgqItem *before = lfirst(cell);
		const char *there = pgq_config_find_value(file, before->name);
		PgqItem *gone;

		if (pgq_items_find(wanted, before->name) != NULL || there == NULL ||
			strcmp(there, before->value) != 0)
			continue;
		gone = palloc(sizeof(PgqItem));
		*gone = (PgqItem) {"", before->name, "", value_behind(before->name)};
		changes = lappend(changes, gone);
	}
	return changes;
}

void
pgq_settings_write(const List *changes)
{
	ConfigVariable *first = NULL;
	ListCell   *cell;

	foreach(cell, changes)
	{
		const PgqItem *setting = lfirst(cell);

		first = pgq_config_prepend(setting->name, setting->value, first);
	}
	pgq_config_update_auto_file(first);
}
