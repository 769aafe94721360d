/*
 * member_access_rules.c
 *	  Let the members reach each other: their addresses, pg_hba.conf and pg_ident.conf.
 *
 * The files are edited as text, so the server need not be running.
 */
#include "member_config_files.h"

#include <ctype.h>
#include <unistd.h>

#include "common/username.h"

#include "bin/base/config_syntax.h"

static const char *advised_rules = "";	/* not written, because pg_hba.conf is read-only */
static const char *unreported_rules = "";	/* for the user to add, and not printed yet */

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
 * server lists the members' database first (see src/pg/state/database_list_file.c).  A database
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
 * libpq that begin with that server (see src/pg/state/peer_info_files.c).  Returns their number.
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
