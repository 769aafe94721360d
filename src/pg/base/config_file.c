/*
 * config_file.c
 *	  Read and compare the settings in the configuration files, and update postgresql.auto.conf.
 *
 * The files can differ from the settings in effect, and they determine how the server would come up
 * after a restart.  Whether it could start with them is checked in preflight/preflight.c.  Results
 * are lists of ConfigVariable, allocated in the current memory context.
 */
#include "postgres.h"

#include <sys/stat.h>
#include <unistd.h>

#include "lib/stringinfo.h"
#include "miscadmin.h"
#include "storage/lwlock.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/memutils.h"

#include "compat.h"
#include "config_file.h"
#include "files.h"
#include "net/messages_matched_by_cli.h"

/* The options "-c name=value" of the next start.  Children inherit them from the postmaster. */
static ConfigVariable *command_line = NULL;

/* The settings that pgq_config_raise() has overridden.  Children inherit the list too. */
static ConfigVariable *raised = NULL;

/*
 * Return true, with errno set, if postgresql.auto.conf exists but this server cannot read it.
 * PostgreSQL would continue as if the file did not exist.
 */
bool
pgq_config_auto_is_unreadable(void)
{
	return access(PG_AUTOCONF_FILENAME, R_OK) != 0 && errno != ENOENT;
}

/* Parse postgresql.auto.conf, if it exists.  The lax mode would skip it after any failed open. */
static bool
parse_auto_file(int elevel, ConfigVariable **first, ConfigVariable **last)
{
	return (access(PG_AUTOCONF_FILENAME, F_OK) != 0 && errno == ENOENT) ||
		ParseConfigFile(PG_AUTOCONF_FILENAME, true, NULL, 0, 0, elevel, first, last);
}

/*
 * Parse postgresql.conf and postgresql.auto.conf into the list *first.  Returns false if a file is
 * unreadable or has a syntax error, in which case the list may be incomplete.
 */
static bool
parse_config_files(ConfigVariable **first)
{
	ConfigVariable *last = NULL;
	bool		main_ok = ParseConfigFile(ConfigFileName, true, NULL, 0, 0, DEBUG1, first, &last);

	return parse_auto_file(DEBUG1, first, &last) && main_ok;
}

/*
 * Return the settings in postgresql.conf and its include files, followed by those in
 * postgresql.auto.conf.  Errors in the files are ignored.
 */
ConfigVariable *
pgq_config_read_files(void)
{
	ConfigVariable *first = NULL;

	(void) parse_config_files(&first);
	return first;
}

/* Return the built-in default of a setting, formatted as GetConfigOption() would. */
static const char *
boot_value_string(const struct config_generic *guc)
{
	const struct config_enum_entry *option;
	const char *text;

	if (guc->vartype == PGC_BOOL)
		return pgq_setting_as(bool, guc)->boot_val ? "on" : "off";
	if (guc->vartype == PGC_INT)
		return psprintf("%d", pgq_setting_as(int, guc)->boot_val);
	if (guc->vartype == PGC_REAL)
		return psprintf("%g", pgq_setting_as(real, guc)->boot_val);
	if (guc->vartype == PGC_STRING)
	{
		text = pgq_setting_as(string, guc)->boot_val;
		return text != NULL ? text : "";
	}
	option = pgq_setting_as(enum, guc)->options;
	while (option->name != NULL && option->val != pgq_setting_as(enum, guc)->boot_val)
		option++;
	return option->name != NULL ? option->name : "";
}

/*
 * Return true if the current value came from a configuration file, or if pgq_config_raise() has
 * overridden it.
 */
static bool
is_from_file_or_override(const struct config_generic *guc)
{
	return guc->source == PGC_S_FILE || pgq_config_is_raised(guc->name);
}

/*
 * Return the settings that the next server start would see.
 *
 * In addition to the contents of the configuration files, the list has the built-in default of each
 * PGC_POSTMASTER setting whose line has been removed since the server started.  These defaults are
 * omitted if the files have errors.
 */
ConfigVariable *
pgq_config_read_for_next_start(void)
{
	ConfigVariable *first = NULL;
	int			count;
	struct config_generic **all = pgq_all_settings(&count);

	if (!parse_config_files(&first))
		return first;
	for (int i = 0; i < count; i++)
	{
		const struct config_generic *guc = all[i];

		if (guc->context == PGC_POSTMASTER && is_from_file_or_override(guc) &&
			pgq_config_find_value(first, guc->name) == NULL)
			first = pgq_config_prepend(guc->name, boot_value_string(guc), first);
	}
	return first;
}

/*
 * Return the settings in postgresql.auto.conf.  Raises an error if the file cannot be read or
 * parsed.
 */
ConfigVariable *
pgq_config_read_auto_file(void)
{
	ConfigVariable *first = NULL;
	ConfigVariable *last = NULL;

	if (pgq_config_auto_is_unreadable())
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not open file \"%s\": %m", PG_AUTOCONF_FILENAME)));
	if (!parse_auto_file(LOG, &first, &last))
		ereport(ERROR,
				(errcode(ERRCODE_CONFIG_FILE_ERROR),
				 errmsg("could not parse contents of file \"%s\"", PG_AUTOCONF_FILENAME)));
	return first;
}

/*
 * Return the value of the last entry with this name in the list, or NULL if there is none.
 */
const char *
pgq_config_find_value(const ConfigVariable *settings, const char *name)
{
	const char *value = NULL;

	for (; settings != NULL; settings = settings->next)
	{
		if (settings->name != NULL && pg_strcasecmp(settings->name, name) == 0)
			value = settings->value;
	}
	return value;
}

/*
 * Return true if two strings denote the same value of the named setting, like "1GB" and "1024MB".
 */
bool
pgq_config_values_equal(const char *name, const char *a, const char *b)
{
	const struct config_generic *guc = pgq_find_setting(name);
	int			numbers[2];
	double		reals[2];
	bool		bools[2];

	if (strcmp(a, b) == 0)
		return true;
	if (guc == NULL || guc->vartype == PGC_STRING)
		return false;
	if (guc->vartype == PGC_INT)
		return parse_int(a, &numbers[0], guc->flags, NULL) &&
			parse_int(b, &numbers[1], guc->flags, NULL) && numbers[0] == numbers[1];
	if (guc->vartype == PGC_REAL)
		return parse_real(a, &reals[0], guc->flags, NULL) &&
			parse_real(b, &reals[1], guc->flags, NULL) && reals[0] == reals[1];
	if (guc->vartype == PGC_BOOL)
		return parse_bool(a, &bools[0]) && parse_bool(b, &bools[1]) &&
			bools[0] == bools[1];
	return pg_strcasecmp(a, b) == 0;
}

/*
 * Prepend a new entry to the list "next", and return the new head.  In a list for
 * pgq_config_update_auto_file(), a NULL value means that the setting is to be removed.
 */
ConfigVariable *
pgq_config_prepend(const char *name, const char *value, ConfigVariable *next)
{
	ConfigVariable *variable = palloc0(sizeof(ConfigVariable));

	variable->name = pstrdup(name);
	variable->value = value != NULL ? pstrdup(value) : NULL;
	variable->next = next;
	return variable;
}

/*
 * Record a setting of the next start's command line.  Its source cannot tell us that once
 * PostgreSQL, a library or a session has overridden the value.  Called in the postmaster.
 */
void
pgq_config_note_command_line(const char *name, const char *value)
{
	MemoryContext previous = MemoryContextSwitchTo(TopMemoryContext);
	ConfigVariable **end = &command_line;

	while (*end != NULL)
		end = &(*end)->next;
	*end = pgq_config_prepend(name, value, NULL);
	MemoryContextSwitchTo(previous);
}

/* Return the value that the server's command line gives a setting, or NULL. */
const char *
pgq_config_find_on_command_line(const char *name)
{
	const struct config_generic *guc = pgq_find_setting(name);
	const char *value = pgq_config_find_value(command_line, name);

	return value == NULL && guc != NULL && guc->source == PGC_S_ARGV ?
		GetConfigOption(name, false, false) : value;
}

/*
 * Return "hint", which may be NULL, unless it advises "pg_quorum settings" for a setting on the
 * server's command line.  That command could not help, so the result then has other advice.
 */
const char *
pgq_config_correct_hint(const char *hint)
{
	const char *command = psprintf("pg_quorum settings -D %s ", DataDir);
	const char *start = hint != NULL ? strstr(hint, command) : NULL;
	char	   *changes = start != NULL ? pstrdup(start + strlen(command)) : NULL;

	changes = strsep(&changes, "\"");
	for (char *rest = changes != NULL ? pstrdup(changes) : NULL; rest != NULL;)
	{
		char	   *change = strsep(&rest, " ");

		if (pgq_config_find_on_command_line(strsep(&change, "=")) != NULL)
			return psprintf(PGQ_COMMAND_LINE_HINT, changes);
	}
	return hint;
}

/*
 * Return the value that a setting would have at the next server start.
 *
 * "settings" is the contents of the configuration files, or NULL to get the value in effect.
 * Returns "fallback" if neither the files nor the environment set the value.  The command line takes
 * precedence, because a restart uses the same one.  This library's own overrides are ignored,
 * because it applies them only after PostgreSQL has checked the configured value.
 */
const char *
pgq_config_get_next_start_string(const ConfigVariable *settings, const char *name,
								 const char *fallback)
{
	const struct config_generic *guc = pgq_find_setting(name);
	GucSource	source = guc != NULL ? guc->source : PGC_S_DEFAULT;
	const char *value = pgq_config_find_on_command_line(name);

	if (settings == NULL)
		return GetConfigOption(name, false, false);
	if (value == NULL)
		value = pgq_config_find_value(settings, name);
	if (value != NULL)
		return value;
	return source == PGC_S_ENV_VAR ? GetConfigOption(name, false, false) : fallback;
}

/*
 * Return an integer setting, in its base unit, as pgq_config_get_next_start_string() finds it.
 * Returns "fallback" if it is unset or invalid.
 */
int
pgq_config_get_next_start_int(const ConfigVariable *settings, const char *name, int fallback)
{
	const struct config_generic *guc = pgq_find_setting(name);
	int			number;

	return parse_int(pgq_config_get_next_start_string(settings, name, ""), &number,
					 guc != NULL ? guc->flags : 0, NULL) ? number : fallback;
}

/*
 * Return a Boolean setting as pgq_config_get_next_start_string() finds it.  Returns "fallback" if
 * it is unset or invalid.
 */
bool
pgq_config_get_next_start_bool(const ConfigVariable *settings, const char *name, bool fallback)
{
	bool		on;

	return parse_bool(pgq_config_get_next_start_string(settings, name, ""), &on) ? on : fallback;
}

/*
 * Override an integer setting with a higher value, and log the reason.  Called in the postmaster.
 */
void
pgq_config_raise(const char *name, int value, const char *reason)
{
	MemoryContext caller = MemoryContextSwitchTo(TopMemoryContext);

	ereport(LOG,
			(errmsg("quorum: raising \"%s\" to %d from its configured value %s", name, value,
					GetConfigOption(name, false, false)),
			 errdetail("%s", reason)));
	raised = pgq_config_prepend(name, psprintf("%d", value), raised);
	MemoryContextSwitchTo(caller);
	SetConfigOption(name, raised->value, PGC_POSTMASTER, PGC_S_OVERRIDE);
}

/* Return true if pgq_config_raise() has overridden the setting. */
bool
pgq_config_is_raised(const char *name)
{
	return pgq_config_list_has(raised, name);
}

/*
 * Return true if a difference between the file and the value in effect does not call for a restart.
 * That holds for command-line settings, which a restart keeps, and for values that PostgreSQL or
 * another library overrides.  They override an integer if the file leaves the choice to them, as
 * with wal_buffers = -1, or with max_prepared_transactions = 0 under Citus.
 */
static bool
is_unaffected_by_files(const struct config_generic *guc, const char *value)
{
	if (guc->source != PGC_S_OVERRIDE || pgq_config_is_raised(guc->name))
		return guc->source == PGC_S_ARGV;
	return guc->vartype != PGC_INT || strcmp(value, boot_value_string(guc)) == 0;
}

/*
 * Return the settings that a restart would change.  Each entry has the value now in effect.
 */
ConfigVariable *
pgq_config_list_pending_restart(void)
{
	ConfigVariable *settings = pgq_config_read_for_next_start();
	ConfigVariable *pending = NULL;

	for (const ConfigVariable *line = settings; line != NULL; line = line->next)
	{
		const struct config_generic *guc = line->name ? pgq_find_setting(line->name) : NULL;
		const char *value;
		const char *current;

		if (guc == NULL || guc->context != PGC_POSTMASTER ||
			pgq_config_find_value(pending, line->name) != NULL)
			continue;
		value = pgq_config_find_value(settings, line->name);
		current = GetConfigOption(line->name, false, false);
		if (current != NULL && !is_unaffected_by_files(guc, value) &&
			!pgq_config_values_equal(line->name, current, value))
			pending = pgq_config_prepend(guc->name, current, pending);
	}
	return pending;
}

/* Return true if the list sets or removes the setting. */
bool
pgq_config_list_has(const ConfigVariable *changes, const char *name)
{
	for (; changes != NULL; changes = changes->next)
	{
		if (pg_strcasecmp(changes->name, name) == 0)
			return true;
	}
	return false;
}

/* Append "name = 'value'", quoted as ALTER SYSTEM does. */
static void
append_setting_line(StringInfo text, const char *name, const char *value)
{
	char	   *escaped = escape_single_quotes_ascii(value);

	if (escaped == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_OUT_OF_MEMORY),
				 errmsg("out of memory")));
	appendStringInfo(text, "%s = '%s'\n", name, escaped);
	free(escaped);
}

/*
 * Rewrite postgresql.auto.conf with the given changes, as ALTER SYSTEM does.  An entry with a NULL
 * value removes the setting.
 *
 * Raises an error on failure.  The caller must hold AutoFileLock if other processes can write the
 * file.
 */
void
pgq_config_update_auto_file(const ConfigVariable *changes)
{
	/*
	 * This raises an error if the file is unreadable, so that we never overwrite unknown settings.
	 */
	ConfigVariable *file = pgq_config_read_auto_file();
	StringInfoData text;

	Assert(!IsUnderPostmaster || LWLockHeldByMeInMode(AutoFileLock, LW_EXCLUSIVE));
	initStringInfo(&text);
	appendStringInfoString(&text,
						   "# Do not edit this file manually!\n"
						   "# It will be overwritten by the ALTER SYSTEM command.\n");
	for (; file != NULL; file = file->next)
	{
		if (!pgq_config_list_has(changes, file->name))
			append_setting_line(&text, file->name, file->value);
	}
	for (; changes != NULL; changes = changes->next)
	{
		if (changes->value != NULL)
			append_setting_line(&text, changes->name, changes->value);
	}
	if (!pgq_file_try_replace(PG_AUTOCONF_FILENAME, text.data, text.len))
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not write file \"%s\": %m", PG_AUTOCONF_FILENAME)));
}

/* Atomically replace a file, preserving its group and mode.  Returns false if the write fails. */
bool
pgq_config_replace_file(const char *path, const char *text)
{
	struct stat before;
	struct stat after;

	if (stat(path, &before) != 0 || !pgq_file_replace(path, text, strlen(text)))
		return false;
	if ((stat(path, &after) != 0 || after.st_ino != before.st_ino) &&
		(chown(path, (uid_t) -1, before.st_gid) != 0 ||
		 chmod(path, before.st_mode & 07777) != 0))
		(void) pgq_file_complain("set permissions of file", path);
	return true;
}
