/*
 * fallback_settings.c
 *	  Restart with new settings, and revert them if the server does not become healthy.
 *
 * Some problems escape preflight.c and appear only at startup: the kernel refuses the memory, a
 * library crashes, or the standby no longer streams.  No operator may be present (hazard H275).
 * Before a planned restart we therefore save the old values of the pending settings in a file.  If
 * the postmaster then fails, or the server is not healthy in time, the old values are written to
 * postgresql.auto.conf and the server starts again.  If that start fails too, the cause is
 * something else, such as a port in use, and the new values are restored.
 *
 * The fallback is also armed whenever cluster-wide settings that need a restart are written,
 * because the next start may be unplanned and hit all hosts at once.  An incarnation that is
 * testing settings changes the file only while it is in state FALLBACK_TESTING.  It thus leaves
 * alone a fallback that was armed for the next start, even if its quorum worker restarts after a
 * crash.
 *
 * The postmaster reads the file at startup, and its children inherit the result.  The quorum worker
 * monitors health.  settings/rolling_restart_step.c decides which member restarts.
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
 * File with the settings to go back to if a restart with new settings fails.  The first line is
 * "<step_id> <timeout_s> <lowers_limits> <state>".  Each further line holds a setting's name, a tab
 * and its value, or only the name if the setting is to be removed from postgresql.auto.conf.
 */
#define FALLBACK_FILE	"pg_quorum/restart"
#define LINE_SIZE		8192

typedef enum FallbackState
{
	FALLBACK_NONE,
	FALLBACK_ARMED,				/* the next start tests the new settings */
	FALLBACK_REVERTED,			/* the old settings were restored; the file holds the new ones */
	FALLBACK_TESTING			/* the server runs on trial with the new settings; lasts across
								 * restarts until it is healthy */
} FallbackState;

typedef struct FallbackFile
{
	PgqRestartStep step;
	FallbackState state;
	ConfigVariable *saved_settings;	/* the old values, or the new ones in state FALLBACK_REVERTED */
} FallbackFile;

static bool testing_settings = false;	/* from the file, as read at postmaster start */
static bool testing_listen_addresses = false;
static bool settings_reverted = false;
static bool lowering_limits = false;
static int	health_timeout_s = 0;

/*
 * Read the fallback file, allocating in the current memory context.  Returns false if it is missing
 * or its first line is invalid.  Incomplete setting lines are ignored.  Raises read errors.
 */
static bool
read_fallback_file(FallbackFile *saved)
{
	FILE	   *file = AllocateFile(FALLBACK_FILE, "r");
	char		line[LINE_SIZE];
	int			lowers_limits = 0;
	int			state = FALLBACK_NONE;
	bool		found;
	bool		failed;

	memset(saved, 0, sizeof(*saved));
	if (file == NULL && errno != ENOENT)
		pgq_file_fail("open file", FALLBACK_FILE);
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

		if (end == NULL || end == line || tab == line)
			continue;
		*end = '\0';
		if (tab != NULL)
			*tab = '\0';
		saved->saved_settings = pgq_config_prepend(line, tab != NULL ? tab + 1 : NULL,
												   saved->saved_settings);
	}
	failed = ferror(file);
	FreeFile(file);
	if (failed)
		pgq_file_fail("read file", FALLBACK_FILE);
	return found;
}

/*
 * Atomically replace the fallback file.  Values that contain a newline or are too long are left
 * out.  Returns false if the write fails.
 */
static bool
write_fallback_file(const PgqRestartStep *step, FallbackState state,
					const ConfigVariable *saved_settings)
{
	StringInfoData text;

	initStringInfo(&text);
	appendStringInfo(&text, UINT64_FORMAT " %d %d %d\n", step->step_id, step->timeout_s, step->lowers_limits,
					 (int) state);
	for (; saved_settings != NULL; saved_settings = saved_settings->next)
	{
		if (saved_settings->value == NULL)
			appendStringInfo(&text, "%s\n", saved_settings->name);
		else if (strchr(saved_settings->value, '\n') == NULL &&
				 strlen(saved_settings->value) < LINE_SIZE / 2)
			appendStringInfo(&text, "%s\t%s\n", saved_settings->name, saved_settings->value);
	}
	return pgq_file_replace(FALLBACK_FILE, text.data, text.len);
}

/*
 * Return the ID of the last rolling restart step that this server has handled, or 0 if there is
 * none.
 */
uint64
pgq_fallback_last_step_id(void)
{
	FallbackFile saved;

	return read_fallback_file(&saved) ? saved.step.step_id : 0;
}

/*
 * Save the current values of the settings that await a restart, so that they can be restored if the
 * restart for this step fails.  Returns false, after logging the error, if the file cannot be
 * written.
 */
bool
pgq_fallback_save_settings_for_restart_step(const PgqRestartStep *step)
{
	return write_fallback_file(step, FALLBACK_ARMED, pgq_config_list_pending_restart());
}

/*
 * Record the rolling restart step as done, with no settings to revert.  This is also used if the
 * server learns of its step while it is starting anyway.  Returns false if the file cannot be
 * written.
 */
bool
pgq_fallback_record_step_done(const PgqRestartStep *step)
{
	return write_fallback_file(step, FALLBACK_NONE, NULL);
}

/*
 * Save the current values of the settings that await a restart, to be restored if the next start
 * fails, whenever it happens.  Called after cluster-wide settings were written.
 *
 * Unlike in a rolling restart, the server has no time limit for becoming healthy.  We store "no
 * limit" as INT_MAX.
 */
void
pgq_fallback_save_settings_for_next_start(void)
{
	PgqRestartStep step = {.step_id = pgq_fallback_last_step_id(), .timeout_s = INT_MAX};
	ConfigVariable *saved_settings = pgq_config_list_pending_restart();

	if (saved_settings != NULL)
		(void) write_fallback_file(&step, FALLBACK_ARMED, saved_settings);
}

/*
 * Record a rolling restart step for which this server did not restart.  If some settings still
 * await a restart, their current values are saved, to be restored if the next start fails.  That
 * start has no time limit for becoming healthy.  Returns false if the file cannot be written.
 */
bool
pgq_fallback_record_step_skipped(const PgqRestartStep *step)
{
	PgqRestartStep next = {.step_id = step->step_id, .timeout_s = INT_MAX};
	ConfigVariable *saved_settings = pgq_config_list_pending_restart();

	return write_fallback_file(&next, saved_settings != NULL ? FALLBACK_ARMED : FALLBACK_NONE,
							   saved_settings);
}

/*
 * Read FALLBACK_FILE.  If old settings were saved for this start, record that the server now runs
 * on trial with the new ones.  Called from _PG_init() in the postmaster.
 *
 * If the restart lowers settings such as max_connections, hot_standby is forced off, because a hot
 * standby refuses values below the primary's.
 */
void
pgq_fallback_begin_settings_trial_if_armed(void)
{
	FallbackFile saved;

	if (!read_fallback_file(&saved))
		return;
	if (saved.state == FALLBACK_ARMED &&
		write_fallback_file(&saved.step, FALLBACK_TESTING, saved.saved_settings))
		saved.state = FALLBACK_TESTING;
	testing_settings = saved.state == FALLBACK_TESTING;
	for (const ConfigVariable *setting = saved.saved_settings; setting != NULL;
		 setting = setting->next)
		testing_listen_addresses |= strcmp(setting->name, "listen_addresses") == 0;
	testing_listen_addresses &= testing_settings;
	settings_reverted = saved.state == FALLBACK_REVERTED;
	health_timeout_s = saved.step.timeout_s;
	lowering_limits = testing_settings && saved.step.lowers_limits;
	if (lowering_limits)
		SetConfigOption("hot_standby", "off", PGC_POSTMASTER, PGC_S_OVERRIDE);
}

/*
 * Return "nonce", the value that identifies this run of the server.  If the server started with
 * reverted settings after a failed restart, the low 16 bits are replaced so that other members can
 * tell (see PGQ_NONCE_SHOWS_FALLBACK()).
 */
uint64
pgq_fallback_boot_nonce_with_revert_tag(uint64 nonce)
{
	return settings_reverted ? (nonce & ~UINT64CONST(0xFFFF)) | UINT64CONST(0xBACC) : nonce;
}

/*
 * Return true if the server was started on trial with a new value of listen_addresses, which will
 * be reverted if the startup fails.
 */
bool
pgq_fallback_is_testing_listen_addresses(void)
{
	return testing_listen_addresses;
}

/*
 * Return true if the server was started with hot_standby forced off in order to lower settings such
 * as max_connections.
 */
bool
pgq_fallback_is_lowering_limits(void)
{
	return lowering_limits;
}

/* Argument of swap_auto_conf_settings(). */
typedef struct SettingsSwap
{
	const ConfigVariable *new_values;
	ConfigVariable *old_values;	/* output: previous values of the same settings */
} SettingsSwap;

/*
 * Write new_values to postgresql.auto.conf and return the values that they replace in old_values.
 * Raises an error if the file cannot be written.
 */
static void
swap_auto_conf_settings(void *argument)
{
	SettingsSwap *lines = argument;
	const ConfigVariable *file = pgq_config_read_auto_file();

	for (const ConfigVariable *line = lines->new_values; line != NULL; line = line->next)
		lines->old_values = pgq_config_prepend(line->name, pgq_config_find_value(file, line->name),
											   lines->old_values);
	pgq_config_update_auto_file(lines->new_values);
}

/*
 * After a failed restart with new settings, write the saved old settings to postgresql.auto.conf,
 * and log a warning with "reason".  Returns false if there is nothing to revert or a write fails.
 *
 * FALLBACK_FILE must keep the old values until postgresql.auto.conf has been written, because we
 * may not survive that write: in an exiting postmaster, an error cannot be caught and terminates
 * the process.
 */
static bool
revert_settings(const char *reason)
{
	FallbackFile saved;
	SettingsSwap lines = {0};
	const ErrorData *error;
	StringInfoData names;

	if (!read_fallback_file(&saved) || saved.state != FALLBACK_TESTING ||
		saved.saved_settings == NULL)
		return false;
	lines.new_values = saved.saved_settings;
	error = pgq_try_catch(swap_auto_conf_settings, &lines);
	if (error != NULL)
		ereport(WARNING,
				(errmsg("quorum: this server cannot revert to its settings from before the restart"),
				 errdetail("%s.", error->message),
				 errhint("If the server does not work with the new settings, correct them in "
						 "postgresql.auto.conf and restart it.")));
	if (error != NULL || !write_fallback_file(&saved.step, FALLBACK_REVERTED, lines.old_values))
		return false;
	initStringInfo(&names);
	for (const ConfigVariable *setting = saved.saved_settings; setting != NULL;
		 setting = setting->next)
		appendStringInfo(&names, "%s%s = %s", names.len > 0 ? ", " : "", setting->name,
						 setting->value != NULL ? setting->value : "not set here");
	ereport(WARNING,
			(errmsg("quorum: this server is reverting to its settings from before the restart"),
			 errdetail("%s: %s.", reason, names.data),
			 errhint("\"pg_quorum settings -D %s\" shows which settings differ between the members.", DataDir)));
	return true;
}

/*
 * Restore the new settings after the server also failed to start with the old ones, which shows
 * that the settings were not the cause.  The next start tests them again.
 */
static void
reapply_new_settings(void)
{
	FallbackFile saved;
	SettingsSwap lines = {0};

	if (!read_fallback_file(&saved) || saved.state != FALLBACK_REVERTED ||
		saved.saved_settings == NULL)
		return;
	lines.new_values = saved.saved_settings;
	saved.step.lowers_limits = false;
	saved.step.timeout_s = INT_MAX;
	if (pgq_try_catch(swap_auto_conf_settings, &lines) == NULL &&
		write_fallback_file(&saved.step, FALLBACK_ARMED, lines.old_values))
		ereport(WARNING,
				(errmsg("quorum: this server keeps its new settings, because it does not start "
						"with the old ones either"),
				 errdetail("Reverting the settings did not help, so the failure has another "
						   "cause."),
				 errhint("Earlier messages in the server log show why the server does not start.")));
}

/*
 * Handle an unrequested exit of the postmaster with an error.  Returns true if the settings under
 * test were reverted, in which case the caller should restart the server.  If this start already
 * used reverted settings, the new ones are restored and false is returned.
 */
bool
pgq_fallback_revert_on_startup_failure(void)
{
	if (settings_reverted)
		reapply_new_settings();
	if (!testing_settings)
		return false;
	testing_settings = false;
	return revert_settings("The server did not start with the new settings");
}

/*
 * Return true if the server passes the preflight check with its old settings; otherwise log a
 * warning, once per problem.  An unhealthy server is better than one that does not start (hazard
 * H242).
 */
static bool
can_start_with_old_settings(void)
{
	static char last_problem[QUORUM_REASON_SIZE] = "";
	char		problem[QUORUM_REASON_SIZE];
	FallbackFile saved;

	if (!read_fallback_file(&saved) || (pgq_preflight_check_config(saved.saved_settings, problem) &&
										pgq_preflight_check_binary(problem)))
		return true;
	if (strcmp(problem, last_problem) != 0)
		ereport(WARNING,
				(errmsg("quorum: this server is not healthy after a planned restart, and cannot "
						"revert to its old settings"),
				 errdetail("The server would fail to start with the old settings: %s.", problem),
				 errhint("Correct that problem. The server will then restart automatically.")));
	strlcpy(last_problem, problem, sizeof(last_problem));
	return false;
}

/*
 * Revert the settings of a running but unhealthy server and request an in-place restart.  If ALTER
 * SYSTEM holds AutoFileLock, do nothing; the next tick tries again.
 */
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
		reverted = revert_settings("The server did not become healthy in time with the new settings");
		LWLockRelease(AutoFileLock);
	}
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(scratch);
	if (reverted)
		pgq_request_restart(PGQ_RESTART_FAST, "it was not healthy in time after a planned restart");
}

/*
 * Return true if WAL replay has advanced since the last call.  The time that a restarted server
 * spends replaying does not depend on its new settings, so it does not count toward the limit for
 * becoming healthy.
 */
static bool
has_replay_advanced(void)
{
	static XLogRecPtr previous_lsn = InvalidXLogRecPtr;
	XLogRecPtr	now = RecoveryInProgress() ? GetXLogReplayRecPtr(NULL) : previous_lsn;
	bool		more = now > previous_lsn;

	previous_lsn = now;
	return more;
}

/*
 * Monitor a server that was restarted with new settings.  Once it is healthy, discard the saved old
 * settings.  If it is not healthy within the time limit, revert to them and restart.  Time does not
 * count while there is no leader or while replay makes progress.
 *
 * Called by the quorum worker once a second.
 */
void
pgq_fallback_disarm_or_revert_and_restart(bool healthy, bool has_leader)
{
	static int	waited = 0;
	static bool begun = false;
	FallbackFile saved;

	/*
	 * The server failed with the new settings but has started with the old ones.  That shows that
	 * the new ones were the cause, so discard our saved copy of them.
	 */
	if (settings_reverted && !begun && read_fallback_file(&saved) &&
		saved.state == FALLBACK_REVERTED)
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
	else if (!has_replay_advanced() && has_leader && health_timeout_s > 0 &&
			 health_timeout_s < INT_MAX && ++waited > health_timeout_s)
		revert_settings_and_restart();
}
