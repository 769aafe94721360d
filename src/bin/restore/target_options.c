/*
 * target_options.c
 *	  Which target pg_quorum restore has: out of its options, the configuration and an earlier run.
 */
#include "restore.h"

#include "target_time.h"

/* Transactions that commit at once may get their times in another order (undo.c). */
#define ORDER_SECONDS	5

char *
restore_path(const Restore *restore, const char *name)
{
	return psprintf("%s/%s", restore->setup.server.directory, name);
}

bool
restore_ask(Restore *restore, const char *setting, const char *value)
{
	if (setting == NULL)
		return false;
	if (strcmp(setting, "recovery_target_timeline") == 0 && strcmp(value, "latest") != 0 &&
		strcmp(value, "current") != 0 && strtoul(value, NULL, 0) == 0)
		return refuse("\"%s\" is not a timeline",
					  "Write its number, \"current\" for that of the backup, or \"latest\".",
					  value);
	settings_add(&restore->asked, setting, value);
	return true;
}

void
restore_set(Restore *restore, const char *assignment)
{
	Settings	one = {0};

	settings_parse(&one, assignment);
	settings_add(target_is_setting(one.names[0]) ? &restore->asked : &restore->setup.extra,
				 one.names[0], one.values[0]);
}

static bool
keep_line(const char *line, void *arg)
{
	*(char **) arg = pg_strdup(line);
	return false;
}

/* The value comes last.  Two targets are an error whatever is asked: other questions have none. */
const char *
restore_configured(const Restore *restore, const char *setting)
{
	const LocalServer *server = &restore->setup.server;
	char	   *value = "";
	const char *arguments[8 + 2 * TARGET_NONE] = {program("postgres"), "-D", server->directory,
		"-C", setting, "-c", psprintf("config_file=%s/postgresql.conf",
	server->config_directory != NULL ? server->config_directory : server->directory)};

	for (int i = 0; i < TARGET_NONE && !target_is_setting(setting); i++)
	{
		arguments[7 + 2 * i] = "-c";
		arguments[8 + 2 * i] = psprintf("%s=", target_settings[i]);
	}
	if (!run_program(arguments, keep_line, &value))
		exit(interrupted() ? EXIT_INTERRUPTED : EXIT_DEGRADED);
	return value;
}

const char *
restore_original(const Restore *restore, const char *setting)
{
	char	   *start = psprintf("\n%s=", setting);
	const char *value = restore->mark != NULL ? strstr(restore->mark, start) : NULL;

	if (value == NULL)
		return restore_configured(restore, setting);
	value += strlen(start);
	return pnstrdup(value, strcspn(value, "\n"));
}

const char *
restore_setting(const Restore *restore, const char *setting)
{
	const Settings *extra = &restore->setup.extra;

	for (int i = extra->count - 1; i >= 0; i--)
	{
		if (pg_strcasecmp(extra->names[i], setting) == 0)
			return extra->values[i];
	}
	return restore_configured(restore, setting);
}

static const char *
configured_target(const char *name, void *arg)
{
	return restore_configured(arg, name);
}

static const char *
original_target(const char *name, void *arg)
{
	return restore_original(arg, name);
}

/* Without a word of a target an earlier run goes on to its own. */
bool
restore_find_target(Restore *restore)
{
	char	   *before = restore->mark != NULL ?
		pnstrdup(restore->mark, strcspn(restore->mark, "\n")) : NULL;
	bool		goes_on = before != NULL && restore->asked.count == 0;

	if (!target_find(&restore->target, &restore->asked,
					 goes_on ? configured_target : original_target, restore))
		return false;
	if (restore->exclusive && !restore->target.exclusive)
		return refuse("--exclusive needs a time, an LSN or a transaction as the target", NULL);
	restore->until = goes_on ? before : target_describe(&restore->target);
	restore->turns = before != NULL && strcmp(before, restore->until) != 0;
	return true;
}

/* The server reads a time with its own settings, and so do we: in whatever zone this shell is. */
bool
restore_read_time(Restore *restore)
{
	static const char *const needed[] = {"timezone", "datestyle", "timezone_abbreviations"};
	const char *settings[lengthof(needed) + 1] = {0};
	Target	   *target = &restore->target;

	if (target->kind != TARGET_TIME)
		return true;
	for (size_t i = 0; i < lengthof(needed); i++)
		settings[i] = psprintf("%s=%s", needed[i], restore_setting(restore, needed[i]));
	target->time = moment_read(target->value, settings,
							   restore_path(restore, "pg_wal/pgsql_tmp.moment"));
	if (target->time == NULL)
		return false;
	target->surely_before = moment_before(target->time, ORDER_SECONDS);
	printf("until      %s UTC\n", target->time);
	return true;
}

void
restore_write_mark(const Restore *restore)
{
	PQExpBuffer text = createPQExpBuffer();

	appendPQExpBuffer(text, "%s\n", restore->until);
	for (int i = 0; target_settings[i] != NULL; i++)
		appendPQExpBuffer(text, "%s=%s\n", target_settings[i],
						  restore_original(restore, target_settings[i]));
	appendPQExpBuffer(text, "restore_command=%s\n" WORKERS "=%s\n", restore->from, restore->workers);
	file_write(restore_path(restore, MARK_FILE), text->data);
	destroyPQExpBuffer(text);
}
