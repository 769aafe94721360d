/*
 * determine_recovery_target.c
 *	  Determine the recovery target of "pg_quorum restore" from its options, the configuration and
 *	  an earlier run.
 *
 * An earlier run has already overwritten the recovery settings in postgresql.auto.conf, so it saves
 * their original values in RESTORE_MARKER_FILE.
 */
#include "restore.h"

#include "target_time.h"

/*
 * The timestamps of concurrent commits can be out of WAL order by up to this much.
 * src/features/delayed_standby/undo_funcs.c uses the same margin.
 */
#define COMMIT_ORDER_MARGIN_SECONDS	5

/*
 * Return the path of a file in the data directory being restored.
 */
char *
restore_path(const Restore *restore, const char *name)
{
	return psprintf("%s/%s", restore->setup.server.directory, name);
}

/*
 * Record a recovery target setting given by an option.  Returns false if "setting" is NULL, or
 * after logging an invalid timeline.
 */
bool
restore_add_target_option(Restore *restore, const char *setting, const char *value)
{
	if (setting == NULL)
		return false;
	if (strcmp(setting, "recovery_target_timeline") == 0 && strcmp(value, "latest") != 0 &&
		strcmp(value, "current") != 0 && strtoul(value, NULL, 0) == 0)
		return refuse("\"%s\" is not a valid timeline",
					  "Specify a timeline number, \"current\" for the timeline of the backup, or \"latest\".",
					  value);
	settings_add(&restore->requested_target, setting, value);
	return true;
}

/*
 * Option handler for --set, whose target is the Restore.  Recovery target settings are treated like
 * --until, so that they do not remain in the new member's configuration.  Exits if the assignment
 * is malformed.
 */
bool
restore_option_add_setting(const Option *option, char *value)
{
	Restore    *restore = option->target;
	Settings	one = {0};

	settings_add_from_assignment(&one, value);
	settings_add(is_recovery_target_setting(one.names[0]) ? &restore->requested_target :
				 &restore->setup.extra,
				 one.names[0], one.values[0]);
	return true;
}

static bool
save_last_line(const char *line, void *arg)
{
	*(char **) arg = pg_strdup(line);
	return false;
}

/*
 * Return the value of a setting as the server would read it from its configuration files, using
 * "postgres -C".  Exits if the configuration is invalid.
 *
 * The value is the last line of the output.  Conflicting recovery targets would make every lookup
 * fail, so we clear the targets unless one of them is being looked up.
 */
const char *
restore_get_configured_setting(const Restore *restore, const char *setting)
{
	const LocalServer *server = &restore->setup.server;
	char	   *value = "";
	const char *arguments[8 + 2 * TARGET_NONE] = {program("postgres"), "-D", server->directory,
	"-C", setting, "-c", psprintf("config_file=%s", server_config_file(server))};

	for (int i = 0; i < TARGET_NONE && !is_recovery_target_setting(setting); i++)
	{
		arguments[7 + 2 * i] = "-c";
		arguments[8 + 2 * i] = psprintf("%s=", recovery_target_settings[i]);
	}
	if (!run_program(arguments, save_last_line, &value))
		exit(interrupted() ? EXIT_INTERRUPTED : EXIT_DEGRADED);
	return value;
}

/*
 * Return the value that a setting had before an earlier run changed it, from the marker file.  If
 * it is not saved there, return the configured value.
 */
const char *
restore_get_original_setting(const Restore *restore, const char *setting)
{
	char	   *start = psprintf("\n%s=", setting);
	const char *value = restore->marker != NULL ? strstr(restore->marker, start) : NULL;

	if (value == NULL)
		return restore_get_configured_setting(restore, setting);
	value += strlen(start);
	return pnstrdup(value, strcspn(value, "\n"));
}

/*
 * Return the value that the restored server will have for a setting: that from --set if given,
 * otherwise the configured one.
 */
const char *
restore_get_effective_setting(const Restore *restore, const char *setting)
{
	const char *value = settings_get(&restore->setup.extra, setting);

	return value != NULL ? value : restore_get_configured_setting(restore, setting);
}

static const char *
read_configured_setting_cb(const char *name, void *arg)
{
	return restore_get_configured_setting(arg, name);
}

static const char *
read_original_setting_cb(const char *name, void *arg)
{
	return restore_get_original_setting(arg, name);
}

/*
 * Set restore->target, target_description and target_changed.  If no target option is given and an
 * earlier run exists, we continue to that run's target.  Logs an error and returns false if the
 * target is invalid.
 */
bool
restore_resolve_target(Restore *restore)
{
	char	   *before = restore->marker != NULL ?
		pnstrdup(restore->marker, strcspn(restore->marker, "\n")) : NULL;
	bool		resumes = before != NULL && restore->requested_target.count == 0;

	if (!target_resolve(&restore->target, &restore->requested_target,
						resumes ? read_configured_setting_cb : read_original_setting_cb, restore))
		return false;
	if (restore->exclusive && !restore->target.exclusive)
		return refuse("--exclusive needs a time, an LSN or a transaction as the target", NULL);
	restore->target_description = resumes ? before : target_describe(&restore->target);
	restore->target_changed = before != NULL && strcmp(before, restore->target_description) != 0;
	return true;
}

/*
 * Convert a time target to UTC and print it.  We interpret it with the restored server's timezone
 * and datestyle, as recovery would, not with the shell's.  Logs an error and returns false if it is
 * invalid.
 */
bool
restore_resolve_target_time(Restore *restore)
{
	static const char *const needed[] = {"timezone", "datestyle", "timezone_abbreviations"};
	const char *settings[lengthof(needed) + 1] = {0};
	RecoveryTarget *target = &restore->target;

	if (target->kind != TARGET_TIME)
		return true;
	for (size_t i = 0; i < lengthof(needed); i++)
		settings[i] = psprintf("%s=%s", needed[i], restore_get_effective_setting(restore, needed[i]));
	target->time = target_time_to_utc(target->value, settings,
									  restore_path(restore, "pg_wal/pgsql_tmp.moment"));
	if (target->time == NULL)
		return false;
	target->time_less_margin =
		target_time_subtract_seconds(target->time, COMMIT_ORDER_MARGIN_SECONDS);
	printf("until      %s UTC\n", target->time);
	return true;
}

/*
 * Write RESTORE_MARKER_FILE, from which a later run can resume this restore.
 */
void
restore_write_marker(const Restore *restore)
{
	PQExpBuffer text = createPQExpBuffer();

	appendPQExpBuffer(text, "%s\n", restore->target_description);
	for (int i = 0; recovery_target_settings[i] != NULL; i++)
		appendPQExpBuffer(text, "%s=%s\n", recovery_target_settings[i],
						  restore_get_original_setting(restore, recovery_target_settings[i]));
	appendPQExpBuffer(text, "restore_command=%s\n" LOGICAL_WORKERS_GUC "=%s\n", restore->restore_command,
					  restore->original_logical_workers);
	file_write_durably_or_exit(restore_path(restore, RESTORE_MARKER_FILE), text->data);
	destroyPQExpBuffer(text);
}
