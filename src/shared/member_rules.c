/*
 * member_rules.c
 *	  Compose the rules in pg_hba.conf that let the members connect to each other.
 *
 * These functions work on the text of the file, and the server or the command writes the result.
 * It is allocated with psprintf(), which both programs have.
 */
#include "c.h"

#include <ctype.h>

#include "common/fe_memutils.h"

#include "member_rules.h"

#define CLEAR_TEXT_REJECTIONS \
	"hostnossl replication " REPLICATION_ROLE " all reject\n" \
	"hostnossl all " REPLICATION_ROLE " all reject\n" \
	"hostnossl all " PROXY_ROLE " all reject\n"

/*
 * Format a host or network for pg_hba.conf.  A bare IP address needs a mask length; a host name
 * must not have one.
 */
static const char *
format_network(const char *network)
{
	if (strchr(network, '/') != NULL)
		return network;
	if (strchr(network, ':') != NULL)
		return psprintf("%s/128", network);
	if (strspn(network, "0123456789.") == strlen(network))
		return psprintf("%s/32", network);
	return network;
}

/*
 * Quote a database or role name for pg_hba.conf, so that it is not taken for a keyword, a +group or
 * an @file.  Since PostgreSQL 16 a name that starts with a slash is a regular expression even in
 * quotes, so we write such a name as an expression that matches only itself.
 */
char *
pgq_rules_quote_name(const char *name)
{
	static const char *const keywords[] = {"all", "replication", "sameuser", "samerole",
	"samegroup"};
	bool		plain = strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789_") == strlen(name);
	bool		is_regex = PG_VERSION_NUM >= 160000 && name[0] == '/';
	char	   *escaped = palloc0(3 * strlen(name) + 1);

	for (size_t i = 0; i < lengthof(keywords); i++)
		plain &= strcmp(name, keywords[i]) != 0;
	if (plain)
		return pstrdup(name);
	for (char *to = escaped; *name != '\0'; name++)
	{
		if (is_regex && !IS_HIGHBIT_SET(*name) && !isalnum((unsigned char) *name))
			*to++ = '\\';
		if (*name == '"')
			*to++ = '"';
		*to++ = *name;
	}
	return psprintf(is_regex ? "\"/^%s$\"" : "\"%s\"", escaped);
}

/*
 * Return true if "lines" occurs in "text" at the start of a line, so that commented-out copies do
 * not match.  "text" may be NULL.
 */
bool
pgq_rules_contain_lines(const char *text, const char *lines)
{
	for (const char *at = text; at != NULL && (at = strstr(at, lines)) != NULL; at++)
	{
		if (at == text || at[-1] == '\n')
			return true;
	}
	return false;
}

/* Return true if the text says that a tool maintains the file, and so may overwrite our rules. */
bool
pgq_rules_are_managed(const char *text)
{
	return strcasestr(text, " managed") != NULL || strcasestr(text, "do not edit") != NULL;
}

/* Return the text with these rules at its top, where they take precedence. */
const char *
pgq_rules_prepend(const char *rules, const char *text)
{
	return rules[0] == '\0' ? text : psprintf(HBA_MEMBERS_COMMENT "\n%s%s", rules, text);
}

/* Return a rule that admits a role with its password.  "address" is NULL if it is unknown. */
char *
pgq_rules_format(const char *type, const char *dbname, const char *role, const char *address)
{
	return psprintf("%s %s %s %s scram-sha-256", type, pgq_rules_quote_name(dbname),
					pgq_rules_quote_name(role), address != NULL ? format_network(address) : "ADDRESS");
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
		return psprintf("%s all " PROXY_ROLE " %s scram-sha-256\n", type, format_network(address));
	return psprintf("%s replication %s %s scram-sha-256\n%s\n", type, pgq_rules_quote_name(user),
					format_network(address), pgq_rules_format(type, dbname, user, address));
}

/*
 * Return the rules that reject the members' roles without TLS, or "" if the text has them.
 * "hostssl" rules are not enough, because a later rule for all roles would match.
 */
const char *
pgq_rules_missing_rejections(const char *text)
{
	return pgq_rules_contain_lines(text, CLEAR_TEXT_REJECTIONS) ? "" : CLEAR_TEXT_REJECTIONS;
}

/*
 * Return the rules that the text lacks for members to connect from the given networks.  "user" is
 * allowed for replication and for "dbname", and PROXY_ROLE for all databases.
 *
 * If the text accepts members only with TLS, the new rules are "hostssl" rules.  Rules that already
 * exist, with either type, are skipped.
 */
const char *
pgq_rules_missing_for_networks(const char *text, const char *user, const char *dbname,
							   const char *const *networks, int count)
{
	const char *missing = "";
	bool		tls_only = pgq_rules_contain_lines(text, CLEAR_TEXT_REJECTIONS) ||
		(pgq_rules_contain_lines(text, psprintf("hostssl replication %s ", pgq_rules_quote_name(user))) &&
		 !pgq_rules_contain_lines(text, psprintf("host replication %s ", pgq_rules_quote_name(user))));

	for (int i = 0; i < 2 * count; i++)
	{
		char	   *plain = format_member_rules("host", i % 2 == 1, user, dbname, networks[i / 2]);
		char	   *tls = format_member_rules("hostssl", i % 2 == 1, user, dbname, networks[i / 2]);
		const char *lines = tls_only ? tls : plain;

		if (!pgq_rules_contain_lines(text, plain) && !pgq_rules_contain_lines(text, tls) &&
			!pgq_rules_contain_lines(missing, lines))
			missing = psprintf("%s%s", missing, lines);
	}
	return missing;
}
