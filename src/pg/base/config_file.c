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
pgq_configured_auto_hidden(void)
{
	return access(PG_AUTOCONF_FILENAME, R_OK) != 0 && errno != ENOENT;
}

/* False when a line cannot be understood: what is behind it in that file may be missing. */
static bool
read_files(ConfigVariable **first)
{
	ConfigVariable *last = NULL;
	bool		main = ParseConfigFile(ConfigFileName, true, NULL, 0, 0, DEBUG1, first, &last);

	return ParseConfigFile(PG_AUTOCONF_FILENAME, false, NULL, 0, 0, DEBUG1, first, &last) && main &&
		!pgq_configured_auto_hidden();
}

ConfigVariable *
pgq_configured_read(void)
{
	ConfigVariable *first = NULL;

	(void) read_files(&first);
	return first;
}

/* What a setting is when nobody sets it, as GetConfigOption() would write it. */
static const char *
usual_value(const struct config_generic *known)
{
	const struct config_enum_entry *word;
	const char *text;

	if (known->vartype == PGC_BOOL)
		return pgq_setting_as(bool, known)->boot_val ? "on" : "off";
	if (known->vartype == PGC_INT)
		return psprintf("%d", pgq_setting_as(int, known)->boot_val);
	if (known->vartype == PGC_REAL)
		return psprintf("%g", pgq_setting_as(real, known)->boot_val);
	if (known->vartype == PGC_STRING)
	{
		text = pgq_setting_as(string, known)->boot_val;
		return text != NULL ? text : "";
	}
	word = pgq_setting_as(enum, known)->options;
	while (word->name != NULL && word->val != pgq_setting_as(enum, known)->boot_val)
		word++;
	return word->name != NULL ? word->name : "";
}

/* By a line that has been removed since, or a number by this library (recovery_settings.c). */
static bool
was_changed(const struct config_generic *known)
{
	return known->source == PGC_S_FILE ||
		(known->source == PGC_S_OVERRIDE && known->vartype == PGC_INT);
}

ConfigVariable *
pgq_configured_read_next(void)
{
	ConfigVariable *first = NULL;
	int			count;
	struct config_generic **all = pgq_all_settings(&count);

	if (!read_files(&first))
		return first;
	for (int i = 0; i < count; i++)
	{
		const struct config_generic *known = all[i];

		if (known->context == PGC_POSTMASTER && was_changed(known) &&
			pgq_configured_value(first, known->name) == NULL)
			first = pgq_configured_line(known->name, usual_value(known), first);
	}
	return first;
}

ConfigVariable *
pgq_configured_read_auto(void)
{
	ConfigVariable *first = NULL;
	ConfigVariable *last = NULL;

	if (pgq_configured_auto_hidden())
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
pgq_configured_value(const ConfigVariable *settings, const char *name)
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
pgq_configured_same(const char *name, const char *one, const char *other)
{
	const struct config_generic *known = pgq_find_setting(name);
	int			numbers[2];
	double		fractions[2];
	bool		switches[2];

	if (strcmp(one, other) == 0)
		return true;
	if (known == NULL || known->vartype == PGC_STRING)
		return false;
	if (known->vartype == PGC_INT)
		return parse_int(one, &numbers[0], known->flags, NULL) &&
			parse_int(other, &numbers[1], known->flags, NULL) && numbers[0] == numbers[1];
	if (known->vartype == PGC_REAL)
		return parse_real(one, &fractions[0], known->flags, NULL) &&
			parse_real(other, &fractions[1], known->flags, NULL) && fractions[0] == fractions[1];
	if (known->vartype == PGC_BOOL)
		return parse_bool(one, &switches[0]) && parse_bool(other, &switches[1]) &&
			switches[0] == switches[1];
	return pg_strcasecmp(one, other) == 0;
}

ConfigVariable *
pgq_configured_line(const char *name, const char *value, ConfigVariable *next)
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
pgq_configured_next(const ConfigVariable *settings, const char *name, const char *usual)
{
	const struct config_generic *known = pgq_find_setting(name);
	const char *value;

	if (settings == NULL || (known != NULL && known->source == PGC_S_ARGV))
		return GetConfigOption(name, false, false);
	value = pgq_configured_value(settings, name);
	return value != NULL ? value : usual;
}

int
pgq_configured_number(const ConfigVariable *settings, const char *name, int usual)
{
	const struct config_generic *known = pgq_find_setting(name);
	int			number;

	return parse_int(pgq_configured_next(settings, name, ""), &number,
					 known != NULL ? known->flags : 0, NULL) ? number : usual;
}

bool
pgq_configured_switch(const ConfigVariable *settings, const char *name, bool usual)
{
	bool		on;

	return parse_bool(pgq_configured_next(settings, name, ""), &on) ? on : usual;
}

/* PostgreSQL puts a number in the place of wal_buffers = -1, and of 0 for its like from 17 on. */
static bool
is_automatic(const struct config_generic *known, const char *value)
{
	return strstr(known->name, "_buffers") != NULL &&
		(strcmp(value, "-1") == 0 || strcmp(value, "0") == 0);
}

/*
 * What the command line says will be said again, and paths are in force in another form.  Numbers
 * that this library has raised (recovery_settings.c) are looked at.
 */
static bool
is_fixed(const struct config_generic *known, const char *value)
{
	return known->source == PGC_S_ARGV ||
		(known->source == PGC_S_OVERRIDE &&
		 (known->vartype != PGC_INT || is_automatic(known, value)));
}

ConfigVariable *
pgq_configured_pending(void)
{
	ConfigVariable *settings = pgq_configured_read_next();
	ConfigVariable *pending = NULL;

	for (const ConfigVariable *line = settings; line != NULL; line = line->next)
	{
		const struct config_generic *known = line->name ? pgq_find_setting(line->name) : NULL;
		const char *value;
		const char *now;

		if (known == NULL || known->context != PGC_POSTMASTER ||
			pgq_configured_value(pending, line->name) != NULL)
			continue;
		value = pgq_configured_value(settings, line->name);
		now = GetConfigOption(line->name, false, false);
		if (now != NULL && !is_fixed(known, value) &&
			!pgq_configured_same(line->name, now, value))
			pending = pgq_configured_line(known->name, now, pending);
	}
	return pending;
}

static bool
is_named(const ConfigVariable *changes, const char *name)
{
	for (; changes != NULL; changes = changes->next)
	{
		if (pg_strcasecmp(changes->name, name) == 0)
			return true;
	}
	return false;
}

static void
append_line(StringInfo text, const char *name, const char *value)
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
pgq_configured_change(const ConfigVariable *changes)
{
	/* one that nobody can read is not overwritten: it may hold more than we know */
	ConfigVariable *file = pgq_configured_read_auto();
	StringInfoData text;

	initStringInfo(&text);
	appendStringInfoString(&text,
						   "# Do not edit this file manually!\n"
						   "# It will be overwritten by the ALTER SYSTEM command.\n");
	for (; file != NULL; file = file->next)
	{
		if (!is_named(changes, file->name))
			append_line(&text, file->name, file->value);
	}
	for (; changes != NULL; changes = changes->next)
	{
		if (changes->value != NULL)
			append_line(&text, changes->name, changes->value);
	}
	if (!pgq_file_try_replace(PG_AUTOCONF_FILENAME, text.data, text.len))
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not write file \"%s\": %m", PG_AUTOCONF_FILENAME)));
}
