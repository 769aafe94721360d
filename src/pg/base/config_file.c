/*
 * config_file.c
 *	  What the configuration files say, beside what is in force.
 *
 * Not here: whether a server could start with them (preflight/preflight.c).
 */
#include "postgres.h"

#include <unistd.h>

#include "lib/stringinfo.h"
#include "utils/builtins.h"
#include "utils/guc.h"

#include "compat.h"
#include "config_file.h"
#include "files.h"

/* PostgreSQL goes on without the file, as if there were none. */
bool
pgq_config_auto_is_unreadable(void)
{
	return access(PG_AUTOCONF_FILENAME, R_OK) != 0 && errno != ENOENT;
}

/* False when a line cannot be understood: what is behind it in that file may be missing. */
static bool
parse_config_files(ConfigVariable **first)
{
	ConfigVariable *last = NULL;
	bool		main_ok = ParseConfigFile(ConfigFileName, true, NULL, 0, 0, DEBUG1, first, &last);

	return ParseConfigFile(PG_AUTOCONF_FILENAME, false, NULL, 0, 0, DEBUG1, first, &last) && main_ok &&
		!pgq_config_auto_is_unreadable();
}

ConfigVariable *
pgq_config_read_files(void)
{
	ConfigVariable *first = NULL;

	(void) parse_config_files(&first);
	return first;
}

/* What a setting is when nobody sets it, as GetConfigOption() would write it. */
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

/* By a line that has been removed since, or a number by this library (recovery_settings.c). */
static bool
is_from_file_or_override(const struct config_generic *guc)
{
	return guc->source == PGC_S_FILE ||
		(guc->source == PGC_S_OVERRIDE && guc->vartype == PGC_INT);
}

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

ConfigVariable *
pgq_config_read_auto_file(void)
{
	ConfigVariable *first = NULL;
	ConfigVariable *last = NULL;

	if (pgq_config_auto_is_unreadable())
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not open file \"%s\": %m", PG_AUTOCONF_FILENAME)));
	if (!ParseConfigFile(PG_AUTOCONF_FILENAME, false, NULL, 0, 0, LOG, &first, &last))
		ereport(ERROR,
				(errcode(ERRCODE_CONFIG_FILE_ERROR),
				 errmsg("could not parse contents of file \"%s\"", PG_AUTOCONF_FILENAME)));
	return first;
}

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
 * What the command line says will be said again; what this library has raised it raises later than
 * the server looks at it.
 */
const char *
pgq_config_get_string(const ConfigVariable *settings, const char *name, const char *fallback)
{
	const struct config_generic *guc = pgq_find_setting(name);
	const char *value;

	if (settings == NULL || (guc != NULL && guc->source == PGC_S_ARGV))
		return GetConfigOption(name, false, false);
	value = pgq_config_find_value(settings, name);
	return value != NULL ? value : fallback;
}

int
pgq_config_get_int(const ConfigVariable *settings, const char *name, int fallback)
{
	const struct config_generic *guc = pgq_find_setting(name);
	int			number;

	return parse_int(pgq_config_get_string(settings, name, ""), &number,
					 guc != NULL ? guc->flags : 0, NULL) ? number : fallback;
}

bool
pgq_config_get_bool(const ConfigVariable *settings, const char *name, bool fallback)
{
	bool		on;

	return parse_bool(pgq_config_get_string(settings, name, ""), &on) ? on : fallback;
}

/* PostgreSQL puts a number in the place of wal_buffers = -1, and of 0 for its like from 17 on. */
static bool
is_auto_sized_buffers(const struct config_generic *guc, const char *value)
{
	return strstr(guc->name, "_buffers") != NULL &&
		(strcmp(value, "-1") == 0 || strcmp(value, "0") == 0);
}

/*
 * What the command line says will be said again, and paths are in force in another form.  Numbers
 * that this library has raised (recovery_settings.c) are looked at.
 */
static bool
is_unaffected_by_files(const struct config_generic *guc, const char *value)
{
	return guc->source == PGC_S_ARGV ||
		(guc->source == PGC_S_OVERRIDE &&
		 (guc->vartype != PGC_INT || is_auto_sized_buffers(guc, value)));
}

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

static bool
list_has_setting(const ConfigVariable *changes, const char *name)
{
	for (; changes != NULL; changes = changes->next)
	{
		if (pg_strcasecmp(changes->name, name) == 0)
			return true;
	}
	return false;
}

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

void
pgq_config_update_auto_file(const ConfigVariable *changes)
{
	/* one that nobody can read is not overwritten: it may hold more than we know */
	ConfigVariable *file = pgq_config_read_auto_file();
	StringInfoData text;

	initStringInfo(&text);
	appendStringInfoString(&text,
						   "# Do not edit this file manually!\n"
						   "# It will be overwritten by the ALTER SYSTEM command.\n");
	for (; file != NULL; file = file->next)
	{
		if (!list_has_setting(changes, file->name))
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
