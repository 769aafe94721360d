/*
 * member_config_files.c
 *	  Read and write a member's configuration files.
 *
 * The files are edited as text, so the server need not be running.  Used by the subcommands that
 * create a member, such as init, join and restore.  I/O errors terminate the program.
 */
#include "member_config_files.h"

#include <unistd.h>

#include "bin/base/config_syntax.h"
#include "bin/base/parallel_query.h"
#include "http/http.h"

/*
 * Append a setting to the list, without copying the strings.  Exits if the list is full.
 */
void
settings_add(Settings *settings, const char *name, const char *value)
{
	if (settings->count == lengthof(settings->names))
		pg_fatal("too many settings (maximum %d)", (int) lengthof(settings->names));
	settings->names[settings->count] = name;
	settings->values[settings->count++] = value;
}

/* Return the last value of a setting in the list, or NULL if there is none. */
const char *
settings_get(const Settings *settings, const char *name)
{
	for (int i = settings->count - 1; i >= 0; i--)
		if (pg_strcasecmp(settings->names[i], name) == 0)
			return settings->values[i];
	return NULL;
}

/* Like settings_add(), but replace the value if the list has that setting already. */
void
settings_put(Settings *settings, const char *name, const char *value)
{
	int			i = 0;

	while (i < settings->count && pg_strcasecmp(settings->names[i], name) != 0)
		i++;
	if (i < settings->count)
		settings->values[i] = value;
	else
		settings_add(settings, name, value);
}

/*
 * Parse a setting and append it to the list.  "location" is the file name and line number, or NULL
 * for a command-line argument.  Exits with EXIT_USAGE if the setting is malformed.
 */
static void
parse_and_add_setting(Settings *settings, const char *line, const char *location)
{
	char	   *name;
	char	   *value;
	const char *hint = config_parse_setting(line, location != NULL, &name, &value);

	if (hint == NULL && (pg_strcasecmp(name, "include") == 0 || pg_strncasecmp(name, "include_", 8) == 0))
		hint = "Include directives are not supported. Specify the settings of the included file instead.";
	if (hint != NULL)
	{
		pg_log_error("%s\"%s\" is not a setting", location != NULL ? location : "", config_trim(line));
		pg_log_error_hint("%s", hint);
		exit(EXIT_USAGE);
	}
	if (!check_no_newline(psprintf("the value of %s", name), value))
		exit(EXIT_USAGE);
	settings_add(settings, name, value);
}

/*
 * Append a setting from the command line to the list: NAME=VALUE, or a line of postgresql.conf.
 * Exits with EXIT_USAGE if it is malformed.
 */
void
settings_add_from_assignment(Settings *settings, const char *assignment)
{
	parse_and_add_setting(settings, assignment, NULL);
}

/*
 * Append the settings in "text", the contents of a file in the syntax of postgresql.conf, to the
 * list.  "path" is for messages.  Exits with EXIT_USAGE if a line is malformed.
 */
void
settings_add_from_file_text(Settings *settings, char *text, const char *path)
{
	char	   *line;

	for (int number = 1; (line = strsep(&text, "\n")) != NULL; number++)
	{
		if (!config_line_is_empty(line))
			parse_and_add_setting(settings, line, psprintf("%s, line %d: ", path, number));
	}
}

/*
 * Warn about each setting with a prefix that the server at "conn" does not define.  PostgreSQL
 * accepts any such name, so a mistyped one would silently have no effect.  Without a connection,
 * only the name of the extension is recognized as a wrong prefix.
 */
void
settings_warn_about_unknown(const Settings *settings, PGconn *conn)
{
	for (int i = 0; i < settings->count; i++)
	{
		const char *name = settings->names[i];
		bool		has_our_name = pg_strncasecmp(name, "pg_quorum.", strlen("pg_quorum.")) == 0;
		PGresult   *known = conn == NULL || strchr(name, '.') == NULL ? NULL :
			query(conn, "SELECT FROM pg_catalog.pg_settings"
				  " WHERE pg_catalog.lower(name) OPERATOR(pg_catalog.=) pg_catalog.lower($1)",
				  1, &name, STATEMENT_TIMEOUT_MS, NULL, NULL);

		if (has_our_name || (PQresultStatus(known) == PGRES_TUPLES_OK && PQntuples(known) == 0))
		{
			pg_log_warning("no loaded library defines the setting \"%s\", so it may have no effect", name);
			if (has_our_name)
				pg_log_warning_hint("The settings of pg_quorum have the prefix \"quorum\": write \"%s\".", name + strlen("pg_"));
		}
		PQclear(known);
	}
}

/*
 * Option handler for --set=NAME=VALUE: append the setting to the Settings at option->target.
 */
bool
option_add_setting(const Option *option, char *value)
{
	settings_add_from_assignment(option->target, value);
	return true;
}

/*
 * Option handler for --http: append quorum.http_address to the Settings at option->target.
 */
bool
option_set_http_address(const Option *option, char *value)
{
	HttpAddress addresses[HTTP_ADDRESSES_MAX];

	if (http_address_parse_list(value, addresses) < 0)
		return refuse("\"%s\" is not a valid address for --http", "Use the form HOST:PORT, such as *:8008.", value);
	settings_add(option->target, "quorum.http_address", value);
	return true;
}

/*
 * Option handler for --from: store a restore_command at option->target.
 */
bool
option_set_restore_command(const Option *option, char *value)
{
	return option_set_string(option, value) && check_no_newline("restore_command", value);
}

/*
 * Return true if the value has no newline, which PostgreSQL's configuration files cannot represent.
 * Otherwise log an error that names the value as "what", and return false.
 */
bool
check_no_newline(const char *what, const char *value)
{
	if (strchr(value, '\n') == NULL)
		return true;
	return refuse("%s contains a line break",
				  "PostgreSQL's configuration files do not support line breaks in values.", what);
}

/* ---- configuration files ---- */

/*
 * Return true if this configuration file line sets the named parameter.  As in guc-file.l, the
 * value may follow the name without a separator.
 */
static bool
line_sets_parameter(const char *line, const char *name)
{
	size_t		length = strlen(name);

	line += strspn(line, " \t\r");
	return pg_strncasecmp(line, name, length) == 0 &&
		strchr("= \t\r\n'+", line[length]) != NULL;	/* strchr() also matches the terminating NUL */
}

/*
 * Return a copy of the contents of a configuration file without the lines that set any of "names",
 * a NULL-terminated array.
 */
char *
conf_text_without_settings(const char *text, const char *const *names)
{
	PQExpBuffer kept = createPQExpBuffer();

	while (text != NULL && *text != '\0')
	{
		const char *end = strchr(text, '\n');
		size_t		length = end != NULL ? (size_t) (end - text) + 1 : strlen(text);
		bool		drop = false;

		for (int i = 0; names[i] != NULL; i++)
			drop |= line_sets_parameter(text, names[i]);
		if (!drop)
			appendBinaryPQExpBuffer(kept, text, length);
		text += length;
	}
	return kept->data;
}

/* Append a quoted configuration file line, with "newline" in place of each line break. */
void
conf_append_line(PQExpBuffer text, const char *name, const char *value, const char *newline)
{
	appendPQExpBuffer(text, "%s = '", name);
	for (const char *c = value; *c != '\0'; c++)
	{
		if (*c == '\'' || *c == '\\')
			appendPQExpBufferChar(text, *c);
		appendPQExpBufferStr(text, *c == '\n' ? newline : (char[]) {*c, '\0'});
	}
	appendPQExpBufferStr(text, "'\n");
}

/*
 * Return "old" followed by the settings, as lines that also suit postgresql.auto.conf.  A line
 * break becomes a space, because the next ALTER SYSTEM would write it back unescaped, and so break
 * the file.
 */
char *
conf_text_with_settings(const char *old, const Settings *settings)
{
	PQExpBuffer text = createPQExpBuffer();

	appendPQExpBufferStr(text, old);
	if (text->len > 0 && text->data[text->len - 1] != '\n')
		appendPQExpBufferChar(text, '\n');
	for (int i = 0; i < settings->count; i++)
		conf_append_line(text, settings->names[i], settings->values[i], " ");
	return text->data;
}

/* Return a copy of the list that has only the last value of each setting, which takes effect. */
Settings
settings_without_overridden(const Settings *settings)
{
	Settings	kept = {0};

	for (int i = 0; i < settings->count; i++)
	{
		bool		overridden = false;

		for (int later = i + 1; later < settings->count; later++)
			overridden |= pg_strcasecmp(settings->names[i], settings->names[later]) == 0;
		if (!overridden)
			settings_add(&kept, settings->names[i], settings->values[i]);
	}
	return kept;
}

/*
 * Rewrite a configuration file: remove the settings named in "drop" (a NULL-terminated array, or
 * NULL), and append "settings" in place of any earlier lines that set them.  A setting that is
 * listed more than once is written once, with its last value.  Creates the file if necessary.
 */
void
conf_update_file(const char *path, const char *const *drop, const Settings *settings)
{
	const char *names[lengthof(settings->names) + 1];
	char	   *old = file_read_text_if_exists(path);
	Settings	effective = settings_without_overridden(settings);

	if (drop != NULL && old != NULL)
		old = conf_text_without_settings(old, drop);
	memcpy(names, settings->names, sizeof(settings->names));
	names[settings->count] = NULL;
	old = conf_text_without_settings(old, names);
	file_write_durably_or_exit(path, conf_text_with_settings(old, &effective));
}

/* Return the path of INHERITED_CONF: beside postgresql.conf, or else in the data directory. */
char *
conf_inherited_path(const LocalServer *server)
{
	const char *directory = parent_directory(server_config_file(server));

	return psprintf("%s/" INHERITED_CONF,
					file_permits(directory, W_OK) ? directory : server->directory);
}

/*
 * Create minimal postgresql.conf, pg_hba.conf and pg_ident.conf files where they are missing.
 * Debian keeps these files outside the data directory, so a backup of such a server lacks them.
 */
void
conf_create_missing_files(const char *directory)
{
	char	   *hba = psprintf("%s/pg_hba.conf", directory);
	char	   *conf = psprintf("%s/postgresql.conf", directory);
	char	   *ident = psprintf("%s/pg_ident.conf", directory);

	if (!file_exists(conf))
		file_write_durably_or_exit(conf, "# More settings of this server are in postgresql.auto.conf.\n");
	if (!file_exists(ident))
		file_write_durably_or_exit(ident, "");
	if (!file_exists(hba))
		file_write_durably_or_exit(hba, MINIMAL_HBA_RULES);
}

/*
 * Replace the configuration of a temporary server by "settings", to which we add those that make it
 * listen only on a Unix socket that is accessible to its owner alone.
 */
void
conf_write_for_private_server(const char *directory, const char *socket_dir, Settings *settings)
{
	settings_add(settings, "listen_addresses", "");
	settings_add(settings, "port", DEF_PGPORT_STR); /* otherwise $PGPORT would apply */
	settings_add(settings, "unix_socket_directories", socket_dir);
	settings_add(settings, "unix_socket_permissions", "0700");
	file_write_durably_or_exit(psprintf("%s/postgresql.conf", directory), conf_text_with_settings("", settings));
	file_write_durably_or_exit(psprintf("%s/postgresql.auto.conf", directory), "");
	file_write_durably_or_exit(psprintf("%s/pg_hba.conf", directory), "local all all trust\n");
	file_write_durably_or_exit(psprintf("%s/pg_ident.conf", directory), "");
}

/*
 * Return true if the directory is empty or does not exist.  As for initdb and pg_basebackup, a
 * directory that contains only lost+found is not empty.  Exits if the directory cannot be read.
 */
bool
directory_is_empty(const char *path)
{
	int			found = pg_check_dir(path);

	if (found < 0)
		pg_fatal("could not open directory \"%s\": %m", path);
	return found <= 1;
}
