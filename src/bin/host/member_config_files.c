/*
 * member_config_files.c
 *	  Read and write the files that a member needs in its data directory.
 *
 * These are postgresql.auto.conf, the password file of the replication role, pg_hba.conf and
 * pg_ident.conf.  The files are edited as text, so the server need not be running.  Used by the
 * subcommands that create a member, such as init, join and restore.  I/O errors terminate the
 * program.
 */
#include "member_config_files.h"

#include <ctype.h>
#include <sys/random.h>
#include <unistd.h>

#include "common/username.h"

#include "bin/base/config_syntax.h"
#include "bin/base/parallel_query.h"
#include "http/http.h"

static const char *advised_rules = "";	/* not written, because pg_hba.conf is read-only */
static const char *unreported_rules = "";	/* for the user to add, and not printed yet */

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

/* ---- secrets ---- */

/*
 * Return "bytes" cryptographically random bytes (at most 64) as an allocated hex string.  Exits on
 * failure.
 */
char *
random_hex(int bytes)
{
	unsigned char raw[64];

	if (bytes > (int) sizeof(raw) || getrandom(raw, bytes, 0) != bytes)
		pg_fatal("could not generate random numbers");
	return hex_string(raw, bytes);
}

/*
 * Return the value with colons and backslashes escaped, for use as a field in a libpq password
 * file.
 */
static char *
passfile_escape_field(const char *value)
{
	return config_escape(value, ":\\", '\\');
}

/*
 * Return the password field of a password file line with its escapes removed, as libpq would read
 * it.
 */
static char *
passfile_unescape_field(const char *written)
{
	PQExpBuffer text = createPQExpBuffer();

	for (; *written != '\0' && *written != ':' && strcmp(written, "\r") != 0; written++)
	{
		if (*written == '\\' && written[1] != '\0')
			written++;
		appendPQExpBufferChar(text, *written);
	}
	return text->data;
}

/*
 * Return the path of the password file in a data directory: the one in the key directory if it
 * exists, otherwise that of a cluster without encryption.
 */
char *
passfile_locate(const char *directory)
{
	char	   *path = psprintf("%s/" PGQ_KEY_DIR_PASSFILE, directory);

	if (access(path, F_OK) == 0 || (errno != EACCES && file_exists(path)))
		return path;
	free(path);
	return psprintf("%s/" PGQ_PLAIN_PASSFILE, directory);
}

/* Return the user's password from a password file, or NULL if it has no entry for that user. */
static char *
read_password_from_file(const char *path, const char *user)
{
	char	   *text = file_read_text_if_exists(path);
	char	   *start = psprintf("*:*:*:%s:", passfile_escape_field(user));
	char	   *line;

	while ((line = strsep(&text, "\n")) != NULL)
	{
		if (strncmp(line, start, strlen(start)) == 0)
			return passfile_unescape_field(line + strlen(start));
	}
	return NULL;
}

/*
 * Return the user's password from the password files in a data directory, or NULL if there is none.
 * A role that the user has created may be in pg_quorum.pgpass even if the cluster is encrypted.
 */
char *
passfile_read_password(const char *directory, const char *user)
{
	char	   *password = read_password_from_file(passfile_locate(directory), user);

	return password != NULL ? password :
		read_password_from_file(psprintf("%s/" PGQ_PLAIN_PASSFILE, directory), user);
}

/*
 * Replace the password file "name" in a data directory by a single entry for the user, valid for all
 * hosts.
 */
void
passfile_write(const char *directory, const char *name, const char *user, const char *password)
{
	file_write_secret(psprintf("%s/%s", directory, name),
			   psprintf("*:*:*:%s:%s\n", passfile_escape_field(user), passfile_escape_field(password)));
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

/* ---- network access and pg_hba.conf ---- */

/*
 * Return true if the host name or address refers to the loopback interface.
 */
bool
is_loopback_host(const char *host)
{
	return strcmp(host, "localhost") == 0 || strncmp(host, "127.", 4) == 0 ||
		strcmp(host, "::1") == 0;
}

/*
 * Return the listen_addresses value that lets other members reach this server at "host", or NULL if
 * the current value can stay.  Only an empty value, or "localhost" with a non-loopback host, is
 * replaced.
 */
const char *
listen_addresses_override_for_host(const char *host, const char *current)
{
	if (current[0] != '\0' && (is_loopback_host(host) || strcmp(current, "localhost") != 0))
		return NULL;
	return is_loopback_host(host) ? host : "*";
}

/*
 * Format a host or network for pg_hba.conf.  A bare IP address needs a mask length; a host name
 * must not have one.
 */
static char *
hba_format_address(const char *network)
{
	if (strchr(network, '/') != NULL)
		return pg_strdup(network);
	if (strchr(network, ':') != NULL)
		return psprintf("%s/128", network);
	if (strspn(network, "0123456789.") == strlen(network))
		return psprintf("%s/32", network);
	return pg_strdup(network);
}

/* Append a pg_hba.conf regular expression that matches exactly "name". */
static void
append_exact_match_regex(PQExpBuffer text, const char *name)
{
	appendPQExpBufferStr(text, "/^");
	for (; *name != '\0'; name++)
	{
		if (!IS_HIGHBIT_SET(*name) && !isalnum((unsigned char) *name))
			appendPQExpBufferChar(text, '\\');
		appendPQExpBufferChar(text, *name);
	}
	appendPQExpBufferChar(text, '$');
}

/*
 * Return the databases to try when connecting to the member in "directory", one per line.  The
 * server lists the members' database first (see src/pg/base/database_list_file.c).  A database
 * owner can influence that order, so "postgres" is repeated at the beginning if it exists.  Without
 * the list we return just "postgres".
 */
char *
read_database_list(const char *directory)
{
	char	   *names = file_read_text_if_exists(psprintf("%s/pg_quorum/databases", directory));

	if (names == NULL || names[0] == '\0')
		return pg_strdup("postgres\n");
	return strstr(names, "\npostgres\n") != NULL ? psprintf("postgres\n%s", names) : names;
}

/*
 * Set *hosts and *ports to the members that the server in "directory" has last known, as lists for
 * libpq that begin with that server (see src/pg/base/peer_info_files.c).  Returns their number.
 */
int
read_member_addresses(const char *directory, char **hosts, char **ports)
{
	char	   *text = file_read_if_possible(psprintf("%s/pg_quorum/members", directory));
	int			count = 0;

	for (char *line; (line = strsep(&text, "\n")) != NULL && strchr(line, ' ') != NULL; count++)
	{
		char	   *host = strsep(&line, " ");

		*hosts = count == 0 ? host : psprintf("%s,%s", *hosts, host);
		*ports = count == 0 ? line : psprintf("%s,%s", *ports, line);
	}
	return count;
}

/*
 * Quote a database or role name for pg_hba.conf, so that it is not taken for a keyword, a +group or
 * an @file.  Since PostgreSQL 16 a name that starts with a slash is a regular expression even in
 * quotes, so we write such a name as an expression that matches only itself.
 */
static char *
hba_quote_name(const char *name)
{
	static const char *const keywords[] = {"all", "replication", "sameuser", "samerole",
	"samegroup"};
	bool		plain = strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789_") == strlen(name);
	PQExpBuffer value = createPQExpBuffer();

	for (size_t i = 0; i < lengthof(keywords); i++)
		plain &= strcmp(name, keywords[i]) != 0;
	if (plain)
		return pg_strdup(name);
	if (PG_VERSION_NUM >= 160000 && name[0] == '/')
		append_exact_match_regex(value, name);
	else
		appendPQExpBufferStr(value, name);
	return psprintf("\"%s\"", config_escape(value->data, "\"", '"'));
}

/*
 * Return true if "lines" occurs in "text" at the start of a line, so that commented-out copies do
 * not match.  "text" may be NULL.
 */
static bool
contains_whole_lines(const char *text, const char *lines)
{
	for (const char *at = text; at != NULL && (at = strstr(at, lines)) != NULL; at++)
	{
		if (at == text || at[-1] == '\n')
			return true;
	}
	return false;
}

/*
 * Return the rules of connection type "type" for the members at "address": either the one for
 * PROXY_ROLE, or the two for "user".
 */
static char *
format_member_rules(const char *type, bool proxy, const char *user, const char *dbname,
					const char *address)
{
	if (proxy)
		return psprintf("%s all " PROXY_ROLE " %s scram-sha-256\n", type, address);
	return psprintf("%s replication %s %s scram-sha-256\n"
					"%s %s %s %s scram-sha-256\n", type, hba_quote_name(user), address,
					type, hba_quote_name(dbname), hba_quote_name(user), address);
}

/* Return a rule that admits a role with its password.  "address" is NULL if it is unknown. */
char *
hba_format_rule(const char *type, const char *dbname, const char *role, const char *address)
{
	return psprintf("%s %s %s %s scram-sha-256", type, hba_quote_name(dbname), hba_quote_name(role),
					address != NULL ? hba_format_address(address) : "ADDRESS");
}

/* Return the text of a pg_hba.conf, with the rules that the user was already told to add. */
static const char *
read_rules_and_advice(const char *path)
{
	const char *text = file_read_text_if_exists(path);

	return psprintf("%s%s", advised_rules, text != NULL ? text : "");
}

/*
 * Put rules at the top of the pg_hba.conf at "path", because the first matching rule wins.  If the
 * file is read-only, or says that a tool maintains it, hba_allow_members() prints them for the
 * user to add.  Returns true if the file was changed.
 */
bool
hba_prepend_member_rules(const char *path, const char *rules)
{
	const char *old = file_read_text_if_exists(path);
	bool		is_writable = old == NULL || file_permits(path, W_OK);

	if (rules[0] == '\0')
		return false;
	if (is_writable)
		file_write_durably_or_exit(path,
								   psprintf(HBA_MEMBERS_COMMENT "\n%s%s", rules, old != NULL ? old : ""));
	else
		advised_rules = psprintf("%s%s", rules, advised_rules);
	if (!is_writable || (old != NULL && (strcasestr(old, " managed") || strcasestr(old, "do not edit"))))
		unreported_rules = psprintf("%s%s", rules, unreported_rules);
	return is_writable;
}

#define CLEAR_TEXT_REJECTIONS \
	"hostnossl replication " REPLICATION_ROLE " all reject\n" \
	"hostnossl all " REPLICATION_ROLE " all reject\n" \
	"hostnossl all " PROXY_ROLE " all reject\n"

/*
 * Make the pg_hba.conf file at "path" reject the members' roles without TLS.  "hostssl" rules are
 * not enough, because a later rule for all roles would match.
 */
void
hba_reject_members_without_tls(const char *path)
{
	if (!contains_whole_lines(read_rules_and_advice(path), CLEAR_TEXT_REJECTIONS))
		(void) hba_prepend_member_rules(path, CLEAR_TEXT_REJECTIONS);
}

/*
 * Add rules to the pg_hba.conf file at "path" that let members connect from the given networks.
 * "user" is allowed for replication and for "dbname", and PROXY_ROLE for all databases.
 *
 * If the file accepts members only with TLS, the new rules are "hostssl" rules.
 * Rules that already exist, with either type, are skipped.  Returns true if the file was changed.
 * Call this after all other changes of the file, because it prints one warning for all of them.
 */
bool
hba_allow_members(const char *path, const char *user, const char *dbname,
				  const char *const *networks, int count)
{
	const char *old = read_rules_and_advice(path);
	bool		changed;
	PQExpBuffer text = createPQExpBuffer();
	bool		tls_only = contains_whole_lines(old, CLEAR_TEXT_REJECTIONS) ||
		(contains_whole_lines(old, psprintf("hostssl replication %s ", hba_quote_name(user))) &&
		 !contains_whole_lines(old, psprintf("host replication %s ", hba_quote_name(user))));

	for (int i = 0; i < 2 * count; i++)
	{
		char	   *address = hba_format_address(networks[i / 2]);
		char	   *plain = format_member_rules("host", i % 2 == 1, user, dbname, address);
		char	   *tls = format_member_rules("hostssl", i % 2 == 1, user, dbname, address);
		const char *lines = tls_only ? tls : plain;

		if (contains_whole_lines(old, plain) || contains_whole_lines(old, tls) ||
			contains_whole_lines(text->data, lines))
			continue;
		appendPQExpBufferStr(text, lines);
	}
	changed = hba_prepend_member_rules(path, text->data);
	if (unreported_rules[0] != '\0')
	{
		pg_log_warning("the members need rules in \"%s\", which is %s", path,
					   file_permits(path, W_OK) ? "managed by another tool" : "read-only");
		pg_log_warning_hint("Add these lines at the top of the file's source, and reload the server:\n%s",
							unreported_rules);
	}
	unreported_rules = "";
	return changed;
}

/*
 * Let the current operating system user connect as "role" over the Unix socket, by adding a
 * pg_ident.conf map and peer rules that use it.  Does nothing if the two names are equal, since
 * "local all all peer" covers that case.
 */
void
hba_add_peer_map_for_os_user(const char *directory, const char *role)
{
	const char *owner = get_user_name_or_exit(progname);
	char	   *hba = psprintf("%s/pg_hba.conf", directory);
	char	   *ident = psprintf("%s/pg_ident.conf", directory);
	char	   *map = psprintf("pg_quorum %s %s\n", hba_quote_name(owner), hba_quote_name(role));
	char	   *old = file_read_text_if_exists(ident);

	if (strcmp(owner, role) == 0 || contains_whole_lines(old, map))
		return;
	file_write_durably_or_exit(ident, psprintf("%s%s", map, old != NULL ? old : ""));
	old = file_read_text_if_exists(hba);
	file_write_durably_or_exit(hba, psprintf("# the owner of this server is its superuser\n"
											 "local all %s peer map=pg_quorum\n"
											 "local replication %s peer map=pg_quorum\n%s", hba_quote_name(role),
											 hba_quote_name(role), old != NULL ? old : ""));
}
