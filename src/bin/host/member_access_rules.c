/*
 * member_access_rules.c
 *	  Let the members reach each other: their addresses, pg_hba.conf and pg_ident.conf.
 *
 * The files are edited as text, so the server need not be running.
 */
#include "member_config_files.h"

#include <unistd.h>

#include "common/username.h"

static const char *advised_rules = "";	/* not written, because pg_hba.conf is read-only */
static const char *unreported_rules = "";	/* for the user to add, and not printed yet */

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
		file_write_durably_or_exit(path, pgq_rules_prepend(rules, old != NULL ? old : ""));
	else
		advised_rules = psprintf("%s%s", rules, advised_rules);
	if (!is_writable || (old != NULL && pgq_rules_are_managed(old)))
		unreported_rules = psprintf("%s%s", rules, unreported_rules);
	return is_writable;
}

/* Make the pg_hba.conf file at "path" reject the members' roles without TLS. */
void
hba_reject_members_without_tls(const char *path)
{
	const char *rules = pgq_rules_missing_rejections(read_rules_and_advice(path));

	(void) hba_prepend_member_rules(path, rules);
}

/*
 * Add rules to the pg_hba.conf file at "path" that let members connect from the given networks; see
 * pgq_rules_missing_for_networks().  Returns true if the file was changed.  Call this after all
 * other changes of the file, because it prints one warning for all of them.
 */
bool
hba_allow_members(const char *path, const char *user, const char *dbname,
				  const char *const *networks, int count)
{
	const char *rules = pgq_rules_missing_for_networks(read_rules_and_advice(path), user, dbname,
													   networks, count);
	bool		changed = hba_prepend_member_rules(path, rules);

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
	char	   *map = psprintf("pg_quorum %s %s\n", pgq_rules_quote_name(owner), pgq_rules_quote_name(role));
	char	   *old = file_read_text_if_exists(ident);

	if (strcmp(owner, role) == 0 || pgq_rules_contain_lines(old, map))
		return;
	file_write_durably_or_exit(ident, psprintf("%s%s", map, old != NULL ? old : ""));
	old = file_read_text_if_exists(hba);
	file_write_durably_or_exit(hba, psprintf("# the owner of this server is its superuser\n"
											 "local all %s peer map=pg_quorum\n"
											 "local replication %s peer map=pg_quorum\n%s",
											 pgq_rules_quote_name(role), pgq_rules_quote_name(role),
											 old != NULL ? old : ""));
}
