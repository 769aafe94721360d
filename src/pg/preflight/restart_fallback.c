/*
 * restart_fallback.c
 *	  A planned restart, and the way back to the old settings when this server is not healthy.
 *
 * What can be tried before a restart is tried (preflight.c).  The rest shows when the server
 * starts: memory that the kernel does not give, a library that ends the server, a standby that does
 * not stream any more.  Nobody may be there to see it.  So the settings that were in force are
 * noted before the restart.  A postmaster that ends by itself, or is not healthy in time, writes
 * them into postgresql.auto.conf and starts once more.  If it does not start with these either,
 * something else is wrong, such as a port that is taken: then the new ones stand there again.
 *
 * The same goes for the next start after common settings were written that wait for one: it may
 * come unplanned, on all hosts at once.  A life that is on trial itself neither ends the trial of
 * the next one nor goes back from it: its worker may start again at any time, after a crash.
 *
 * Not here: whose turn it is (settings/restart_step.c).
 *
 * Rules: H275.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "lib/stringinfo.h"
#include "miscadmin.h"
#include "storage/fd.h"
#include "storage/lwlock.h"
#include "utils/guc.h"
#include "utils/memutils.h"

#include "base/config_file.h"
#include "base/files.h"
#include "base/shmem.h"
#include "base/try_catch.h"
#include "preflight.h"

/*
 * "<number> <seconds> <smaller> <trial>", then a line for each setting: name, tab, value; the name
 * alone for one that has no line of its own
 */
#define FALLBACK_FILE	"pg_quorum/restart"
#define LINE_SIZE	8192

typedef enum FallbackState
{
	FALLBACK_NONE,
	FALLBACK_ARMED,					/* the next boot */
	FALLBACK_REVERTED,				/* the next boot has the old settings; the new ones are noted */
	FALLBACK_TESTING					/* this life; the next one, too, if it ends before it was healthy */
} FallbackState;

typedef struct FallbackFile
{
	PgqRestartStep		step;
	FallbackState		state;
	ConfigVariable *saved_settings;		/* what was in force, or tried */
} FallbackFile;

static bool testing_settings = false;	/* this life, as noted when it began */
static bool testing_listen_addresses = false;
static bool settings_reverted = false;
static bool lowering_limits = false;
static int	health_timeout_s = 0;

/* In the current memory context.  What has no line break only was noted. */
static bool
read_fallback_file(FallbackFile *saved)
{
	FILE	   *file = AllocateFile(FALLBACK_FILE, "r");
	char		line[LINE_SIZE];
	int			lowers_limits = 0;
	int			state = FALLBACK_NONE;
	bool		found;

	memset(saved, 0, sizeof(*saved));
	if (file == NULL)
		return false;
	found = fgets(line, sizeof(line), file) != NULL &&
		sscanf(line, UINT64_FORMAT " %d %d %d", &saved->step.step_id, &saved->step.timeout_s,
			   &lowers_limits, &state) == 4;
	saved->step.lowers_limits = lowers_limits != 0;
	saved->state = (FallbackState) state;
	while (found && fgets(line, sizeof(line), file) != NULL)
	{
		char	   *tab = strchr(line, '\t');
		char	   *end = strchr(line, '\n');
		ConfigVariable *setting;

		if (end == NULL || end == line || tab == line)
			continue;
		*end = '\0';
		if (tab != NULL)
			*tab = '\0';
		setting = palloc0(sizeof(ConfigVariable));
		setting->name = pstrdup(line);
		setting->value = tab != NULL ? pstrdup(tab + 1) : NULL;
		setting->next = saved->saved_settings;
		saved->saved_settings = setting;
	}
	FreeFile(file);
	return found;
}

static bool
write_fallback_file(const PgqRestartStep *step, FallbackState state, const ConfigVariable *saved_settings)
{
	StringInfoData text;

	initStringInfo(&text);
	appendStringInfo(&text, UINT64_FORMAT " %d %d %d\n", step->step_id, step->timeout_s, step->lowers_limits,
					 (int) state);
	for (; saved_settings != NULL; saved_settings = saved_settings->next)
	{
		if (saved_settings->value == NULL)
			appendStringInfo(&text, "%s\n", saved_settings->name);
		else if (strchr(saved_settings->value, '\n') == NULL && strlen(saved_settings->value) < LINE_SIZE / 2)
			appendStringInfo(&text, "%s\t%s\n", saved_settings->name, saved_settings->value);
	}
	return pgq_file_replace(FALLBACK_FILE, text.data, text.len);
}

uint64
pgq_fallback_last_step_id(void)
{
	FallbackFile		saved;

	return read_fallback_file(&saved) ? saved.step.step_id : 0;
}

bool
pgq_fallback_arm_for_step(const PgqRestartStep *step)
{
	return write_fallback_file(step, FALLBACK_ARMED, pgq_config_list_pending_restart());
}

bool
pgq_fallback_record_step_done(const PgqRestartStep *step)
{
	return write_fallback_file(step, FALLBACK_NONE, NULL);
}

/*
 * Only a start that fails goes back, whenever it comes: there is no limit in time.  To release 1.2
 * no seconds would be no time.
 */
void
pgq_fallback_arm_for_next_start(void)
{
	PgqRestartStep		step = {.step_id = pgq_fallback_last_step_id(), .timeout_s = INT_MAX};
	ConfigVariable *saved_settings = pgq_config_list_pending_restart();

	if (saved_settings != NULL)
		(void) write_fallback_file(&step, FALLBACK_ARMED, saved_settings);
}

bool
pgq_fallback_record_step_skipped(const PgqRestartStep *step)
{
	PgqRestartStep		next = {.step_id = step->step_id, .timeout_s = INT_MAX};
	ConfigVariable *saved_settings = pgq_config_list_pending_restart();

	return write_fallback_file(&next, saved_settings != NULL ? FALLBACK_ARMED : FALLBACK_NONE, saved_settings);
}

void
pgq_fallback_init(void)
{
	FallbackFile		saved;

	if (!read_fallback_file(&saved))
		return;
	if (saved.state == FALLBACK_ARMED && write_fallback_file(&saved.step, FALLBACK_TESTING, saved.saved_settings))
		saved.state = FALLBACK_TESTING;
	testing_settings = saved.state == FALLBACK_TESTING;
	for (const ConfigVariable *setting = saved.saved_settings; setting != NULL; setting = setting->next)
		testing_listen_addresses |= strcmp(setting->name, "listen_addresses") == 0;
	testing_listen_addresses &= testing_settings;
	settings_reverted = saved.state == FALLBACK_REVERTED;
	health_timeout_s = saved.step.timeout_s;
	lowering_limits = testing_settings && saved.step.lowers_limits;
	if (lowering_limits)
		SetConfigOption("hot_standby", "off", PGC_POSTMASTER, PGC_S_OVERRIDE);
}

uint64
pgq_fallback_tag_boot_nonce(uint64 nonce)
{
	return settings_reverted ? (nonce & ~UINT64CONST(0xFFFF)) | UINT64CONST(0xBACC) : nonce;
}

bool
pgq_fallback_covers_listen_addresses(void)
{
	return testing_listen_addresses;
}

bool
pgq_fallback_is_lowering_limits(void)
{
	return lowering_limits;
}

typedef struct SettingsSwap
{
	const ConfigVariable *new_values;
	ConfigVariable *old_values;		/* what stood there for the same settings */
} SettingsSwap;

static void
swap_auto_conf_settings(void *argument)
{
	SettingsSwap   *lines = argument;
	const ConfigVariable *file = pgq_config_read_auto_file();

	for (const ConfigVariable *line = lines->new_values; line != NULL; line = line->next)
		lines->old_values = pgq_config_prepend(line->name, pgq_config_find_value(file, line->name),
										   lines->old_values);
	pgq_config_update_auto_file(lines->new_values);
}

/*
 * True when there was something to go back to.  The note keeps that until it is written.  An error
 * in a postmaster that ends cannot be caught, and ends it as well.
 */
static bool
revert_settings(const char *reason)
{
	FallbackFile		saved;
	SettingsSwap	lines = {0};
	const ErrorData *error;
	StringInfoData names;

	if (!read_fallback_file(&saved) || saved.state != FALLBACK_TESTING || saved.saved_settings == NULL)
		return false;
	lines.new_values = saved.saved_settings;
	error = pgq_try_catch(swap_auto_conf_settings, &lines);
	if (error != NULL)
		ereport(WARNING,
				(errmsg("quorum: this server cannot go back to its settings from before the restart"),
				 errdetail("%s.", error->message)));
	if (error != NULL || !write_fallback_file(&saved.step, FALLBACK_REVERTED, lines.old_values))
		return false;
	initStringInfo(&names);
	for (const ConfigVariable *setting = saved.saved_settings; setting != NULL; setting = setting->next)
		appendStringInfo(&names, "%s%s = %s", names.len > 0 ? ", " : "", setting->name,
						 setting->value != NULL ? setting->value : "not set here");
	ereport(WARNING,
			(errmsg("quorum: this server goes back to its settings from before the restart"),
			 errdetail("%s: %s.", reason, names.data),
			 errhint("\"pg_quorum settings -D %s\" shows where members differ.", DataDir)));
	return true;
}

/* The next start tries them once more: nothing was wrong with them. */
static void
reapply_new_settings(void)
{
	FallbackFile		saved;
	SettingsSwap	lines = {0};

	if (!read_fallback_file(&saved) || saved.state != FALLBACK_REVERTED || saved.saved_settings == NULL)
		return;
	lines.new_values = saved.saved_settings;
	saved.step.lowers_limits = false;
	saved.step.timeout_s = INT_MAX;
	if (pgq_try_catch(swap_auto_conf_settings, &lines) == NULL && write_fallback_file(&saved.step, FALLBACK_ARMED, lines.old_values))
		ereport(WARNING,
				(errmsg("quorum: this server keeps its new settings, as it does not start with the old ones either")));
}

bool
pgq_fallback_on_startup_failure(void)
{
	if (settings_reverted)
		reapply_new_settings();
	if (!testing_settings)
		return false;
	testing_settings = false;
	return revert_settings("It did not start with the new ones");
}

/* H242.  A server that is not healthy is still more than one that does not start. */
static bool
can_start_with_old_settings(void)
{
	static char last_problem[QUORUM_REASON_SIZE] = "";
	char		problem[QUORUM_REASON_SIZE];
	FallbackFile		saved;

	if (!read_fallback_file(&saved) || (pgq_preflight_check_config(saved.saved_settings, problem) &&
							  pgq_preflight_check_binary(problem)))
		return true;
	if (strcmp(problem, last_problem) != 0)
		ereport(WARNING,
				(errmsg("quorum: this server is not healthy after a planned restart, and cannot go back to its old settings"),
				 errdetail("It could not start with them: %s.", problem),
				 errhint("Correct that: the server then restarts automatically.")));
	strlcpy(last_problem, problem, sizeof(last_problem));
	return false;
}

/* An ALTER SYSTEM that is under way is waited for until the next step. */
static void
revert_settings_and_restart(void)
{
	MemoryContext caller = CurrentMemoryContext;
	MemoryContext scratch = AllocSetContextCreate(caller, "settings before a restart",
												  ALLOCSET_DEFAULT_SIZES);
	bool		reverted = false;

	MemoryContextSwitchTo(scratch);
	if (can_start_with_old_settings() && LWLockConditionalAcquire(AutoFileLock, LW_EXCLUSIVE))
	{
		testing_settings = false;
		reverted = revert_settings("It was not healthy in time with the new ones");
		LWLockRelease(AutoFileLock);
	}
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(scratch);
	if (reverted)
		pgq_request_restart(PGQ_RESTART_FAST, "it was not healthy in time after a planned restart");
}

/* Replay of what is here takes as long as it takes, whatever the settings are. */
static bool
has_replay_advanced(void)
{
	static XLogRecPtr previous_lsn = InvalidXLogRecPtr;
	XLogRecPtr	now = RecoveryInProgress() ? GetXLogReplayRecPtr(NULL) : previous_lsn;
	bool		more = now > previous_lsn;

	previous_lsn = now;
	return more;
}

void
pgq_fallback_tick(bool healthy, bool has_leader)
{
	static int	waited = 0;
	static bool begun = false;
	FallbackFile		saved;

	/* it runs with the old settings, so the new ones were the reason */
	if (settings_reverted && !begun && read_fallback_file(&saved) && saved.state == FALLBACK_REVERTED)
		(void) pgq_fallback_record_step_done(&saved.step);
	begun = true;
	if (!testing_settings)
		return;
	if (healthy)
	{
		testing_settings = false;
		if (read_fallback_file(&saved) && saved.state == FALLBACK_TESTING)
			(void) pgq_fallback_record_step_done(&saved.step);
	}
	else if (!has_replay_advanced() && has_leader && health_timeout_s > 0 && health_timeout_s < INT_MAX &&
			 ++waited > health_timeout_s)
		revert_settings_and_restart();
}
